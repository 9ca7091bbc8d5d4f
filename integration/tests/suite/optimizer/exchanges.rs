//! What nodes send each other does not grow with their streams, and shrinks between hosts. Relays count the bytes.
use std::{sync::Arc, time::Duration};

use ancho_integration::{
    Client,
    cluster::{
        network::Network,
        processes::{ProcessBuilder, Processes},
        relays::Relays,
    },
    gate, run, turns,
};
use anyhow::{Context, bail, ensure};

use super::{analyzed_without, metric_in, rows_in};
use crate::{mixed_releases::holds, python::python};

const ROWS: usize = 20_000;
/// Heartbeats and polls count too, and a slow machine sends more of them during a query.
const BACKGROUND_BYTES: usize = 8 << 10;
/// Without this rule a small table is planned as a large one would be.
const SIZING: &str = "ancho_size_stages";
const SHUFFLE: &str = "NetworkShuffleExec";
/// `v` is a permutation of `k`, so each row is a group.
const GROUP_BY: &str = "SELECT v, count(*) FROM t GROUP BY v";

struct Counted {
    cluster: Processes,
    client: Client,
    network: Arc<Network>,
}

impl Counted {
    async fn start(executors: usize, streams: usize, relays: Relays) -> anyhow::Result<Self> {
        let network = Arc::new(Network::Relays(relays));
        let builder = ProcessBuilder::default().executors(executors).streams(streams).in_memory();
        let cluster = builder.network(Some(Arc::clone(&network))).start().await?;
        let client = cluster.client(0)?;
        let columns = "k BIGINT, v BIGINT, price DECIMAL(15, 2), mode VARCHAR";
        client.update(&format!("CREATE TABLE t ({columns}) PARTITION BY (bucket(16, k))")).await?;
        let values = format!("value, value * 7919 % {ROWS}, value * 31 % 997, 'DELIVER IN PERSO' || (value % 2)");
        client.update(&format!("INSERT INTO t SELECT {values} FROM range({ROWS})")).await?;
        Ok(Self { cluster, client, network })
    }

    /// All bytes between the nodes while `work` runs.
    async fn bytes(&self, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<usize> {
        let Network::Relays(relays) = self.network.as_ref() else { bail!("the network has no relays") };
        let (start, mut seen) = (relays.bytes(), 0);
        work.await?;
        // Tasks report after the last row. Heartbeats never stop, but are small.
        while relays.bytes() > seen + 1024 {
            seen = relays.bytes();
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(seen - start)
    }

    /// Of a query's second run, when statistics and connections exist.
    async fn query_bytes(&self, disabled: &str, sql: &str, rows: usize) -> anyhow::Result<usize> {
        let sql = format!("/*+ disable_rules({disabled}) */ {sql}");
        let query = || async {
            let found: usize = self.client.query(&sql).await?.batches.iter().map(|batch| batch.num_rows()).sum();
            ensure!(found == rows, "{sql} gives {found} rows");
            Ok(())
        };
        self.bytes(query()).await?;
        self.bytes(query()).await
    }

    async fn plan(&self, disabled: &str, sql: &str) -> anyhow::Result<String> {
        analyzed_without(&self.client, disabled, sql, "distributed_plan_with_metrics").await
    }
}

/// The outputs of all repartitions in one task of each stage. Each fills a batch of its own.
fn batch_buffers(plan: &str) -> anyhow::Result<usize> {
    let outputs =
        |line: &str| line.split_once("), input_partitions")?.0.rsplit([' ', '(']).next()?.parse::<usize>().ok();
    plan.lines().filter(|line| line.contains("RepartitionExec")).map(|line| outputs(line).context("no outputs")).sum()
}

async fn rows_meet_their_keys(client: &Client) -> anyhow::Result<()> {
    for (sql, expected) in [
        ("SELECT count(*), count(b.v) FROM t a FULL JOIN t b ON nullif(a.v, 0) = b.v + 1", "20001 20000"),
        ("SELECT count(*), count(b.k) FROM t a FULL JOIN t b ON a.v + 1 = b.k", "20001 20000"),
        (
            "SELECT v % 3, count(*), min(v) FROM (SELECT DISTINCT v FROM t) GROUP BY 1 ORDER BY 1",
            "0 6667 0, 1 6667 1, 2 6666 2",
        ),
        ("SELECT v FROM t ORDER BY v DESC LIMIT 2 OFFSET 5000", "14999, 14998"),
        ("SELECT min(n), max(n) FROM (SELECT count(*) OVER (PARTITION BY v % 100) AS n FROM t)", "200 200"),
    ] {
        holds(client, &format!("/*+ disable_rules({SIZING}) */ {sql}"), expected).await?;
    }
    Ok(())
}

async fn streams_cost_no_traffic(executors: usize) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let mut counts = Vec::new();
    for streams in [2, 32] {
        let counted = Counted::start(executors, streams, Relays::default()).await?;
        let (bytes, plan) = (counted.query_bytes(SIZING, GROUP_BY, ROWS).await?, counted.plan(SIZING, GROUP_BY).await?);
        counts.push((bytes, metric_in(&plan, "Network", "msg_count")?));
        ensure!(batch_buffers(&plan)? <= 2 * executors + 5 * streams / 2, "{plan}");
        ensure!(metric_in(&plan, "FinalPartitioned", "output_batches")? == (executors * streams) as u64, "{plan}");
        // Two streams with a schema and a batch each. No executor sends to itself.
        ensure!(metric_in(&plan, SHUFFLE, "msg_count")? == (4 * executors * (executors - 1)) as u64, "{plan}");
        if streams == 32 {
            let wide = counted.query_bytes(&format!("{SIZING}, ancho_narrow_exchanges"), GROUP_BY, ROWS).await?;
            ensure!(wide > 2 * bytes, "{bytes} bytes, and {wide} without the rule");
            // A small scan has one stream. The inner shuffle gives rows to all.
            let few = "SELECT v % 50, sum(p) FROM (SELECT v, max(price) AS p FROM t GROUP BY v) GROUP BY 1";
            for (rule, merges) in [("", true), (", ancho_merge_partial_groups", false)] {
                let plan = counted.plan(&format!("{SIZING}{rule}"), few).await?;
                ensure!((rows_in(&plan, SHUFFLE)? == (ROWS + 50 * executors) as u64) == merges, "{plan}");
            }
            rows_meet_their_keys(&counted.client).await?;
        }
        counted.cluster.stop().await?;
    }
    println!("bytes and messages at 2 and 32 streams: {counts:?}");
    ensure!(2 * counts[1].0 <= 3 * counts[0].0 && counts[1].1 <= counts[0].1, "{counts:?}");
    Ok(())
}

#[test]
fn three_executors_exchange_as_much_at_32_streams_as_at_2() {
    run(streams_cost_no_traffic(3));
}

/// First only the scheduler may send, and then only the executors. A second round trip could never end.
#[test]
fn a_scan_takes_one_round_trip() {
    run(async {
        let _turn = turns::shared().await?;
        let Counted { cluster, client, network } = Counted::start(2, 2, Relays::default()).await?;
        let Network::Relays(relays) = network.as_ref() else { bail!("the network has no relays") };
        let scan = || holds(&client, "SELECT k FROM t WHERE v = 7919", "1");
        // A busy scheduler may need longer to send its calls.
        for pause in [250, 1000, 3000].map(Duration::from_millis) {
            // Opens all connections.
            for _ in 0..4 {
                scan().await?;
            }
            network.cut(1, 0).and(network.cut(2, 0))?;
            let mut answer = Box::pin(scan());
            ensure!(tokio::time::timeout(pause, &mut answer).await.is_err(), "the scan needed no executor");
            relays.reverse_cuts();
            let answer = tokio::time::timeout(2 * pause, answer).await;
            network.heal()?;
            if let Ok(answer) = answer {
                return answer.and(cluster.stop().await);
            }
        }
        bail!("the scan waits for a second round trip")
    });
}

/// The scheduler gets one row from each stream.
async fn windows_with_clauses_stay_on_the_executors(counted: &Counted) -> anyhow::Result<()> {
    for (call, expected) in [
        ("count(*) FILTER (WHERE v < 300) OVER (PARTITION BY v % 100)", "3"),
        ("lag(CASE WHEN v < 100 THEN v END) IGNORE NULLS OVER (PARTITION BY v % 100 ORDER BY v) + v", "20098"),
    ] {
        let sql = format!("SELECT max(w) FROM (SELECT {call} AS w FROM t)");
        holds(&counted.client, &format!("/*+ disable_rules({SIZING}) */ {sql}"), expected).await?;
        let plan = counted.plan(SIZING, &sql).await?;
        ensure!(rows_in(&plan, "NetworkCoalesceExec")? == 4, "{plan}");
    }
    Ok(())
}

#[test]
fn rows_are_packed_and_compressed_between_hosts() {
    run(async {
        let _turn = turns::shared().await?;
        let shuffle = "SELECT max(p), max(m) FROM (SELECT lag(price) OVER w AS p, lag(mode) OVER w AS m FROM t
            WINDOW w AS (PARTITION BY v % 100 ORDER BY v))";
        let (unpacked, mut written) = (format!("{SIZING}, ancho_pack_rows"), Vec::new());
        for (relays, is_remote) in [(Relays::default(), false), (Relays::on_separate_hosts(), true)] {
            let counted = Counted::start(2, 2, relays).await?;
            let client = &counted.client;
            // On one host only a result is packed. All its rows travel, and half of a shuffle's.
            let (sql, rows, limit) = if is_remote { (shuffle, 1, 4) } else { ("SELECT * FROM t", ROWS, 11) };
            let with = counted.query_bytes(SIZING, sql, rows).await?;
            let without = counted.query_bytes(&unpacked, sql, rows).await?;
            println!("{with} bytes, and {without} unpacked");
            ensure!(with < limit * ROWS + BACKGROUND_BYTES && 3 * with < 2 * without);
            ensure!(counted.plan(SIZING, shuffle).await?.contains("packed=true") == is_remote);

            client.update("CREATE TABLE u (v BIGINT, price DECIMAL(15, 2)) PARTITION BY (bucket(2, v))").await?;
            let copy = async { Ok(client.update("INSERT INTO u SELECT v, price FROM t").await.map(drop)?) };
            written.push(counted.bytes(copy).await?);
            holds(client, "SELECT count(*), sum(v), max(price) FROM u", "20000 199990000 996.00").await?;
            if is_remote {
                rows_meet_their_keys(client).await?;
            } else {
                windows_with_clauses_stay_on_the_executors(&counted).await?;
            }
            // Neither the cached plan nor the statistics know of such values.
            client.update("INSERT INTO t VALUES (1, -9000000000000000000, 9999999999999.99, 'zä')").await?;
            holds(client, &format!("/*+ disable_rules({SIZING}) */ {shuffle}"), "9999999999999.99 zä").await?;
            counted.cluster.stop().await?;
        }
        println!("bytes of a write on one host and on several: {written:?}");
        ensure!(5 * written[1] < 4 * written[0]);
        Ok(())
    });
}

/// The rows for each unread stream are more than a connection buffers.
#[test]
fn a_shuffled_join_ends_although_most_streams_have_no_build_row() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(2).streams(2).start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE wide (k BIGINT, s TEXT) PARTITION BY (bucket(4, k))").await?;
        let rows = "SELECT value, concat(value % 256, repeat('x', 1000)) FROM generate_series(1, 256000)";
        client.update(&format!("INSERT INTO wide {rows}")).await?;
        let sql = "SELECT count(b.k) FROM (SELECT * FROM wide WHERE k % 1000 = 7 AND k * k < 50) a LEFT JOIN wide b ON a.s = b.s";
        tokio::time::timeout(Duration::from_secs(90), holds(&client, sql, "1000"))
            .await
            .context("the join hangs")??;
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn eight_executors_exchange_as_much_at_32_streams_as_at_2() {
        run(streams_cost_no_traffic(8));
    }

    #[test]
    fn generated_statements_agree_at_32_streams_between_hosts() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = Counted::start(2, 32, Relays::on_separate_hosts()).await?.cluster;
            python(&["generator", "--url", cluster.flight_url(0).as_str(), "--statements", gate::pick("40", "150")])
                .await?;
            cluster.stop().await
        });
    }
}
