//! Drops rows that cannot be among the first `n` of their group, before they are shuffled and sorted for a window.
//!
//! The sort, the window and its filter stay above, so any superset of those rows gives the same answer.
//!
//! * `candidates` – the rows that may still qualify
//! * `stream` – when they are compacted and emitted
//! * `wire` – the node as bytes
mod candidates;
mod groups;
mod stream;
#[cfg(test)]
mod tests;
mod wire;

use std::{
    fmt::{self, Formatter},
    sync::Arc,
};

use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{Statistics, internal_datafusion_err, tree_node::TreeNodeRecursion},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{PhysicalExpr, PhysicalSortExpr},
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, apply_expression_roots,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet},
        statistics::{ChildStats, StatisticsArgs},
    },
};

/// Which rows of each group are wanted.
#[derive(Debug, Clone)]
pub struct GroupTopN {
    /// The keys of a group. Without any, all rows are one group.
    pub partition_by: Vec<Arc<dyn PhysicalExpr>>,
    /// The order within a group. Without any, all its rows tie.
    pub order_by: Vec<PhysicalSortExpr>,
    /// How many rows; at least 1.
    pub n: usize,
    /// Also the rows that tie with the last of them, as for `rank()`.
    pub with_ties: bool,
}

impl GroupTopN {
    /// Whether rows of this schema can be filtered so. The keys are evaluated again by the sort.
    #[must_use]
    pub fn supports(&self, schema: &Schema) -> bool {
        let is_plain = |key: &Arc<dyn PhysicalExpr>| {
            !is_volatile(key) && key.data_type(schema).is_ok_and(|data_type| is_key_type(&data_type))
        };
        self.n > 0 && !schema.fields().is_empty() && self.keys().all(is_plain)
    }

    fn keys(&self) -> impl Iterator<Item = &Arc<dyn PhysicalExpr>> {
        self.partition_by.iter().chain(self.order_by.iter().map(|key| &key.expr))
    }
}

fn is_key_type(data_type: &DataType) -> bool {
    use DataType::{Binary, BinaryView, Boolean, LargeBinary, LargeUtf8, Utf8, Utf8View};
    data_type.is_primitive()
        || matches!(data_type, Boolean | Utf8 | LargeUtf8 | Utf8View | Binary | LargeBinary | BinaryView)
}

/// Keeps at least the wanted rows of each stream, in their input order.
#[derive(Debug)]
pub struct GroupTopNExec {
    input: Arc<dyn ExecutionPlan>,
    top: GroupTopN,
    metrics: ExecutionPlanMetricsSet,
}

impl GroupTopNExec {
    /// Above `input`, whose schema `top` [supports](GroupTopN::supports).
    #[must_use]
    pub fn new(input: Arc<dyn ExecutionPlan>, top: GroupTopN) -> Self {
        Self { input, top, metrics: ExecutionPlanMetricsSet::new() }
    }
}

impl DisplayAs for GroupTopNExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        let GroupTopN { partition_by, order_by, n, with_ties } = &self.top;
        let partition_by = partition_by.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let order_by = order_by.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        write!(f, "GroupTopNExec: n={n}, with_ties={with_ties}, partition_by=[{partition_by}], order_by=[{order_by}]")
    }
}

impl ExecutionPlan for GroupTopNExec {
    fn name(&self) -> &'static str {
        "GroupTopNExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(self.top.keys(), visit)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("GroupTopNExec needs one input"))?;
        Ok(Arc::new(Self::new(input, self.top.clone())))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(stream, Arc::clone(&context))?;
        stream::filtered(input, &self.top, &context, BaselineMetrics::new(&self.metrics, stream))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let unknown = || Statistics::new_unknown(&self.schema());
        Ok(Arc::new(inputs.first().map_or_else(unknown, |input| Statistics::clone(input).to_inexact())))
    }
}
