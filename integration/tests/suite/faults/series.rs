//! One fault after the other in a cluster of three schedulers and three executors, each on a host of its own, with S3,
//! TLS and authentication.
//! `ANCHO_FAULT_ROUNDS` repeats the series with other victims; `ANCHO_FAULT_ONLY=Isolate,Kill` keeps the faults so named.
use std::{path::Path, sync::Arc, time::Duration};

use ancho_core::snapshot::{Head, SnapshotSet};
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::{
        network::Network,
        next_binary,
        processes::{Processes, binary},
    },
    gate,
    object_store::S3Server,
    run,
    store_proxy::{Fault as StoreFault, StoreProxy},
    turns, wait_until,
};
use anyhow::{Context, ensure};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{check_on_short_paths, cluster_of, delete, evicted::Files, ledger::Ledger, wait_whole};

/// Schedulers, and executors.
const EACH: usize = 3;
/// Longer than a session lives and a failover waits: the cluster acts, and the victim comes back stale.
const LONG: Duration = Duration::from_secs(8);
const SHORT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy)]
enum Fault {
    KillLeader,
    KillAllExecutors,
    PauseExecutor,
    WipeUnderOldName,
    CorruptNewestSnapshot,
    AllPublishAtOnce,
    /// The leader dies and loses its directory, and an empty one replaces it.
    ReplaceLeader,
    /// The leader is removed, and joins again with an empty directory.
    RemoveLeader,
    /// A scheduler and an executor run the next release for a while, and go back.
    MixReleases,
    /// The leader's clock is set by so many seconds, and an executor's the other way.
    ClockJump(i64),
    Store(StoreFault),
    Link(Link),
}

#[derive(Debug, Clone, Copy)]
enum Link {
    IsolateExecutor,
    LeaderIsNotHeard,
    OneWayBetweenExecutors,
    Slow,
}

const SERIES: [Fault; 21] = [
    Fault::KillLeader,
    // With it each scheduler has tried the store out before that begins to lie.
    Fault::AllPublishAtOnce,
    Fault::Store(StoreFault::LosesAnswers(3)),
    Fault::Store(StoreFault::RefusesConditions),
    Fault::Store(StoreFault::IgnoresConditions),
    Fault::Store(StoreFault::HalvesUploads),
    Fault::ClockJump(3600),
    Fault::ClockJump(-3600),
    Fault::CorruptNewestSnapshot,
    Fault::Link(Link::IsolateExecutor),
    Fault::Store(StoreFault::Down),
    Fault::PauseExecutor,
    Fault::Link(Link::LeaderIsNotHeard),
    Fault::WipeUnderOldName,
    Fault::Link(Link::OneWayBetweenExecutors),
    Fault::Store(StoreFault::Slow(Duration::from_millis(500))),
    Fault::Link(Link::Slow),
    Fault::KillAllExecutors,
    Fault::ReplaceLeader,
    Fault::MixReleases,
    Fault::RemoveLeader,
];

/// The sample of a quick run. Stores, snapshots, executors and membership have quick tests of their own.
const QUICK: [Fault; 3] = [Fault::KillLeader, Fault::ClockJump(3600), Fault::Link(Link::IsolateExecutor)];

/// The sample for evicted files: what takes an executor, its disk or the store away.
const EVICTED: [Fault; 8] = [
    Fault::KillLeader,
    Fault::Store(StoreFault::HalvesUploads),
    Fault::CorruptNewestSnapshot,
    Fault::Store(StoreFault::Down),
    Fault::Link(Link::IsolateExecutor),
    // Longer than a request may take.
    Fault::Store(StoreFault::Slow(Duration::from_secs(600))),
    Fault::WipeUnderOldName,
    Fault::KillAllExecutors,
];

impl Link {
    /// Of hosts.
    async fn strike(self, network: &Network, leader: usize, victim: usize) -> anyhow::Result<()> {
        let others = |host| (0..2 * EACH).filter(move |other| *other != host);
        match self {
            Self::IsolateExecutor => {
                others(victim).try_for_each(|other| network.cut(victim, other).and(network.cut(other, victim)))?
            }
            Self::LeaderIsNotHeard => others(leader).try_for_each(|other| network.cut(leader, other))?,
            Self::OneWayBetweenExecutors => network.cut(victim, EACH + (victim + 1) % EACH)?,
            Self::Slow => network.slow_down(victim, 200)?,
        }
        sleep(if matches!(self, Self::IsolateExecutor | Self::LeaderIsNotHeard) { LONG } else { SHORT }).await;
        network.heal()
    }
}

impl Fault {
    /// Lets it happen, and ends it.
    async fn strike(
        self,
        cluster: &mut Processes,
        network: &Network,
        (server, store): (&S3Server, &StoreProxy),
        victim: usize,
    ) -> anyhow::Result<()> {
        let leader = cluster.wait_leader(Duration::from_secs(30)).await?;
        match self {
            Self::KillLeader => {
                cluster.kill_scheduler(leader)?;
                sleep(SHORT).await;
                cluster.start_scheduler(leader)
            }
            Self::ReplaceLeader => {
                cluster.kill_scheduler(leader)?;
                join_empty(cluster, leader).await
            }
            Self::RemoveLeader => {
                let body = json!({ "node_id": leader + 1 }).to_string();
                cluster.client((leader + 1) % EACH)?.action("ancho.remove_scheduler", body).await?;
                ensure!(cluster.scheduler_exit(leader).await?.success(), "a removed scheduler fails");
                join_empty(cluster, leader).await
            }
            Self::MixReleases => {
                restart_on(cluster, victim, &next_binary()?).await?;
                sleep(LONG).await;
                restart_on(cluster, victim, &binary()?).await
            }
            Self::KillAllExecutors => {
                (0..EACH).try_for_each(|executor| cluster.kill_executor(executor))?;
                (0..EACH).try_for_each(|executor| cluster.start_executor(executor))
            }
            Self::PauseExecutor => {
                cluster.pause_executor(victim, true)?;
                sleep(LONG).await;
                cluster.pause_executor(victim, false)
            }
            Self::AllPublishAtOnce => {
                try_join_all((0..EACH).map(async |scheduler| publish(&cluster.client(scheduler)?).await))
                    .await
                    .map(drop)
            }
            Self::ClockJump(seconds) => {
                cluster.set_clock(leader, seconds).and(cluster.set_clock(EACH + victim, -seconds))?;
                sleep(SHORT).await;
                let theirs = single_integer(&cluster.client(leader)?.query("SELECT to_unixtime(now())").await?)?;
                let ours = i64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_secs())?;
                ensure!((theirs - ours - seconds).abs() < 60, "the clock has not jumped");
                cluster.set_clock(leader, 0).and(cluster.set_clock(EACH + victim, 0))
            }
            Self::WipeUnderOldName | Self::CorruptNewestSnapshot => {
                if matches!(self, Self::CorruptNewestSnapshot) {
                    let set = head(server).await?.newest().context("a snapshot")?.set.key.clone();
                    for part in SnapshotSet::decode(&server.read(&format!("faults/{set}")).await?)?.partitions {
                        server.write(&format!("faults/{}", part.manifest.key), "{}".into()).await?;
                    }
                }
                cluster.kill_executor(victim)?;
                delete(&cluster.executor_dir(victim).join("partitions"))?;
                cluster.start_executor(victim)
            }
            Self::Store(fault) => {
                store.set(fault);
                // A publication meets it for certain, however that ends.
                let client = cluster.client(leader)?;
                tokio::spawn(async move { client.update("CREATE SNAPSHOT OF journaled").await });
                sleep(SHORT).await;
                store.set(StoreFault::None);
                Ok(())
            }
            Self::Link(link) => link.strike(network, leader, EACH + victim).await,
        }
    }
}

/// Wipes a stopped scheduler and makes it a member again.
async fn join_empty(cluster: &mut Processes, scheduler: usize) -> anyhow::Result<()> {
    let via = (scheduler + 1) % EACH;
    let (client, member) = (cluster.client(via)?, cluster.scheduler_url(via));
    delete(cluster.scheduler_dir(scheduler))?;
    cluster.set_scheduler_flag(scheduler, "--join", Some(&member));
    cluster.start_scheduler(scheduler)?;
    let body = json!({ "url": cluster.scheduler_url(scheduler) }).to_string();
    // The others may still be electing a leader.
    let reply = wait_until("the scheduler is added", Duration::from_secs(90), || async {
        Ok(Some(client.action("ancho.add_scheduler", body.clone()).await?))
    })
    .await?;
    let reply: Value = serde_json::from_slice(&reply)?;
    let members = reply["schedulers"].as_array().context("the members")?;
    ensure!(members.len() == EACH && members.iter().all(|member| member["voter"] == true), "{reply}");
    cluster.wait_scheduler_ready(scheduler).await
}

/// Restarts the scheduler and the executor of this number.
async fn restart_on(cluster: &mut Processes, number: usize, binary: &Path) -> anyhow::Result<()> {
    cluster.set_scheduler_binary(number, binary);
    cluster.set_executor_binary(number, binary);
    cluster.stop_scheduler(number).await?;
    cluster.start_scheduler(number)?;
    cluster.kill_executor(number)?;
    cluster.start_executor(number)?;
    cluster.wait_executors_ready().await
}

async fn head(server: &S3Server) -> anyhow::Result<Head> {
    Ok(Head::decode(&server.read("faults/v1/dataset=journaled/metadata.json").await?)?)
}

/// As soon as nobody else has the lease.
async fn publish(client: &Client) -> anyhow::Result<i64> {
    wait_until("a snapshot", Duration::from_secs(90), || async {
        Ok(Some(client.update("CREATE SNAPSHOT OF journaled").await?))
    })
    .await
}

fn series(files: Files) -> anyhow::Result<Vec<Fault>> {
    let mut series = match std::env::var("ANCHO_FAULT_ROUNDS") {
        Ok(rounds) => SERIES.repeat(rounds.parse()?),
        Err(_) if files == Files::Evicted => EVICTED.to_vec(),
        Err(_) => gate::pick(QUICK.to_vec(), SERIES.to_vec()),
    };
    if let Ok(names) = std::env::var("ANCHO_FAULT_ONLY") {
        series.retain(|fault| names.split(',').any(|name| format!("{fault:?}").contains(name)));
        ensure!(!series.is_empty(), "no fault is named {names}");
    }
    Ok(series)
}

#[test]
fn no_fault_costs_a_write_or_makes_a_read_wrong() {
    run(strike_all(Files::Local));
}

async fn strike_all(files: Files) -> anyhow::Result<()> {
    let _turn = turns::alone().await?;
    let network = Arc::new(Network::new(2 * EACH));
    let server = S3Server::start().await?;
    let reached = network.outside();
    let store = StoreProxy::start_at(reached, &server.address()).await?;
    let builder = cluster_of(EACH).s3(&server, &store.endpoint()).own_clocks()?.env("NO_PROXY", &reached.to_string());
    let builder = if files == Files::Evicted { files.configure(builder).env("AWS_TIMEOUT", "10s") } else { builder };
    let mut cluster = builder.secure().schedulers(EACH).network(Some(Arc::clone(&network))).start().await?;
    let clients = (0..EACH).map(|scheduler| cluster.client(scheduler)).collect::<anyhow::Result<Vec<_>>>()?;
    let stored = format!("durability = 'object_store', snapshots_location = 's3://{}/faults'", S3Server::BUCKET);
    let stored = format!("{stored}, snapshots = 'enabled', snapshots_trigger_threshold = '3s'");
    if files == Files::Evicted {
        clients[0].apply(&format!("runtime: {{state: {{location: 's3://{}/state'}}}}", S3Server::BUCKET)).await?;
    }
    let mut ledgers = [
        Ledger::start_with(files, &clients, "replicated", "PRIMARY KEY", "replicas = 3", true).await?,
        Ledger::start_with(files, &clients, "journaled", "", &stored, true).await?,
    ];
    ledgers[0].advance(4).await?;
    for (number, fault) in series(files)?.into_iter().enumerate() {
        let begun = Instant::now();
        fault.strike(&mut cluster, &network, (&server, &store), (number + number / SERIES.len()) % EACH).await?;
        Ledger::advance_all(&mut ledgers, 2).await.with_context(|| format!("after {fault:?}"))?;
        wait_whole(&clients[0]).await.with_context(|| format!("after {fault:?}"))?;
        println!("{fault:?}: whole again after {:.1?}", begun.elapsed());
    }
    for ledger in &mut ledgers {
        check_on_short_paths(&cluster, ledger).await?;
        ledger.check_evicted(&cluster).await?;
    }
    // No publisher has written over its successor, and what was published last holds every write.
    publish(&clients[0]).await?;
    let listed = head(&server).await?.snapshots;
    ensure!(listed.is_sorted_by(|a, b| a.epoch < b.epoch && a.table_version <= b.table_version), "{listed:?}");
    clients[0]
        .update(&format!("RESTORE TABLE journaled FROM SNAPSHOT '{}'", listed.last().context("a snapshot")?.id))
        .await?;
    ledgers[1].check().await?;
    cluster.stop().await
}

mod full {
    use super::*;

    #[test]
    fn no_fault_costs_a_row_of_an_evicted_file() {
        run(strike_all(Files::Evicted));
    }
}
