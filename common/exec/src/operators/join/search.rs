//! The indexes over a build side for a join's [`Conditions`], one for each branch.
use std::sync::Arc;

use ancho_kernels::points::{Builder, Options, Points, Scan};
use arrow::{
    array::{Array, ArrayRef, BooleanArray, NullArray, RecordBatch},
    buffer::BooleanBuffer,
    compute::cast,
    datatypes::DataType,
};
use datafusion::{
    common::{JoinSide, exec_err, utils::normalize_float_zero},
    error::Result,
    physical_plan::joins::utils::JoinFilter,
};

use super::{
    conditions::{Branch, Conditions, Dimension, Expr},
    gather::{concatenated, holds, with_columns},
    ordinals::Ordinals,
    output::Turn,
    spec::{Spec, evaluate},
    table::{CHUNK_ROWS, NONE, Scratch, Table},
};

pub(super) struct Search {
    conditions: Arc<Conditions>,
    indexes: Vec<Index>,
}

/// A group of its points is named by its first row in a table.
struct Index {
    /// Over the join's keys and the branch's, if that has any. Otherwise the join's table serves.
    table: Option<Table>,
    ordinals: Vec<Ordinals>,
    points: Points,
}

impl Search {
    /// `table` indexes the join's keys in `batch`, which is not empty.
    pub(super) async fn new(
        spec: &Spec,
        conditions: &Arc<Conditions>,
        batch: &RecordBatch,
        table: &Table,
        turn: &mut Turn,
    ) -> Result<Self> {
        let mut indexes = Vec::new();
        for branch in &conditions.branches {
            let is_spatial =
                branch.dimensions.len() > 2 || branch.dimensions.get(1).is_some_and(Dimension::is_two_sided);
            let options = Options {
                kd_order: is_spatial && !conditions.is_asof,
                removable: !spec.returns_pairs() && spec.tracks_build(),
                is_followed: spec.returns_pairs() && indexes.len() + 1 < conditions.branches.len(),
            };
            let values = BuildValues::of(&conditions.filter, branch, batch, turn).await?;
            let mut own = None;
            if !branch.keys.is_empty() {
                let mut keys = evaluate(&spec.build_keys, batch)?;
                for chunks in values.keys {
                    keys.push(concatenated(&chunks)?);
                }
                // Rows with a NULL that must not match are left out of the points, or miss the join's table.
                own = Some(Table::new(keys, batch.num_rows(), true, 0, turn).await?);
            }
            let mut groups = own.as_ref().unwrap_or(table).first_rows();
            groups.chunks_mut(CHUNK_ROWS).zip(&values.live).for_each(|(groups, live)| exclude(groups, live));
            let (mut ordinals, mut columns) = (Vec::new(), Vec::new());
            for (at, chunks) in values.dimensions.into_iter().enumerate() {
                let (encoding, mut column) = Ordinals::of(&chunks, turn).await?;
                if is_reversed(branch, at) {
                    column.iter_mut().for_each(|value| *value = !*value);
                }
                ordinals.push(encoding);
                columns.push(column);
            }
            let mut builder = Builder::new(groups, columns, options);
            while builder.step() {
                turn.yield_if_due().await;
            }
            indexes.push(Index { table: own, ordinals, points: builder.finish() });
        }
        Ok(Self { conditions: Arc::clone(conditions), indexes })
    }

    pub(super) fn bytes(&self) -> usize {
        let bytes = |index: &Index| {
            let table = index.table.as_ref().map_or(0, |table| table.bytes() + table.key_bytes());
            table + index.points.bytes() + index.ordinals.iter().map(Ordinals::bytes).sum::<usize>()
        };
        self.indexes.iter().map(bytes).sum()
    }

    /// The searches for a batch of the probe side, which has these join `keys`, and `first` rows in the join's table.
    pub(super) fn scan(
        &self,
        batch: &RecordBatch,
        keys: &[ArrayRef],
        first: &[u32],
        scratch: &mut Scratch,
    ) -> Result<Scan<'_>> {
        let mut scan = Scan::default();
        let has_key = BooleanBuffer::collect_bool(first.len(), |row| first[row] != NONE);
        for (branch, index) in self.conditions.branches.iter().zip(&self.indexes) {
            let mut side = Side::new(&self.conditions.filter, branch, JoinSide::Right, batch, has_key.clone())?;
            let mut groups = first.to_vec();
            if let Some(table) = &index.table {
                let mut keys = keys.to_vec();
                for key in &branch.keys {
                    keys.push(side.values(&key.probe, key.nulls_match)?);
                }
                table.look_up(&keys, first.len(), &mut groups, scratch)?;
            }
            let width = branch.dimensions.len();
            let mut ranges = vec![[i64::MIN, i64::MAX]; first.len() * width];
            for (at, (dimension, ordinals)) in branch.dimensions.iter().zip(&index.ordinals).enumerate() {
                let reversed = is_reversed(branch, at);
                for bound in &dimension.bounds {
                    // Ranks have no distances. The filter tests such a bound anyway.
                    if bound.is_distance && matches!(ordinals, Ordinals::Ranks(_)) {
                        continue;
                    }
                    let values = ordinals.encode(&side.values(&bound.probe, false)?)?;
                    for ((value, ranges), group) in values.iter().zip(ranges.chunks_mut(width)).zip(&mut groups) {
                        let (value, [low, high]) = (value.saturating_add(bound.offset), ranges[at].map(i128::from));
                        let value = if reversed { !value } else { value };
                        let (low, high) =
                            if bound.is_upper == reversed { (low.max(value), high) } else { (low, high.min(value)) };
                        ranges[at] = [low as i64, high as i64];
                        *group = if low <= high { *group } else { NONE };
                    }
                }
            }
            exclude(&mut groups, &side.live);
            scan.add(&index.points, &groups, ranges);
        }
        Ok(scan)
    }
}

/// The index is fastest with an upper bound in its first dimension and a lower bound in its second.
fn is_reversed(branch: &Branch, dimension: usize) -> bool {
    branch.dimensions[dimension].bounds[0].is_upper != (dimension == 0)
}

fn exclude(groups: &mut [u32], live: &BooleanBuffer) {
    (!live).set_indices().for_each(|row| groups[row] = NONE);
}

/// One side's operand of the first inequality.
pub(super) fn compared_values(conditions: &Conditions, side: JoinSide, batch: &RecordBatch) -> Result<ArrayRef> {
    let (branch, all) = (&conditions.branches[0], BooleanBuffer::new_set(batch.num_rows()));
    let Dimension { build, bounds } = &branch.dimensions[0];
    let operand = if side == JoinSide::Left { build } else { &bounds[0].probe };
    Side::new(&conditions.filter, branch, side, batch, all)?.values(operand, true)
}

/// One side's operands of an ASOF join's equalities and of its inequality, and the `live` rows that can still match.
pub(super) fn compared_operands(
    conditions: &Conditions,
    side: JoinSide,
    batch: &RecordBatch,
    live: BooleanBuffer,
) -> Result<(Vec<ArrayRef>, ArrayRef, BooleanBuffer)> {
    let (branch, is_build) = (&conditions.branches[0], side == JoinSide::Left);
    let (mut rows, mut keys) = (Side::new(&conditions.filter, branch, side, batch, live)?, Vec::new());
    for key in &branch.keys {
        keys.push(rows.values(if is_build { &key.build } else { &key.probe }, key.nulls_match)?);
    }
    let Dimension { build, bounds } = &branch.dimensions[0];
    let value = rows.values(if is_build { build } else { &bounds[0].probe }, false)?;
    Ok((keys, value, rows.live))
}

/// What a branch computes of the build side, in chunks.
struct BuildValues {
    keys: Vec<Vec<ArrayRef>>,
    dimensions: Vec<Vec<ArrayRef>>,
    live: Vec<BooleanBuffer>,
}

impl BuildValues {
    async fn of(filter: &JoinFilter, branch: &Branch, batch: &RecordBatch, turn: &mut Turn) -> Result<Self> {
        let (mut keys, mut dimensions) =
            (vec![Vec::new(); branch.keys.len()], vec![Vec::new(); branch.dimensions.len()]);
        let mut live = Vec::new();
        for start in (0..batch.num_rows()).step_by(CHUNK_ROWS) {
            let chunk = batch.slice(start, CHUNK_ROWS.min(batch.num_rows() - start));
            let mut side = Side::new(filter, branch, JoinSide::Left, &chunk, BooleanBuffer::new_set(chunk.num_rows()))?;
            for (chunks, key) in keys.iter_mut().zip(&branch.keys) {
                chunks.push(side.values(&key.build, key.nulls_match)?);
            }
            for (chunks, dimension) in dimensions.iter_mut().zip(&branch.dimensions) {
                chunks.push(side.values(&dimension.build, false)?);
            }
            live.push(side.live);
            turn.yield_if_due().await;
        }
        Ok(Self { keys, dimensions, live })
    }
}

/// Rows of one side as the filter's columns, and which of them can still meet a branch.
struct Side {
    operands: RecordBatch,
    live: BooleanBuffer,
}

impl Side {
    fn new(
        filter: &JoinFilter,
        branch: &Branch,
        side: JoinSide,
        batch: &RecordBatch,
        live: BooleanBuffer,
    ) -> Result<Self> {
        let absent: ArrayRef = Arc::new(NullArray::new(batch.num_rows()));
        let columns = filter.column_indices().iter();
        let columns = columns.map(|own| Arc::clone(if own.side == side { batch.column(own.index) } else { &absent }));
        let mut rows = Self { operands: with_columns(filter.schema(), columns.collect(), batch.num_rows())?, live };
        for (_, guard) in branch.guards.iter().filter(|(own, _)| *own == side) {
            let passed = holds(&rows.values(guard, true)?)?;
            rows.live = &rows.live & &passed;
        }
        Ok(rows)
    }

    /// Only live rows raise errors. Unless it `keeps_nulls`, rows without a value are no longer live.
    fn values(&mut self, expr: &Expr, keeps_nulls: bool) -> Result<ArrayRef> {
        let of_live = |_| expr.evaluate_selection(&self.operands, &BooleanArray::new(self.live.clone(), None));
        let mut values = expr.evaluate(&self.operands).or_else(of_live)?.into_array(self.live.len())?;
        if values.len() != self.live.len() {
            return exec_err!("a join's condition has {} values for {} rows", values.len(), self.live.len());
        }
        if let DataType::Dictionary(_, plain) = values.data_type() {
            values = cast(&values, plain)?;
        }
        if let Some(nulls) = values.logical_nulls().filter(|_| !keeps_nulls) {
            self.live = &self.live & nulls.inner();
        }
        Ok(normalize_float_zero(&values))
    }
}
