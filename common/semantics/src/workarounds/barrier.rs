//! Hides what DataFusion believes about the order and the constants of rows from the operators that would rely on it.
//!
//! Some beliefs are false: a constant stays one through an outer join, a union (apache/datafusion#26455) or a grouping
//! set (#24422), and a running `max` counts as sorted whatever its NULLs (#14813 added that). True ones are lost where a
//! plan is cut into stages, so that an executor rejects a window that the scheduler planned without a sort key. Scans
//! promise no order, so little is lost.
use std::{
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_core::tree::Tree;
use datafusion::{
    common::{
        Statistics, internal_datafusion_err,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    config::ConfigOptions,
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr, utils::collect_columns, window::WindowExpr},
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        ReplaceChildrenOptions,
        aggregates::{AggregateExec, AggregateInputMode},
        execution_plan::CardinalityEffect,
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
        sorts::sort::SortExec,
        statistics::{ChildStats, StatisticsArgs},
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};

use crate::figures::{Figures, counted};

/// Inserts the barriers. It must run before any rule that adds or removes sorts.
#[derive(Debug)]
pub struct InsertBarriers;

impl PhysicalOptimizerRule for InsertBarriers {
    fn name(&self) -> &'static str {
        "ancho_insert_barriers"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let children = node.children();
            let [input] = children.as_slice() else { return Ok(Transformed::no(node)) };
            let Some(hides) = barrier_below(&node, input)? else { return Ok(Transformed::no(node)) };
            let barrier = Arc::new(BarrierExec::new(Arc::clone(input), hides));
            let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
            node.replace_children(vec![barrier], options).map(Transformed::yes)
        })
        .data()
    }
}

fn barrier_below(node: &Arc<dyn ExecutionPlan>, input: &Arc<dyn ExecutionPlan>) -> Result<Option<Hides>> {
    let needed = if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        if aggregate.mode().input_mode() == AggregateInputMode::Partial {
            // Grouping sets replace keys by NULL, so nothing that held for the keys holds for the partial results.
            let of_sets = input.downcast_ref::<AggregateExec>().is_some_and(|input| !input.group_expr().is_single());
            return Ok(of_sets.then_some(Hides::OrderAndPartitioning));
        }
        // Its sort would be pushed below a join, and dropped if the key is constant there but not known to be so above.
        let sorts = aggregate.aggr_expr().iter().any(|function| !function.order_bys().is_empty());
        sorts || (!aggregate.group_expr().is_empty() && may_claim_order(input)?)
    } else if let Some(functions) = window_functions(node) {
        has_keys(functions) && !shares_sort(functions, input)
    } else {
        node.is::<SortExec>()
    };
    Ok(needed.then_some(Hides::Order))
}

/// The sorts below windows are added later, so a window anywhere below counts as an order.
fn may_claim_order(input: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let known = input.equivalence_properties();
    Ok(!known.constants().is_empty()
        || !known.oeq_class().is_empty()
        || input.exists(|node| Ok(window_functions(node).is_some()))?)
}

fn window_functions(node: &Arc<dyn ExecutionPlan>) -> Option<&[Arc<dyn WindowExpr>]> {
    let bounded = node.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    bounded.or_else(|| node.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr))
}

fn has_keys(functions: &[Arc<dyn WindowExpr>]) -> bool {
    functions.iter().any(|function| !function.partition_by().is_empty() || !function.order_by().is_empty())
}

/// A window may reuse the sort of the window below it, which has a barrier itself, unless it sorts by a window's result.
fn shares_sort(functions: &[Arc<dyn WindowExpr>], input: &Arc<dyn ExecutionPlan>) -> bool {
    if !window_functions(input).is_some_and(has_keys) {
        return false;
    }
    let mut rows = input;
    while let (Some(_), Some(below)) = (window_functions(rows), rows.children().pop()) {
        rows = below;
    }
    let width = rows.schema().fields().len();
    functions.iter().all(|function| {
        let mut keys = function.partition_by().iter().chain(function.order_by().iter().map(|key| &key.expr));
        keys.all(|key| collect_columns(key).iter().all(|column| column.index() < width))
    })
}

/// What a barrier hides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hides {
    /// Orderings, constants, equal columns and unique keys.
    Order,
    /// Also how rows are spread over streams.
    OrderAndPartitioning,
}

/// Passes rows through unchanged and promises nothing about them.
#[derive(Debug)]
pub struct BarrierExec {
    input: Arc<dyn ExecutionPlan>,
    hides: Hides,
    /// What it says that its streams are partitioned by, if not what its input says.
    keys: Option<Vec<Arc<dyn PhysicalExpr>>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl BarrierExec {
    /// Above `input`.
    #[must_use]
    pub fn new(input: Arc<dyn ExecutionPlan>, hides: Hides) -> Self {
        let partitioning = match hides {
            Hides::Order => input.output_partitioning().clone(),
            Hides::OrderAndPartitioning => {
                Partitioning::UnknownPartitioning(input.output_partitioning().partition_count())
            }
        };
        let nothing = EquivalenceProperties::new(input.schema());
        let properties = PlanProperties::new(nothing, partitioning, input.pipeline_behavior(), input.boundedness());
        Self { input, hides, keys: None, properties: Arc::new(properties), metrics: ExecutionPlanMetricsSet::new() }
    }

    /// Above an input whose rows with equal `keys` are in one stream. Only planning checks that, so the keys are not sent.
    #[must_use]
    pub fn partitioned_by(input: Arc<dyn ExecutionPlan>, keys: Vec<Arc<dyn PhysicalExpr>>) -> Self {
        let partitioning = Partitioning::Hash(keys.clone(), input.output_partitioning().partition_count());
        let plain = Self::new(input, Hides::Order);
        let properties = Arc::new(PlanProperties::clone(&plain.properties).with_partitioning(partitioning));
        Self { keys: Some(keys), properties, ..plain }
    }

    /// What it hides.
    #[must_use]
    pub fn hides(&self) -> Hides {
        self.hides
    }
}

impl DisplayAs for BarrierExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        if matches!(format, DisplayFormatType::TreeRender) { Ok(()) } else { f.write_str(self.name()) }
    }
}

impl ExecutionPlan for BarrierExec {
    fn name(&self) -> &'static str {
        "BarrierExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("a barrier needs one input"))?;
        let mut barrier = match &self.keys {
            Some(keys) => Self::partitioned_by(input, keys.clone()),
            None => Self::new(input, self.hides),
        };
        // The nodes above compute their properties again unless these are the very same.
        if Arc::ptr_eq(barrier.input.properties(), self.input.properties()) {
            barrier.properties = Arc::clone(&self.properties);
        }
        Ok(Arc::new(barrier))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        Ok(counted(self.input.execute(stream, context)?, Figures::of_passage(&self.metrics, stream)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(inputs.first().map_or_else(|| Arc::new(Statistics::new_unknown(&self.schema())), Arc::clone))
    }

    fn cardinality_effect(&self) -> CardinalityEffect {
        CardinalityEffect::Equal
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_constant_survives_an_outer_join() {
        let query = "SELECT id FROM t LEFT JOIN (SELECT min(x) m FROM t) b ON x = m ORDER BY m NULLS LAST, id";
        still_wrong_on_tables(query, &["5", "1", "2", "3", "4"], Rows(&["1", "2", "3", "4", "5"])).await;
    }

    #[tokio::test]
    async fn canary_running_max_counts_as_sorted() {
        let query = "SELECT max(x) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) m FROM t WHERE id > 1 \
                     ORDER BY m NULLS LAST";
        still_wrong_on_tables(query, &["5", "7", "7", "NULL"], Rows(&["NULL", "5", "7", "7"])).await;
    }

    #[tokio::test]
    async fn canary_constant_survives_a_grouping_set() {
        let query = "SELECT c FROM (SELECT count(*) c FROM t WHERE x > 1) a GROUP BY ROLLUP(c) ORDER BY c NULLS LAST";
        still_wrong_on_tables(query, &["3", "NULL"], Rows(&["NULL", "3"])).await;
    }
}
