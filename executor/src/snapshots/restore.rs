//! A partition whose rows are not on this disk is installed from the store, beside everything else that the executor does. It
//! is tried again until it is there, or until another snapshot or nobody is wanted here.
use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
    snapshot::{StoredObject, policy::OnFailure},
};
use ancho_proto::v1 as proto;
use backon::{BackoffBuilder, ExponentialBuilder};
use cayenne::{InstallOptions, InstallProgress, Partition, PartitionManifest, PartitionOptions};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use super::{FindSpares, Snapshots, replay::replay, spares::Spares};
use crate::metric;

/// The first pause after a failure; it doubles.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const PAUSES: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(LONGEST_PAUSE).without_max_times();
/// How often it is told how far it is.
const TELL_EVERY: Duration = Duration::from_secs(1);

/// A restore that is under way. Dropping it ends it; what is on the disk by then is used by the next.
#[derive(Debug)]
pub(crate) struct Restore {
    job: Arc<Job>,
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
    /// Takes the files that do not fit on the disk.
    pub(crate) cold_tier: Option<Arc<cayenne::ColdTier>>,
    /// It is served before its large files are on the disk.
    pub(crate) opens_early: bool,
}

#[derive(Debug)]
struct Job {
    wanted: Wanted,
    /// Between two attempts.
    pausing: AtomicBool,
    progress: Arc<InstallProgress>,
    failure: Mutex<Option<Error>>,
}

impl Restore {
    /// Begins one. `tell` is called from time to time with what keeps it from being served, `done` with the open partition.
    pub(crate) fn begin<F>(
        snapshots: &Arc<Snapshots>,
        wanted: Wanted,
        find_spares: FindSpares,
        tell: impl Fn(Error) + Send + 'static,
        done: impl FnOnce(Partition) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let job = Arc::new(Job {
            wanted,
            pausing: AtomicBool::new(false),
            progress: Arc::default(),
            failure: Mutex::default(),
        });
        let (snapshots, own) = (Arc::clone(snapshots), Arc::clone(&job));
        let task = async move {
            let mut work = Box::pin(own.run(&snapshots, &find_spares));
            loop {
                match tokio::time::timeout(TELL_EVERY, &mut work).await {
                    Ok(partition) => return done(partition).await,
                    Err(_) => tell(own.hindrance()),
                }
            }
        };
        Self { job, _task: AbortOnDropHandle::new(tokio::spawn(task)) }
    }

    /// Whether it is of this manifest.
    pub(crate) fn is_of(&self, snapshot: &proto::PartitionSnapshot) -> bool {
        self.job.wanted.snapshot == *snapshot
    }

    /// Whether it has failed, and waits for its next attempt.
    pub(crate) fn is_pausing(&self) -> bool {
        self.job.pausing.load(Ordering::SeqCst)
    }

    /// Why the partition cannot be served yet.
    pub(crate) fn hindrance(&self) -> Error {
        self.job.hindrance()
    }
}

impl Job {
    /// `Corrupt` tells the schedulers not to count on it: a dataset is loaded from its source then. It goes on all the same, since
    /// somebody may mend the store.
    fn hindrance(&self) -> Error {
        let Wanted { place, snapshot, .. } = &self.wanted;
        let Some(error) = self.failure.lock().clone() else {
            return Error::unavailable(match self.progress.total_bytes() {
                0 => format!("{place} waits to be restored from a snapshot"),
                total => format!(
                    "{place} is being restored from a snapshot ({} of {} MiB)",
                    self.progress.done_bytes() >> 20,
                    total.div_ceil(1 << 20)
                ),
            });
        };
        match (OnFailure::of(&snapshot.on_failure), error.kind) {
            // A snapshot of a newer release is not lost: nothing may be loaded in its place.
            (_, ErrorKind::Unsupported) => error.context(place),
            (OnFailure::Warn, _) | (OnFailure::Fallback, ErrorKind::Corrupt) => {
                Error::corrupt(format!("{place} is lost: no snapshot of it can be used: {}", error.message))
            }
            _ => Error::unavailable(format!(
                "{place}: restoring it from a snapshot failed and is tried again: {}",
                error.message
            )),
        }
    }

    async fn run(&self, snapshots: &Snapshots, find_spares: &FindSpares) -> Partition {
        let mut pauses = PAUSES.build();
        loop {
            match self.attempt(snapshots, find_spares).await {
                Ok(partition) => return partition,
                Err(error) => *self.failure.lock() = Some(error),
            }
            self.pausing.store(true, Ordering::SeqCst);
            tokio::time::sleep(pauses.next().unwrap_or(LONGEST_PAUSE)).await;
            self.pausing.store(false, Ordering::SeqCst);
        }
    }

    /// If no manifest can be restored from its own folder, files are taken from wherever they are valid.
    async fn attempt(&self, snapshots: &Snapshots, find_spares: &FindSpares) -> Result<Partition> {
        let _turn = snapshots.turns.ask(self.wanted.partition).await;
        let damage = match self.try_manifests(snapshots, None).await {
            Err(error) if error.kind == ErrorKind::Corrupt => error,
            outcome => return outcome,
        };
        let places = find_spares().await;
        if places.is_empty() {
            return Err(damage);
        }
        let spares = Arc::new(Spares::new(places));
        loop {
            let rejections = spares.rejections();
            match self.try_manifests(snapshots, Some(&spares)).await {
                Err(error) if error.kind == ErrorKind::Corrupt => {}
                outcome => return outcome,
            }
            if spares.rejections() == rejections {
                return Err(damage);
            }
        }
    }

    /// From the newest manifest, and while they turn out to be damaged from the fallbacks.
    async fn try_manifests(&self, snapshots: &Snapshots, spares: Option<&Arc<Spares>>) -> Result<Partition> {
        let Wanted { place, snapshot, .. } = &self.wanted;
        let mut damage = None;
        for start in std::iter::once(snapshot).chain(&snapshot.fallbacks) {
            let object = StoredObject::from(
                start.manifest.as_ref().ok_or_else(|| Error::internal("a snapshot without a manifest"))?,
            );
            let (manifest, on_failure, begun) = (&object.key, &snapshot.on_failure, Instant::now());
            let error = match Box::pin(self.install(snapshots, start, &object, spares)).await {
                Ok(restored) => {
                    let (rows, ms) = (restored.summary().rows, begun.elapsed().as_millis());
                    info!(
                        place,
                        manifest,
                        replayed = start.journal.len(),
                        rows,
                        ms,
                        "restored a partition from a snapshot"
                    );
                    let outcome = if damage.is_none() && spares.is_none() { "newest" } else { "fallback" };
                    metrics::counter!(metric::RESTORES, "outcome" => outcome).increment(1);
                    return Ok(restored);
                }
                Err(error) => error,
            };
            warn!(place, manifest, on_failure, %error, "a partition could not be restored from a snapshot");
            metrics::counter!(metric::RESTORES, "outcome" => "failed").increment(1);
            if error.kind != ErrorKind::Corrupt {
                return Err(error);
            }
            snapshots.damaged.lock().insert(object.key);
            damage.get_or_insert(error);
        }
        Err(damage.unwrap_or_else(|| Error::internal("no manifest was tried")))
    }

    async fn install(
        &self,
        snapshots: &Snapshots,
        start: &proto::PartitionSnapshot,
        object: &StoredObject,
        spares: Option<&Arc<Spares>>,
    ) -> Result<Partition> {
        let Wanted { partition, snapshot, dir, aside, options, cold_tier, .. } = &self.wanted;
        // Also after a failure, since the partition may exceed the disk. A fallback is downloaded whole.
        let cache = (self.wanted.opens_early && std::ptr::eq(start, snapshot)).then_some(&snapshots.disk_cache);
        let source = snapshots.files_through(&start.location, &start.folder, cache, spares)?;
        let own = Arc::clone(&source);
        let failed = |e| own.failed("restoring a partition", e);
        let manifest = PartitionManifest::decode(&source.read_manifest(object).await?).map_err(failed)?;
        if (manifest.partition_id, manifest.version) != (partition.0, start.version) {
            return Err(Error::corrupt(format!(
                "{} is of partition id {} at version {}, not at version {}",
                object.key, manifest.partition_id, manifest.version, start.version
            )));
        }
        let install = InstallOptions { progress: Arc::clone(&self.progress), ..snapshots.install_options() };
        cayenne::set_metastore_aside(dir, aside).map_err(failed)?;
        let installed = match cold_tier.clone() {
            Some(tier) => {
                Box::pin(Partition::install_with_cold_tier(dir, &manifest, source, options.clone(), &install, tier))
                    .await
            }
            None => Partition::install(dir, &manifest, source, options.clone(), &install).await,
        };
        let installed = installed.map_err(failed)?;
        let journal = snapshots.files_through(&snapshot.location, &snapshot.folder, cache, spares)?;
        let replayed = replay(&installed, &start.journal, &journal, &snapshots.install_options()).await;
        let rows = installed.summary().rows;
        let error = match (replayed, start.rows.filter(|committed| *committed != rows)) {
            (Ok(()), None) => return Ok(installed),
            (Ok(()), Some(committed)) => {
                Error::corrupt(format!("{} leads to {rows} rows instead of {committed}", object.key))
            }
            (Err(error), _) => error,
        };
        // It must not be taken for the partition.
        let _ = tokio::task::spawn_blocking(move || installed.close()).await;
        cayenne::set_metastore_aside(dir, aside).map_err(failed)?;
        Err(error)
    }
}

/// The version that a restore ends at.
pub(crate) fn newest_version(snapshot: &proto::PartitionSnapshot) -> u64 {
    snapshot.version + snapshot.journal.len() as u64
}
