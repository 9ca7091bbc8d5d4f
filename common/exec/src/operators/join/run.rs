//! The course of one stream of a join: collect the build side, probe it, and emit the build rows that come last.
use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use datafusion::{
    common::JoinSide,
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::metrics::{
        BaselineMetrics, Count, ExecutionPlanMetricsSet, Gauge, MetricBuilder, SpillMetrics, Time,
    },
};
use futures::TryStreamExt;
use parking_lot::Mutex;

use super::{
    build::{Build, Collected},
    dynamic_filter::Report,
    gather::unpaired,
    output::{Outlet, Output},
    probe::Probe,
    spec::{Spec, evaluate},
};
use crate::operators::spill::Spilled;

pub(super) struct Metrics {
    pub(super) baseline: BaselineMetrics,
    pub(super) spill: SpillMetrics,
    build_rows: Count,
    build_bytes: Gauge,
    probe_rows: Count,
    tested_pairs: Option<Count>,
    /// For ASOF joins. It leaves out the runs of their sorts.
    pub(super) spill_read_rows: Option<Count>,
}

impl Metrics {
    pub(super) fn new(all: &ExecutionPlanMetricsSet, stream: usize, spec: &Spec) -> Self {
        Self {
            baseline: BaselineMetrics::new(all, stream),
            spill: SpillMetrics::new(all, stream),
            build_rows: MetricBuilder::new(all).counter("build_input_rows", stream),
            build_bytes: MetricBuilder::new(all).peak_memory_usage("build_mem_used", stream),
            probe_rows: MetricBuilder::new(all).counter("input_rows", stream),
            tested_pairs: spec.filter.as_ref().map(|_| MetricBuilder::new(all).counter("tested_pairs", stream)),
            spill_read_rows: spec.asof().map(|_| MetricBuilder::new(all).counter("spill_read_rows", stream)),
        }
    }
}

/// A complete build side, with what the streams that probe it have in common.
pub(super) struct BuildSide {
    rows: Stored,
    is_shared: bool,
    progress: Mutex<Progress>,
}

enum Stored {
    Memory(Box<Build>),
    Disk(Vec<Spilled>),
}

#[derive(Default)]
struct Progress {
    /// Streams that have not reached the end of their probe side.
    probing: usize,
    seen: Seen,
    /// The spilled parts of each stream that has.
    probes: Vec<Vec<Spilled>>,
}

/// What `NOT IN` must know of the whole probe side. It stays unset for other joins.
#[derive(Clone, Copy, Default)]
pub(super) struct Seen {
    row: bool,
    null: bool,
}

impl BuildSide {
    /// Notes the end of a stream's probe side. The last stream gets what all have left.
    fn leave(&self, seen: Seen, parts: Option<Vec<Spilled>>) -> Option<Progress> {
        let mut progress = self.progress.lock();
        progress.seen.row |= seen.row;
        progress.seen.null |= seen.null;
        progress.probes.extend(parts);
        progress.probing -= 1;
        (progress.probing == 0).then(|| std::mem::take(&mut *progress))
    }
}

/// One stream of a join.
#[derive(Clone)]
pub(super) struct Join {
    pub(super) spec: Arc<Spec>,
    pub(super) context: Arc<TaskContext>,
    pub(super) metrics: Arc<Metrics>,
}

impl Join {
    pub(super) fn batch_size(&self) -> usize {
        self.context.session_config().batch_size()
    }

    fn time(&self) -> &Time {
        self.metrics.baseline.elapsed_compute()
    }

    pub(super) fn timed<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let _timer = self.time().timer();
        work()
    }

    pub(super) fn output(&self, fetch: Option<usize>) -> (Output, Outlet) {
        Output::new(&self.spec.schema, self.batch_size(), fetch, self.time().clone())
    }

    /// Reads the build side to its end, for `streams` streams to probe.
    pub(super) async fn collect(
        &self,
        mut input: SendableRecordBatchStream,
        mut report: Option<Report>,
        streams: usize,
    ) -> Result<BuildSide> {
        let mut collected = Collected::new(&self.spec, &self.context).shared_by(streams);
        let mut fits = true;
        while fits && let Some(batch) = self.next_build(&mut input, &mut report).await? {
            fits = self.timed(|| collected.push(&batch))?;
        }
        let rows = if fits {
            drop(input);
            Stored::Memory(Box::new(self.index(collected).await?))
        } else {
            let mut parts = self.partitioner(JoinSide::Left, 0)?;
            let (batches, reservation) = collected.into_batches();
            for batch in batches {
                self.scatter(&mut parts, &batch).await?;
            }
            drop(reservation);
            while let Some(batch) = self.next_build(&mut input, &mut report).await? {
                self.scatter(&mut parts, &batch).await?;
            }
            drop(input);
            let parts = parts.finish()?;
            Stored::Disk(match self.spec.presorted() {
                Some(conditions) => vec![self.sort_build(conditions, &parts).await?],
                None => parts,
            })
        };
        if let Some(report) = report {
            report.deliver().await;
        }
        Ok(BuildSide {
            rows,
            is_shared: streams > 1,
            progress: Mutex::new(Progress { probing: streams, ..Progress::default() }),
        })
    }

    async fn next_build(
        &self,
        input: &mut SendableRecordBatchStream,
        report: &mut Option<Report>,
    ) -> Result<Option<RecordBatch>> {
        let Some(batch) = input.try_next().await? else { return Ok(None) };
        self.metrics.build_rows.add(batch.num_rows());
        if let Some(report) = report {
            self.timed(|| report.add(&batch))?;
        }
        Ok(Some(batch))
    }

    pub(super) async fn index(&self, collected: Collected) -> Result<Build> {
        let _timer = self.time().timer();
        let build = collected.index().await?;
        self.metrics.build_bytes.set_max(build.bytes());
        Ok(build)
    }

    pub(super) async fn run(
        &self,
        side: Arc<BuildSide>,
        mut input: SendableRecordBatchStream,
        output: &mut Output,
    ) -> Result<()> {
        let (spec, mut seen) = (&*self.spec, Seen::default());
        match &side.rows {
            Stored::Memory(build) => {
                if (build.batch.num_rows() == 0 && spec.kind.empty_build_side_produces_empty_result())
                    || (build.table.is_empty() && spec.kind.empty_map_produces_empty_result())
                {
                    return Ok(());
                }
                let mut probe = Probe::new(spec, build, true);
                while let Some(batch) = self.next_probe(&mut input, &mut seen).await? {
                    if !seen.null {
                        self.probe(&mut probe, batch, output).await?;
                    }
                }
                drop(input);
                match spec.tracks_build().then(|| side.leave(seen, None)).flatten() {
                    Some(all) => self.emit_build(build, all.seen, output).await,
                    None => Ok(()),
                }
            }
            Stored::Disk(builds) if spec.ordered => self.join_in_order(builds, input, output).await,
            Stored::Disk(builds) if builds.len() > 1 && !side.is_shared && !spec.null_aware => {
                // So that each file is deleted once it has been read.
                let builds = builds.clone();
                drop(side);
                self.join_hybrid(builds, input, output).await
            }
            Stored::Disk(builds) => {
                let mut parts = self.partitioner(JoinSide::Right, 0)?;
                while let Some(batch) = self.next_probe(&mut input, &mut seen).await? {
                    self.scatter(&mut parts, &batch).await?;
                }
                drop(input);
                let parts = parts.finish()?;
                if !spec.tracks_build() {
                    return self.join_parts(builds.clone(), vec![parts], seen, output).await;
                }
                // A build row's fate depends on all streams. So that none waits for another, the last one joins for all.
                match side.leave(seen, Some(parts)) {
                    Some(all) => self.join_parts(builds.clone(), all.probes, all.seen, output).await,
                    None => Ok(()),
                }
            }
        }
    }

    pub(super) async fn next_probe(
        &self,
        input: &mut SendableRecordBatchStream,
        seen: &mut Seen,
    ) -> Result<Option<RecordBatch>> {
        let Some(batch) = input.try_next().await? else { return Ok(None) };
        self.metrics.probe_rows.add(batch.num_rows());
        if self.spec.null_aware {
            seen.row |= batch.num_rows() > 0;
            seen.null |= evaluate(&self.spec.probe_keys, &batch)?.iter().any(|key| key.logical_null_count() > 0);
        }
        Ok(Some(batch))
    }

    /// Probes with a batch of any size.
    pub(super) async fn probe(&self, probe: &mut Probe<'_>, batch: RecordBatch, output: &mut Output) -> Result<()> {
        let (rows, size) = (batch.num_rows(), self.batch_size());
        if rows <= size {
            return self.probe_slice(probe, batch, output).await;
        }
        for start in (0..rows).step_by(size) {
            self.probe_slice(probe, batch.slice(start, size.min(rows - start)), output).await?;
        }
        Ok(())
    }

    /// Probes with at most a batch size of rows.
    pub(super) async fn probe_slice(
        &self,
        probe: &mut Probe<'_>,
        batch: RecordBatch,
        output: &mut Output,
    ) -> Result<()> {
        self.timed(|| probe.start(batch))?;
        self.finish_slice(probe, output).await
    }

    /// Takes all steps for the batch that `probe` has started.
    pub(super) async fn finish_slice(&self, probe: &mut Probe<'_>, output: &mut Output) -> Result<()> {
        while !probe.is_done() {
            let rows = self.timed(|| probe.step(self.batch_size()))?;
            output.push(rows).await?;
        }
        if let Some(tested) = &self.metrics.tested_pairs {
            tested.add(probe.tested());
        }
        Ok(())
    }

    /// The rows that the build side adds once the whole probe side has been matched against it.
    pub(super) async fn emit_build(&self, build: &Build, seen: Seen, output: &mut Output) -> Result<()> {
        if !self.spec.tracks_build() || seen.null {
            return Ok(());
        }
        let (total, size) = (build.batch.num_rows(), self.batch_size());
        for start in (0..total).step_by(size) {
            let rows = self.timed(|| {
                let mut matched = build.matched(start, size.min(total - start));
                // `NULL NOT IN (…)` holds only for an empty list.
                if let Some(nulls) = build.key_nulls.as_ref().filter(|_| seen.row) {
                    matched = &matched | &!&nulls.inner().slice(start, matched.len());
                }
                unpaired(&self.spec, JoinSide::Left, &build.batch, start, &matched)
            })?;
            output.push(rows).await?;
        }
        Ok(())
    }
}
