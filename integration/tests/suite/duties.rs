//! A panic in any background duty of a scheduler or an executor is counted, and the duty goes on with its work.
use std::time::Duration;

use ancho_core::recorder;
use ancho_executor::{Executor, ExecutorOptions};
use ancho_integration::{Client, client::single_integer, run, turns, wait_until};
use ancho_scheduler::{Scheduler, SchedulerOptions};
use anyhow::ensure;

const LIMIT: Duration = Duration::from_secs(60);

/// Needs placement, assignments and automatic snapshots.
async fn fill(client: &Client, table: &str, store: &str, snapshots: i64) -> anyhow::Result<()> {
    let options = format!("snapshots = 'enabled', snapshots_trigger_threshold = '1s', snapshots_location = '{store}'");
    client.update(&format!("CREATE TABLE {table} (k BIGINT) WITH ({options})")).await?;
    client.update(&format!("INSERT INTO {table} VALUES (1), (2)")).await?;
    wait_until("the automatic snapshot", LIMIT, || async {
        let count = single_integer(&client.query("SELECT count(*) FROM system.snapshots").await?)?;
        Ok((count == snapshots).then_some(()))
    })
    .await
}

#[test]
fn each_duty_is_restarted_after_a_panic() {
    run(async {
        let (_turn, dir) = (turns::shared().await?, tempfile::tempdir()?);
        let mut options = SchedulerOptions::new(dir.path().join("scheduler"));
        options.metrics = Some(options.internal);
        let scheduler = Scheduler::start(options).await?;
        let urls = vec![scheduler.internal_url().to_owned()];
        let executor = Executor::start(ExecutorOptions::new(dir.path().join("executor"), urls)).await?;
        executor.session().wait_for(|session| session.scheduler.is_some()).await?;
        let client = Client::new(&format!("http://{}", scheduler.flight_addr()))?;
        let store = format!("file://{}/store/", dir.path().display());
        fill(&client, "a", &store, 1).await?;

        let duties = [scheduler.node().duties().panic_triggers(), executor.duties().panic_triggers()].concat();
        let count = |name: &str| duties.iter().filter(|duty| duty.0 == name).count();
        for name in ["raft_membership", "placement", "retention", "health", "assignments"] {
            ensure!(count(name) == 1, "{name} is not registered once");
        }
        // Only a duty that runs can panic, so the second round shows that each was restarted.
        for round in 1..=2 {
            let mut expected = Vec::new();
            for (name, trigger) in &duties {
                trigger.notify_one();
                expected.push(format!("ancho_duty_panics_total{{duty=\"{name}\"}} {}", round * count(name)));
            }
            wait_until("the panics", LIMIT, || async {
                let text = recorder::install()?.render();
                for line in &expected {
                    ensure!(text.lines().any(|known| known == line), "the metrics lack {line}");
                }
                Ok(Some(()))
            })
            .await?;
        }

        fill(&client, "b", &store, 2).await?;
        ensure!(single_integer(&client.query("SELECT count(*) FROM a JOIN b USING (k)").await?)? == 2);
        executor.shutdown().await;
        scheduler.shutdown().await;
        Ok(())
    });
}
