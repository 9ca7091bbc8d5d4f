//! A plan node that looks like one of DataFusion's and runs one of our operators.
use std::{any::Any, fmt, sync::Arc};

use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    common::{Statistics, tree_node::TreeNodeRecursion},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::{
        ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
        aggregates::AggregateExec,
        metrics::MetricsSet,
        projection::ProjectionExec,
        statistics::{ChildStats, StatisticsArgs},
    },
};

use super::{AllowWholeBatches, Operator, PACED_NODE, Switches, implementation, operator_for};

#[derive(Debug)]
pub(super) struct ReplacedExec {
    node: Arc<dyn ExecutionPlan>,
    operator: Arc<dyn Operator>,
    switches: Arc<Switches>,
    allow: AllowWholeBatches,
}

impl ReplacedExec {
    /// `None` if the node keeps its implementation, or has ours already.
    pub(super) fn of(
        node: &Arc<dyn ExecutionPlan>,
        switches: &Arc<Switches>,
        allow: AllowWholeBatches,
    ) -> Option<Arc<dyn ExecutionPlan>> {
        if (node.as_ref() as &dyn Any).is::<Self>() {
            return None;
        }
        let operator = operator_for(node, switches)?;
        Some(Arc::new(Self { node: Arc::clone(node), operator, switches: Arc::clone(switches), allow }))
    }

    /// A changed node gets an operator with fresh state.
    fn around(&self, node: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        Self::of(&node, &self.switches, self.allow).unwrap_or(node)
    }
}

/// Spares the joins that feed an aggregate the copies of their strings. Other consumers are charged for whole buffers.
fn share_strings(aggregate: &Arc<dyn ExecutionPlan>) {
    let mut next = aggregate.children().pop();
    while let Some(node) = next {
        next = match (node.as_ref() as &dyn Any).downcast_ref::<ReplacedExec>() {
            _ if node.name() == PACED_NODE || node.is::<BarrierExec>() || node.is::<ProjectionExec>() => {
                node.children().pop()
            }
            replaced => replaced.and_then(|replaced| replaced.operator.share_strings()),
        };
    }
}

impl DisplayAs for ReplacedExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node.fmt_as(format, f)
    }
}

impl ExecutionPlan for ReplacedExec {
    fn name(&self) -> &str {
        self.node.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.node.as_ref())
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.node.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.node.maintains_input_order()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.node.children()
    }

    fn dynamic_expressions_produced(&self) -> Vec<Arc<dyn PhysicalExpr>> {
        self.node.dynamic_expressions_produced()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.node.apply_expressions(f)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.around(Arc::clone(&self.node).replace_children(children, options)?))
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.around(Arc::clone(&self.node).reset_state()?))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if let Some(input) = self.operator.input_read_in_steps() {
            (self.allow)(input);
        }
        if self.node.is::<AggregateExec>() {
            share_strings(&self.node);
        }
        self.operator.execute(stream, context)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut metrics = self.operator.metrics();
        // An operator that never ran has no metrics.
        if let Some((rule, can_spill)) = self.operator.implementation().filter(|_| metrics.iter().next().is_some()) {
            metrics.push(implementation::metric(rule, can_spill));
        }
        Some(metrics)
    }

    fn fetch(&self) -> Option<usize> {
        self.node.fetch()
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.node.child_stats_requests(partition)
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        self.node.statistics_from_inputs(inputs, args)
    }
}
