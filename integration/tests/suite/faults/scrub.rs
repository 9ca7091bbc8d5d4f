//! The background scrub finds and repairs corrupt files that no query has read.
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ancho_integration::{
    Client,
    client::{single_integer, sorted_rows},
    cluster::processes::Processes,
    run, turns, wait_until,
};
use anyhow::{Result, ensure};

use super::{cluster_of, ledger::Ledger, wait_whole};

const PATIENCE: Duration = Duration::from_secs(90);
const EAGER: &str = "--scrub-interval 500ms --scrub-rate 64MiB";

async fn number(client: &Client, sql: &str) -> Result<i64> {
    single_integer(&client.query(sql).await?)
}

/// Makes a table of one partition with one file.
async fn fill(client: &Client, table: &str, options: &str) -> Result<()> {
    client.update(&format!("CREATE TABLE {table} (k BIGINT, s TEXT) WITH ({options})")).await?;
    client.update(&format!("INSERT INTO {table} SELECT value, md5(CAST(value AS TEXT)) FROM range(0, 5000)")).await?;
    Ok(())
}

async fn check_rows(client: &Client, table: &str, rows: i64) -> Result<()> {
    let found = number(client, &format!("SELECT count(*) FROM {table} WHERE s = md5(CAST(k AS TEXT))")).await?;
    ensure!(found == rows, "{table} has {found} valid rows instead of {rows}");
    Ok(())
}

/// A repair is reported before its partition is served again.
async fn check_rows_when_served(client: &Client, table: &str, rows: i64) -> Result<()> {
    let sql = format!("SELECT count(*) FROM {table} WHERE s = md5(CAST(k AS TEXT))");
    let found = wait_until("an answer", PATIENCE, || async { number(client, &sql).await.map(Some) }).await?;
    ensure!(found == rows, "{table} has {found} valid rows instead of {rows}");
    Ok(())
}

/// The data files in the directory of a partition.
fn files_in(partition: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(partition.join("files")).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|end| end == "vortex")).collect()
}

/// The one file of a table on an executor, and its bytes.
async fn file_of(cluster: &Processes, executor: usize, table: &str) -> Result<(PathBuf, Vec<u8>)> {
    let sql = format!("SELECT CAST(partition_id AS BIGINT) FROM system.partitions WHERE table_name = '{table}'");
    let id = number(&cluster.client(0)?, &sql).await?;
    let dir = cluster.executor_dir(executor).join("partitions").join(id.to_string());
    let path = wait_until("the file is there", PATIENCE, || std::future::ready(Ok(files_in(&dir).pop()))).await?;
    let bytes = fs::read(&path)?;
    Ok((path, bytes))
}

/// Flips one bit in place.
fn flip(path: &Path) -> Result<()> {
    use std::os::unix::fs::FileExt;
    let file = fs::OpenOptions::new().read(true).write(true).open(path)?;
    let (at, mut byte) = (file.metadata()?.len() / 2, [0]);
    file.read_exact_at(&mut byte, at)?;
    file.write_all_at(&[byte[0] ^ 1], at)?;
    Ok(file.sync_all()?)
}

/// Waits until so many findings meet a condition.
async fn wait_for_findings(client: &Client, count: i64, condition: &str) -> Result<()> {
    wait_until(condition, PATIENCE, || async {
        if number(client, &format!("SELECT count(*) FROM system.scrub_findings WHERE {condition}")).await? == count {
            return Ok(Some(()));
        }
        let all = client.query("SELECT table_name, kind, state, problem, detail FROM system.scrub_findings").await?;
        Err(anyhow::anyhow!("the findings are {:?}", sorted_rows(&all)?))
    })
    .await
}

async fn wait_for_passes(client: &Client, more: i64) -> Result<()> {
    let most = number(client, "SELECT CAST(max(passes) AS BIGINT) FROM system.scrubs").await?;
    wait_until("more passes", PATIENCE, || async {
        let least = number(client, "SELECT CAST(min(coalesce(passes, 0)) AS BIGINT) FROM system.scrubs").await?;
        Ok((least >= most + more).then_some(()))
    })
    .await
}

#[test]
fn files_are_repaired_from_a_replica_before_a_query_reads_them() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = cluster_of(2).executor_flags(EAGER).start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", "replicas = 2").await?;
        wait_whole(&client).await?;
        let copies = [file_of(&cluster, 0, "t").await?, file_of(&cluster, 1, "t").await?];
        let from_replica = "state = 'repaired' AND kind = 'data' AND table_name = 't' AND detail LIKE '%replica%'";
        flip(&copies[0].0)?;
        wait_for_findings(&client, 1, from_replica).await?;
        fs::remove_file(&copies[1].0)?;
        wait_for_findings(&client, 2, from_replica).await?;
        for (path, bytes) in &copies {
            ensure!(fs::read(path)? == *bytes, "{} is not what was written", path.display());
        }
        check_rows(&client, "t", 5000).await?;
        ensure!(cluster.metric(r#"ancho_executor_scrub_repairs_total{source="replica"}"#).await? >= 2.0);
        // A pass that overlaps a repair reports the file once more.
        wait_until("no finding is open", PATIENCE, || async {
            let sql = "SELECT count(*) FROM system.scrubs WHERE open_findings = 0";
            Ok((number(&client, sql).await? == 2).then_some(()))
        })
        .await?;
        cluster.stop().await
    });
}

#[test]
fn a_snapshot_repairs_a_file_and_newer_commits_stay() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = cluster_of(1).executor_flags(EAGER).start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", &format!("snapshots_location = 'file://{}'", store.path().display())).await?;
        fill(&client, "bare", "replicas = 1").await?;
        let ((path, bytes), (alone, _)) = (file_of(&cluster, 0, "t").await?, file_of(&cluster, 0, "bare").await?);
        client.update("CREATE SNAPSHOT OF t").await?;
        client.update("DELETE FROM t WHERE k < 10").await?;
        flip(&path)?;
        flip(&alone)?;
        let from_store = "table_name = 't' AND state = 'repaired' AND detail LIKE '%object store%'";
        wait_for_findings(&client, 1, from_store).await?;
        check_rows(&client, "t", 4990).await?;

        // Without a copy the file is reported and kept, also after a restart.
        let unrepaired = "table_name = 'bare' AND state = 'unrepaired' AND detail LIKE '%no other replica%'";
        wait_for_findings(&client, 1, unrepaired).await?;
        cluster.stop_executor(0).await?;
        // The partition cannot be opened without this file.
        fs::remove_file(&path)?;
        cluster.start_executor(0)?;
        wait_for_findings(&client, 2, from_store).await?;
        ensure!(fs::read(&path)? == bytes);
        check_rows_when_served(&client, "t", 4990).await?;
        wait_for_findings(&client, 1, unrepaired).await?;

        flip(&alone)?;
        wait_for_findings(&client, 1, "table_name = 'bare' AND state = 'resolved'").await?;
        check_rows(&client, "bare", 5000).await?;
        cluster.stop().await
    });
}

#[test]
fn the_journal_repairs_a_file_that_no_snapshot_has() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let cluster = cluster_of(1).executor_flags(EAGER).start().await?;
        let client = cluster.client(0)?;
        let location = store.path().display();
        fill(&client, "t", &format!("durability = 'object_store', snapshots_location = 'file://{location}'")).await?;
        let (path, bytes) = file_of(&cluster, 0, "t").await?;
        let from_journal = "state = 'repaired' AND kind = 'data' AND detail LIKE '%journals/%'";
        flip(&path)?;
        wait_for_findings(&client, 1, from_journal).await?;
        ensure!(fs::read(&path)? == bytes);
        check_rows(&client, "t", 5000).await?;
        cluster.stop().await
    });
}

#[test]
fn the_scrub_keeps_to_its_rate_and_can_be_switched_off() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = cluster_of(1).executor_flags("--scrub-interval 1ms --scrub-rate 64KiB").start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", "replicas = 1").await?;
        let size = file_of(&cluster, 0, "t").await?.1.len() as f64;
        let start = Instant::now();
        let before = cluster.metric("ancho_executor_scrub_bytes_total").await?;
        // A read is counted at the start of the time that it is given.
        wait_until("the file is read often", PATIENCE, || async {
            let read = cluster.metric("ancho_executor_scrub_bytes_total").await?;
            Ok((read >= before + size + 3.0 * 65_536.0).then_some(()))
        })
        .await?;
        ensure!(start.elapsed() >= Duration::from_millis(2900), "it took only {:?}", start.elapsed());

        cluster.stop_executor(0).await?;
        cluster.add_executor_flags(0, "--no-scrub");
        cluster.start_executor(0)?;
        wait_until("it is disabled", PATIENCE, || async {
            let sql = "SELECT count(*) FROM system.scrubs WHERE state = 'disabled' AND passes > 0";
            Ok((number(&client, sql).await? == 1).then_some(()))
        })
        .await?;
        check_rows(&client, "t", 5000).await?;
        let read = cluster.metric("ancho_executor_scrub_bytes_total").await?;
        ensure!(read == 0.0, "{read} bytes were read");
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::object_store::S3Server;

    use super::*;
    use crate::faults::evicted::Files;

    /// Moves the file of table `t` at `path` to the cold tier.
    async fn make_cold(client: &Client, server: &S3Server, path: &Path) -> Result<()> {
        let options = [
            ("location", format!("s3://{}/cold/", S3Server::BUCKET)),
            ("s3_endpoint", server.endpoint()),
            ("s3_auth", "key".to_owned()),
            ("s3_key", S3Server::KEY.to_owned()),
            ("s3_secret", "${env:LAKE_SECRET}".to_owned()),
            ("warm_max_bytes", "1".to_owned()),
            ("tiering_check_interval_ms", "300".to_owned()),
        ];
        let options = options.map(|(name, value)| format!("cayenne_datalake_{name} = '{value}'")).join(", ");
        client.update(&format!("ALTER TABLE t SET ({options})")).await?;
        wait_until("the file goes cold", PATIENCE, || std::future::ready(Ok((!path.exists()).then_some(())))).await
    }

    #[test]
    fn a_query_that_meets_a_corrupt_cold_object_starts_its_repair() {
        run(async {
            let _turn = turns::shared().await?;
            let (server, store) = (S3Server::start().await?, tempfile::tempdir()?);
            let builder = cluster_of(1).s3(&server, &server.endpoint()).env("LAKE_SECRET", S3Server::SECRET);
            let cluster = builder.start().await?;
            let client = cluster.client(0)?;
            fill(&client, "t", &format!("snapshots_location = 'file://{}'", store.path().display())).await?;
            let (path, bytes) = file_of(&cluster, 0, "t").await?;
            client.update("CREATE SNAPSHOT OF t").await?;
            make_cold(&client, &server, &path).await?;
            let mut keys = server.keys("cold").await?;
            keys.retain(|key| key.ends_with(".vortex"));
            let [key] = keys.as_slice() else { anyhow::bail!("not one cold file: {keys:?}") };
            let mut changed = bytes.clone();
            changed[bytes.len() / 2] ^= 1;
            server.write(key, changed.into()).await?;

            // The first read, so no cache hides the change.
            let failed = check_rows(&client, "t", 5000).await;
            ensure!(failed.as_ref().is_err_and(|error| format!("{error:#}").contains("checksum")), "{failed:?}");
            wait_until("the object is valid", PATIENCE, || async {
                Ok((server.read(key).await? == bytes).then_some(()))
            })
            .await?;
            check_rows(&client, "t", 5000).await?;
            ensure!(number(&client, "SELECT count(*) FROM system.scrubs WHERE started_at IS NULL").await? == 1);
            cluster.stop().await
        });
    }

    #[test]
    fn a_lost_cold_object_is_uploaded_again_from_a_snapshot() {
        run(async {
            let _turn = turns::shared().await?;
            let (server, store) = (S3Server::start().await?, tempfile::tempdir()?);
            let builder = cluster_of(1).s3(&server, &server.endpoint()).env("LAKE_SECRET", S3Server::SECRET);
            let cluster = builder.executor_flags(EAGER).start().await?;
            let client = cluster.client(0)?;
            fill(&client, "t", &format!("snapshots_location = 'file://{}'", store.path().display())).await?;
            let (path, bytes) = file_of(&cluster, 0, "t").await?;
            make_cold(&client, &server, &path).await?;
            client.update("CREATE SNAPSHOT OF t").await?;
            wait_for_passes(&client, 2).await?;
            wait_for_findings(&client, 0, "true").await?;

            let mut keys = server.keys("cold").await?;
            keys.retain(|key| key.ends_with(".vortex"));
            let [key] = keys.as_slice() else { anyhow::bail!("not one cold file: {keys:?}") };
            let repaired = "kind = 'cold_object' AND state = 'repaired' AND detail LIKE '%object store%'";
            server.remove(key).await?;
            wait_for_findings(&client, 1, repaired).await?;
            server.write(key, bytes[..bytes.len() / 2].to_vec().into()).await?;
            wait_for_findings(&client, 2, repaired).await?;
            let mut changed = bytes.clone();
            changed[bytes.len() / 2] ^= 1;
            server.write(key, changed.into()).await?;
            wait_for_findings(&client, 3, repaired).await?;
            let metadata_key = key.replace(".vortex", ".meta");
            let metadata = server.read(&metadata_key).await?;
            server.remove(&metadata_key).await?;
            wait_for_findings(&client, 1, "state = 'repaired' AND detail LIKE '%local copy%'").await?;
            ensure!(server.read(&metadata_key).await? == metadata);
            ensure!(server.read(key).await? == bytes && !path.exists());
            check_rows(&client, "t", 5000).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn a_load_causes_no_finding_and_survives_corrupt_files() {
        run(corrupt_under_load(Files::Local));
    }

    #[test]
    fn a_load_on_evicted_files_causes_no_finding_and_survives_corrupt_files() {
        run(corrupt_under_load(Files::Evicted));
    }

    async fn corrupt_under_load(files: Files) -> Result<()> {
        let _turn = turns::shared().await?;
        let (mut cluster, _store) = files.start(cluster_of(2).executor_flags(EAGER)).await?;
        let clients = [cluster.client(0)?];
        let options = "replicas = 2, cayenne_tail_max_bytes = 0";
        let mut ledger = Ledger::start_with(files, &clients, "keyed", "PRIMARY KEY", options, true).await?;
        ledger.advance(10).await?;
        wait_for_passes(&clients[0], 2).await?;
        let found = clients[0].query("SELECT kind, state, problem FROM system.scrub_findings").await?;
        ensure!(found.rows() == 0, "writes and compaction are no faults: {:?}", sorted_rows(&found)?);

        for executor in [0, 1] {
            let partitions = fs::read_dir(cluster.executor_dir(executor).join("partitions"))?;
            let local: Vec<PathBuf> = partitions.flatten().flat_map(|dir| files_in(&dir.path())).collect();
            // A file may be collected first.
            let corrupted = local.iter().filter(|path| flip(path).is_ok()).count();
            ensure!(corrupted > 0, "no file was corrupted");
            if executor == 1 {
                cluster.kill_executor(executor)?;
                cluster.start_executor(executor)?;
            }
            ledger.advance(4).await?;
            wait_until("every copy is valid", PATIENCE, || async {
                let report: serde_json::Value = serde_json::from_slice(&clients[0].action("ancho.verify", "").await?)?;
                let copies = report["partitions"].as_array().into_iter().flatten();
                ensure!(copies.filter(|copy| copy["problems"] == serde_json::json!([])).count() == 6, "{report}");
                Ok(Some(()))
            })
            .await?;
            wait_whole(&clients[0]).await?;
        }
        ledger.check().await?;
        ledger.check_evicted(&cluster).await?;
        wait_for_findings(&clients[0], 0, "state NOT IN ('repaired', 'resolved')").await?;
        cluster.stop().await
    }
}
