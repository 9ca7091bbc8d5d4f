//! From 1 executor to 4, to 8 and back to 2. Each step has a relayout, and kills hit another of its phases.
use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use ancho_integration::{
    Client,
    client::{first_column, sorted_rows},
    cluster::processes::{ProcessBuilder, Processes},
    run, turns, wait_until,
};
use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::workload::{LIMIT, SPREAD_ROWS, Workload};

#[test]
fn no_statement_fails_while_a_cluster_grows_and_drains() {
    run(grow_and_drain(false));
}

#[test]
fn rows_equal_the_model_with_the_leader_and_an_owner_killed_in_each_phase() {
    run(grow_and_drain(true));
}

async fn grow_and_drain(kills: bool) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let cluster = ProcessBuilder::default()
        .schedulers(3)
        .executors(1)
        .scheduler_flags(&format!("--spread-rows {SPREAD_ROWS}"))
        // Long enough for writes and kills to fall into each phase.
        .env("ANCHO_RELAYOUT_PAUSE", "copying:1000,catching_up:500,closing:400")
        .start()
        .await?;
    let clients = vec![cluster.client(0)?, cluster.client(1)?, cluster.client(2)?];
    let mut operator = Operator { client: cluster.client(0)?, cluster, kills, start: Instant::now() };
    let workload = Workload::create(clients, kills).await?;
    if let Err(error) = tokio::try_join!(Box::pin(workload.run()), Box::pin(operator.run(&workload))) {
        for table in ["relayouts", "moves", "tables", "executors"] {
            let client = operator.client.with_server_deadline(Duration::from_secs(5));
            println!("{table}: {:?}", rows(&client, &format!("SELECT * FROM system.{table}")).await);
        }
        return Err(error);
    }
    operator.cluster.stop().await
}

async fn rows(client: &Client, sql: &str) -> anyhow::Result<Vec<Vec<String>>> {
    sorted_rows(&client.query(sql).await?)
}

struct Operator {
    cluster: Processes,
    client: Client,
    kills: bool,
    start: Instant,
}

impl Operator {
    async fn run(&mut self, workload: &Workload) -> anyhow::Result<()> {
        workload.progress().await?;
        self.wait_for_none("SELECT table_name FROM system.tables WHERE partitions <> 1").await?;

        self.add_executors(3).await?;
        let victims = self.victims("accounts").await?;
        workload.grow.store(true, SeqCst);
        if self.kills {
            self.wait_for_phase("copying").await?;
            self.kill(victims).await?;
        }
        self.settle(4, workload).await?;

        self.add_executors(4).await?;
        self.repartition("accounts", "catching_up").await?;
        self.settle(8, workload).await?;

        // The first ones leave, so that no row stays where it was loaded.
        for executor in 0..6 {
            self.client.action("ancho.drain", json!({"executor": self.id(executor)?}).to_string()).await?;
        }
        self.repartition("events", "closing").await?;
        self.settle(2, workload).await?;
        for executor in 0..6 {
            self.cluster.stop_executor(executor).await?;
            self.client.action("ancho.remove_executor", json!({"executor": self.id(executor)?}).to_string()).await?;
        }
        workload.progress().await?;
        workload.stop.store(true, SeqCst);
        Ok(())
    }

    async fn add_executors(&mut self, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            self.cluster.add_executor()?;
        }
        self.cluster.wait_ready().await
    }

    /// With kills, it is repeated until one has hit the phase.
    async fn repartition(&mut self, table: &str, phase: &str) -> anyhow::Result<()> {
        for buckets in [32, 16].repeat(3) {
            let victims = self.victims(table).await?;
            let survivor = self.cluster.client((victims.0 + 1) % 3)?;
            let sql = format!("ALTER TABLE {table} PARTITION BY (bucket({buckets}, k))");
            let mut alter =
                tokio::spawn(async move { anyhow::Ok(tokio::time::timeout(LIMIT, survivor.update(&sql)).await??) });
            if self.kills {
                tokio::select! {
                    reached = self.wait_for_phase(phase) => reached?,
                    missed = &mut alter => {
                        missed??;
                        continue;
                    }
                }
                self.kill(victims).await?;
            }
            alter.await?.with_context(|| format!("repartition {table}"))?;
            let other = format!(
                "SELECT partitions FROM system.tables WHERE table_name = '{table}' AND partitions <> {buckets}"
            );
            return self.wait_for_none(&other).await;
        }
        bail!("no relayout was seen in the phase {phase}")
    }

    /// The leader, and the executor with most partitions of the table.
    async fn victims(&self, table: &str) -> anyhow::Result<(usize, usize)> {
        let sql =
            format!("SELECT owners FROM system.partitions WHERE table_name = '{table}' GROUP BY 1 ORDER BY count(*)");
        let id = first_column(&self.client.query(&sql).await?)?.pop().context("no partition")?;
        let owner = (0..8).find(|executor| self.id(*executor).is_ok_and(|known| id.starts_with(&known)));
        Ok((self.cluster.wait_leader(LIMIT).await?, owner.context("no owner")?))
    }

    async fn kill(&mut self, (leader, owner): (usize, usize)) -> anyhow::Result<()> {
        self.cluster.kill_scheduler(leader)?;
        self.cluster.kill_executor(owner)?;
        println!("{:.1?}: killed scheduler {leader} and executor {owner}", self.start.elapsed());
        self.cluster.wait_leader(LIMIT).await?;
        self.cluster.start_scheduler(leader)?;
        self.cluster.start_executor(owner)?;
        self.cluster.wait_executors_ready().await
    }

    /// Waits until every table lies on so many executors, none of which has over 1.5 times the mean of its rows.
    async fn settle(&self, executors: usize, workload: &Workload) -> anyhow::Result<()> {
        self.wait_for_none(&format!(
            "SELECT table_name, array_agg(n) FROM \
             (SELECT table_name, sum(\"rows\") AS n FROM system.partitions GROUP BY table_name, owners) \
             GROUP BY 1 HAVING count(*) <> {executors} OR max(n) > 1.5 * avg(n)"
        ))
        .await?;
        self.wait_for_none("SELECT * FROM system.relayouts WHERE phase <> 'done'").await?;
        self.wait_for_none("SELECT * FROM system.executors WHERE state <> 'up' AND partitions > 0").await?;
        self.wait_for_none("SELECT * FROM system.moves").await?;
        println!("{:.1?}: even on {executors} executors", self.start.elapsed());
        workload.progress().await
    }

    async fn wait_for_phase(&self, phase: &str) -> anyhow::Result<()> {
        let sql = format!("SELECT 1 FROM system.relayouts WHERE phase = '{phase}'");
        wait_until(&sql, LIMIT, || async { Ok(rows(&self.client, &sql).await?.pop().map(drop)) }).await
    }

    async fn wait_for_none(&self, sql: &str) -> anyhow::Result<()> {
        wait_until(&format!("no rows of {sql}"), LIMIT, || async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let found = rows(&self.client, sql).await?;
            ensure!(found.is_empty(), "{found:?}");
            Ok(Some(()))
        })
        .await
    }

    fn id(&self, executor: usize) -> anyhow::Result<String> {
        let file = std::fs::read(self.cluster.executor_dir(executor).join("executor.json"))?;
        Ok(serde_json::from_slice::<Value>(&file)?["executor_id"].as_str().context("no ID")?.to_owned())
    }
}
