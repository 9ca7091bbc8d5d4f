//! Keys of a spec that are accepted with a warning, and the status of a dataset whose snapshots are refused.
mod full {
    use std::{fs, time::Duration};

    use ancho_integration::{
        Client,
        cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
        run, turns, wait_until,
    };
    use anyhow::ensure;
    use serde_json::Value;

    const PATIENCE: Duration = Duration::from_secs(60);

    async fn wait_for_snapshots(client: &Client, count: usize) -> anyhow::Result<()> {
        wait_until("a snapshot", PATIENCE, || async {
            Ok((client.query("SELECT 1 FROM system.snapshots").await?.rows() >= count).then_some(()))
        })
        .await
    }

    /// The dataset `d`, once it has this status.
    async fn wait_for_status(client: &Client, status: &str) -> anyhow::Result<Value> {
        wait_until("the status", PATIENCE, || async {
            let all: Vec<Value> = serde_json::from_slice(&client.action("ancho.datasets", "").await?)?;
            Ok(all.into_iter().find(|dataset| dataset["name"] == "d" && dataset["status"] == status))
        })
        .await
    }

    #[test]
    fn apply_warns_and_a_withheld_snapshot_shows_in_the_status() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(1).start().await?;
            let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
            let (file, place) = (dir.path().join("d.csv"), dir.path().join("snapshots"));
            let spec = |name: &str, keys: &str| {
                format!("datasets: [{{name: {name}, from: 'file://{}', acceleration: {{{keys}}}}}]", file.display())
            };
            fs::write(&file, "k\n1\n2\n3\n4\n5\n")?;

            let keys = "engine: sqlite, snapshots: bootstrap_only, params: {sqlite_file: d.db}";
            let reply: Value = serde_json::from_slice(&client.action("ancho.apply", spec("other", keys)).await?)?;
            ensure!(reply["changes"][0]["rows"] == 5, "{reply}");
            for part in ["Cayenne serves", "sqlite_file", "bootstrap_only"] {
                ensure!(reply["warnings"].to_string().contains(part), "{part}: {reply}");
            }

            let keys = format!("snapshots: enabled, snapshots_location: 'file://{}'", place.display());
            client.apply(&spec("d", &keys)).await?;
            wait_for_snapshots(&client, 1).await?;
            fs::write(&file, "k\n1\n")?;
            client.action("ancho.refresh", r#"{"table": "d"}"#).await?;
            let withheld = wait_for_status(&client, "Error").await?;
            ensure!(withheld["ready"] == true, "{withheld}");
            ensure!(withheld["error_message"].to_string().contains("snapshots_max_shrink"), "{withheld}");
            client.update("CREATE SNAPSHOT OF d").await?;
            wait_for_status(&client, "Ready").await?;

            let url = format!("'file://{}'", place.display());
            let reader = format!(
                "datasets: [{{name: r, from: {url}, params: {{file_format: snapshot}}, \
                 acceleration: {{snapshots: create_only, snapshots_location: {url}}}}}]"
            );
            let reply: Value = serde_json::from_slice(&client.action("ancho.apply", reader).await?)?;
            ensure!(reply["warnings"].to_string().contains("publishes no snapshots"), "{reply}");
            cluster.stop().await
        });
    }

    #[test]
    fn always_publishes_after_an_empty_refresh_and_its_time_survives_a_restart() {
        const WRITTEN: &str = "dataset_acceleration_snapshot_write_timestamp";
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = ProcessBuilder::default().executors(1).start().await?;
            let (client, dir) = (cluster.client(0)?, tempfile::tempdir()?);
            fs::write(dir.path().join("d.csv"), "k\n1\n")?;
            let path = dir.path().display();
            let spec = format!(
                "datasets: [{{name: d, from: 'file://{path}/d.csv', time_column: k, acceleration: {{refresh_mode: append, \
                 snapshots: enabled, snapshots_creation_policy: always, snapshots_location: 'file://{path}/snapshots'}}}}]"
            );
            client.apply(&spec).await?;
            wait_for_snapshots(&client, 1).await?;
            client.action("ancho.refresh", r#"{"table": "d"}"#).await?;
            wait_for_snapshots(&client, 2).await?;

            cluster.kill_scheduler(0)?;
            cluster.start_scheduler(0)?;
            cluster.wait_scheduler_ready(0).await?;
            wait_until("the time of the snapshot", PATIENCE, || async {
                Ok((cluster.metric(WRITTEN).await? > 0.0).then_some(()))
            })
            .await?;
            cluster.stop().await
        });
    }
}
