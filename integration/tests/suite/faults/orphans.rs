//! Writers on all schedulers add children and remove their parents while nodes are killed. No read finds an orphan.
use std::{
    future::ready,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};

use ancho_integration::{Client, client::single_integer, cluster::processes::Processes, run, turns, wait_until};
use anyhow::{Result, ensure};
use futures::future::{join, try_join_all};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{sleep, timeout};

use super::cluster_of;

const WRITERS: u64 = 5;
const CALL_LIMIT: Duration = Duration::from_secs(20);
const TABLES: [&str; 3] = [
    "p (k INT PRIMARY KEY)",
    "kept (k INT REFERENCES p INITIALLY DEFERRED)",
    "cascaded (k INT REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE)",
];
const ORPHANS: &str =
    "SELECT count(*) FROM (SELECT k FROM kept UNION ALL SELECT k FROM cascaded) c WHERE c.k NOT IN (SELECT k FROM p)";

#[derive(Default)]
struct Load {
    /// Statements that changed rows.
    written: AtomicUsize,
    /// Statements that a foreign key refused.
    refused: AtomicUsize,
    stop: AtomicBool,
}

async fn work(load: &Load, clients: &[Client], seed: u64) -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed);
    while !load.stop.load(Ordering::Relaxed) {
        let client = &clients[random.random_range(0..clients.len())];
        let (k, other) = (random.random_range(0..6), random.random_range(0..6));
        let write = match random.random_range(0..7) {
            0 | 1 => format!("INSERT INTO p VALUES ({k}) ON CONFLICT DO NOTHING"),
            2 => format!("INSERT INTO kept VALUES ({k})"),
            3 => format!("INSERT INTO cascaded VALUES ({k}), ({other})"),
            4 => format!("DELETE FROM kept WHERE k IN ({k}, {other})"),
            5 => format!("UPDATE p SET k = {other} WHERE k = {k}"),
            _ => format!("DELETE FROM p WHERE k = {k}"),
        };
        let sql = match random.random_bool(0.5) {
            true => format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {write}; COMMIT"),
            false => write,
        };
        match timeout(CALL_LIMIT, client.update(&sql)).await {
            Ok(Ok(rows)) => _ = load.written.fetch_add(usize::from(rows > 0), Ordering::Relaxed),
            Ok(Err(failure)) if failure.error.sqlstate() == "23503" => _ = load.refused.fetch_add(1, Ordering::Relaxed),
            _ => sleep(Duration::from_millis(50)).await,
        }
        // A later insert of the parent would hide an orphan.
        if let Ok(Ok(answer)) = timeout(CALL_LIMIT, client.query(ORPHANS)).await {
            ensure!(single_integer(&answer)? == 0, "an orphan after {sql}");
        }
    }
    Ok(())
}

async fn wait_for_writes(load: &Load) -> Result<()> {
    let wanted = load.written.load(Ordering::Relaxed) + 25;
    let probe = || ready(Ok((load.written.load(Ordering::Relaxed) >= wanted).then_some(())));
    wait_until("writes commit", Duration::from_secs(120), probe).await
}

async fn trouble(cluster: &mut Processes, load: &Load) -> Result<()> {
    wait_for_writes(load).await?;
    cluster.kill_executor(0)?;
    wait_for_writes(load).await?;
    cluster.start_executor(0)?;
    cluster.wait_ready().await?;
    let leader = cluster.wait_leader(Duration::from_secs(30)).await?;
    cluster.kill_scheduler(leader)?;
    wait_for_writes(load).await?;
    cluster.start_scheduler(leader)?;
    cluster.wait_ready().await?;
    wait_for_writes(load).await
}

mod full {
    use super::*;

    #[test]
    fn concurrent_writers_leave_no_orphan() {
        run(async {
            let _turn = turns::alone().await?;
            let mut cluster = cluster_of(3).schedulers(3).start().await?;
            let clients = (0..3).map(|n| cluster.client(n)).collect::<Result<Vec<_>>>()?;
            for table in TABLES {
                clients[0]
                    .update(&format!("CREATE TABLE {table} WITH (replicas = 2) PARTITION BY (bucket(3, k))"))
                    .await?;
            }
            let load = Load::default();
            let troubled = async {
                let outcome = trouble(&mut cluster, &load).await;
                load.stop.store(true, Ordering::Relaxed);
                outcome
            };
            let (written, troubled) =
                join(try_join_all((0..WRITERS).map(|n| work(&load, &clients, n))), troubled).await;
            written?;
            troubled?;
            ensure!(load.refused.load(Ordering::Relaxed) > 0, "no write met a foreign key");
            ensure!(single_integer(&clients[0].query(ORPHANS).await?)? == 0);
            cluster.stop().await
        });
    }
}
