//! Fills a join's dynamic filter with the bounds of the build side's keys, and with the keys themselves if they are few.
//!
//! A partitioned join has one filter, for the keys of all its streams, which wait for each other as DataFusion's do.
use std::{cmp::Ordering, sync::Arc};

use ancho_core::tree::Tree;
use ancho_kernels::code_index;
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    datatypes::{DataType, Int64Type},
};
use datafusion::{
    common::{ScalarValue, tree_node::TreeNodeRecursion},
    error::Result,
    logical_expr::Operator,
    physical_expr::{
        Partitioning, PhysicalExpr,
        expressions::{BinaryExpr, DynamicFilterPhysicalExpr, IsNullExpr, in_list, lit},
        utils::conjunction,
    },
    physical_plan::{ExecutionPlan, ExecutionPlanProperties, joins::HashJoinExec},
};
use datafusion_functions_aggregate_common::min_max::{max_batch, min_batch};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::spec::{Spec, evaluate};

type Expr = Arc<dyn PhysicalExpr>;

/// Most distinct keys in a list.
const MAX_LISTED: usize = 150;

/// Most rows of a stream that are searched for them.
const MAX_LISTED_ROWS: usize = 16_384;

/// Most bytes of a key in a list.
const MAX_LISTED_BYTES: usize = 4096;

pub(super) struct Publisher {
    spec: Arc<Spec>,
    filter: Expr,
    /// The number of build streams that have yet to report, and the keys of the others; `None` if one gave up.
    reports: Mutex<(usize, Option<Summary>)>,
    published: CancellationToken,
}

impl Publisher {
    /// `None` where DataFusion's join would leave its filter open.
    pub(super) fn of(join: &HashJoinExec, spec: &Arc<Spec>) -> Option<Self> {
        let filter = join.dynamic_expressions_produced().pop()?;
        let streams = join.left().output_partitioning().partition_count();
        let hashed = |side: &Arc<dyn ExecutionPlan>| matches!(side.output_partitioning(), Partitioning::Hash(..));
        // Whether a NULL passes `NOT IN` depends on the probe side being empty, which a filter could make it.
        let needs_all_rows =
            spec.null_aware && spec.build_keys.iter().any(|key| key.nullable(&spec.build_schema).unwrap_or(true));
        let applies = spec.kind.on_lr_is_preserved().1
            && !needs_all_rows
            && (streams == 1 || (hashed(join.left()) && hashed(join.right())));
        applies.then(|| Self {
            spec: Arc::clone(spec),
            filter,
            reports: Mutex::new((streams, Some(Summary::new(spec)))),
            published: CancellationToken::new(),
        })
    }

    pub(super) fn is_read_in(&self, plan: &Arc<dyn ExecutionPlan>) -> bool {
        let Some(id) = self.filter.expression_id() else { return false };
        let reads = plan.exists(|node| {
            let mut found = false;
            node.apply_expressions(&mut |root| {
                found |= root.exists(|expr| Ok(expr.expression_id() == Some(id)))?;
                Ok(TreeNodeRecursion::Continue)
            })?;
            Ok(found)
        });
        reads.unwrap_or(false)
    }

    /// For one stream of the build side.
    pub(super) fn report(self: &Arc<Self>) -> Report {
        Report { publisher: Arc::clone(self), summary: Some(Summary::new(&self.spec)) }
    }

    fn receive(&self, summary: Option<Summary>) {
        let mut reports = self.reports.lock();
        reports.0 = reports.0.saturating_sub(1);
        reports.1 = reports.1.take().zip(summary).map(|(all, more)| all.merged(more));
        if reports.0 > 0 {
            return;
        }
        if let Some(filter) = self.filter.downcast_ref::<DynamicFilterPhysicalExpr>() {
            // The filter only saves work: without it the result is the same.
            if let Some(all) = reports.1.take()
                && let Err(error) = all.predicate(&self.spec).and_then(|predicate| filter.update(predicate))
            {
                tracing::debug!(%error, "a join's dynamic filter stays open");
            }
            filter.mark_complete();
        }
        self.published.cancel();
    }
}

/// The keys of one stream. If it is dropped undelivered, the filter stays open and nobody waits for it.
pub(super) struct Report {
    publisher: Arc<Publisher>,
    summary: Option<Summary>,
}

impl Report {
    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let keys = evaluate(&self.publisher.spec.build_keys, batch)?;
        self.summary.as_mut().map_or(Ok(()), |summary| summary.add(&keys))
    }

    /// Returns when the filter is published.
    pub(super) async fn deliver(mut self) {
        self.publisher.receive(self.summary.take());
        self.publisher.published.cancelled().await;
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        if self.summary.is_some() {
            self.publisher.receive(None);
        }
    }
}

struct Summary {
    rows: usize,
    has_null: bool,
    bounds: Vec<Bounds>,
    /// The values of a single key in ascending order, while they are few.
    listed: Option<Vec<ScalarValue>>,
}

#[derive(Clone)]
enum Bounds {
    NoValues,
    Between(Box<(ScalarValue, ScalarValue)>),
    Unknown,
}

impl Bounds {
    fn of(key: &ArrayRef) -> Self {
        if !has_plain_order(key.data_type()) {
            return Self::Unknown;
        }
        // Arrow takes two passes, and has no vector comparison of 64 bits in a portable x86 build.
        if let Some(keys) = key.as_primitive_opt::<Int64Type>()
            && keys.null_count() == 0
            && !keys.is_empty()
        {
            let (min, max) = code_index::bounds(keys.values());
            return Self::Between(Box::new((ScalarValue::Int64(Some(min)), ScalarValue::Int64(Some(max)))));
        }
        match (min_batch(key), max_batch(key)) {
            (Ok(min), Ok(max)) if !min.is_null() && !max.is_null() => Self::Between(Box::new((min, max))),
            _ if key.null_count() == key.len() => Self::NoValues,
            _ => Self::Unknown,
        }
    }

    fn widen(&mut self, other: Self) {
        *self = match (std::mem::replace(self, Self::Unknown), other) {
            (Self::NoValues, only) | (only, Self::NoValues) => only,
            (Self::Between(one), Self::Between(other)) if one.0.partial_cmp(&other.0).is_some() => {
                let ((min, max), (low, high)) = (*one, *other);
                Self::Between(Box::new((if low < min { low } else { min }, if high > max { high } else { max })))
            }
            _ => Self::Unknown,
        };
    }
}

/// Whether comparisons of such values agree with the join's equality. Those of floats, for one, need not.
fn has_plain_order(data_type: &DataType) -> bool {
    use DataType::{Binary, BinaryView, Boolean, Date32, Date64, LargeUtf8, Time32, Time64, Timestamp, Utf8, Utf8View};
    (data_type.is_numeric() && !data_type.is_floating())
        || matches!(data_type, Boolean | Date32 | Date64 | Time32(_) | Time64(_) | Timestamp(..))
        || matches!(data_type, Utf8 | LargeUtf8 | Utf8View | Binary | BinaryView)
}

/// Whether the list is still short enough.
fn add_to_list(listed: &mut Vec<ScalarValue>, value: ScalarValue) -> bool {
    if value.size() > MAX_LISTED_BYTES {
        return false;
    }
    if let Err(at) = listed.binary_search_by(|other| other.partial_cmp(&value).unwrap_or(Ordering::Less)) {
        listed.insert(at, value);
    }
    listed.len() <= MAX_LISTED
}

impl Summary {
    fn new(spec: &Spec) -> Self {
        let keys = spec.build_keys.len();
        Self { rows: 0, has_null: false, bounds: vec![Bounds::NoValues; keys], listed: (keys == 1).then(Vec::new) }
    }

    fn add(&mut self, keys: &[ArrayRef]) -> Result<()> {
        for (bounds, key) in self.bounds.iter_mut().zip(keys) {
            bounds.widen(Bounds::of(key));
            self.has_null |= key.logical_null_count() > 0;
        }
        let (Some(mut listed), [key]) = (self.listed.take(), keys) else { return Ok(()) };
        self.rows += key.len();
        if self.rows > MAX_LISTED_ROWS || !has_plain_order(key.data_type()) {
            return Ok(());
        }
        for row in (0..key.len()).filter(|row| key.is_valid(*row)) {
            if !add_to_list(&mut listed, ScalarValue::try_from_array(key.as_ref(), row)?) {
                return Ok(());
            }
        }
        self.listed = Some(listed);
        Ok(())
    }

    fn merged(mut self, other: Self) -> Self {
        self.has_null |= other.has_null;
        self.bounds.iter_mut().zip(other.bounds).for_each(|(bounds, more)| bounds.widen(more));
        if let (Some(mut listed), Some(more)) = (self.listed.take(), other.listed)
            && more.into_iter().all(|value| add_to_list(&mut listed, value))
        {
            self.listed = Some(listed);
        }
        self
    }

    /// Holds for each probe row that can affect the result.
    fn predicate(self, spec: &Spec) -> Result<Expr> {
        let binary = |left: Expr, op: Operator, right: Expr| -> Expr { Arc::new(BinaryExpr::new(left, op, right)) };
        let mut parts = Vec::new();
        for (bounds, key) in self.bounds.into_iter().zip(&spec.probe_keys) {
            match bounds {
                Bounds::NoValues => parts.push(lit(false)),
                Bounds::Between(bounds) => {
                    let (min, max) = *bounds;
                    parts.push(binary(Arc::clone(key), Operator::GtEq, lit(min)));
                    parts.push(binary(Arc::clone(key), Operator::LtEq, lit(max)));
                }
                Bounds::Unknown => {}
            }
        }
        if let (Some(listed), [key]) = (self.listed.filter(|listed| !listed.is_empty()), spec.probe_keys.as_slice()) {
            parts.push(in_list(Arc::clone(key), listed.into_iter().map(lit).collect(), &false, &spec.probe_schema)?);
        }
        let mut predicate = conjunction(parts);
        if spec.null_aware || (spec.nulls_match && self.has_null) {
            for key in &spec.probe_keys {
                if key.nullable(&spec.probe_schema)? {
                    predicate = binary(Arc::new(IsNullExpr::new(Arc::clone(key))), Operator::Or, predicate);
                }
            }
        }
        Ok(predicate)
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn bounds_leave_out_nulls_and_the_rows_beside_a_slice() {
        let keys: ArrayRef = Arc::new(Int64Array::from(vec![Some(1_i64), Some(9), Some(4), None, Some(7)]));
        let bounds = |start: usize, rows: usize| match Bounds::of(&keys.slice(start, rows)) {
            Bounds::Between(bounds) => Some(*bounds),
            Bounds::NoValues => None,
            Bounds::Unknown => panic!("integers have bounds"),
        };
        let between = |min: i64, max: i64| Some((ScalarValue::Int64(Some(min)), ScalarValue::Int64(Some(max))));
        assert_eq!(bounds(1, 2), between(4, 9));
        assert_eq!(bounds(2, 3), between(4, 7));
        assert_eq!(bounds(3, 1), None);
        assert_eq!(bounds(0, 0), None);
    }
}
