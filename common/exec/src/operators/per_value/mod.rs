//! Evaluates costly expressions of one column once for each distinct value.
//!
//! A projection, filter, aggregate, sort or window runs as a copy of itself in which such expressions are wrapped.
//!
//! * `rewrite` finds the expressions.
//! * `memo` remembers their results, and steps aside when that does not pay.
mod memo;
mod rewrite;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{LexOrdering, PhysicalSortExpr},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        aggregates::{AggregateExec, AggregateInputMode, PhysicalGroupBy},
        filter::{FilterExec, FilterExecBuilder},
        metrics::MetricsSet,
        projection::{ProjectionExec, ProjectionExpr},
        sorts::sort::SortExec,
        stream::RecordBatchStreamAdapter,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use futures::{StreamExt, stream};

use self::{memo::Shared, rewrite::Rewriter};
use super::{Operator, Switches, operator_by_kind};

pub(super) const RULE: &str = "ancho_once_per_value";

pub(super) fn operator(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    let copy = if !switches.is_on(RULE) {
        None
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        of_projection(projection)
    } else if let Some(filter) = node.downcast_ref::<FilterExec>() {
        of_filter(filter)
    } else if let Some(sort) = node.downcast_ref::<SortExec>() {
        of_sort(sort)
    } else if node.is::<WindowAggExec>() || node.is::<BoundedWindowAggExec>() {
        of_window(node)
    } else {
        of_aggregate(node.downcast_ref::<AggregateExec>()?)
    };
    let (copy, shared) = copy.filter(|(copy, _)| copy.schema() == node.schema())?;
    let inner = operator_by_kind(&copy, switches);
    Some(Arc::new(OncePerValue { copy, inner, shared }))
}

type Rewritten = Option<(Arc<dyn ExecutionPlan>, Arc<Shared>)>;

fn of_projection(node: &ProjectionExec) -> Rewritten {
    let mut rewriter = Rewriter::new(node.input().schema());
    let exprs: Vec<_> = node.expr().iter().map(|column| rewriter.rewrite(&column.expr)).collect();
    let shared = rewriter.finish()?;
    let columns =
        exprs.into_iter().zip(node.expr()).map(|(expr, old)| ProjectionExpr { expr, alias: old.alias.clone() });
    let copy = ProjectionExec::try_new_with_schema_metadata(columns, Arc::clone(node.input()), &node.schema());
    Some((Arc::new(copy.ok()?), shared))
}

fn of_filter(node: &FilterExec) -> Rewritten {
    let mut rewriter = Rewriter::new(node.input().schema());
    let predicate = rewriter.rewrite(node.predicate());
    let shared = rewriter.finish()?;
    Some((Arc::new(FilterExecBuilder::from(node).with_predicate(predicate).build().ok()?), shared))
}

/// A copy would neither update the scans' filter for a limit, nor know the order of its input.
fn of_sort(node: &SortExec) -> Rewritten {
    if node.fetch().is_some() || node.input().output_ordering().is_some() {
        return None;
    }
    let mut rewriter = Rewriter::new(node.input().schema());
    let keys: Vec<_> =
        node.expr().iter().map(|key| PhysicalSortExpr::new(rewriter.rewrite(&key.expr), key.options)).collect();
    let shared = rewriter.finish()?;
    let copy = SortExec::new(LexOrdering::new(keys)?, Arc::clone(node.input()));
    Some((Arc::new(copy.with_preserve_partitioning(node.preserve_partitioning())), shared))
}

fn of_window(node: &Arc<dyn ExecutionPlan>) -> Rewritten {
    let mut rewriter = Rewriter::new(node.children().first()?.schema());
    let copy = super::window::with_arguments(node, &mut |argument| rewriter.rewrite(argument))?;
    Some((copy, rewriter.finish()?))
}

fn of_aggregate(node: &AggregateExec) -> Rewritten {
    if node.mode().input_mode() != AggregateInputMode::Raw {
        return None;
    }
    let (mut rewriter, groups) = (Rewriter::new(node.input().schema()), node.group_expr());
    let keys = groups.expr().iter().map(|(key, name)| (rewriter.rewrite(key), name.clone())).collect();
    let filters =
        node.filter_expr().iter().map(|filter| filter.as_ref().map(|filter| rewriter.rewrite(filter))).collect();
    let mut calls = node.aggr_expr().to_vec();
    for call in calls.iter_mut().filter(|call| call.order_bys().is_empty() && !call.is_reversed()) {
        let old = call.expressions();
        let new: Vec<_> = old.iter().map(|argument| rewriter.rewrite(argument)).collect();
        if old.iter().zip(&new).any(|(old, new)| !Arc::ptr_eq(old, new)) {
            *call = Arc::new(call.with_new_expressions(new, Vec::new())?);
        }
    }
    let shared = rewriter.finish()?;
    let (nulls, sets) = (groups.null_expr().to_vec(), groups.groups().to_vec());
    let groups = PhysicalGroupBy::new(keys, nulls, sets, groups.has_grouping_set());
    let copy = AggregateExec::try_new(
        *node.mode(),
        groups,
        calls.clone(),
        filters,
        Arc::clone(node.input()),
        node.input_schema(),
    );
    let copy = copy.ok()?.with_limit_options(node.limit_options());
    // The constructor may reverse ordered calls, and knows no order of a wrapped key.
    let is_same = copy.aggr_expr().iter().zip(&calls).all(|(new, old)| Arc::ptr_eq(new, old))
        && copy.input_order_mode() == node.input_order_mode();
    is_same.then(|| (Arc::new(copy) as Arc<dyn ExecutionPlan>, shared))
}

#[derive(Debug)]
struct OncePerValue {
    copy: Arc<dyn ExecutionPlan>,
    /// Ancho's operator for the copy, if there is one.
    inner: Option<Arc<dyn Operator>>,
    shared: Arc<Shared>,
}

impl Operator for OncePerValue {
    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let memos = self.shared.open(context.memory_pool());
        let rows = match &self.inner {
            Some(inner) => inner.execute(stream, context)?,
            None => self.copy.execute(stream, context)?,
        };
        // The plan outlives its streams, and the memos must not.
        let rows =
            stream::unfold((rows, memos), |(mut rows, memos)| async move { Some((rows.next().await?, (rows, memos))) });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.copy.schema(), rows.fuse())))
    }

    fn metrics(&self) -> MetricsSet {
        let mut metrics =
            self.inner.as_ref().map_or_else(|| self.copy.metrics().unwrap_or_default(), |inner| inner.metrics());
        if let Some(reused) = self.shared.metric() {
            metrics.push(reused);
        }
        metrics
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        self.inner.as_ref()?.implementation()
    }
}
