//! Runs of secondary indexes in a copy. No row depends on one: a run that cannot be had, on either side, is left out, and
//! [`Partition::build_indexes`](crate::Partition::build_indexes) makes it again.

use std::io;
use std::path::Path;

use tokio::io::AsyncWriteExt;
use uuid::Uuid;

use super::install::InstallOptions;
use super::source::FileSource;
use crate::format::encoding::{Blob, Checksum};
use crate::format::layout;
use crate::format::sink::hash_file;
use crate::lookup_index::record::{RunRecord, StoredRun};
use crate::lookup_index::run::{Place, Run};
use crate::manifest::partition::PartitionManifest;
use crate::manifest::run::ManifestRun;
use crate::partition::pin::PinnedVersion;

impl ManifestRun {
    fn of(file: Uuid, definition: String, run: &Run) -> io::Result<Self> {
        let (id, inline) = match run.place() {
            Place::File { name, .. } => (layout::run_id(name).ok_or(io::ErrorKind::InvalidFilename)?, None),
            Place::Inline(bytes) => (Uuid::nil(), Some(Blob(bytes.to_vec()))),
        };
        Ok(Self { id, file, definition, bytes: run.place().bytes(), sha256: run.sha256()?, inline })
    }

    fn check(&self, found: Checksum) -> io::Result<()> {
        if found == self.sha256 {
            Ok(())
        } else {
            Err(io::Error::other(format!("its SHA-256 is {found} instead of {}", self.sha256)))
        }
    }
}

/// The runs that the files of a version have now. Blocks.
pub(super) fn export(pin: &PinnedVersion) -> Vec<ManifestRun> {
    let (inner, mut runs) = (pin.inner(), Vec::new());
    for file in pin.files().iter().map(|entry| entry.file.id) {
        for (definition, run) in inner.lookup.of_file(file) {
            match ManifestRun::of(file, definition, &run) {
                Ok(run) => runs.push(run),
                Err(error) => {
                    inner.lookup.give_up(&inner.place, file, &run, &error);
                }
            }
        }
    }
    runs
}

/// Brings the runs of a manifest into a directory; those that came, by the name of their data file. What is left of the others goes
/// when the partition is opened.
pub(super) async fn fetch(
    dir: &Path,
    manifest: &PartitionManifest,
    source: &dyn FileSource,
    options: &InstallOptions,
) -> Vec<(String, RunRecord)> {
    let mut here = Vec::new();
    for run in &manifest.runs {
        let stored = match &run.inline {
            Some(bytes) => run.check(Checksum::of(&bytes.0)).map(|()| StoredRun::Inline(bytes.0.clone())),
            None => fetch_file(dir, run, source, options)
                .await
                .map(|()| StoredRun::File { name: run.name(), bytes: run.bytes }),
        };
        match stored {
            Ok(stored) => {
                here.push((layout::file_name(run.file), RunRecord { definition: run.definition.clone(), stored }))
            }
            Err(error) => {
                tracing::warn!(partition = %manifest.place(), file = %run.file, %error, "an index of a data file cannot be copied and is made again")
            }
        }
    }
    here
}

async fn fetch_file(
    dir: &Path,
    run: &ManifestRun,
    source: &dyn FileSource,
    options: &InstallOptions,
) -> io::Result<()> {
    let path = dir.join(run.name());
    let check = async || {
        let path = path.clone();
        run.check(Checksum(tokio::task::spawn_blocking(move || hash_file(&path)).await??.sha256))
    };
    tokio::fs::create_dir_all(dir.join(layout::RUNS)).await?;
    if let Some(older) = &options.older_copy {
        // Where that fails, it is fetched.
        let _ = tokio::fs::hard_link(older.join(run.name()), &path).await;
    }
    if check().await.is_ok() {
        return Ok(());
    }
    layout::remove_file(&path).map_err(io::Error::other)?;
    let mut file = tokio::fs::File::create(&path).await?;
    let step = options.range_bytes.max(1);
    for start in (0..run.bytes.div_ceil(step)).map(|number| number * step) {
        let _memory = options.reserve(step).await;
        file.write_all(&source.read_run(run, start..run.bytes.min(start + step)).await?).await?;
    }
    file.sync_all().await?;
    check().await
}
