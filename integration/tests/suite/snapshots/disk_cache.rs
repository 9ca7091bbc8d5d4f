//! Partitions that are served from the store: after a loss, after a move, and when the disk is too small for them.
mod restarts;

use std::{fs, path::Path};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    client::Client,
    cluster::processes::{ProcessBuilder, Processes},
    object_store::S3Server,
    run,
    store_proxy::{Fault, StoreProxy},
    turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{Damage, PATIENCE, ancho, contents, damage, files, number, wipe};
use crate::faults::evicted::SMALL_CACHE;

const STORE_ONLY: &str = "ancho_store_only_bytes";
const FROM_STORE: &str = "ancho_executor_restored_bytes_total";
const FROM_OWNERS: &str = "ancho_executor_copied_bytes_total";
/// Rows of each partition, which make a file of about 2 MiB.
const ROWS: i64 = 8000;

async fn start(builder: ProcessBuilder, location: &str) -> anyhow::Result<(Processes, Client)> {
    let cluster = builder.partition_wait(PATIENCE).start().await?;
    let client = cluster.client(0)?;
    client.apply(&format!("runtime: {{state: {{location: '{location}'}}}}")).await?;
    Ok((cluster, client))
}

fn in_folder(store: &Path) -> String {
    format!("file://{}", store.display())
}

/// An expression of `value` that is stored in about 256 bytes.
pub(crate) fn long_text() -> String {
    Vec::from_iter((0..16).map(|part| format!("md5(CAST(value * 16 + {part} AS VARCHAR))"))).join(" || ")
}

/// Makes a table with one large file in each partition. Answers its [`contents`].
async fn load(client: &Client, table: &str, partitions: i64, options: &str) -> anyhow::Result<String> {
    let columns = "(k BIGINT PRIMARY KEY, s VARCHAR)";
    client.update(&format!("CREATE TABLE {table} {columns}{options} PARTITION BY (bucket({partitions}, k))")).await?;
    let rows = format!("SELECT value, {} FROM generate_series(1, {}) AS g(value)", long_text(), partitions * ROWS);
    client.update(&format!("INSERT INTO {table} {rows}")).await?;
    contents(client, table).await
}

pub(super) fn large_files(dir: &Path) -> anyhow::Result<Vec<(String, u64)>> {
    Ok(files(dir)?.into_iter().filter(|(name, bytes)| name.ends_with(".vortex") && *bytes > 1 << 20).collect())
}

fn on_disk(cluster: &Processes, executor: usize) -> anyhow::Result<usize> {
    Ok(large_files(&cluster.executor_dir(executor).join("partitions"))?.len())
}

async fn wait_for_files(cluster: &Processes, executor: usize, count: usize) -> anyhow::Result<()> {
    let has = || async { Ok((on_disk(cluster, executor)? == count).then_some(())) };
    wait_until(&format!("{count} large files on executor {executor}"), PATIENCE, has).await
}

#[test]
fn a_lost_partition_is_read_and_written_before_it_is_whole() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        // It holds back all but the first request of filling.
        let builder = ProcessBuilder::default().executors(1).executor_flags("--copy-rate 16KiB");
        let (mut cluster, client) = start(builder, &in_folder(store.path())).await?;
        let rows = load(&client, "t", 4, "").await?;
        let bytes: u64 = large_files(store.path())?.iter().map(|(_, bytes)| bytes).sum();
        wipe(&mut cluster, 0).await?;

        ensure!(number(&client, "SELECT count(*) FROM t WHERE k % 2 = 0").await? == 2 * ROWS);
        let read = cluster.metric(FROM_STORE).await?;
        ensure!(read < bytes as f64 / 2.0, "{read} of {bytes} bytes");
        let status = ancho(&cluster, "cluster status").await?;
        ensure!(status.contains("reads of t depend on the object store"), "{status}");
        let refused = client.update("INSERT INTO t VALUES (7, 'again') ON CONFLICT DO NOTHING").await?;
        ensure!(refused == 0 && contents(&client, "t").await? == rows);
        ensure!(client.update("DELETE FROM t WHERE k <= 100").await? == 100);
        cluster.kill_executor(0)?;
        cluster.start_executor(0)?;
        ensure!(number(&client, "SELECT count(*) FROM t WHERE s <> ''").await? == 4 * ROWS - 100);
        cluster.stop().await
    });
}

#[test]
fn a_new_executor_takes_its_share_from_the_store() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let (mut cluster, client) = start(ProcessBuilder::default().executors(1), &in_folder(store.path())).await?;
        let rows = load(&client, "t", 4, "").await?;
        cluster.add_executor()?;
        cluster.wait_executors_ready().await?;
        wait_for_files(&cluster, 1, 2).await?;
        ensure!(contents(&client, "t").await? == rows);
        let (stored, sent) = (cluster.metric(FROM_STORE).await?, cluster.metric(FROM_OWNERS).await.unwrap_or(0.0));
        ensure!(stored > 2e6 && sent == 0.0, "{stored} bytes from the store, {sent} from owners");
        cluster.stop().await
    });
}

#[test]
fn a_table_that_exceeds_the_cache_is_evicted_and_changed_like_any_other() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let builder = ProcessBuilder::default().executors(2).executor_flags("--disk-cache 1MiB");
        let (mut cluster, client) = start(builder, &in_folder(store.path())).await?;
        load(&client, "t", 2, " WITH (replicas = 2)").await?;
        load(&client, "twin", 2, " WITH (replicas = 2, durability = 'local')").await?;
        let statements = [
            "UPDATE {} SET s = 'changed' WHERE k % 100 = 0",
            "INSERT INTO {} VALUES (5, 'five'), (-1, 'new') ON CONFLICT (k) DO UPDATE SET s = excluded.s",
            "OPTIMIZE TABLE {}",
            "DELETE FROM {} WHERE k BETWEEN 50 AND 150",
        ];
        let differing = "SELECT count(*) FROM t FULL JOIN twin USING (k) WHERE t.s IS DISTINCT FROM twin.s";
        wait_for_files(&cluster, 0, 2).await?;
        wait_for_files(&cluster, 1, 2).await?;
        for statement in statements {
            for table in ["t", "twin"] {
                client.update(&statement.replace("{}", table)).await?;
            }
            ensure!(number(&client, differing).await? == 0, "{statement}");
        }
        wait_until("the files of OPTIMIZE to be evicted", PATIENCE, || async {
            let bytes = cluster.metric_by_node(STORE_ONLY).await?;
            Ok((bytes.iter().filter(|bytes| **bytes > 2e6).count() == 2).then_some(()))
        })
        .await?;
        wipe(&mut cluster, 0).await?;
        ensure!(number(&client, differing).await? == 0);
        cluster.stop().await
    });
}

#[test]
fn one_key_of_the_past_and_undrop_download_little() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let builder = ProcessBuilder::default().executors(1).executor_flags(SMALL_CACHE);
        let (cluster, client) = start(builder, &in_folder(store.path())).await?;
        let rows = load(&client, "t", 2, "").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        let id = super::first_column(&client.query("SELECT snapshot_id FROM system.snapshots").await?)?.pop();
        let past = format!("t FOR SNAPSHOT AS OF '{}'", id.context("a snapshot")?);
        wait_for_files(&cluster, 0, 0).await?;
        let (before, bytes) = (cluster.metric(FROM_STORE).await?, cluster.metric(STORE_ONLY).await?);
        ensure!(number(&client, &format!("SELECT count(*) FROM {past} WHERE k = 77")).await? == 1);
        ensure!(number(&client, &format!("SELECT count(*) FROM {past} WHERE k > 99999999 AND s <> ''")).await? == 0);
        let read = cluster.metric(FROM_STORE).await? - before;
        // The disk cache may have the keys already, but cannot have all rows.
        ensure!(read < 300_000.0, "{read} of {bytes} bytes");
        ensure!(contents(&client, &past).await? == rows);
        let read = cluster.metric(FROM_STORE).await? - before;
        ensure!(read > 2e6, "{read} of {bytes} bytes");

        client.update("DROP TABLE t").await?;
        client.update("UNDROP TABLE t").await?;
        ensure!(contents(&client, "t").await? == rows && on_disk(&cluster, 0)? == 0);
        cluster.stop().await
    });
}

#[test]
fn files_without_metadata_get_it_without_a_new_upload() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let (mut cluster, client) = start(ProcessBuilder::default().executors(1), &in_folder(store.path())).await?;
        let rows = load(&client, "t", 2, "").await?;
        cluster.kill_executor(0)?;
        // As release 0.2.0 leaves a journal.
        damage(store.path(), ".meta", Damage::Removed)?;
        let written = || -> anyhow::Result<Vec<_>> {
            large_files(store.path())?
                .iter()
                .map(|(name, _)| Ok(fs::metadata(store.path().join(name))?.modified()?))
                .collect()
        };
        let before = written()?;
        cluster.add_executor_flags(0, "--disk-cache 1MiB");
        cluster.start_executor(0)?;
        wait_for_files(&cluster, 0, 0).await?;
        ensure!(contents(&client, "t").await? == rows && written()? == before);
        cluster.stop().await
    });
}

mod full {
    mod cold_tier;
    mod histories;
    mod released;

    use super::*;
    use crate::snapshots::wait_for_rows;

    #[test]
    fn a_purge_deletes_the_evicted_files_of_superseded_versions() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let builder = ProcessBuilder::default().executors(2).executor_flags(SMALL_CACHE);
            let (cluster, client) = start(builder, &in_folder(store.path())).await?;
            load(&client, "t", 2, " WITH (replicas = 2)").await?;
            wait_for_files(&cluster, 0, 0).await?;
            wait_for_files(&cluster, 1, 0).await?;
            let former = large_files(store.path())?;
            ensure!(client.update("DELETE FROM t WHERE k <= 100").await? == 100);
            // Its finished plan pins the files that OPTIMIZE replaces.
            let rows = contents(&client, "t").await?;
            client.update("OPTIMIZE TABLE t").await?;
            client.update("PURGE HISTORY OF t").await?;
            let left = large_files(store.path())?;
            ensure!(left.len() == 2 && former.iter().all(|file| !left.contains(file)), "{former:?}, then {left:?}");

            let past = client.query("SELECT max(s) FROM t FOR VERSION AS OF 1").await.err().context("purged rows")?;
            ensure!(past.kind() == ErrorKind::NotFound, "{past}");
            ensure!(contents(&client, "t").await? == rows);
            cluster.stop().await
        });
    }

    #[test]
    fn a_corrupt_object_is_never_the_only_copy() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let (mut cluster, client) = start(ProcessBuilder::default().executors(2), &in_folder(store.path())).await?;
            let rows = load(&client, "t", 1, " WITH (replicas = 2)").await?;
            // With replicas, the upload follows the commit.
            let uploaded = || async { Ok(large_files(store.path())?.pop()) };
            let object = store.path().join(wait_until("the upload", PATIENCE, uploaded).await?.0);
            let valid = fs::read(&object)?;
            let mut corrupt = valid.clone();
            corrupt[valid.len() / 2] ^= 1;
            fs::write(&object, corrupt)?;

            // The replica is made again from the other one.
            wipe(&mut cluster, 0).await?;
            wait_for_files(&cluster, 0, 1).await?;
            ensure!(contents(&client, "t").await? == rows);
            // Eviction uploads the file again first.
            cluster.kill_executor(0)?;
            cluster.add_executor_flags(0, "--disk-cache 1MiB");
            cluster.start_executor(0)?;
            wait_for_files(&cluster, 0, 0).await?;
            ensure!(fs::read(&object)? == valid && contents(&client, "t").await? == rows);
            cluster.stop().await
        });
    }

    #[test]
    fn a_snapshot_that_is_older_than_the_journal_repairs_an_evicted_file() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let builder = ProcessBuilder::default().executors(2).executor_flags(SMALL_CACHE);
            let (cluster, client) = start(builder, &in_folder(store.path())).await?;
            let cases = [
                ("removed_1", 1, Damage::Removed),
                ("removed_2", 2, Damage::Removed),
                ("flipped_1", 1, Damage::Flipped),
                ("cut_2", 2, Damage::Cut),
            ];
            for (table, replicas, _) in &cases {
                let location = in_folder(&store.path().join(table));
                let options = format!("replicas = {replicas}, durability = 'local', snapshots_location = '{location}'");
                load(&client, table, 1, &format!(" WITH ({options})")).await?;
                client.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
                // The journal begins after this write, so a restore cannot start from the snapshot.
                client.update(&format!("DELETE FROM {table} WHERE k = 1")).await?;
                client.update(&format!("ALTER TABLE {table} SET (durability = 'object_store')")).await?;
            }
            wait_for_files(&cluster, 0, 0).await?;
            wait_for_files(&cluster, 1, 0).await?;
            for (table, _, how) in cases {
                let journals = store.path().join(table).join("v1/journals");
                let object = journals.join(large_files(&journals)?.pop().context("an object")?.0);
                let valid = fs::read(&object)?;
                damage(&journals, ".vortex", how)?;
                let rows = number(&client, &format!("SELECT count(*) FROM {table} WHERE md5(s) <> ''")).await?;
                ensure!(rows == ROWS - 1, "{table}: {rows} rows");
                let is_mended = || async { Ok(fs::read(&object).is_ok_and(|bytes| bytes == valid).then_some(())) };
                wait_until(&format!("the object of {table} to be uploaded again"), PATIENCE, is_mended).await?;
            }
            for executor in ["executor-1", "executor-2"] {
                ensure!(!cluster.log(executor)?.contains("is lost"), "{executor}");
            }
            cluster.stop().await
        });
    }

    #[test]
    fn an_object_that_is_put_back_heals_its_partition() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let builder = ProcessBuilder::default().executors(1).executor_flags(SMALL_CACHE);
            let (cluster, client) = start(builder, &in_folder(store.path())).await?;
            let rows = load(&client, "t", 1, "").await?;
            wait_for_files(&cluster, 0, 0).await?;
            let object = store.path().join(large_files(store.path())?.pop().context("an object")?.0);
            let elsewhere = store.path().join("elsewhere");
            fs::rename(&object, &elsewhere)?;
            ensure!(client.query("SELECT max(s) FROM t WHERE k % 2 = 0").await.is_err());
            wait_for_rows(&client, 1, "system.partitions WHERE hindrance LIKE '%is lost%'").await?;

            fs::rename(&elsewhere, &object)?;
            let read = || async { contents(&client, "t").await.map(Some) };
            ensure!(wait_until("the rows", PATIENCE, read).await? == rows);
            ensure!(client.update("DELETE FROM t WHERE k <= 100").await? == 100);
            cluster.stop().await
        });
    }

    #[test]
    fn an_outage_fails_only_what_is_not_on_disk() {
        run(async {
            let _turn = turns::shared().await?;
            let server = S3Server::start().await?;
            let proxy = StoreProxy::start(&server.address()).await?;
            let builder = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint());
            let builder = builder.executor_flags(SMALL_CACHE);
            let (cluster, client) = start(builder, &format!("s3://{}/state", S3Server::BUCKET)).await?;
            let evicted = load(&client, "evicted", 1, "").await?;
            let local = load(&client, "kept", 1, " WITH (durability = 'local')").await?;
            wait_for_files(&cluster, 0, 1).await?;
            let impatient = client.with_server_deadline(std::time::Duration::from_secs(3));
            let no_bucket = Fault::NotFound("<Error><Code>NoSuchBucket</Code></Error>");
            for fault in [Fault::Down, Fault::Answers(503), Fault::NO_ROUTE, no_bucket, Fault::Slow(PATIENCE)] {
                proxy.set(fault);
                let error =
                    impatient.query("SELECT max(s) FROM evicted WHERE k % 2 = 0").await.err().context("an error")?;
                ensure!(!matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::Internal), "{fault:?}: {error}");
                ensure!(contents(&client, "kept").await? == local, "{fault:?}");
                proxy.set(Fault::None);
                ensure!(contents(&client, "evicted").await? == evicted, "{fault:?}");
            }
            ensure!(!cluster.log("executor-1")?.contains("damaged"));
            cluster.stop().await
        });
    }

    #[test]
    fn a_move_takes_the_files_from_their_owner_while_the_store_is_down() {
        run(async {
            let _turn = turns::shared().await?;
            let server = S3Server::start().await?;
            let proxy = StoreProxy::start(&server.address()).await?;
            let builder = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint());
            let (mut cluster, client) = start(builder, &format!("s3://{}/state", S3Server::BUCKET)).await?;
            let rows = load(&client, "t", 2, "").await?;
            proxy.set(Fault::Down);
            cluster.add_executor()?;
            cluster.wait_executors_ready().await?;
            wait_for_files(&cluster, 1, 1).await?;
            ensure!(contents(&client, "t").await? == rows && cluster.metric(FROM_OWNERS).await? > 1e6);
            proxy.set(Fault::None);
            cluster.stop().await
        });
    }
}
