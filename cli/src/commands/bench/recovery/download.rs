//! What a restore is compared with: the same objects fetched side by side and synced to the same disk, with nothing verified.
use std::{
    fs,
    io::Write,
    path::Path,
    time::{Duration, Instant},
};

use ancho_benchmarks::tpch::Table;
use ancho_core::snapshot::{Head, SnapshotSet, SnapshotStore, names};
use anyhow::Context;
use futures::{StreamExt, TryStreamExt, stream};

/// As many requests as an executor has under way at most.
const AT_ONCE: usize = 16;

/// The data files that these partitions have in the newest snapshots.
pub(super) async fn objects_of(store: &SnapshotStore, partitions: &[u64]) -> anyhow::Result<Vec<String>> {
    let mut keys = Vec::new();
    for table in Table::ALL {
        let folder = names::dataset_folder(table.name());
        let head = Head::decode(&store.read(&names::head(&folder)).await?)?;
        let set = SnapshotSet::decode(&store.read_checked(&head.newest().context("a snapshot")?.set).await?)?;
        let parts = set.partitions.iter().filter(|part| partitions.contains(&part.partition.0));
        keys.extend(parts.flat_map(|part| &part.files).map(|id| names::file(&folder, *id)));
    }
    Ok(keys)
}

/// Their bytes, and the median time of three downloads.
pub(super) async fn download(store: &SnapshotStore, keys: &[String], dir: &Path) -> anyhow::Result<(usize, Duration)> {
    let mut runs = Vec::new();
    for _ in 0..3 {
        let (into, begun) = (tempfile::tempdir_in(dir)?, Instant::now());
        let fetches = stream::iter(keys).enumerate().map(|(number, key)| {
            let path = into.path().join(number.to_string());
            async move {
                let bytes = store.read(key).await?;
                tokio::task::spawn_blocking(move || {
                    let mut file = fs::File::create(path)?;
                    file.write_all(&bytes)?;
                    file.sync_all()?;
                    anyhow::Ok(bytes.len())
                })
                .await?
            }
        });
        let lengths: Vec<usize> = fetches.buffer_unordered(AT_ONCE).try_collect().await?;
        runs.push((lengths.iter().sum(), begun.elapsed()));
    }
    runs.sort();
    Ok(runs[1])
}
