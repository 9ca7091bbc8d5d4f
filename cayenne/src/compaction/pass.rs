//! One rewriting of files: read without the deleted rows, put in order, written in full, swapped in.

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arrow::array::AsArray;
use arrow::datatypes::UInt32Type;
use datafusion::error::DataFusionError;
use datafusion::physical_plan::execute_stream;
use futures::StreamExt;
use uuid::Uuid;

use super::cold::without_cold;
use super::order::PassOrder;
use super::policy;
use super::policy::{CompactionTrigger, FileFacts, Pick, TableFacts};
use super::resources::CompactionResources;
use super::sort::sorted;
use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::encoder_memory;
use crate::format::layout::written_ms;
use crate::options::WriteOptions;
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;
use crate::scan::{ScanRequest, scan};
use crate::state::VisibleFile;
use crate::stats::DataSummary;
use crate::write::replace::Moves;

/// How often a pass is begun again when somebody changes its files meanwhile.
const ATTEMPTS: usize = 3;

/// Rows that are sorted at a time …
const BATCH_ROWS: usize = 8192;
/// … and how few there may be, where memory is short.
const FEWEST_BATCH_ROWS: usize = BATCH_ROWS / 64;

/// What compactions did.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CompactionReport {
    /// Passes that put new files in place.
    pub passes: u64,
    /// Passes that were given up, because writes changed their files meanwhile. The next run picks again.
    pub conflicts: u64,
    /// Files that were rewritten.
    pub files_in: u64,
    /// Files that took their place.
    pub files_out: u64,
    /// Bytes of the files that were rewritten.
    pub bytes_in: u64,
    /// Bytes of the files that took their place.
    pub bytes_out: u64,
    /// Rows that were written again.
    pub rows: u64,
    /// Deleted rows that are no longer stored.
    pub rows_dropped: u64,
    /// Why the first pass began.
    pub trigger: Option<CompactionTrigger>,
}

impl CompactionReport {
    /// Adds what another one did.
    pub fn add(&mut self, other: &CompactionReport) {
        self.passes += other.passes;
        self.conflicts += other.conflicts;
        self.files_in += other.files_in;
        self.files_out += other.files_out;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.rows += other.rows;
        self.rows_dropped += other.rows_dropped;
        self.trigger = self.trigger.or(other.trigger);
    }
}

impl Partition {
    /// Rewrites files that are worth it by the partition's [`compaction`](crate::PartitionOptions::compaction) options,
    /// and puts their rows in its [`row_order`](crate::PartitionOptions::row_order). The version stays the same and so do its rows;
    /// readers and writers are not held up. Does nothing when nothing is worth it.
    ///
    /// # Errors
    /// Of the disk, the encoder, of [`resources`](CompactionResources) too small to sort with, and [`Error::ReadOnly`]. Passes
    /// before the failed one stay, the failed one leaves nothing behind.
    pub async fn compact(&self, resources: &CompactionResources) -> Result<CompactionReport> {
        let options = self.inner.tuning().compaction.clone().checked()?;
        let mut report = CompactionReport::default();
        if self.keeps_files() {
            return Ok(report);
        }
        for _ in 0..options.max_levels {
            let pick = |files: &[FileFacts], table: TableFacts| match self.is_short_of_space() {
                true => policy::pick_to_reclaim(files, self.inner.options.disk.room_for_rewrite(&self.inner.dir)),
                false => policy::pick(&self.with_kept_busy(files), table, &options),
            };
            if !self.compact_once(resources, &mut report, pick).await? {
                break;
            }
        }
        // Never as the last pass that is allowed, which tells the runner that files pile up.
        if report.passes + 1 < options.max_levels.max(2) as u64 {
            report.add(&Box::pin(self.reorder(resources)).await?);
        }
        Ok(report)
    }

    /// Has [`compact`](Self::compact) merge only small files for a while, so that versions stay cheap to compare.
    pub fn keep_large_files(&self, time: Duration) {
        *self.inner.large_files_kept.write() = Some(Instant::now() + time);
    }

    /// Turns [`compact`](Self::compact) off or on again, for a partition that copies the files of another one.
    pub fn keep_files(&self, keeps: bool) {
        self.inner.keeps_files.store(keeps, std::sync::atomic::Ordering::Relaxed);
    }

    fn keeps_files(&self) -> bool {
        self.inner.keeps_files.load(std::sync::atomic::Ordering::Relaxed)
    }

    pub(super) fn with_kept_busy(&self, files: &[FileFacts]) -> Vec<FileFacts> {
        let keeps = self.inner.large_files_kept.read().is_some_and(|until| Instant::now() < until);
        files
            .iter()
            .map(|file| FileFacts { busy: file.busy || (keeps && file.rows > BATCH_ROWS as u64), ..file.clone() })
            .collect()
    }

    /// Rewrites all local files as one, whether or not it is worth it, and each other file that has deleted rows or a base.
    /// Remote files are filled first, as far as there is room.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub async fn compact_all(&self, resources: &CompactionResources) -> Result<CompactionReport> {
        let mut report = CompactionReport::default();
        if !self.inner.tuning().follows {
            let files: Vec<Uuid> = self.tier_files().iter().rev().map(|file| file.id).collect();
            Box::pin(self.warm(&files, &|_| ())).await?;
        }
        // A base holds the values that updates have replaced.
        let erases = self.tier_files().iter().any(|file| !file.is_cold && crate::format::layout::has_base(file.id));
        self.compact_once(resources, &mut report, |files, table| policy::pick_all(files, table.ordered || erases))
            .await?;
        report.add(&Box::pin(self.purge_cold(resources)).await?);
        Ok(report)
    }

    /// Whether [`compact`](Self::compact) may find work without a new generation: as files age, or staged writes go.
    pub(super) fn may_compact_later(&self) -> Result<bool> {
        let tuning = self.inner.tuning();
        if tuning.follows || self.keeps_files() {
            return Ok(false);
        }
        let pin = self.pin(None)?;
        let mut files = self.file_facts(&pin);
        if self.has_scans_to_weigh() || !self.unexamined(&pin, &files).is_empty() {
            return Ok(true);
        }
        for file in &mut files {
            file.busy = false;
        }
        let table = TableFacts { now_ms: u64::MAX, ..self.table_facts() };
        let files = without_cold(files, &pin);
        let may_reclaim = policy::pick_to_reclaim(&files, u64::MAX).is_some() && self.is_short_of_space();
        Ok(may_reclaim || policy::pick(&files, table, &tuning.compaction.clone().checked()?).is_some())
    }

    pub(super) fn is_short_of_space(&self) -> bool {
        self.inner.check_space().is_err_and(|error| error.is_disk_full())
    }

    /// One pass over what `pick` chooses. Whether there was one.
    async fn compact_once(
        &self,
        resources: &CompactionResources,
        report: &mut CompactionReport,
        pick: impl Fn(&[FileFacts], TableFacts) -> Option<Pick>,
    ) -> Result<bool> {
        self.inner.check_writable()?;
        if self.inner.tuning().follows {
            return Ok(false);
        }
        for _ in 0..ATTEMPTS {
            let pin = self.pin(None)?;
            let Some(chosen) = pick(&without_cold(self.file_facts(&pin), &pin), self.table_facts()) else {
                return Ok(false);
            };
            self.inner.step(Step::CompactionPicked)?;
            let pass = Pass { pin: &pin, pick: &chosen, target_file_bytes: None, resources };
            match pass.run().await {
                Ok(done) => {
                    report.add(&done);
                    return Ok(true);
                }
                Err(Error::FilesChanged { detail, .. }) => {
                    tracing::debug!(partition = %self.inner.place, detail, "compaction begins again");
                }
                Err(error) => return Err(error),
            }
        }
        report.conflicts += 1;
        Ok(false)
    }

    pub(super) fn file_facts(&self, pin: &PinnedVersion) -> Vec<FileFacts> {
        let held = self.held_files();
        let added = self.inner.state.lock().added_generations();
        pin.files()
            .iter()
            .map(|entry| {
                let generation = added.get(&entry.file.id).copied().unwrap_or(entry.sequence);
                FileFacts {
                    bytes: entry.file.summary.bytes,
                    rows: entry.file.summary.rows,
                    deleted_rows: entry.deleted_rows(),
                    tombstones: 0,
                    generation,
                    since_ms: written_ms(entry.file.id),
                    // A rewritten file has seen the deletes of the generation it was read from, which is an older one.
                    settled: entry.sequence < generation,
                    busy: held.contains(&entry.file.id),
                    in_tail: entry.file.in_tail,
                    full: entry.file.fills_budget,
                }
            })
            .collect()
    }

    pub(super) fn table_facts(&self) -> TableFacts {
        let options = self.inner.tuning();
        TableFacts {
            keyless: self.inner.unique_key().is_none(),
            ordered: options.row_order.is_sorting(),
            target_bytes: options.target_file_bytes,
            now_ms: self.inner.options.clock.now_ms(),
            grace_ms: u64::try_from(self.inner.options.retention.grace.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

/// The rewriting of picked files of a pinned version.
pub(super) struct Pass<'a> {
    pub(super) pin: &'a PinnedVersion,
    pub(super) pick: &'a Pick,
    /// In place of the partition's.
    pub(super) target_file_bytes: Option<u64>,
    pub(super) resources: &'a CompactionResources,
}

impl Pass<'_> {
    /// Rewrites the files in the order that suits them.
    pub(super) async fn run(&self) -> Result<CompactionReport> {
        let (partition, picked) = (self.pin.partition(), self.picked());
        let order = Box::pin(partition.pass_order(self.pin, &picked, false)).await;
        match Box::pin(self.run_in(&order)).await {
            Err(Error::DataFusion(error)) if order.is_automatic => {
                tracing::debug!(partition = %partition.inner.place, %error, "compaction begins again without sorting");
                let unsorted = PassOrder::UNSORTED;
                Box::pin(self.run_in(&unsorted)).await
            }
            other => other,
        }
    }

    /// Sorting needs room for a few batches at least, so long rows are sorted in smaller ones.
    pub(super) async fn run_in(&self, order: &PassOrder) -> Result<CompactionReport> {
        let mut rows = BATCH_ROWS;
        loop {
            match self.attempt(order, rows).await {
                Err(Error::DataFusion(error)) if is_short_of_memory(&error) && rows > FEWEST_BATCH_ROWS => {
                    let place = &self.pin.inner().place;
                    tracing::debug!(partition = %place, %error, "compaction begins again with smaller batches");
                    rows /= 8;
                }
                other => return other,
            }
        }
    }

    fn picked(&self) -> Vec<&VisibleFile> {
        self.pick.files.iter().filter_map(|index| self.pin.files().get(*index)).collect()
    }

    async fn attempt(&self, order: &PassOrder, batch_rows: usize) -> Result<CompactionReport> {
        let Self { pin, pick, target_file_bytes, resources } = *self;
        let (partition, picked) = (pin.partition(), self.picked());
        let ids: Vec<Uuid> = picked.iter().map(|entry| entry.file.id).collect();
        let schema = &pin.view().schema;
        let mut stored = DataSummary::empty(schema.columns());
        picked.iter().for_each(|entry| stored.merge(entry.summary()));
        let options = partition.inner.tuning();
        let writing =
            WriteOptions { compression: options.compaction.compression, target_file_bytes, ..WriteOptions::default() };
        // Before sorting takes what is left. The pool of writers is not for this.
        let _memory = encoder_memory::reserve_rewriting(
            resources.memory_pool(),
            &partition.inner.place,
            &schema.logical,
            stored.rows,
        )?;
        let mut replacement = partition.replace_files(pin, &ids, writing)?;
        let kept: u64 = picked
            .iter()
            .map(|entry| policy::kept_bytes(entry.file.summary.bytes, entry.file.summary.rows, entry.deleted_rows()))
            .sum();
        let frees_space = picked.iter().any(|entry| entry.deleted_rows() > 0);
        let uses_reserve = frees_space && kept <= partition.inner.options.disk.room_for_rewrite(&partition.inner.dir);
        replacement.for_compaction(resources.memory_pool().as_ref(), uses_reserve);

        let ids: HashSet<Uuid> = ids.into_iter().collect();
        let read = |file: Uuid| {
            scan(
                std::slice::from_ref(pin),
                &ScanRequest {
                    files: Some(Arc::new(HashSet::from([file]))),
                    in_order: true,
                    splits: NonZeroUsize::new(1),
                    ..ScanRequest::default()
                },
            )
        };
        // One after the other, so that it is known where each row goes.
        let files = pin.files().iter().map(|entry| entry.file.id).filter(|id| ids.contains(id));
        let scans = files.map(read).collect::<Result<Vec<_>>>()?;
        let context = resources.batches_of(batch_rows);
        if let Some(ordering) = order.order.ordering(&schema.logical, &stored)? {
            let count: u64 = picked.iter().map(|entry| entry.rows()).sum();
            let mut map = resources.row_map(count);
            if map.is_none() && order.is_automatic {
                return Err(DataFusionError::ResourcesExhausted(format!("no room to follow {count} rows")).into());
            }
            let mut rows = execute_stream(sorted(&schema.logical, scans, ordering, order.is_automatic)?, context)?;
            while let Some(batch) = rows.next().await {
                let mut batch = batch?;
                let numbers = batch.remove_column(schema.columns());
                if let Some(map) = &mut map {
                    map.push(numbers.as_primitive::<UInt32Type>().values());
                }
                replacement.write(batch).await?;
            }
            drop(rows);
            replacement.moves = map.map_or(Moves::Unknown, |map| Moves::Sorted(Arc::new(map.finish())));
        } else {
            replacement.moves = Moves::InOrder;
            for plan in scans {
                let mut rows = execute_stream(plan, Arc::clone(&context))?;
                while let Some(batch) = rows.next().await {
                    replacement.write(batch?).await?;
                }
            }
        }
        let replaced = replacement.commit().await?;
        let gone: Vec<_> = picked.iter().map(|entry| Arc::clone(&entry.file)).collect();
        partition.evict_cached(&gone);
        Ok(CompactionReport {
            passes: 1,
            files_in: replaced.files_out,
            files_out: replaced.new.files,
            bytes_in: replaced.bytes_out,
            bytes_out: replaced.new.bytes,
            rows: replaced.new.rows,
            rows_dropped: stored.rows.saturating_sub(replaced.new.rows),
            trigger: Some(pick.trigger),
            ..CompactionReport::default()
        })
    }
}

fn is_short_of_memory(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::ResourcesExhausted(_))
}
