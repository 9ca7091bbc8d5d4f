//! The variant of a fault suite in which the executors have a disk cache of 1 MiB, and its tables have larger files.
use std::{path::Path, time::Duration};

use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::{ProcessBuilder, Processes},
    wait_until,
};
use anyhow::ensure;
use tempfile::TempDir;

/// Rows with 16 KiB of padding each. In three partitions, they make files of about 1.6 MiB.
pub(crate) const PADDED_ROWS: i64 = 600;
/// No cache in memory hides that a file is evicted.
pub(crate) const SMALL_CACHE: &str = "--disk-cache 1MiB --segment-cache 0";
const PATIENCE: Duration = Duration::from_secs(90);

/// Where the data files of a suite's tables are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Files {
    Local,
    Evicted,
}

impl Files {
    pub(crate) fn configure(self, builder: ProcessBuilder) -> ProcessBuilder {
        match self {
            Self::Local => builder,
            Self::Evicted => builder.executor_flags(SMALL_CACHE),
        }
    }

    /// Starts the cluster. Evicted files go to a store in the returned folder.
    pub(crate) async fn start(self, builder: ProcessBuilder) -> anyhow::Result<(Processes, TempDir)> {
        let (cluster, store) = (self.configure(builder).start().await?, tempfile::tempdir()?);
        if self == Self::Evicted {
            store_in(&cluster.client(0)?, store.path()).await?;
        }
        Ok((cluster, store))
    }
}

/// Gives all tables a journal in this folder.
pub(crate) async fn store_in(client: &Client, folder: &Path) -> anyhow::Result<()> {
    client.apply(&format!("runtime: {{state: {{location: 'file://{}'}}}}", folder.display())).await?;
    Ok(())
}

/// The statement that inserts the padded rows. `values` are expressions of their number `n`, for the columns before `padding`.
/// A padding begins with the digest of its rest.
pub(crate) fn insert_padded(table: &str, values: &str) -> String {
    format!("INSERT INTO {table} SELECT {values}, md5(s) || s FROM ({})", noise(PADDED_ROWS, 512))
}

/// A query of rows with their number `n` and a string `s` of so many digests, which does not compress well.
fn noise(rows: i64, digests: i64) -> String {
    let all = rows * digests;
    format!(
        "SELECT value / {digests} AS n, string_agg(md5(CAST(value AS VARCHAR)), '') AS s FROM range({all}) GROUP BY 1"
    )
}

/// Adds the column `padding` and the padded rows to a table of three partitions, and waits for their eviction.
pub(crate) async fn pad(client: &Client, table: &str, values: &str) -> anyhow::Result<()> {
    client.update(&format!("ALTER TABLE {table} ADD COLUMN padding VARCHAR")).await?;
    ensure!(client.update(&insert_padded(table, values)).await? == PADDED_ROWS);
    wait_evicted(client, table).await
}

/// Gives the rows of `t`, whose `key` is in `0..keys`, a new padding: about 3 MiB in one file of each partition.
/// No row is added, so a suite's model stays right.
pub(super) async fn widen(client: &Client, key: &str, keys: i64) -> anyhow::Result<()> {
    let partitions = client.query("SELECT count(*) FROM system.partitions WHERE table_name = 't'").await?;
    let parts = 200_000 * single_integer(&partitions)? / keys + 1;
    let merge = format!(
        "MERGE INTO t USING ({}) AS noise ON t.{key} = noise.n \
         WHEN MATCHED THEN UPDATE SET padding = md5(noise.s) || noise.s",
        noise(keys, parts)
    );
    for sql in ["ALTER TABLE t ADD COLUMN IF NOT EXISTS padding VARCHAR", merge.as_str(), "OPTIMIZE TABLE t"] {
        client.update(sql).await?;
    }
    Ok(())
}

/// Waits until the padded files of all replicas are only in the store.
pub(super) async fn wait_evicted(client: &Client, table: &str) -> anyhow::Result<()> {
    wait_evicted_bytes(client, table, 1_500_000).await
}

/// Waits until more than so many bytes for each replica of a partition are only in the store.
pub(super) async fn wait_evicted_bytes(client: &Client, table: &str, each: i64) -> anyhow::Result<()> {
    let replicas = format!(
        "SELECT greatest(CAST(sum(replicas) AS BIGINT), count(*)) FROM system.partitions WHERE table_name = '{table}'"
    );
    wait_until(&format!("the files of {table} are evicted"), PATIENCE, || async {
        let bytes = client.status().await?["store_only_bytes"][table].as_i64().unwrap_or(0);
        let replicas = single_integer(&client.query(&replicas).await?)?;
        ensure!(bytes > replicas * each, "{bytes} bytes of {replicas} replicas");
        Ok(Some(()))
    })
    .await
}

/// Checks that the large files are evicted, and that the store gives at least so many padded rows, all of them intact.
pub(crate) async fn check_padding(cluster: &Processes, client: &Client, table: &str, least: i64) -> anyhow::Result<()> {
    const FROM_STORE: &str = "ancho_executor_restored_bytes_total";
    wait_evicted(client, table).await?;
    let corrupt = "count(*) FILTER (WHERE left(padding, 32) <> md5(substr(padding, 33)))";
    let sql = format!("SELECT CASE WHEN {corrupt} = 0 THEN count(padding) ELSE -1 END FROM {table}");
    let before = cluster.metric(FROM_STORE).await?;
    let intact = single_integer(&client.query(&sql).await?)?;
    let read = cluster.metric(FROM_STORE).await? - before;
    ensure!(intact >= least && read > 1e6, "{table}: {intact} padded rows, and {read} bytes from the store");
    Ok(())
}
