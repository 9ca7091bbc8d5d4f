//! A partition whose rows are not on this disk is installed from the store, beside everything else that the executor does. It
//! is tried again until it is there, or until another snapshot or nobody is wanted here.
use std::{path::PathBuf, sync::Arc, time::Duration};

use std::sync::atomic::{AtomicBool, Ordering};

use ancho_common::{
    error::{Error, Result},
    ids::PartitionId,
};
use ancho_proto::v1 as proto;
use cayenne::{InstallOptions, InstallProgress, Partition, PartitionManifest, PartitionOptions};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use super::{Snapshots, source::StoredFiles, stored_object};
use crate::host::from_storage;

/// The first pause after a failure; it doubles.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// A restore that is under way. Dropping it ends it; what is on the disk by then is used by the next.
#[derive(Debug)]
pub(crate) struct Restore {
    /// Of this.
    snapshot: proto::PartitionSnapshot,
    /// Between two attempts.
    pausing: Arc<AtomicBool>,
    progress: Arc<InstallProgress>,
    failure: Arc<Mutex<Option<Error>>>,
    _task: AbortOnDropHandle<()>,
}

/// What is to be restored, and where to.
#[derive(Debug, Clone)]
pub(crate) struct Wanted {
    pub(crate) partition: PartitionId,
    /// The partition as errors name it.
    pub(crate) place: String,
    pub(crate) snapshot: proto::PartitionSnapshot,
    pub(crate) dir: PathBuf,
    /// Where a metastore goes that is in the way.
    pub(crate) aside: PathBuf,
    pub(crate) options: PartitionOptions,
}

impl Restore {
    /// Begins one. `done` is called with the open partition.
    pub(crate) fn begin<F>(
        snapshots: &Arc<Snapshots>,
        wanted: Wanted,
        done: impl FnOnce(Partition) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (progress, failure) = (Arc::<InstallProgress>::default(), Arc::<Mutex<Option<Error>>>::default());
        let (snapshot, pausing) = (wanted.snapshot.clone(), Arc::<AtomicBool>::default());
        let pauses = Arc::clone(&pausing);
        let (snapshots, follow, note) = (Arc::clone(snapshots), Arc::clone(&progress), Arc::clone(&failure));
        let task = async move {
            let mut pause = FIRST_PAUSE;
            let partition = loop {
                match install(&snapshots, &wanted, &follow).await {
                    Ok(partition) => break partition,
                    Err(error) => {
                        warn!(place = %wanted.place, %error, "a partition could not be restored yet");
                        *note.lock() = Some(error);
                    }
                }
                pauses.store(true, Ordering::SeqCst);
                tokio::time::sleep(pause).await;
                pauses.store(false, Ordering::SeqCst);
                pause = (pause * 2).min(LONGEST_PAUSE);
            };
            info!(
                place = %wanted.place, version = wanted.snapshot.version, bytes = follow.total_bytes(),
                "restored a partition from a snapshot"
            );
            done(partition).await;
        };
        Self { snapshot, pausing, progress, failure, _task: AbortOnDropHandle::new(tokio::spawn(task)) }
    }

    /// Whether it is of this manifest.
    pub(crate) fn is_of(&self, snapshot: &proto::PartitionSnapshot) -> bool {
        self.snapshot == *snapshot
    }

    /// Whether it has failed, and waits for its next attempt.
    pub(crate) fn is_pausing(&self) -> bool {
        self.pausing.load(Ordering::SeqCst)
    }

    /// Why the partition cannot be served yet.
    pub(crate) fn hindrance(&self, place: &str) -> Error {
        let (done, total) = (self.progress.done_bytes(), self.progress.total_bytes());
        match &*self.failure.lock() {
            None => Error::unavailable(format!(
                "{place} is being restored from a snapshot ({} of {} MiB)",
                done >> 20,
                total.div_ceil(1 << 20)
            )),
            Some(error) => Error::unavailable(format!(
                "{place}: restoring it from a snapshot failed and is tried again: {}",
                error.message
            )),
        }
    }
}

/// The version that a restore ends at.
pub(crate) fn newest_version(snapshot: &proto::PartitionSnapshot) -> u64 {
    snapshot.version + snapshot.journal.len() as u64
}

async fn install(snapshots: &Snapshots, wanted: &Wanted, progress: &Arc<InstallProgress>) -> Result<Partition> {
    let Wanted { partition, place, snapshot, dir, aside, options } = wanted;
    let _one = snapshots.restores.acquire().await.map_err(|e| Error::internal(e.to_string()))?;
    let store = snapshots.store(&snapshot.location)?;
    let object = snapshot.manifest.as_ref().ok_or_else(|| Error::internal("a snapshot without a manifest"))?;
    let bytes = store.read_checked(&stored_object(object)).await?;
    let manifest = PartitionManifest::decode(&bytes).map_err(|e| from_storage("reading a manifest", e))?;
    if (manifest.partition_id, manifest.version) != (partition.0, snapshot.version) {
        return Err(Error::corrupt(format!(
            "{place}: {} is of partition id {} at version {}, not at version {}",
            object.key, manifest.partition_id, manifest.version, snapshot.version
        )));
    }
    let install = InstallOptions {
        limit: Some(snapshots.memory.clone()),
        progress: Arc::clone(progress),
        ..InstallOptions::default()
    };
    let source = Arc::new(StoredFiles { store, folder: snapshot.folder.clone() });
    let failed = |e| from_storage("restoring a partition", e);
    cayenne::set_metastore_aside(dir, aside).map_err(failed)?;
    let installed = Partition::install(dir, &manifest, Arc::clone(&source) as _, options.clone(), &install)
        .await
        .map_err(failed)?;
    super::replay::replay(&installed, &snapshot.journal, &source, &install).await?;
    Ok(installed)
}
