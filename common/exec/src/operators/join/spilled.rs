//! Joins a build side that does not fit in memory: part by part, and in several passes where a part cannot be split.
use std::sync::Arc;

use arrow::{
    array::{BooleanBufferBuilder, RecordBatch, UInt64Array},
    compute::filter_record_batch,
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{
    common::JoinSide,
    error::Result,
    execution::{SendableRecordBatchStream, memory_pool::MemoryConsumer},
    physical_expr::{LexOrdering, PhysicalSortExpr, expressions::Column},
    physical_plan::{
        ExecutionPlan, joins::utils::ColumnIndex, sorts::sort::SortExec, stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    build::{Build, Collected},
    gather::{batch_of, unpaired},
    output::{Output, Turn},
    probe::Probe,
    run::{Join, Seen},
    spec::{Spec, evaluate},
};
use crate::operators::{
    Switches, operator_for,
    spill::{self, Partitioner, Spilled, Writer},
};

/// So many passes over a part's probe rows cost no more than splitting it again.
const CHEAP_PASSES: usize = 3;

/// A side that is being split into parts.
pub(super) struct Splitting {
    parts: Partitioner,
    side: JoinSide,
    turn: Turn,
}

impl Splitting {
    pub(super) fn finish(self) -> Result<Vec<Spilled>> {
        self.parts.finish()
    }
}

/// The rows of both sides that have some of the keys.
struct Part {
    build: Spilled,
    probes: Vec<Spilled>,
    /// How often the rows have been split.
    level: u32,
    /// False if the last split left most rows together: they share a key.
    divisible: bool,
}

/// `probes` holds one list of parts for each stream.
fn paired(builds: &[Spilled], probes: &[Vec<Spilled>], level: u32) -> Vec<Part> {
    let total: usize = builds.iter().map(Spilled::rows).sum();
    let part = |(at, build): (usize, &Spilled)| Part {
        build: build.clone(),
        probes: probes.iter().map(|parts| parts[at].clone()).filter(|part| part.rows() > 0).collect(),
        level,
        divisible: build.rows() <= total / 2,
    };
    builds.iter().enumerate().map(part).collect()
}

impl Join {
    pub(super) fn partitioner(&self, side: JoinSide, level: u32) -> Result<Splitting> {
        let schema = if side == JoinSide::Left { &self.spec.build_schema } else { &self.spec.probe_schema };
        let parts =
            Partitioner::new(&self.context, Arc::clone(schema), self.spec.parts, level, self.metrics.spill.clone())?;
        Ok(Splitting { parts, side, turn: Turn::start() })
    }

    pub(super) async fn scatter(&self, into: &mut Splitting, batch: &RecordBatch) -> Result<()> {
        let keys = if into.side == JoinSide::Left { &self.spec.build_keys } else { &self.spec.probe_keys };
        self.timed(|| into.parts.push(batch, &evaluate(keys, batch)?))?;
        into.turn.yield_if_due().await;
        Ok(())
    }

    async fn split(&self, files: &[Spilled], side: JoinSide, level: u32) -> Result<Vec<Spilled>> {
        let mut parts = self.partitioner(side, level)?;
        let mut rows = self.read(files);
        while let Some(batch) = rows.try_next().await? {
            self.scatter(&mut parts, &batch).await?;
        }
        parts.finish()
    }

    /// The rows of the files, the same each time, in batches of at most the batch size.
    pub(super) fn read(&self, files: &[Spilled]) -> stream::BoxStream<'static, Result<RecordBatch>> {
        let (files, size, count) = (files.to_vec(), self.batch_size(), self.metrics.spill_read_rows.clone());
        let slices = move |batch: RecordBatch| {
            if let Some(count) = &count {
                count.add(batch.num_rows());
            }
            let starts = (0..batch.num_rows()).step_by(size);
            stream::iter(starts.map(move |start| -> Result<RecordBatch> {
                Ok(batch.slice(start, size.min(batch.num_rows() - start)))
            }))
        };
        stream::iter(files).flat_map(|file| file.scan()).map_ok(slices).try_flatten().boxed()
    }

    fn build_writer(&self) -> Result<Writer> {
        Writer::new(&self.context, Arc::clone(&self.spec.build_schema), self.metrics.spill.clone())
    }

    /// Holds as many parts of the build side as fit, so that the probe rows with their keys need not be spilled.
    pub(super) async fn join_hybrid(
        &self,
        mut builds: Vec<Spilled>,
        mut input: SendableRecordBatchStream,
        output: &mut Output,
    ) -> Result<()> {
        // With its first batch, the joins on the probe side have taken their memory.
        let mut seen = Seen::default();
        let mut next = self.next_probe(&mut input, &mut seen).await?;
        let (mut held, mut held_parts) = (Collected::new(&self.spec, &self.context), Vec::new());
        for (at, part) in builds.iter_mut().enumerate() {
            if next.is_some() && held.make_room(part.rows(), part.bytes()) {
                held_parts.push(at);
                let mut rows = self.read(&[std::mem::replace(part, self.build_writer()?.finish()?)]);
                while let Some(batch) = rows.try_next().await? {
                    self.timed(|| held.push(&batch))?;
                }
            }
        }
        let (build, mut parts) = (self.index(held).await?, self.partitioner(JoinSide::Right, 0)?);
        let mut probe = Probe::new(&self.spec, &build, true);
        while let Some(batch) = next {
            for start in (0..batch.num_rows()).step_by(self.batch_size()) {
                let slice = batch.slice(start, self.batch_size().min(batch.num_rows() - start));
                let own = self.timed(|| self.scatter_except(&mut parts, &slice, &held_parts))?;
                if own.num_rows() > 0 {
                    self.probe_slice(&mut probe, own, output).await?;
                }
                parts.turn.yield_if_due().await;
            }
            next = self.next_probe(&mut input, &mut seen).await?;
        }
        drop((input, probe));
        self.emit_build(&build, seen, output).await?;
        drop(build);
        self.join_parts(builds, vec![parts.finish()?], seen, output).await
    }

    /// Returns the probe rows of the parts that are `held`, and spills the others.
    fn scatter_except(&self, into: &mut Splitting, batch: &RecordBatch, held: &[usize]) -> Result<RecordBatch> {
        let left = into.parts.push_except(batch, &evaluate(&self.spec.probe_keys, batch)?, held)?;
        Ok(filter_record_batch(batch, &left)?)
    }

    pub(super) async fn join_parts(
        &self,
        builds: Vec<Spilled>,
        probes: Vec<Vec<Spilled>>,
        seen: Seen,
        output: &mut Output,
    ) -> Result<()> {
        let mut open = paired(&builds, &probes, 1);
        drop((builds, probes));
        while let Some(part) = open.pop() {
            if (part.build.rows() == 0 && !self.spec.tracks_probe())
                || (part.probes.is_empty() && !self.spec.tracks_build())
            {
                continue;
            }
            if let Some(conditions) = self.spec.presorted() {
                self.join_sorted(conditions, &part.build, &part.probes, output).await?;
                continue;
            }
            let mut rest = self.read(std::slice::from_ref(&part.build));
            let chunk = self.load(&mut rest).await?;
            if chunk.rows() == part.build.rows() {
                let build = self.index(chunk).await?;
                let mut probe = Probe::new(&self.spec, &build, true);
                let mut rows = self.read(&part.probes);
                while let Some(batch) = rows.try_next().await? {
                    self.probe_slice(&mut probe, batch, output).await?;
                }
                self.emit_build(&build, seen, output).await?;
            } else if part.divisible && chunk.rows() * CHEAP_PASSES < part.build.rows() {
                drop((chunk, rest));
                let builds = self.split(std::slice::from_ref(&part.build), JoinSide::Left, part.level).await?;
                let probes = self.split(&part.probes, JoinSide::Right, part.level).await?;
                open.extend(paired(&builds, &[probes], part.level + 1));
            } else if let Some(conditions) = self.spec.asof() {
                drop((chunk, rest));
                let sorted = self.sort_build(conditions, std::slice::from_ref(&part.build)).await?;
                self.join_sorted(conditions, &sorted, &part.probes, output).await?;
            } else {
                self.join_in_passes(chunk, rest, &part.probes, seen, output).await?;
            }
        }
        Ok(())
    }

    /// As many build rows as fit, and at least one batch.
    pub(super) async fn load(&self, rows: &mut stream::BoxStream<'static, Result<RecordBatch>>) -> Result<Collected> {
        let (mut chunk, mut fits) = (Collected::new(&self.spec, &self.context), true);
        while fits && let Some(batch) = rows.try_next().await? {
            fits = self.timed(|| chunk.push(&batch))?;
        }
        Ok(chunk)
    }

    /// One pass over the probe rows for each chunk of the build rows, and one for those that come out unpaired.
    pub(super) async fn join_in_passes(
        &self,
        mut chunk: Collected,
        mut rest: stream::BoxStream<'static, Result<RecordBatch>>,
        probes: &[Spilled],
        seen: Seen,
        output: &mut Output,
    ) -> Result<()> {
        let tracked: usize = if self.spec.tracks_probe() { probes.iter().map(Spilled::rows).sum() } else { 0 };
        let reservation = MemoryConsumer::new("HashJoinMatches").register(self.context.memory_pool());
        reservation.grow(tracked.div_ceil(8));
        let mut matched = BooleanBufferBuilder::new(tracked);
        matched.append_n(tracked, false);
        while chunk.rows() > 0 {
            let build = self.index(chunk).await?;
            self.pass(&build, probes, &mut matched, output).await?;
            self.emit_build(&build, seen, output).await?;
            drop(build);
            chunk = self.load(&mut rest).await?;
        }
        if tracked > 0 {
            let (matched, mut rows, mut start) = (matched.finish(), self.read(probes), 0);
            while let Some(batch) = rows.try_next().await? {
                let matched = matched.slice(start, batch.num_rows());
                start += batch.num_rows();
                let rows = self.timed(|| unpaired(&self.spec, JoinSide::Right, &batch, 0, &matched))?;
                output.push(rows).await?;
            }
        }
        Ok(())
    }

    async fn pass(
        &self,
        build: &Build,
        probes: &[Spilled],
        matched: &mut BooleanBufferBuilder,
        output: &mut Output,
    ) -> Result<()> {
        let (mut probe, mut rows, mut at) = (Probe::new(&self.spec, build, false), self.read(probes), 0);
        while let Some(batch) = rows.try_next().await? {
            self.timed(|| probe.start(batch))?;
            probe.skip(|row| matched.get_bit(at + row));
            self.finish_slice(&mut probe, output).await?;
            for is_matched in probe.matched() {
                if *is_matched {
                    matched.set_bit(at, true);
                }
                at += 1;
            }
        }
        Ok(())
    }

    /// Numbers the probe rows, joins part by part, and sorts by that number. A second number keeps the matches of one
    /// probe row in the order of the build side.
    pub(super) async fn join_in_order(
        &self,
        builds: &[Spilled],
        mut input: SendableRecordBatchStream,
        output: &mut Output,
    ) -> Result<()> {
        let (width, mut spec) = (self.spec.columns.len(), Spec::clone(&self.spec));
        spec.columns.push(ColumnIndex { index: spec.probe_schema.fields().len(), side: JoinSide::Right });
        (spec.probe_schema, spec.schema) = (with_number(&spec.probe_schema), with_number(&spec.schema));
        spec.ordered = false;
        let join = Self { spec: Arc::new(spec), ..self.clone() };

        let (mut parts, mut count, mut seen) = (join.partitioner(JoinSide::Right, 0)?, 0, Seen::default());
        while let Some(batch) = self.next_probe(&mut input, &mut seen).await? {
            let batch = numbered(&batch, &join.spec.probe_schema, &mut count)?;
            join.scatter(&mut parts, &batch).await?;
        }
        drop(input);
        let (builds, probes, schema) = (builds.to_vec(), vec![parts.finish()?], with_number(&join.spec.schema));
        let (mut unordered, outlet) = join.output(None);
        let joined = outlet.stream(Box::pin(async move {
            join.join_parts(builds, probes, seen, &mut unordered).await?;
            unordered.flush().await
        }));

        let mut sorted = self.sorted(joined, schema)?;
        while let Some(batch) = sorted.try_next().await? {
            let batch = batch_of(&self.spec.schema, batch.columns()[..width].to_vec(), batch.num_rows())?;
            output.push(Some(batch)).await?;
        }
        Ok(())
    }

    /// The rows with a number added as in `schema`, ordered by its last two columns.
    fn sorted(&self, rows: SendableRecordBatchStream, schema: SchemaRef) -> Result<SendableRecordBatchStream> {
        let last = schema.fields().len() - 1;
        let key =
            |index: usize| PhysicalSortExpr::new_default(Arc::new(Column::new(schema.field(index).name(), index)));
        let order = LexOrdering::from([key(last - 1), key(last)]);
        let (target, mut count) = (Arc::clone(&schema), 0);
        let rows = rows.map(move |batch| numbered(&batch?, &target, &mut count));
        self.sort(Box::pin(RecordBatchStreamAdapter::new(schema, rows)), order)
    }

    pub(super) fn sort(
        &self,
        rows: SendableRecordBatchStream,
        order: LexOrdering,
    ) -> Result<SendableRecordBatchStream> {
        let node: Arc<dyn ExecutionPlan> = Arc::new(SortExec::new(order, spill::once(rows)));
        match operator_for(&node, &Switches::default()) {
            Some(operator) => operator.execute(0, Arc::clone(&self.context)),
            None => node.execute(0, Arc::clone(&self.context)),
        }
    }
}

fn with_number(schema: &Schema) -> SchemaRef {
    let field = Field::new(format!("__ancho_row_{}", schema.fields().len()), DataType::UInt64, false);
    let fields: Vec<_> = schema.fields().iter().cloned().chain([Arc::new(field)]).collect();
    Arc::new(Schema::new(fields))
}

fn numbered(batch: &RecordBatch, schema: &SchemaRef, count: &mut u64) -> Result<RecordBatch> {
    let (start, mut columns) = (*count, batch.columns().to_vec());
    *count += batch.num_rows() as u64;
    columns.push(Arc::new(UInt64Array::from_iter_values(start..*count)));
    batch_of(schema, columns, batch.num_rows())
}
