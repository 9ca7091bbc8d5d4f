//! Large ingestions, which the executors convert and route.
use std::sync::Arc;

use ancho_core::error::{Condition, ErrorKind};
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::{network::Network, processes::ProcessBuilder, relays::Relays},
    run, turns,
};
use anyhow::{Context, bail, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};

const FORWARDED: &str = "ancho_executor_forwarded_bytes_total";
const ROW_BYTES: usize = 2000;
const KEYS: i64 = 3000;

/// Row i has the key i mod [`KEYS`], and i as a string, except for a `last` value.
fn rows(count: i64, last: Option<&str>) -> anyhow::Result<RecordBatch> {
    let number = |row: i64| last.filter(|_| row == count - 1).map_or_else(|| row.to_string(), str::to_owned);
    Ok(RecordBatch::try_from_iter([
        ("n", Arc::new(StringArray::from_iter_values((0..count).map(number))) as ArrayRef),
        ("k", Arc::new(Int64Array::from_iter_values((0..count).map(|row| row % KEYS)))),
        ("pad", Arc::new(StringArray::from_iter_values((0..count).map(|_| "x".repeat(ROW_BYTES))))),
    ])?)
}

async fn expect(client: &Client, sql: &str, expected: i64) -> anyhow::Result<()> {
    let found = single_integer(&client.query(sql).await?)?;
    ensure!(found == expected, "{sql}: {found}, not {expected}");
    Ok(())
}

#[test]
fn four_executors_share_an_ingestion_and_the_last_row_of_a_key_wins() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().executors(4).start().await?;
        let client = cluster.client(0)?;
        client
            .update(
                "CREATE TABLE t (k INT PRIMARY KEY, n BIGINT CHECK (n >= 0), pad TEXT) WITH (on_conflict = 'replace') \
                 PARTITION BY (bucket(8, k))",
            )
            .await?;
        client.append("t", rows(100, None)?).await?;
        ensure!(cluster.metric(FORWARDED).await? == 0.0, "a small ingestion is not forwarded");

        let count = 40_000;
        ensure!(client.append("t", rows(count, None)?).await? == count);
        let bytes = cluster.metric_by_node(FORWARDED).await?;
        let shares: Vec<f64> = bytes[1..].iter().map(|bytes| bytes / (count as f64 * ROW_BYTES as f64)).collect();
        ensure!(
            shares.iter().all(|share| (0.15..0.36).contains(share)) && shares.iter().sum::<f64>() >= 1.0,
            "{shares:?}"
        );
        let newest = format!("SELECT count(*) FROM t WHERE n >= {count} - {KEYS} AND n % {KEYS} = k");
        expect(&client, &newest, KEYS).await?;

        let failure = client.append("t", rows(7000, Some("many"))?).await.err().context("no number")?;
        ensure!(
            failure.kind() == ErrorKind::Invalid && failure.error.message.contains("column n, row 7000"),
            "{failure}"
        );
        let failure = client.append("t", rows(7000, Some("-1"))?).await.err().context("a negative number")?;
        ensure!(failure.error.has_condition(Condition::CheckViolation), "{failure}");
        let transaction = client.begin().await?;
        transaction.append("t", rows(7000, None)?).await?;
        expect(&transaction, "SELECT min(n) FROM t", 7000 - KEYS).await?;
        transaction.roll_back().await?;
        expect(&client, &newest, KEYS).await?;
        expect(&client, "SELECT count(*) FROM t", KEYS).await?;

        client.update("CREATE TABLE u (k INT, n BIGINT UNIQUE, pad TEXT)").await?;
        let failure = client.append("u", rows(7000, Some("0"))?).await.err().context("equal values in two chunks")?;
        ensure!(failure.error.has_condition(Condition::DuplicateKey), "{failure}");

        // The scheduler routes the chunks of an executor that is gone, in their place.
        client
            .update("CREATE TABLE one (k INT PRIMARY KEY, n BIGINT, pad TEXT) WITH (on_conflict = 'replace')")
            .await?;
        let before = cluster.metric_by_node("ancho_executor_staged_rows_total").await?;
        client.append("one", rows(1, None)?).await?;
        let after = cluster.metric_by_node("ancho_executor_staged_rows_total").await?;
        cluster.kill_executor((0..4).find(|n| before[n + 1] == after[n + 1]).context("only one is the owner")?)?;
        ensure!(client.append("one", rows(18_000, None)?).await? == 18_000);
        expect(&client, "SELECT sum(n) FROM one", (18_000 - KEYS..18_000).sum()).await?;
        cluster.stop().await
    });
}

#[test]
fn executors_complete_keyless_rows_and_compress_them_between_hosts() {
    run(async {
        let _turn = turns::shared().await?;
        let network = Arc::new(Network::Relays(Relays::on_separate_hosts()));
        let Network::Relays(relays) = network.as_ref() else { bail!("the network has no relays") };
        let cluster = ProcessBuilder::default().executors(4).network(Some(Arc::clone(&network))).start().await?;
        let client = cluster.client(0)?;
        client
            .update(
                "CREATE TABLE t (k INT, n BIGINT, pad TEXT, g BIGINT AS (n + k) NOT NULL) PARTITION BY (bucket(8, g))",
            )
            .await?;
        let count = 18_000;
        ensure!(client.append("t", rows(count, None)?).await? == count);
        // The scheduler takes all loopback addresses for its own host, so only the second hop shrinks.
        // Uncompressed, it would add three quarters.
        let (forwarded, received) =
            (cluster.metric(FORWARDED).await?, (1..=4).map(|host| relays.received(host)).sum::<usize>());
        ensure!(forwarded >= count as f64 * ROW_BYTES as f64, "{forwarded}");
        ensure!((1.0..1.1).contains(&(received as f64 / forwarded)), "{received} bytes for {forwarded}");

        let failure = client.append("t", rows(count, Some("many"))?).await.err().context("no number")?;
        ensure!(failure.error.message.contains("column n, row 18000"), "{failure}");
        expect(&client, "SELECT count(*) FROM t", count).await?;
        expect(&client, "SELECT sum(g) FROM t", (0..count).map(|row| row + row % KEYS).sum()).await?;
        cluster.stop().await
    });
}

#[test]
fn two_executors_get_their_rows_directly() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(2).start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k INT, n BIGINT, pad TEXT) PARTITION BY (bucket(4, k))").await?;
        ensure!(client.append("t", rows(7000, None)?).await? == 7000);
        ensure!(cluster.metric(FORWARDED).await? == 0.0);
        cluster.stop().await
    });
}
