//! The same across schedulers, and with statements under way while the change happens.
use std::time::Duration;

use ancho_integration::{
    Client,
    cluster::processes::{ProcessBuilder, Processes},
    run, turns,
};
use anyhow::Context;

use super::{LIMIT, USUAL, change_privileges, change_table, create, drain, paths::Paths, probe_short};
use crate::faults::{check_on_short_paths, ledger::Ledger, wait_whole};

const SCHEDULERS: usize = 3;

fn clients(cluster: &Processes) -> anyhow::Result<Vec<Client>> {
    (0..cluster.scheduler_count()).map(|scheduler| cluster.client(scheduler)).collect()
}

#[test]
fn a_change_through_the_leader_holds_for_the_next_statement_on_a_follower() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().secure().schedulers(SCHEDULERS).start().await?;
        let leader = cluster.wait_leader(LIMIT).await?;
        let (admin, follower) = (cluster.client(leader)?, (leader + 1) % SCHEDULERS);
        create(&admin, 1).await?;
        let paths = Paths::of_admin(&cluster, follower).await?;
        paths.probe(&paths, USUAL).await?;
        probe_short(&cluster, &paths).await?;
        change_privileges(&cluster, &admin, follower).await?;
        change_table(&admin, &paths).await?;
        cluster.stop().await
    });
}

#[test]
fn no_statement_is_wrong_during_moves_and_alters() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().schedulers(SCHEDULERS).partition_wait(LIMIT).start().await?;
        let clients = clients(&cluster)?;
        create(&clients[0], 1).await?;
        let paths = Paths::of_admin(&cluster, 1).await?;
        let mut ledger = Ledger::start(&clients, "ledger", "PRIMARY KEY", "replicas = 1", true).await?;
        for executor in [0, 1, 0] {
            let (drained, ()) = tokio::try_join!(drain(&clients[0], executor), paths.probe(&paths, USUAL))?;
            paths.probe(&paths, USUAL).await.context("after a move")?;
            clients[0].action("ancho.undrain", drained).await?;
            ledger.advance(4).await?;
        }
        for change in [
            "ADD COLUMN extra INT",
            "ALTER COLUMN extra TYPE BIGINT",
            "SET (indexes = DEFAULT)",
            "RENAME COLUMN extra TO more",
            "SET (indexes = 'v')",
            "DROP COLUMN more",
        ] {
            clients[2].update(&format!("ALTER TABLE ledger {change}")).await?;
            ledger.advance(4).await.with_context(|| format!("after {change}"))?;
        }
        check_on_short_paths(&cluster, &mut ledger).await?;
        probe_short(&cluster, &paths).await?;
        cluster.stop().await
    });
}

#[test]
fn no_statement_is_wrong_when_an_executor_or_the_leader_dies() {
    run(async {
        let _turn = turns::shared().await?;
        let builder = ProcessBuilder::default().schedulers(SCHEDULERS).executors(3).partition_wait(LIMIT);
        let builder = builder.session_ttl(Duration::from_secs(4)).failover_after(Duration::from_secs(2));
        let mut cluster = builder.start().await?;
        let clients = clients(&cluster)?;
        let leader = cluster.wait_leader(LIMIT).await?;
        let follower = (leader + 1) % SCHEDULERS;
        create(&clients[follower], 2).await?;
        let paths = Paths::of_admin(&cluster, follower).await?;
        probe_short(&cluster, &paths).await?;
        let mut ledger = Ledger::start(&clients, "ledger", "PRIMARY KEY", "replicas = 2", true).await?;
        ledger.advance(4).await?;

        // Sooner than the cluster knows of the death.
        cluster.kill_executor(0)?;
        paths.probe(&paths, USUAL).await.context("without an executor")?;
        ledger.advance(8).await?;
        cluster.start_executor(0)?;
        wait_whole(&clients[follower]).await?;

        let leader = cluster.wait_leader(LIMIT).await?;
        let follower = (leader + 1) % SCHEDULERS;
        let paths = Paths::of_admin(&cluster, follower).await?;
        paths.probe(&paths, USUAL).await?;
        cluster.kill_scheduler(leader)?;
        ledger.advance(8).await?;
        paths.probe(&paths, USUAL).await.context("under a new leader")?;
        cluster.start_scheduler(leader)?;
        cluster.wait_scheduler_ready(leader).await?;
        check_on_short_paths(&cluster, &mut ledger).await?;
        probe_short(&cluster, &Paths::of_admin(&cluster, leader).await?).await?;
        cluster.stop().await
    });
}
