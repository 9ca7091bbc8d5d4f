//! Concurrent transactions through all schedulers stay serializable while executors fail over and the leader changes.
use std::{
    future::ready,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::Processes,
    gate,
    history::cycles::{Committed, Write, anomaly},
    run, turns, wait_until,
};
use anyhow::ensure;
use futures::future::{join, try_join_all};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::{sleep, timeout};

use super::{
    cluster_of,
    evicted::{Files, PADDED_ROWS, check_padding, pad},
    wait_whole,
};
use crate::transactions::random::Workload;

const CLIENTS: usize = 4;
const CALL_LIMIT: Duration = Duration::from_secs(20);
/// The padded rows that are in the groups which transactions read and change.
const CONTENDED: u64 = 8;

struct Load {
    workload: Workload,
    clients: Vec<Client>,
    /// Transactions that wrote and committed.
    committed: AtomicUsize,
    /// Committed transactions during which another one committed a write.
    overlapping: AtomicUsize,
    stop: AtomicBool,
}

fn request(transaction: &Committed) -> String {
    format!("random-{}", transaction.number)
}

/// The transactions that committed, and those whose outcome is unknown; these have no end.
async fn work(load: &Load, index: usize) -> anyhow::Result<Vec<Committed>> {
    let (mut random, mut history, mut turn) = (StdRng::seed_from_u64(index as u64), Vec::new(), index);
    while !load.stop.load(Ordering::Relaxed) {
        turn += 1;
        let Ok(Ok(open)) = timeout(CALL_LIMIT, load.clients[turn % load.clients.len()].begin()).await else {
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        let before = load.committed.load(Ordering::Relaxed);
        let Ok(Ok(done)) = timeout(CALL_LIMIT, load.workload.statements(&open, &mut random)).await else {
            let _ = timeout(CALL_LIMIT, open.roll_back()).await;
            continue;
        };
        let named = open.with_header("x-ancho-request-id", &request(&done))?;
        match timeout(CALL_LIMIT, named.commit()).await {
            Ok(Ok(())) => {
                let after = load.committed.fetch_add(usize::from(!done.writes.is_empty()), Ordering::Relaxed);
                load.overlapping.fetch_add(usize::from(after > before), Ordering::Relaxed);
                history.push(Committed { ended: load.workload.now(), ..done });
            }
            Ok(Err(failure)) if failure.from_server && failure.kind() != ErrorKind::Unknown => {}
            _ => history.push(done),
        }
    }
    Ok(history)
}

async fn wait_for_count(what: &str, count: &AtomicUsize, wanted: usize) -> anyhow::Result<()> {
    let probe = || ready(Ok((count.load(Ordering::Relaxed) >= wanted).then_some(())));
    wait_until(what, Duration::from_secs(120), probe).await
}

/// More than there are clients, so that some of them began after the call.
async fn wait_for_commits(load: &Load) -> anyhow::Result<()> {
    let wanted = load.committed.load(Ordering::Relaxed) + gate::pick(2 * CLIENTS, 25);
    wait_for_count("transactions commit", &load.committed, wanted).await
}

async fn trouble(cluster: &mut Processes, load: &Load) -> anyhow::Result<()> {
    wait_for_commits(load).await?;
    // Long enough for its replicas to take over and be copied again.
    cluster.kill_executor(0)?;
    wait_for_commits(load).await?;
    cluster.start_executor(0)?;
    cluster.wait_ready().await?;
    wait_for_commits(load).await?;
    let leader = cluster.wait_leader(Duration::from_secs(30)).await?;
    cluster.kill_scheduler(leader)?;
    wait_for_commits(load).await?;
    cluster.start_scheduler(leader)?;
    cluster.wait_ready().await?;
    if gate::is_full() {
        wait_whole(&load.clients[(leader + 1) % 3]).await?;
        cluster.kill_executor(1)?;
        cluster.start_executor(1)?;
        cluster.wait_ready().await?;
    }
    wait_for_commits(load).await?;
    // A history without them is serial, whatever the isolation.
    wait_for_count("overlapping transactions commit", &load.overlapping, gate::pick(10, 25)).await
}

#[test]
fn histories_have_no_dependency_cycle() {
    run(check_history(Files::Local));
}

async fn check_history(files: Files) -> anyhow::Result<()> {
    let _turn = turns::alone().await?;
    let (mut cluster, _store) = files.start(cluster_of(3).schedulers(3)).await?;
    let clients = (0..3).map(|n| cluster.client(n)).collect::<anyhow::Result<Vec<_>>>()?;
    let layout = "WITH (replicas = 2) PARTITION BY (bucket(3, k))";
    let (workload, mut created) = Workload::create(&clients[0], "t", "PRIMARY KEY", layout).await?;
    if files == Files::Evicted {
        pad(&clients[0], "t", &format!("1000000 + n, CASE WHEN n < {CONTENDED} THEN n % 4 ELSE 99 END, 1")).await?;
        let padded =
            |n: u64| Write { key: 1_000_000 + n, version: 1, group: Some(if n < CONTENDED { n % 4 } else { 99 }) };
        created.writes.extend((0..PADDED_ROWS as u64).map(padded));
    }
    let load = Load { workload, clients, committed: 0.into(), overlapping: 0.into(), stop: false.into() };
    let workers: Vec<_> = (0..CLIENTS).map(|index| work(&load, index)).collect();
    let troubled = async {
        let outcome = trouble(&mut cluster, &load).await;
        load.stop.store(true, Ordering::Relaxed);
        outcome
    };
    let (histories, troubled) = join(try_join_all(workers), troubled).await;
    troubled?;

    let (client, mut history) = (&load.clients[0], vec![created]);
    for transaction in histories?.concat() {
        let sql = format!("SELECT count(*) FROM system.writes WHERE request_id = '{}'", request(&transaction));
        if transaction.ended < u64::MAX || single_integer(&client.query(&sql).await?)? == 1 {
            history.push(transaction);
        }
    }
    history.push(load.workload.last_read(client).await?);
    let found = anomaly(&history);
    ensure!(found.is_none(), "{found:?} in {history:?}");
    if files == Files::Evicted {
        check_padding(&cluster, client, "t", PADDED_ROWS - CONTENDED as i64).await?;
    }
    cluster.stop().await
}

mod full {
    use super::*;

    #[test]
    fn histories_on_evicted_files_have_no_dependency_cycle() {
        run(check_history(Files::Evicted));
    }
}
