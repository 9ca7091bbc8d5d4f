//! The cold tier on a real S3 server, while the store, executors and schedulers fail.
use std::{fs, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::{
        executors_up,
        processes::{ProcessBuilder, Processes},
    },
    object_store::S3Server,
    run,
    store_proxy::{Fault, StoreProxy},
    turns, wait_until,
};
use anyhow::{Result, ensure};
use bytes::Bytes;

use super::{cluster_of, ledger::Ledger, lose, wait_drained, wait_whole};

const PATIENCE: Duration = Duration::from_secs(120);
const DOWNLOADS: &str = r#"cayenne_cold_transfer_bytes_total{direction="download"}"#;

/// A store behind a proxy, and a cluster that reaches nothing else.
pub(super) struct Lake {
    server: S3Server,
    proxy: StoreProxy,
    pub(super) cluster: Processes,
}

impl Lake {
    pub(super) async fn start(builder: ProcessBuilder) -> Result<Self> {
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let builder = builder.s3(&server, &server.endpoint()).env("LAKE_SECRET", S3Server::SECRET);
        Ok(Self { cluster: builder.start().await?, server, proxy })
    }

    fn params(&self, local_bytes: u64) -> Vec<(&'static str, String)> {
        vec![
            ("location", format!("s3://{}/cold/", S3Server::BUCKET)),
            ("s3_endpoint", self.proxy.endpoint()),
            ("s3_auth", "key".to_owned()),
            ("s3_key", S3Server::KEY.to_owned()),
            ("s3_secret", "${env:LAKE_SECRET}".to_owned()),
            ("warm_max_bytes", local_bytes.to_string()),
            ("tiering_check_interval_ms", "300".to_owned()),
            ("gc_interval_ms", "500".to_owned()),
        ]
    }

    pub(super) fn options(&self, local_bytes: u64) -> String {
        let options = self.params(local_bytes).into_iter();
        options.map(|(name, value)| format!("cayenne_datalake_{name} = '{value}'")).collect::<Vec<_>>().join(", ")
    }

    pub(super) async fn objects(&self) -> Result<Vec<String>> {
        let keys = self.server.keys("cold").await?;
        Ok(keys.into_iter().filter(|key| key.ends_with(".vortex")).collect())
    }

    /// Bytes of the data files on an executor's disk.
    fn local_bytes(&self, executor: usize) -> u64 {
        let entries = |dir: std::path::PathBuf| fs::read_dir(dir).into_iter().flatten().flatten();
        let partitions = entries(self.cluster.executor_dir(executor).join("partitions"));
        let files = partitions.flat_map(|partition| entries(partition.path().join("files")));
        files.filter_map(|file| file.metadata().ok()).map(|found| found.len()).sum()
    }

    async fn wait_for_disks(&self, executors: &[usize], most_bytes: u64) -> Result<()> {
        wait_until("files go cold", PATIENCE, || async {
            let found: Vec<u64> = executors.iter().map(|executor| self.local_bytes(*executor)).collect();
            ensure!(found.iter().all(|bytes| *bytes <= most_bytes), "the disks have {found:?} bytes");
            Ok(Some(()))
        })
        .await
    }

    /// Leaves an object beside a cold file, as an interrupted upload does, and waits until it is deleted.
    async fn wait_for_cleanup(&self, beside: &str) -> Result<()> {
        let folder = beside.rsplit_once('/').map_or("", |(folder, _)| folder);
        let orphan = format!("{folder}/0190a3c1f0de7b2aa3a1c0de5eed0001.vortex");
        self.server.write(&orphan, Bytes::from_static(b"half a file")).await?;
        wait_until("an orphan is deleted", PATIENCE, || async {
            Ok((!self.objects().await?.contains(&orphan)).then_some(()))
        })
        .await
    }
}

async fn insert(client: &Client, from: i64, to: i64) -> Result<()> {
    client.update(&format!("INSERT INTO t SELECT value, md5(CAST(value AS TEXT)) FROM range({from}, {to})")).await?;
    Ok(())
}

async fn check_rows(client: &Client, from: i64, rows: i64) -> Result<()> {
    let sql = format!("SELECT count(*) FROM t WHERE k >= {from} AND s = md5(CAST(k AS TEXT))");
    let found = single_integer(&client.query(&sql).await?)?;
    ensure!(found == rows, "{found} valid rows from {from} instead of {rows}");
    Ok(())
}

#[test]
fn old_rows_go_cold_and_an_outage_is_retryable() {
    run(async {
        let _turn = turns::shared().await?;
        let mut lake = Lake::start(cluster_of(1).partition_wait(Duration::from_secs(5))).await?;
        let client = lake.cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT PRIMARY KEY, s TEXT) WITH (on_conflict = 'replace') PARTITION BY (bucket(2, k))").await?;
        insert(&client, 0, 10_000).await?;
        for (right, wrong, cause) in
            [(S3Server::KEY, "another-key", "not allowed"), ("LAKE_SECRET", "ANCHO_UNSET", "ANCHO_UNSET")]
        {
            let options = lake.options(1).replace(right, wrong);
            for sql in [
                format!("CREATE TABLE u (k BIGINT) WITH ({options})"),
                format!("CREATE TABLE u WITH ({options}) AS SELECT 1 AS k"),
                format!("ALTER TABLE t SET ({options})"),
            ] {
                let refused = client.update(&sql).await;
                let names_cause = |message: &str| message.contains("cold tier") && message.contains(cause);
                let is_clear =
                    refused.as_ref().is_err_and(|f| f.kind() == ErrorKind::Invalid && names_cause(&f.error.message));
                ensure!(is_clear, "{sql}: {refused:?}");
            }
        }
        client.update(&format!("ALTER TABLE t SET ({})", lake.options(1 << 30))).await?;
        lake.proxy.set(Fault::HalvesUploads);
        client.update("ALTER TABLE t SET (cayenne_datalake_warm_max_bytes = '50000')").await?;
        wait_until("an upload fails", PATIENCE, || async {
            Ok((lake.cluster.metric("cayenne_cold_tiering_failures_total").await? > 0.0).then_some(()))
        })
        .await?;
        ensure!(lake.local_bytes(0) > 100_000, "files stay until they are uploaded");
        lake.proxy.set(Fault::None);
        lake.wait_for_disks(&[0], 50_000).await?;
        for change in ["'s3://lake/other'", "DEFAULT"] {
            let refused = client.update(&format!("ALTER TABLE t SET (cayenne_datalake_location = {change})")).await;
            ensure!(refused.as_ref().is_err_and(|f| f.error.message.contains("datalake_location")), "{refused:?}");
        }

        // A restart empties the caches.
        lake.proxy.set(Fault::Down);
        lake.cluster.kill_executor(0)?;
        lake.cluster.start_executor(0)?;
        lake.cluster.wait_executors_ready().await?;
        insert(&client, 20_000, 20_100).await?;
        check_rows(&client, 20_000, 100).await?;
        let failed = client.query("SELECT max(s || 'x') FROM t").await.map(|answer| answer.rows());
        ensure!(
            failed.as_ref().is_err_and(
                |f| f.kind() == ErrorKind::Unavailable && f.error.message.contains("store is not available")
            ),
            "{failed:?}"
        );
        lake.proxy.set(Fault::None);

        insert(&client, 9_990, 10_010).await?;
        ensure!(client.update("DELETE FROM t WHERE k < 10").await? == 10);
        ensure!(client.update("UPDATE t SET k = k + 30000, s = md5(CAST(k + 30000 AS TEXT)) WHERE k = 77").await? == 1);
        ensure!(client.query("SELECT s FROM t WHERE k = 78").await?.rows() == 1);
        check_rows(&client, 0, 10_100).await?;

        let objects = lake.objects().await?;
        let foreign = format!("{}.bak", objects[0]);
        lake.server.write(&foreign, Bytes::from_static(b"mine")).await?;
        lake.wait_for_cleanup(&objects[0]).await?;
        ensure!(lake.server.read(&foreign).await? == "mine");
        let report: serde_json::Value = serde_json::from_slice(&client.action("ancho.verify", "").await?)?;
        let copies = report["partitions"].as_array().into_iter().flatten();
        ensure!(copies.filter(|copy| copy["problems"] == serde_json::json!([])).count() == 2, "{report}");

        // A copy goes cold too, and the clean-up leaves the files of the history.
        let version = client.query("SELECT version FROM system.tables WHERE table_name = 't'").await?;
        let history =
            format!("SELECT count(*) FROM t FOR VERSION AS OF {} WHERE s > ''", first_column(&version)?.concat());
        let before = lake.objects().await?;
        client.update("ALTER TABLE t ALTER k TYPE INT").await?;
        let newer = wait_until("the copy goes cold", PATIENCE, || async {
            Ok(lake.objects().await?.into_iter().find(|object| !before.contains(object)))
        });
        lake.wait_for_cleanup(&newer.await?).await?;
        check_rows(&client, 0, 10_100).await?;
        ensure!(single_integer(&client.query(&history).await?)? == 10_100);
        lake.cluster.stop().await
    });
}

#[test]
fn replicas_and_moves_share_cold_files() {
    run(async {
        let _turn = turns::shared().await?;
        let mut lake = Lake::start(cluster_of(3)).await?;
        let client = lake.cluster.client(0)?;
        let options = lake.options(1);
        client
            .update(&format!(
                "CREATE TABLE t (k BIGINT, s TEXT) WITH (replicas = 2, {options}) PARTITION BY (bucket(3, k))"
            ))
            .await?;
        insert(&client, 0, 15_000).await?;
        wait_whole(&client).await?;
        lake.wait_for_disks(&[0, 1, 2], 0).await?;
        let objects = lake.objects().await?;
        let stored = lake.cluster.metric(r#"cayenne_cold_transfer_bytes_total{direction="upload"}"#).await?;
        let copied = lake.cluster.metric("ancho_executor_copied_bytes_total").await?;
        let downloaded = lake.cluster.metric(DOWNLOADS).await?;

        let executor = first_column(&client.query("SELECT min(executor_id) FROM system.executors").await?)?.remove(0);
        client.action("ancho.drain", format!(r#"{{"executor":"{executor}"}}"#)).await?;
        wait_drained(&client, &executor).await?;
        ensure!(lake.cluster.metric("ancho_executor_copied_bytes_total").await? == copied, "a move copied a file");
        let downloaded = lake.cluster.metric(DOWNLOADS).await? - downloaded;
        ensure!(downloaded < stored / 2.0, "{downloaded} of {stored} bytes were downloaded");
        client.action("ancho.undrain", format!(r#"{{"executor":"{executor}"}}"#)).await?;

        lose(&mut lake.cluster, 1)?;
        wait_until("the executor is down", PATIENCE, || async {
            Ok((executors_up(&client.status().await?)? == 2).then_some(()))
        })
        .await?;
        wait_whole(&client).await?;
        lake.wait_for_cleanup(&objects[0]).await?;
        ensure!(lake.objects().await?.iter().all(|key| objects.contains(key)), "replicas share the objects");
        // The first read, so no cache hides a missing object.
        check_rows(&client, 0, 15_000).await?;
        lake.cluster.stop().await
    });
}

mod full {
    use anyhow::Context;

    use super::*;
    use crate::{
        disaster::{lose_schedulers, restore},
        faults::wide::{Change, Wide, as_of, version},
    };

    const STATE: &str = "runtime:\n  state:\n    location: s3://lake/state\ndatasets: []\n";

    /// A cluster with its catalog in the store, and a table whose rows are all cold.
    async fn with_catalog() -> Result<Lake> {
        let lake = Lake::start(cluster_of(1)).await?;
        let client = lake.cluster.client(0)?;
        client.apply(STATE).await?;
        client.update(&format!("CREATE TABLE t (k BIGINT, s TEXT) WITH ({})", lake.options(1))).await?;
        insert(&client, 0, 10_000).await?;
        lake.wait_for_disks(&[0], 0).await?;
        let objects = lake.objects().await?;
        ensure!(!objects.is_empty());
        lake.wait_for_cleanup(&objects[0]).await?;
        Ok(lake)
    }

    async fn wait_for_refused_cleanups(cluster: &Processes) -> Result<()> {
        let refusals = || anyhow::Ok(cluster.log("scheduler-1")?.matches("gone for good").count());
        let before = refusals()?;
        wait_until("clean-ups are refused", PATIENCE, || async { Ok((refusals()? >= before + 6).then_some(())) }).await
    }

    #[test]
    fn a_restored_cluster_deletes_nothing_until_the_original_is_declared_gone() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = with_catalog().await?;
            let objects = lake.objects().await?;
            lake.cluster.kill_scheduler(0)?;
            lake.cluster.kill_executor(0)?;

            let builder = cluster_of(1).s3(&lake.server, &lake.server.endpoint());
            let copy = builder.env("LAKE_SECRET", S3Server::SECRET).start().await?;
            let client = copy.client(0)?;
            wait_until("the restore", PATIENCE, || async {
                let (restored, report) = restore(&copy, "--from s3://lake/state").await?;
                ensure!(restored && report.contains("/claims/"), "{report}");
                Ok(Some(()))
            })
            .await?;
            check_rows(&client, 0, 10_000).await?;
            wait_for_refused_cleanups(&copy).await?;
            client.update("DROP TABLE t").await?;
            wait_for_refused_cleanups(&copy).await?;
            let left = lake.objects().await?;
            ensure!(objects.iter().all(|key| left.contains(key)), "of {objects:?}, only {left:?} are left");

            for key in lake.server.keys("cold").await?.iter().filter(|key| key.contains("/claims/")) {
                lake.server.remove(key).await?;
            }
            wait_until("the original's objects are deleted", PATIENCE, || async {
                Ok(lake.objects().await?.iter().all(|key| !objects.contains(key)).then_some(()))
            })
            .await?;
            copy.stop().await
        });
    }

    #[test]
    fn the_clean_up_goes_on_after_a_restore_with_all_executors() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = with_catalog().await?;
            let objects = lake.objects().await?;
            lose_schedulers(&mut lake.cluster, false).await?;
            let (restored, report) = restore(&lake.cluster, "--from s3://lake/state").await?;
            ensure!(restored, "{report}");
            lake.wait_for_cleanup(&objects[0]).await?;
            ensure!(lake.objects().await? == objects);
            check_rows(&lake.cluster.client(0)?, 0, 10_000).await?;

            // Another way to the same store is taken, and another store is not.
            let (client, other) = (lake.cluster.client(0)?, S3Server::start().await?);
            let alter = |endpoint: String| format!("ALTER TABLE t SET (cayenne_datalake_s3_endpoint = '{endpoint}')");
            let refused = client.update(&alter(other.endpoint())).await;
            ensure!(refused.as_ref().is_err_and(|f| f.error.message.contains("copy them there")), "{refused:?}");
            client.update(&alter(lake.server.endpoint())).await?;
            lake.cluster.stop().await
        });
    }

    #[test]
    fn snapshots_and_journals_have_their_own_copies_and_restores_go_cold() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = Lake::start(cluster_of(1)).await?;
            let client = lake.cluster.client(0)?;
            let options = format!("snapshots_location = 's3://{}/snapshots', {}", S3Server::BUCKET, lake.options(1));
            client.update(&format!("CREATE TABLE t (k BIGINT PRIMARY KEY, s TEXT) WITH ({options})")).await?;
            insert(&client, 0, 30_000).await?;
            lake.wait_for_disks(&[0], 0).await?;
            client.update("CREATE SNAPSHOT OF t").await?;
            let snapshot = first_column(&client.query("SELECT snapshot_id FROM system.snapshots").await?)?.remove(0);
            client.update("ALTER TABLE t SET (durability = 'object_store')").await?;
            ensure!(client.update("DELETE FROM t WHERE k < 100").await? == 100);
            let lost = lake.objects().await?;

            lose(&mut lake.cluster, 0)?;
            lake.cluster.start_executor(0)?;
            check_rows(&client, 0, 29_900).await?;
            ensure!(lake.local_bytes(0) == 0, "the restore kept {} bytes", lake.local_bytes(0));
            wait_until("the objects of the lost disk are deleted", PATIENCE, || async {
                Ok(lake.objects().await?.iter().all(|key| !lost.contains(key)).then_some(()))
            })
            .await?;
            client.update(&format!("RESTORE TABLE t FROM SNAPSHOT '{snapshot}'")).await?;
            check_rows(&client, 0, 30_000).await?;

            // Another leader finishes the clean-up of a dropped table.
            client.update("DROP TABLE t").await?;
            lake.cluster.kill_scheduler(0)?;
            lake.cluster.start_scheduler(0)?;
            wait_until("the folder is empty", 2 * PATIENCE, || async {
                Ok(lake.server.keys("cold").await?.is_empty().then_some(()))
            })
            .await?;
            lake.cluster.stop().await
        });
    }

    #[test]
    fn derived_files_go_cold_and_are_updated_there() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = Lake::start(cluster_of(1)).await?;
            let client = lake.cluster.client(0)?;
            let mut wide = Wide::create(&client, &lake.options(1 << 30)).await?;
            wide.change(&client, &[Change::Values]).await?;
            let (former, at) = (wide.clone(), version(&client).await?);
            wide.change(&client, &[Change::DeleteByKey, Change::Merge, Change::Notes]).await?;
            client.update("ALTER TABLE t SET (cayenne_datalake_warm_max_bytes = '1')").await?;
            lake.wait_for_disks(&[0], 0).await?;
            let objects = lake.objects().await?;
            lake.wait_for_cleanup(objects.first().context("no cold file")?).await?;

            // A restart empties the caches.
            lake.cluster.kill_executor(0)?;
            lake.cluster.start_executor(0)?;
            wide.check_all(&client).await?;
            former.check(&client, &as_of(at)).await?;
            ensure!(lake.cluster.metric(DOWNLOADS).await? > 0.0, "no cold file was read");

            for change in [Change::UpdateByKey, Change::DeleteByKey, Change::Values, Change::Merge, Change::Optimize] {
                wide.apply(&client, change).await?;
                wide.check_all(&client).await?;
            }
            lake.cluster.stop().await
        });
    }

    #[test]
    fn a_dropped_table_comes_back_with_its_cold_files_and_without_them() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = with_catalog().await?;
            let client = lake.cluster.client(0)?;
            let objects = lake.objects().await?;
            lake.cluster.kill_executor(0)?;
            client.update("DROP TABLE t").await?;
            // A clean-up runs while the owner is down, as the orphan of another partition shows.
            let table = objects[0].rsplitn(3, '/').nth(2).unwrap_or_default();
            lake.wait_for_cleanup(&format!("{table}/999/file")).await?;
            lake.cluster.start_executor(0)?;
            lake.cluster.wait_executors_ready().await?;
            client.update("UNDROP TABLE t").await?;
            check_rows(&client, 0, 10_000).await?;
            ensure!(client.update("DELETE FROM t WHERE k < 100").await? == 100);

            client.update("DROP TABLE t").await?;
            lake.cluster.kill_executor(0)?;
            fs::remove_dir_all(lake.cluster.executor_dir(0).join("partitions"))?;
            lake.cluster.start_executor(0)?;
            wait_until("the cold files are deleted", PATIENCE, || async {
                Ok(lake.objects().await?.is_empty().then_some(()))
            })
            .await?;
            client.update("UNDROP TABLE t").await?;
            check_rows(&client, 0, 9_900).await?;
            client.update("RESTORE TABLE t TO VERSION 1").await?;
            check_rows(&client, 0, 10_000).await?;
            lake.cluster.stop().await
        });
    }

    #[test]
    fn the_files_of_an_owner_that_is_down_are_kept() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = Lake::start(cluster_of(2)).await?;
            let client = lake.cluster.client(0)?;
            let options = lake.options(1);
            client
                .update(&format!("CREATE TABLE t (k BIGINT, s TEXT) WITH ({options}) PARTITION BY (bucket(2, k))"))
                .await?;
            insert(&client, 0, 10_000).await?;
            lake.wait_for_disks(&[0, 1], 0).await?;
            let objects = lake.objects().await?;
            let own = fs::read_dir(lake.cluster.executor_dir(0).join("partitions"))?.flatten().next();
            let own = own.map(|entry| entry.file_name().to_string_lossy().into_owned());
            let beside = objects.iter().find(|key| key.rsplit('/').nth(1) == own.as_deref());
            let beside = beside.ok_or_else(|| anyhow::anyhow!("partition {own:?} has none of {objects:?}"))?;

            lake.cluster.kill_executor(1)?;
            lake.wait_for_cleanup(beside).await?;
            lake.wait_for_cleanup(beside).await?;
            lake.cluster.start_executor(1)?;
            check_rows(&client, 0, 10_000).await?;
            lake.cluster.stop().await
        });
    }

    #[test]
    fn a_dataset_is_loaded_into_its_cold_tier() {
        run(async {
            let _turn = turns::shared().await?;
            let lake = Lake::start(cluster_of(1)).await?;
            let (client, source) = (lake.cluster.client(0)?, tempfile::tempdir()?);
            let rows: String = (0..20_000).map(|k: u64| format!("{k},{}\n", k * 48_271 % 2_147_483_647)).collect();
            fs::write(source.path().join("t.csv"), format!("k,v\n{rows}"))?;
            let params = lake.params(1).into_iter().map(|(name, value)| format!("cayenne_datalake_{name}: '{value}'"));
            let params = params.collect::<Vec<_>>().join(", ");
            let spec = format!(
                "datasets:\n  - name: t\n    from: file://{}/t.csv\n    acceleration:\n      engine: cayenne\n      \
                 mode: file\n      params: {{{params}}}\n",
                source.path().display()
            );
            client.apply(&spec).await?;
            lake.wait_for_disks(&[0], 0).await?;
            ensure!(!lake.objects().await?.is_empty());
            ensure!(single_integer(&client.query("SELECT sum(k) FROM t WHERE v >= k").await?)? == 199_990_000);
            lake.cluster.stop().await
        });
    }

    #[test]
    fn a_load_survives_faults_of_the_store_and_of_executors() {
        run(async {
            let _turn = turns::shared().await?;
            let mut lake = Lake::start(cluster_of(3).partition_wait(Duration::from_secs(20))).await?;
            let clients = [lake.cluster.client(0)?];
            let options = format!("replicas = 2, cayenne_tail_max_bytes = 0, {}", lake.options(1));
            let mut keyed = Ledger::start(&clients, "keyed", "PRIMARY KEY", &options, true).await?;
            let mut plain = Ledger::start(&clients, "plain", "", &options, true).await?;
            keyed.advance(5).await?;
            for fault in [Fault::Down, Fault::HalvesUploads, Fault::Answers(503)] {
                let failures = lake.cluster.metric("ancho_cold_cleanup_failures_total").await?;
                let writes = lake.proxy.writes();
                lake.proxy.set(fault);
                wait_until("the fault is met", PATIENCE, || async {
                    let failed = lake.cluster.metric("ancho_cold_cleanup_failures_total").await? > failures;
                    Ok((failed || lake.proxy.writes() > writes + 10).then_some(()))
                })
                .await?;
                lake.proxy.set(Fault::Slow(Duration::from_millis(20)));
                keyed.advance(2).await?;
            }
            lake.proxy.set(Fault::None);
            lake.cluster.kill_executor(0)?;
            plain.advance(2).await?;
            lake.cluster.start_executor(0)?;
            wait_whole(&clients[0]).await?;
            lose(&mut lake.cluster, 1)?;
            keyed.advance(2).await?;
            keyed.check().await?;
            plain.check().await?;
            ensure!(!lake.objects().await?.is_empty());
            lake.cluster.stop().await
        });
    }

    /// With both keys in the environment the client uses them as they are, and asks no metadata service.
    #[test]
    fn without_a_key_the_credentials_come_from_the_environment() {
        run(async {
            let _turn = turns::shared().await?;
            let lake = Lake::start(cluster_of(1)).await?;
            let client = lake.cluster.client(0)?;
            let keyless =
                lake.params(1).into_iter().filter(|(name, _)| !["s3_auth", "s3_key", "s3_secret"].contains(name));
            let keyless: Vec<String> =
                keyless.map(|(name, value)| format!("cayenne_datalake_{name} = '{value}'")).collect();
            for auth in ["", ", cayenne_datalake_s3_auth = 'iam_role'"] {
                let before = lake.objects().await?;
                client
                    .update(&format!("CREATE TABLE t (k BIGINT, s TEXT) WITH ({}{auth})", keyless.join(", ")))
                    .await?;
                insert(&client, 0, 10_000).await?;
                lake.wait_for_disks(&[0], 0).await?;
                ensure!(lake.objects().await?.iter().any(|key| !before.contains(key)), "{auth}: nothing was uploaded");
                check_rows(&client, 0, 10_000).await?;
                client.update("DROP TABLE t").await?;
            }
            lake.cluster.stop().await
        });
    }
}
