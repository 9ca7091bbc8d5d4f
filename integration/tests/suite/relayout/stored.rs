//! What protects a table before a swap does so after it: replicas, journals, snapshots and the cold tier.
use std::fs;

use ancho_integration::object_store::S3Server;
use serde_json::json;

use super::*;

#[test]
fn new_partitions_survive_a_disk_and_the_history_survives_the_cluster() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let url = format!("file://{}", store.path().display());
        let builder = || ProcessBuilder::default().schedulers(1).executors(2);
        let mut cluster = builder().start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime:\n  state:\n    location: {url}\n")).await?;
        let tables = [
            ("journaled", "durability = 'object_store'"),
            ("replicated", "replicas = 2"),
            ("saved", "durability = 'local'"),
        ];
        let unjournaled = "SELECT count(*) FROM system.partitions WHERE NOT journaled AND table_name <> 'saved'";
        for (name, option) in tables {
            let on = |sql: &str| sql.replace(" t ", &format!(" {name} "));
            script(&client, &on(&format!("{CREATE} WITH ({option}); {FILL}"))).await?;
            wait_for(&client, unjournaled, "0").await?;
            if name == "saved" {
                client.update("CREATE SNAPSHOT OF saved").await?;
            }
            script(&client, &on(&format!("DELETE FROM t WHERE k > 90; {ALTER}"))).await?;
        }
        cluster.kill_executor(0)?;
        fs::remove_dir_all(cluster.executor_dir(0).join("partitions"))?;
        cluster.start_executor(0)?;
        for (name, _) in tables {
            assert_eq!(text(&client, &format!("SELECT sum(v) FROM {name}")).await?, "90");
        }
        wait_for(&client, unjournaled, "0").await?;
        wait_until("the history of the deletes", PATIENCE, || async {
            let (keys, segment) = (crate::snapshots::files(store.path())?, format!("/history/{:020}_", 2));
            Ok((keys.keys().filter(|key| key.contains(&segment) && key.ends_with(".json")).count() == 2).then_some(()))
        })
        .await?;
        cluster.stop().await?;

        // The old executors stopped in order, so they are waited for.
        let cluster = builder().failover_after(Duration::from_secs(1)).start().await?;
        let client = cluster.client(0)?;
        client.action("ancho.restore_cluster", json!({ "from": url }).to_string()).await?;
        assert_eq!(text(&client, "SELECT sum(v) FROM saved").await?, "90");
        assert_eq!(text(&client, "SELECT count(*) FROM system.dropped_tables").await?, "0");
        for name in ["journaled", "replicated"] {
            assert_eq!(text(&client, &format!("SELECT sum(v) FROM {name}")).await?, "90");
            assert_eq!(text(&client, &format!("SELECT sum(v) FROM {name} FOR VERSION AS OF 1")).await?, "100");
            client.update(&format!("PURGE HISTORY OF {name}")).await?;
            refused(&client, &format!("RESTORE TABLE {name} TO VERSION 1"), NotFound, "expired").await?;
        }
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn cold_files_stay_as_long_as_their_layout() {
        run(async {
            let _turn = turns::shared().await?;
            let server = S3Server::start().await?;
            let endpoint = server.endpoint();
            let builder = ProcessBuilder::default().schedulers(1).executors(2).scheduler_flags("--spread-rows 10");
            let mut cluster = builder.s3(&server, &endpoint).start().await?;
            let client = cluster.client(0)?;
            let options = format!(
                "cayenne_datalake_location = 's3://lake/cold', cayenne_datalake_s3_endpoint = '{endpoint}', \
                 cayenne_datalake_warm_max_bytes = 1, cayenne_datalake_tiering_check_interval_ms = 100, \
                 cayenne_datalake_gc_interval_ms = 200, cayenne_tail_max_bytes = 0"
            );
            script(
                &client,
                &format!("{CREATE} WITH ({options}, on_conflict = 'replace'); INSERT INTO t VALUES (1, 1); {FILL}"),
            )
            .await?;
            let is_cold = async |partitions: usize| {
                let keys = server.keys("cold").await?;
                let directories: std::collections::BTreeSet<_> = keys
                    .iter()
                    .filter(|key| key.ends_with(".meta"))
                    .filter_map(|key| Some(key.rsplit_once('/')?.0))
                    .collect();
                ensure!(directories.len() == partitions, "{keys:?}");
                Ok(Some(()))
            };
            wait_until("cold files", PATIENCE, || is_cold(1)).await?;
            assert_eq!(text(&client, "SELECT count(*) FROM system.relayouts").await?, "0");
            client.update(ALTER).await?;
            wait_until("cold files of both layouts", PATIENCE, || is_cold(5)).await?;
            for executor in 0..2 {
                cluster.stop_executor(executor).await?;
                // Several clean-ups pass without this executor's answer.
                tokio::time::sleep(Duration::from_secs(3)).await;
                cluster.start_executor(executor)?;
                cluster.wait_ready().await?;
            }
            assert_eq!(text(&client, "SELECT sum(k) FROM t FOR VERSION AS OF 2").await?, "5050");
            assert_eq!(text(&client, "SELECT sum(k) FROM t").await?, "5050");
            cluster.stop().await
        });
    }
}
