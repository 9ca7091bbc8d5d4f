//! Which settings a dataset gets, what becomes of changed ones, and what logs and metrics say of them.
use std::{fs, time::Duration};

use ancho_integration::{
    cluster::{
        in_process::ClusterBuilder,
        processes::{ProcessBuilder, Processes},
    },
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{SpecText, apply, fails, integer};

const PATIENCE: Duration = Duration::from_secs(60);

async fn wait_for_metric(cluster: &Processes, series: &str, wanted: f64) -> anyhow::Result<()> {
    wait_until(series, PATIENCE, || async {
        let found = cluster.metric(series).await?;
        ensure!((found - wanted).abs() < 0.5, "it is {found}, not {wanted}");
        Ok(Some(()))
    })
    .await
}

#[test]
fn resolved_settings_are_logged_once_and_superseded_rows_and_indexes_are_counted() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).env("RUST_LOG", "info").start().await?;
        let (client, dir) = (cluster.client(0)?, tempfile::tempdir()?);
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("k,day,v\n{rows}"));
        let spec = |level: u8| {
            let keys = format!(
                "refresh_mode: append, refresh_check_interval: 5m, refresh_append_overlap: 48h, primary_key: k, \
                 partition_by: ['bucket(2, k)'], indexes: {{v: enabled}}, params: {{cayenne_delta_encoding: {level}, \
                 cayenne_compaction_trigger_files: 9, cayenne_metastore_auto_vacuum: full, cayenne_cdc_durability: memory}}"
            );
            SpecText::of_csv(dir.path(), "name: d, time_column: day", &keys)
        };
        let superseded = async |older: f64, arrival: f64| {
            for (reason, rows) in [("older", older), ("arrival", arrival)] {
                let series = format!("dataset_acceleration_rows_superseded{{dataset=\"d\",reason=\"{reason}\"}}");
                wait_for_metric(&cluster, &series, rows).await?;
            }
            anyhow::Ok(())
        };

        // One row is older than another of its key, and one only comes before another.
        file("a.csv", "1,2026-01-10,1\n1,2026-01-09,2\n2,2026-01-10,3\n2,2026-01-10,4\n")?;
        let reply = client.action("ancho.apply", spec(0).0).await?;
        let reply = String::from_utf8_lossy(&reply);
        ensure!(reply.contains("cayenne_cdc_durability: it has no effect: ") && reply.contains("created"), "{reply}");
        superseded(1.0, 1.0).await?;
        // All four are read again, and none is written.
        file("b.csv", "3,2026-01-11,5\n")?;
        apply(&client, &spec(0), "appended").await?;
        superseded(2.0, 4.0).await?;
        // Without ties: one unchanged, one older than the stored row, one new.
        fs::remove_file(dir.path().join("a.csv"))?;
        file("c.csv", "1,2026-01-09,6\n4,2026-01-12,7\n")?;
        apply(&client, &spec(0), "appended").await?;
        superseded(3.0, 5.0).await?;
        ensure!(integer(&client, "SELECT sum(v) FROM d").await? == 17);

        let logged = || {
            let log = cluster.log("executor-1")?;
            anyhow::Ok(Vec::from_iter(
                log.lines().filter(|line| line.contains("resolved table settings")).map(str::to_owned),
            ))
        };
        let lines = logged()?;
        ensure!(lines.len() == 1, "{lines:#?}");
        let parts = ["delta_encoding=Plain", "vacuum=Full", "compaction_files=9", "compaction_commits=4"];
        for part in parts.into_iter().chain(["deletion_mode=\"key\"", "deletion_reason=", "target_file_mib="]) {
            ensure!(lines[0].contains(part), "{part} is not in {}", lines[0]);
        }
        client.apply(&spec(7).0).await?;
        let changed = wait_until("the new settings", PATIENCE, || async { Ok(logged()?.into_iter().nth(1)) }).await?;
        ensure!(changed.contains("delta_encoding=Full"), "{changed}");
        let log = cluster.log("executor-1")?;
        ensure!(log.matches("memory and disk").count() == 1 && log.contains(" storage="), "{log}");

        ensure!(integer(&client, "SELECT count(*) FROM d WHERE v = 4").await? == 1);
        let covered = "cayenne_lookup_index_files{table=\"d\",shape=\"(v)\",coverage=\"covered\"}";
        let probes = "cayenne_lookup_index_probe_total{table=\"d\",shape=\"(v)\"}";
        for series in [probes, covered, "cayenne_data_dir_bytes"] {
            wait_until(series, PATIENCE, || async { Ok((cluster.metric(series).await? > 0.0).then_some(())) }).await?;
        }
        wait_for_metric(&cluster, &covered.replace("covered", "uncovered"), 0.0).await?;
        cluster.stop().await
    });
}

#[test]
fn a_new_key_or_partitioning_rebuilds_only_a_full_dataset_and_an_idle_one_is_compacted() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        fs::write(dir.path().join("a.csv"), "k,at,v\n1,1,7\n2,2,7\n")?;
        let full = |keys: &str| SpecText::of_csv(dir.path(), "name: whole", keys);
        let appending = |keys: &str| {
            let age = "params: {cayenne_compaction_trigger_snapshot_age_ms: 3000, cayenne_compaction_background_interval_ms: 100}";
            SpecText::of_csv(
                dir.path(),
                "name: grown, time_column: at",
                &format!("refresh_mode: append, {age}, {keys}"),
            )
        };
        apply(&client, &full("primary_key: k"), "created").await?;
        apply(&client, &appending("primary_key: k"), "created").await?;
        for (keys, rows) in [("primary_key: v", 1), ("primary_key: k, partition_by: [k]", 2)] {
            apply(&client, &full(keys), "replaced").await?;
            ensure!(integer(&client, "SELECT count(*) FROM whole").await? == rows, "{keys}");
            fails(&client, &appending(keys), "undo that, or make it anew").await?;
            ensure!(integer(&client, "SELECT count(*) FROM grown").await? == 2, "{keys}");
        }

        // Two files are too few for any trigger but that of their age.
        fs::write(dir.path().join("b.csv"), "k,at,v\n3,3,7\n")?;
        apply(&client, &appending("primary_key: k"), "appended").await?;
        let executor = cluster.executors().first().context("an executor")?;
        let merged = || async { Ok((executor.host().compaction_stats().done.files_in >= 2).then_some(())) };
        wait_until("the files of the idle dataset to be merged", PATIENCE, merged).await?;
        ensure!(integer(&client, "SELECT sum(k) FROM grown").await? == 6);
        cluster.stop().await
    });
}
