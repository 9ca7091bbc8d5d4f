//! Datasets with `mode: memory`.
use std::{fs, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{client::first_column, cluster::processes::ProcessBuilder, run, turns, wait::wait_until};
use anyhow::ensure;

use super::{SpecText, apply, integer};

#[test]
fn rows_are_changed_and_moved_without_a_file_and_loaded_again_after_a_restart() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().executors(2).start().await?;
        let (client, dir) = (cluster.client(0)?, tempfile::tempdir()?);
        fs::write(dir.path().join("a.csv"), "_position,_op,k,v\n1,c,1,1.0\n2,c,2,10.0\n3,c,3,100.0\n")?;
        let datasets = [
            ("name: d", "refresh_mode: changes, primary_key: k, params: {cayenne_memory_limit_mb: 1}"),
            ("name: appended, time_column: k", "refresh_mode: append"),
            ("name: whole", "indexes: {k: enabled}"),
        ];
        for (dataset, more) in datasets {
            apply(
                &client,
                &SpecText::of_csv(dir.path(), dataset, &format!("mode: memory, write_mode: acceleration, {more}")),
                "created",
            )
            .await?;
        }
        let sum = async |table: &str| integer(&client, &format!("SELECT CAST(sum(v) AS BIGINT) FROM {table}")).await;
        for sql in [
            "INSERT INTO d VALUES (1, 2)",
            "UPDATE d SET v = 20 WHERE k = 2",
            "DELETE FROM d WHERE k = 3",
            "OPTIMIZE TABLE d",
            "DELETE FROM whole",
        ] {
            client.update(sql).await?;
        }
        ensure!(client.update("UPDATE d SET k = 1 WHERE k = 2").await.is_err(), "it would replace another row");
        let refused = client.update("INSERT INTO d SELECT value, random() FROM generate_series(1, 200000)").await;
        ensure!(refused.as_ref().is_err_and(|e| e.kind() == ErrorKind::Exhausted && e.error.message.contains("cayenne_memory_limit_mb")), "{refused:?}");

        let busiest = "SELECT executor_id FROM system.executors ORDER BY partitions DESC";
        let drained = first_column(&client.query(busiest).await?)?.remove(0);
        client.action("ancho.drain", format!(r#"{{"executor":"{drained}"}}"#)).await?;
        let left = format!("SELECT partitions FROM system.executors WHERE executor_id = '{drained}'");
        wait_until("the executor to be empty", Duration::from_secs(60), || async {
            Ok((integer(&client, &left).await? == 0).then_some(()))
        })
        .await?;
        ensure!((sum("d").await?, sum("appended").await?) == (22, 111));
        ensure!(integer(&client, "SELECT count(*) FROM whole").await? == 0);
        for executor in 0..2 {
            for folder in ["partitions", "copies"] {
                ensure!(
                    fs::read_dir(cluster.executor_dir(executor).join(folder)).map_or(0, Iterator::count) == 0,
                    "{folder}"
                );
            }
        }

        for executor in 0..2 {
            cluster.kill_executor(executor)?;
            cluster.start_executor(executor)?;
        }
        for table in ["d", "appended", "whole"] {
            ensure!(sum(table).await? == 111, "{table} shows its source again");
        }
        cluster.stop().await
    });
}
