//! The background scrub: rereads all stored files at a limited rate, and repairs those that are corrupt or missing.
//!
//! * `pass` – goes through the partitions and their files; `background`: where it runs
//! * `repair` – works on what a pass or a reader has found; `sources`: copies of a file on replicas and in object stores
//! * `record` – the progress and the findings, which survive restarts
mod background;
mod pass;
mod record;
mod repair;
mod sources;

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ancho_core::{
    clock::now_ms,
    compute::Compute,
    node_calls::{NodeCalls, encode},
    scrub::{FindingState, STATUS_CALL, ScrubStatus},
};
use ancho_macros::async_trait;
use cayenne::ScrubPace;
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tracing::warn;

pub(super) use self::sources::find_spares;
use self::{background::Background, record::Record};
use super::{Duty, PartitionHost, slot::Slot};
use crate::{fetch::Throttle, metric::number};

const BYTES: &str = "ancho_executor_scrub_bytes_total";
const PASSES: &str = "ancho_executor_scrub_passes_total";
const FINDINGS: &str = "ancho_executor_scrub_findings_total";
const REPAIRS: &str = "ancho_executor_scrub_repairs_total";
const OPEN_FINDINGS: &str = "ancho_executor_scrub_open_findings";

/// A smaller read counts as this much, which limits the reads per second of a scrub of many small files.
const SMALLEST_READ: u64 = 64 << 10;

/// How an executor scrubs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScrubOptions {
    /// Without it nothing is reread, and no single file is repaired.
    pub enabled: bool,
    /// The most that it reads.
    pub bytes_per_second: u64,
    /// From the start of one pass to the start of the next.
    pub interval: Duration,
}

impl Default for ScrubOptions {
    fn default() -> Self {
        Self { enabled: true, bytes_per_second: 8 << 20, interval: Duration::from_secs(24 * 3600) }
    }
}

/// The scrub of one executor.
#[derive(Debug)]
pub(crate) struct Scrubber {
    host: Arc<PartitionHost>,
    /// The executor's data directory.
    dir: PathBuf,
    options: watch::Sender<ScrubOptions>,
    record: Mutex<Record>,
    /// Held while the record is written.
    saving: Arc<tokio::sync::Mutex<()>>,
    background: Background,
    /// A pass has found something to repair.
    found: Notify,
}

impl Scrubber {
    /// Goes on where the last process in `dir` has stopped.
    pub(crate) fn open(host: Arc<PartitionHost>, dir: &Path) -> Arc<Self> {
        describe_counter!(BYTES, Unit::Bytes, "Bytes that the scrub has read");
        describe_counter!(PASSES, "Passes of the scrub that were completed");
        describe_counter!(FINDINGS, "Corrupt or missing files, deletion vectors and index runs that were found");
        describe_counter!(REPAIRS, "Findings that were repaired, by source");
        describe_gauge!(OPEN_FINDINGS, "Findings that are not repaired, by state");
        Arc::new(Self {
            host,
            dir: dir.to_owned(),
            options: watch::Sender::new(ScrubOptions::default()),
            record: Mutex::new(Record::load(dir, now_ms())),
            saving: Arc::default(),
            background: Background::default(),
            found: Notify::new(),
        })
    }

    /// Takes effect at once; a pass under way resumes with the file that it was reading.
    pub(crate) fn configure(&self, options: ScrubOptions) {
        self.options.send_replace(options);
    }

    fn status(&self) -> ScrubStatus {
        let enabled = self.options.borrow().enabled;
        self.record.lock().status(enabled)
    }

    /// Answers the schedulers, and replicas that repair a file.
    pub(crate) fn serve(self: &Arc<Self>, calls: &NodeCalls) {
        let scrubber = Arc::clone(self);
        calls.serve(STATUS_CALL, move |_| Box::pin(std::future::ready(encode(&scrubber.status()))));
        sources::serve(&self.host, calls);
    }

    /// Scrubs for as long as it is polled.
    pub(crate) async fn run(self: Arc<Self>, compute: Compute) {
        for name in [BYTES, PASSES] {
            counter!(name).increment(0);
        }
        self.save().await;
        // Until then no partition is known to be this executor's.
        while self.host.applied.lock().is_none() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let mut changes = self.options.subscribe();
        loop {
            let options = *changes.borrow_and_update();
            let throttle = Arc::new(Throttle::new(Some(options.bytes_per_second)));
            let passes = self.passes(options.interval, &throttle, &compute);
            let work = futures::future::join(passes, self.repairs(&throttle));
            tokio::select! {
                _ = changes.changed() => {}
                _ = work, if options.enabled => {}
            }
        }
    }

    /// Once [`run`](Self::run) is dropped, waits until its pass has ended and the record is no longer being written.
    pub(crate) async fn stopped(&self) {
        self.background.idle().await;
        drop(self.saving.lock().await);
    }

    /// Stores the record, and updates the gauge of findings.
    async fn save(&self) {
        let saving = Arc::clone(&self.saving).lock_owned().await;
        let (dir, record) = (self.dir.clone(), self.record.lock().clone());
        for state in [FindingState::Repairing, FindingState::Unrepaired, FindingState::Unreadable] {
            let executor = self.host.id().0.clone();
            gauge!(OPEN_FINDINGS, "executor" => executor, "state" => state.name()).set(number(record.count(state)));
        }
        // The write goes on if this future is dropped, so it takes the lock along.
        let store = move || {
            let _saving = saving;
            record.store(&dir)
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(store).await {
            warn!(%error, "cannot save the progress of the scrub");
        }
    }
}

/// Whether the partition is this executor's own, and not one that it copies or has handed over.
fn is_held(slot: &Slot) -> bool {
    slot.assignment().is_some_and(|assignment| assignment.duty == Duty::Hold)
}

/// Paces the reads of one file, and ends them when its partition leaves: an open partition cannot be removed.
struct Pace<'a> {
    throttle: &'a Throttle,
    slot: &'a Slot,
    bytes: AtomicU64,
}

impl<'a> Pace<'a> {
    fn new(throttle: &'a Throttle, slot: &'a Slot) -> Self {
        Self { throttle, slot, bytes: AtomicU64::new(0) }
    }

    fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

#[async_trait]
impl ScrubPace for Pace<'_> {
    async fn admit(&self, bytes: u64) -> bool {
        self.throttle.take(bytes.max(SMALLEST_READ)).await;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        counter!(BYTES).increment(bytes);
        is_held(self.slot)
    }
}
