//! Cases of the collected catalogue that have no other home, named by their ids.
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::{
        in_process::ClusterBuilder,
        network::Network,
        processes::{ProcessBuilder, Processes},
        relays::Relays,
    },
    gate, run, turns, wait_until,
};
use anyhow::{Context, ensure};
use futures::{TryStreamExt, future::join_all};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

/// Names of tables that are names of files, folders and devices elsewhere, or differ in little.
fn odd_names() -> Vec<String> {
    let names = ["metadata", "data", "Data", "DATA", "..", ".", "con", "partitions", "files/x", "a b", "ä", "A", "a"];
    names.iter().map(|name| (*name).to_owned()).chain(["n".repeat(200), "N".repeat(200)]).collect()
}

#[test]
fn t25_tables_named_like_anything_are_dropped_alone() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        let mut left = Vec::new();
        for (value, name) in (0i64..).zip(odd_names()) {
            client.update(&format!("CREATE TABLE \"{name}\" (v BIGINT) PARTITION BY (bucket(2, v))")).await?;
            client.update(&format!("INSERT INTO \"{name}\" VALUES ({value})")).await?;
            left.push((name, value));
        }
        while let Some((name, _)) = left.pop() {
            client.update(&format!("DROP TABLE \"{name}\"")).await?;
            let gone = client.query(&format!("SELECT v FROM \"{name}\"")).await;
            ensure!(gone.is_err_and(|failure| failure.kind() == ErrorKind::NotFound), "{name} is still there");
            for (other, value) in &left {
                let answer = client.query(&format!("SELECT sum(v) FROM \"{other}\"")).await?;
                ensure!(single_integer(&answer)? == *value, "{other} changed when {name} was dropped");
            }
        }
        cluster.stop().await
    });
}

#[test]
fn k08_one_value_in_other_types_has_one_partition() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(3).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (s VARCHAR, n BIGINT, v BIGINT) PARTITION BY (s, n)").await?;
        let texts = ["Utf8", "LargeUtf8", "Utf8View", "Dictionary(Int32, Utf8)"];
        let numbers = ["Int8", "Int32", "Int64", "UInt16"];
        let mut rows = 0;
        for text in texts {
            for number in numbers {
                let values = format!("arrow_cast('x', '{text}'), arrow_cast(7, '{number}'), {rows}");
                ensure!(client.update(&format!("INSERT INTO t SELECT {values}")).await? == 1);
                rows += 1;
                let update = format!("UPDATE t SET v = v + 100 WHERE s = arrow_cast('x', '{text}') AND n = 7");
                ensure!(client.update(&update).await? == rows);
            }
        }
        for _ in 0..gate::pick(10, 100) {
            ensure!(single_integer(&client.query("SELECT count(*) FROM t").await?)? == rows);
        }
        let partitions = "SELECT count(*) FROM system.partitions WHERE table_name = 't'";
        ensure!(single_integer(&client.query(partitions).await?)? == 1, "one value, one partition");
        cluster.stop().await
    });
}

const ROWS: i64 = 20_000;

async fn table(client: &Client) -> anyhow::Result<()> {
    client.update("CREATE TABLE t (id BIGINT, v BIGINT) PARTITION BY (bucket(8, id))").await?;
    let insert = format!("INSERT INTO t SELECT value, value % 10 FROM generate_series(1, {ROWS}) AS g(value)");
    ensure!(client.update(&insert).await? == ROWS);
    Ok(())
}

async fn start(ttl: Duration, wait: Duration) -> anyhow::Result<(Processes, Client)> {
    let cluster = ProcessBuilder::default().executors(2).session_ttl(ttl).partition_wait(wait).start().await?;
    let client = cluster.client(0)?;
    table(&client).await?;
    Ok((cluster, client))
}

/// The sum of all ids: right, or a failure that may be tried again, in time.
async fn sum(client: &Client, limit: Duration) -> anyhow::Result<bool> {
    let answer = timeout(limit, client.query("SELECT sum(a.id) FROM t a JOIN t b ON a.id = b.id")).await;
    match answer.with_context(|| format!("no end within {limit:?}"))? {
        Ok(answer) => {
            ensure!(single_integer(&answer)? == ROWS * (ROWS + 1) / 2, "a wrong sum");
            Ok(true)
        }
        Err(failure) => {
            ensure!(failure.from_server && failure.kind() == ErrorKind::Unavailable, "{failure}");
            println!("{failure}");
            Ok(false)
        }
    }
}

#[test]
fn k02_all_executors_die() {
    run(async {
        let _turn = turns::alone().await?;
        let wait = Duration::from_secs(gate::pick(6, 12));
        let (mut cluster, client) = start(Duration::from_secs(3), wait).await?;
        // While statements run, and while they are being sent out; back soon, and only after the statements gave up.
        for (moment, back_soon) in gate::sample([(0, true), (150, true), (0, false), (150, false)], 3) {
            let asked: Vec<_> = (0..4)
                .map(|_| {
                    let client = client.clone();
                    tokio::spawn(async move { sum(&client, wait + Duration::from_secs(15)).await })
                })
                .collect();
            sleep(Duration::from_millis(moment)).await;
            for executor in 0..2 {
                cluster.kill_executor(executor)?;
            }
            let killed = Instant::now();
            let late = client.clone();
            let late = tokio::spawn(async move { sum(&late, wait + Duration::from_secs(15)).await });
            if back_soon {
                sleep(Duration::from_secs(2)).await;
            } else {
                wait_until("the statements give up", wait + Duration::from_secs(30), || async {
                    Ok(asked.iter().chain([&late]).all(JoinHandle::is_finished).then_some(()))
                })
                .await?;
            }
            for executor in 0..2 {
                cluster.start_executor(executor)?;
            }
            let mut right = 0;
            for outcome in join_all(asked.into_iter().chain([late])).await {
                right += usize::from(outcome??);
            }
            println!("back soon: {back_soon}; {right} of 5 answered after {:.1?}", killed.elapsed());
            cluster.wait_executors_ready().await?;
            ensure!(sum(&client, Duration::from_secs(30)).await?, "it does not answer with all executors up");
        }
        cluster.stop().await
    });
}

#[test]
fn k04_busy_is_not_dead() {
    run(async {
        let _turn = turns::alone().await?;
        let (cluster, client) = start(Duration::from_secs(2), Duration::from_secs(10)).await?;
        // More work than there are cores, for several sessions' length.
        let busy = "SELECT count(*) FROM t a JOIN t b ON a.v = b.v JOIN t c ON b.v = c.v WHERE a.id + b.id <> c.id";
        let seconds = gate::pick(6, 11);
        let working: Vec<_> = (0..8)
            .map(|_| {
                let client = client.with_server_deadline(Duration::from_secs(seconds));
                tokio::spawn(async move { client.query(busy).await.map(|_| ()) })
            })
            .collect();
        let begun = Instant::now();
        let mut seen = BTreeSet::new();
        while begun.elapsed() < Duration::from_secs(seconds) {
            let status = client.status().await?;
            for executor in status["executors"].as_array().context("executors in the status")? {
                seen.insert(executor["state"].to_string().to_lowercase());
            }
            sleep(Duration::from_millis(200)).await;
        }
        ensure!(seen.len() == 1 && seen.iter().all(|state| state.contains("up")), "executors were {seen:?}");
        for outcome in join_all(working).await {
            // Each ends: with its answer, or at its deadline.
            if let Err(failure) = outcome? {
                ensure!(matches!(failure.kind(), ErrorKind::Deadline | ErrorKind::Cancelled), "{failure}");
            }
        }
        ensure!(sum(&client, Duration::from_secs(30)).await?);
        cluster.stop().await
    });
}

#[test]
fn k11_nodes_start_in_any_order() {
    run(async {
        let _turn = turns::alone().await?;
        let (mut cluster, client) = start(Duration::from_secs(3), Duration::from_secs(10)).await?;
        // 0 is the scheduler, 1 and 2 are executors.
        let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
        for (round, order) in gate::sample(orders.iter().enumerate(), 3) {
            cluster.kill_scheduler(0)?;
            for executor in 0..2 {
                cluster.kill_executor(executor)?;
            }
            for node in order {
                match node {
                    0 => cluster.start_scheduler(0)?,
                    executor => cluster.start_executor(executor - 1)?,
                }
                sleep(Duration::from_millis(if round % 2 == 0 { 20 } else { 700 })).await;
            }
            // From the first moment an answer is right or there is none.
            let answer = wait_until("an answer", Duration::from_secs(30), || async {
                Ok(Some(single_integer(&client.query("SELECT sum(id) FROM t").await?)?))
            });
            let answer = answer.await.with_context(|| format!("order {order:?}"))?;
            ensure!(answer == ROWS * (ROWS + 1) / 2, "a wrong sum with order {order:?}: {answer}");
            cluster.wait_ready().await?;
            ensure!(client.update(&format!("INSERT INTO t VALUES ({round}, 0)")).await? == 1);
            ensure!(client.update(&format!("DELETE FROM t WHERE id = {round} AND v = 0 AND id < 7")).await? >= 1);
            ensure!(single_integer(&client.query("SELECT count(*) FROM t").await?)? == ROWS, "order {order:?}");
        }
        cluster.stop().await
    });
}

/// Through relays, which the series of faults uses only where there are no namespaces.
#[test]
fn k05_an_executor_behind_a_black_hole_is_replaced_and_joins_once() {
    run(async {
        let _turn = turns::alone().await?;
        let (store, network) = (tempfile::tempdir()?, Arc::new(Network::Relays(Relays::default())));
        let builder =
            ProcessBuilder::default().session_ttl(Duration::from_secs(4)).failover_after(Duration::from_millis(1));
        let mut cluster = builder.network(Some(Arc::clone(&network))).start().await?;
        let client = cluster.client(0)?;
        let options = format!("durability = 'object_store', snapshots_location = 'file://{}'", store.path().display());
        client.update(&format!("CREATE TABLE t (k BIGINT) WITH ({options}) PARTITION BY (bucket(4, k))")).await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 100)").await?;
        network.cut(0, 2).and(network.cut(2, 0))?;
        ensure!(client.update("UPDATE t SET k = k + 1").await? == 100);
        ensure!(!cluster.executor_is_ready(1).await?, "it serves without a session");
        network.heal()?;
        cluster.wait_ready().await?;
        ensure!(single_integer(&client.query("SELECT sum(k) FROM t").await?)? == 5050);
        ensure!(cluster.log("scheduler-1")?.matches("marked down").count() == 1);
        cluster.stop().await
    });
}

#[test]
fn k28_a_burst_is_answered_or_refused_and_memory_returns() {
    run(async {
        let _turn = turns::alone().await?;
        let cluster = ProcessBuilder::default().executor_flags("--memory 48MiB").start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(4, k))").await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 10000)").await?;
        // Five megabytes of groups each.
        let groups = "SELECT count(*) FROM (SELECT repeat('x', 500) || CAST(k AS VARCHAR) AS g, sum(k) AS s FROM t GROUP BY g) WHERE s >= 0";
        let small = async {
            sleep(Duration::from_secs(2)).await;
            single_integer(&client.query("SELECT 1").await?)
        };
        let (outcomes, one) = tokio::join!(join_all((0..gate::pick(20, 50)).map(|_| client.query(groups))), small);
        ensure!(one? == 1);
        for outcome in outcomes {
            match outcome {
                Ok(answer) => ensure!(single_integer(&answer)? == 10_000),
                Err(failure) => ensure!(failure.kind() == ErrorKind::Exhausted, "{failure}"),
            }
        }
        wait_until("memory returns", Duration::from_secs(60), || async {
            Ok((cluster.metric("cayenne_memory_account_bytes{kind=\"pool\"}").await? == 0.0).then_some(()))
        })
        .await?;
        ensure!(single_integer(&client.query(groups).await?)? == 10_000);
        ensure!(!cluster.log("scheduler-1")?.contains("marked down"));
        cluster.stop().await
    });
}

/// No results are cached; plans, footers, segments and sets of files are.
#[test]
fn k29_a_query_that_outlasts_a_write_leaves_nothing_old_behind() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 10000)").await?;
        let (slow, sum) = (client.begin().await?, "SELECT sum(k) FROM t");
        slow.query("SELECT 1").await?;
        client.update("UPDATE t SET k = 5000 WHERE k = 0").await?;
        for (reader, expected) in [(&slow, 49_995_000), (&client, 50_000_000)] {
            ensure!(single_integer(&reader.query(sum).await?)? == expected);
        }
        cluster.stop().await
    });
}

/// Of an executor that has crashed before.
#[test]
fn k26_an_open_result_outlasts_the_drain_of_its_executor() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().start().await?;
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 10000)").await?;
        cluster.kill_executor(1).and_then(|()| cluster.start_executor(1))?;
        // The client reads on only after the drain. The executor's tasks may have ended by then, if their rows fit the buffers.
        let mut batches = client.stream("SELECT k, repeat('x', 1000) FROM t, range(0, 30)").await?;
        let mut rows = batches.try_next().await?.context("a batch")?.num_rows();

        let log = cluster.log("executor-2")?;
        let id = log.split("executor ready: ").nth(1).and_then(|rest| rest.split(' ').next()).context("its id")?;
        client.action("ancho.drain", format!(r#"{{"executor": "{id}"}}"#)).await?;
        let owners =
            async || single_integer(&client.query("SELECT count(DISTINCT owners) FROM system.partitions").await?);
        wait_until("it is empty", Duration::from_secs(60), || async { Ok((owners().await? == 1).then_some(())) })
            .await?;
        ensure!(client.query("SELECT 1 FROM system.moves WHERE copied_bytes = bytes").await?.rows() == 1);
        while let Some(batch) = batches.try_next().await? {
            rows += batch.num_rows();
        }
        ensure!(rows == 300_000, "{rows} rows");
        cluster.stop_executor(1).await?;
        ensure!(single_integer(&client.query("SELECT sum(k) FROM t").await?)? == 49_995_000);
        cluster.stop().await
    });
}
