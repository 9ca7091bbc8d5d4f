//! One fault after the other in a cluster of three schedulers and three executors, each on a host of its own, with S3.
//! `ANCHO_FAULT_ROUNDS` repeats the series with other victims.
use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use ancho_integration::{
    cluster::{network::Network, processes::Processes},
    object_store::S3Server,
    run,
    store_proxy::{Fault as StoreFault, StoreProxy},
    turns,
};
use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::{cluster_of, delete, ledger::Ledger, wait_whole};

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

const SERIES: [Fault; 10] = [
    Fault::KillLeader,
    Fault::Link(Link::IsolateExecutor),
    Fault::Store(StoreFault::Down),
    Fault::PauseExecutor,
    Fault::Link(Link::LeaderIsNotHeard),
    Fault::WipeUnderOldName,
    Fault::Link(Link::OneWayBetweenExecutors),
    Fault::Store(StoreFault::Slow(Duration::from_millis(500))),
    Fault::Link(Link::Slow),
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
        network: Option<&Network>,
        store: &StoreProxy,
        victim: usize,
    ) -> anyhow::Result<()> {
        let leader = cluster.wait_leader(Duration::from_secs(30)).await?;
        match self {
            Self::KillLeader => {
                cluster.kill_scheduler(leader)?;
                sleep(SHORT).await;
                cluster.start_scheduler(leader)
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
            Self::WipeUnderOldName => {
                cluster.kill_executor(victim)?;
                delete(&cluster.executor_dir(victim).join("partitions"))?;
                cluster.start_executor(victim)
            }
            Self::Store(fault) => {
                store.set(fault);
                sleep(SHORT).await;
                store.set(StoreFault::None);
                Ok(())
            }
            Self::Link(link) => match network {
                Some(network) => link.strike(network, leader, EACH + victim).await,
                None => Ok(()),
            },
        }
    }
}

#[test]
fn no_fault_costs_a_write_or_makes_a_read_wrong() {
    run(async {
        let _turn = turns::alone().await?;
        let network =
            Network::new(2 * EACH).inspect_err(|why| println!("no link is cut or slowed: {why:#}")).ok().map(Arc::new);
        let server = S3Server::start().await?;
        let reached = network.as_ref().map_or(Ipv4Addr::LOCALHOST, |network| network.outside());
        let store = StoreProxy::start_at(reached, &server.address()).await?;
        let builder =
            server.environment().iter().fold(cluster_of(EACH), |builder, (name, value)| builder.env(name, value));
        let builder = builder.env("AWS_ENDPOINT", &store.endpoint()).env("NO_PROXY", &reached.to_string());
        let mut cluster = builder.schedulers(EACH).network(network.clone()).start().await?;
        let clients = (0..EACH).map(|scheduler| cluster.client(scheduler)).collect::<anyhow::Result<Vec<_>>>()?;
        let stored = format!("durability = 'object_store', snapshots_location = 's3://{}/faults'", S3Server::BUCKET);
        let mut ledgers = [
            Ledger::start(&clients, "replicated", "PRIMARY KEY", "replicas = 3", true).await?,
            Ledger::start(&clients, "journaled", "", &stored, true).await?,
        ];
        ledgers[0].advance(4).await?;
        let rounds: usize = std::env::var("ANCHO_FAULT_ROUNDS").map_or(Ok(1), |rounds| rounds.parse())?;
        for (number, fault) in SERIES.repeat(rounds).into_iter().enumerate() {
            let begun = Instant::now();
            fault.strike(&mut cluster, network.as_deref(), &store, number % EACH).await?;
            for ledger in &mut ledgers {
                ledger.advance(2).await.with_context(|| format!("after {fault:?}"))?;
            }
            wait_whole(&clients[0]).await.with_context(|| format!("after {fault:?}"))?;
            println!("{fault:?}: whole again after {:.1?}", begun.elapsed());
        }
        for ledger in &mut ledgers {
            ledger.check().await?;
        }
        cluster.stop().await
    });
}
