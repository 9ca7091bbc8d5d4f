//! An ASOF join whose build side does not fit in memory: sorts both sides by their keys and the compared value, and merges.
//!
//! The value is sorted so that a probe row's nearest match is the first build row that does not come before it.
use std::{cmp::Ordering, ops::Range, slice, sync::Arc};

use arrow::{
    array::{
        Array, ArrayRef, BooleanArray, BooleanBufferBuilder, DynComparator, RecordBatch, UInt32Array, make_comparator,
    },
    buffer::{BooleanBuffer, NullBuffer},
    compute::{SortOptions, nullif},
    datatypes::{Field, Schema},
};
use datafusion::{
    common::{JoinSide, internal_datafusion_err},
    error::Result,
    execution::{SendableRecordBatchStream, memory_pool::MemoryConsumer},
    physical_expr::{LexOrdering, PhysicalSortExpr, expressions::Column},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{StreamExt, TryStreamExt};

use super::{
    conditions::Conditions,
    gather::{Rows, Sources, batch_of, unpaired},
    output::{Output, Turn},
    run::{Join, Seen},
    search::compared_operands,
    spec::{Spec, evaluate},
};
use crate::operators::spill::{Spilled, Writer, used_bytes};

impl Join {
    /// The rows in order, with their sort keys as further columns.
    pub(super) async fn sort_build(&self, conditions: &Arc<Conditions>, files: &[Spilled]) -> Result<Spilled> {
        let (mut rows, mut turn) = (self.sort_side(conditions, JoinSide::Left, files)?, Turn::start());
        let mut writer = Writer::new(&self.context, rows.schema(), self.metrics.spill.clone())?;
        while let Some(batch) = rows.try_next().await? {
            self.timed(|| writer.push(&batch))?;
            turn.yield_if_due().await;
        }
        writer.finish()
    }

    fn sort_side(
        &self,
        conditions: &Arc<Conditions>,
        side: JoinSide,
        files: &[Spilled],
    ) -> Result<SendableRecordBatchStream> {
        let plain = if side == JoinSide::Left { &self.spec.build_schema } else { &self.spec.probe_schema };
        let keys = sort_keys(&self.spec, conditions, side, &RecordBatch::new_empty(Arc::clone(plain)))?;
        let (mut fields, mut order) = (plain.fields().to_vec(), Vec::new());
        for (at, key) in keys.iter().enumerate() {
            let name = format!("__ancho_key_{at}");
            let options = if at + 1 == keys.len() { nearest_first(conditions) } else { SortOptions::default() };
            order.push(PhysicalSortExpr::new(Arc::new(Column::new(&name, fields.len())), options));
            fields.push(Arc::new(Field::new(name, key.data_type().clone(), true)));
        }
        let order = LexOrdering::new(order).ok_or_else(|| internal_datafusion_err!("an ASOF join compares nothing"))?;
        let schema = Arc::new(Schema::new(fields));
        let (spec, conditions, target) = (Arc::clone(&self.spec), Arc::clone(conditions), Arc::clone(&schema));
        let rows = self.read(files).map(move |batch| {
            let batch = batch?;
            let mut columns = batch.columns().to_vec();
            columns.extend(sort_keys(&spec, &conditions, side, &batch)?);
            batch_of(&target, columns, batch.num_rows())
        });
        self.sort(Box::pin(RecordBatchStreamAdapter::new(schema, rows)), order)
    }

    /// `build` comes from [`Self::sort_build`].
    pub(super) async fn join_sorted(
        &self,
        conditions: &Arc<Conditions>,
        build: &Spilled,
        probes: &[Spilled],
        output: &mut Output,
    ) -> Result<()> {
        if conditions.can_merge() {
            return self.merge(conditions, build, probes, output).await;
        }
        // The match may be any later row. The first pass that finds one finds the nearest.
        let plain: Vec<usize> = (0..self.spec.build_schema.fields().len()).collect();
        let without_keys = move |batch: Result<RecordBatch>| -> Result<RecordBatch> { Ok(batch?.project(&plain)?) };
        let mut rest = self.read(slice::from_ref(build)).map(without_keys).boxed();
        let chunk = self.load(&mut rest).await?;
        self.join_in_passes(chunk, rest, probes, Seen::default(), output).await
    }

    /// Holds one batch of each side at a time.
    async fn merge(
        &self,
        conditions: &Arc<Conditions>,
        sorted: &Spilled,
        probes: &[Spilled],
        output: &mut Output,
    ) -> Result<()> {
        let spec = &*self.spec;
        let reservation = MemoryConsumer::new("AsofMerge").register(self.context.memory_pool());
        let (mut builds, mut probes) =
            (self.read(slice::from_ref(sorted)), self.sort_side(conditions, JoinSide::Right, probes)?);
        let hold = |batch: &RecordBatch| reservation.resize(sorted.largest_batch() + used_bytes(batch));
        let mut next = probes.try_next().await?.inspect(hold);
        while (next.is_some() || spec.tracks_build())
            && let Some(build) = builds.try_next().await?
        {
            let mut matched = BooleanBufferBuilder::new(build.num_rows());
            matched.append_n(build.num_rows(), false);
            while let Some(probe) = next.take() {
                let partners = self.timed(|| Ok(Batches::new(spec, conditions, &build, &probe)?.partners()))?;
                partners.iter().flatten().for_each(|row| matched.set_bit(row as usize, true));
                let done = partners.len();
                let rows = self.timed(|| paired(spec, &build, &probe, &partners))?;
                output.push(rows).await?;
                if done < probe.num_rows() {
                    next = Some(probe.slice(done, probe.num_rows() - done));
                    break;
                }
                next = probes.try_next().await?.inspect(hold);
            }
            if spec.tracks_build() {
                let rows = self.timed(|| unpaired(spec, JoinSide::Left, &build, 0, &matched.finish()))?;
                output.push(rows).await?;
            }
        }
        while let Some(probe) = next {
            let matched = BooleanBuffer::new_unset(probe.num_rows());
            let rows = self.timed(|| unpaired(spec, JoinSide::Right, &probe, 0, &matched))?;
            output.push(rows).await?;
            next = probes.try_next().await?.inspect(hold);
        }
        Ok(())
    }
}

fn nearest_first(conditions: &Conditions) -> SortOptions {
    SortOptions::new(conditions.branches[0].dimensions[0].bounds[0].is_upper, false)
}

/// The operands of the equalities, and then that of the inequality, which is NULL in rows that can match nothing.
fn sort_keys(spec: &Spec, conditions: &Conditions, side: JoinSide, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    let mut keys = evaluate(if side == JoinSide::Left { &spec.build_keys } else { &spec.probe_keys }, batch)?;
    let nulls = keys.iter().filter(|_| !spec.nulls_match).filter_map(|key| key.logical_nulls());
    let live = nulls.fold(BooleanBuffer::new_set(batch.num_rows()), |live, nulls| &live & nulls.inner());
    let (further, value, live) = compared_operands(conditions, side, batch, live)?;
    keys.extend(further);
    keys.push(nullif(value.as_ref(), &BooleanArray::new(!&live, None))?);
    Ok(keys)
}

/// The first probe rows are copied: merged slices would list the same string buffers many times.
fn paired(
    spec: &Spec,
    build: &RecordBatch,
    probe: &RecordBatch,
    partners: &UInt32Array,
) -> Result<Option<RecordBatch>> {
    let first = UInt32Array::from_iter_values(0..partners.len() as u32);
    let sources =
        Sources { build: Rows::at(build, partners), probe: Rows::at(probe, &first), mark: None, rows: partners.len() };
    (!partners.is_empty()).then(|| sources.output(spec)).transpose()
}

/// A sorted batch of each side. Comparators take the build row first.
struct Batches {
    keys: Vec<DynComparator>,
    value: DynComparator,
    is_strict: bool,
    /// NULLs sort last, so a probe row without a value finds no build row of its key that has one.
    build_nulls: Option<NullBuffer>,
    build_rows: usize,
    probe_rows: usize,
}

impl Batches {
    fn new(spec: &Spec, conditions: &Conditions, build: &RecordBatch, probe: &RecordBatch) -> Result<Self> {
        let left = &build.columns()[spec.build_schema.fields().len()..];
        let right = &probe.columns()[spec.probe_schema.fields().len()..];
        let compare = |at: usize, options| make_comparator(left[at].as_ref(), right[at].as_ref(), options);
        let last = left.len() - 1;
        Ok(Self {
            keys: (0..last).map(|at| compare(at, SortOptions::default())).collect::<Result<_, _>>()?,
            value: compare(last, nearest_first(conditions))?,
            is_strict: conditions.branches[0].dimensions[0].bounds[0].offset != 0,
            build_nulls: left[last].logical_nulls(),
            build_rows: build.num_rows(),
            probe_rows: probe.num_rows(),
        })
    }

    fn compare_keys(&self, build: usize, probe: usize) -> Ordering {
        self.keys.iter().map(|compare| compare(build, probe)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    fn comes_before(&self, build: usize, probe: usize) -> bool {
        let order = self.compare_keys(build, probe).then_with(|| (self.value)(build, probe));
        order.is_lt() || (self.is_strict && order.is_eq())
    }

    /// The match of each probe row, up to the first one that needs a later build batch.
    fn partners(&self) -> UInt32Array {
        let mut build = 0;
        let partner = |probe: usize| {
            build = gallop(build..self.build_rows, |row| self.comes_before(row, probe));
            (build < self.build_rows).then(|| {
                let has_value = self.build_nulls.as_ref().is_none_or(|nulls| nulls.is_valid(build));
                (has_value && self.compare_keys(build, probe).is_eq()).then_some(build as u32)
            })
        };
        (0..self.probe_rows).map_while(partner).collect()
    }
}

/// The partition point, in steps logarithmic in its distance: one of many streams skips most build rows.
fn gallop(mut rows: Range<usize>, is_before: impl Fn(usize) -> bool) -> usize {
    let mut step = 0;
    while !rows.is_empty() {
        let row = rows.start + step.min(rows.len() / 2);
        if is_before(row) {
            (rows.start, step) = (row + 1, (2 * step + 1).min(rows.len()));
        } else {
            rows.end = row;
        }
    }
    rows.start
}
