//! Ancho's own implementations of some of DataFusion's operators.
//!
//! Plans are optimized, distributed and sent with DataFusion's nodes. The process that runs a node replaces its
//! implementation last, so the plan keeps its shape, its text and its metrics' places.
mod aggregate;
pub mod implementation;
mod join;
mod node;
pub(crate) mod optional_memory;
mod per_value;
mod sort;
mod spill;
mod switches;
mod window;

use std::{collections::HashMap, fmt::Debug, sync::Arc};

use ancho_core::tree::Tree;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext, runtime_env::RuntimeEnv},
    physical_plan::{ExecutionPlan, metrics::MetricsSet},
    prelude::SessionConfig,
};
use datafusion_distributed::NetworkBoundaryExt;

use self::node::ReplacedExec;
pub(crate) use self::sort::SeparateStreams;
pub(crate) use self::switches::LATE_COLUMNS;
pub use self::switches::{BLOCK_SCAN, Switches, rule_names};
pub(crate) use self::window::cumulative;

/// Runs one plan node in place of DataFusion's implementation, with the same inputs, schema, partitioning and order.
trait Operator: Debug + Send + Sync {
    /// As [`ExecutionPlan::execute`].
    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream>;

    /// What `EXPLAIN ANALYZE` shows at the node.
    fn metrics(&self) -> MetricsSet;

    /// Its rule's name, and whether it can spill. `None` if it only configures DataFusion's implementation.
    fn implementation(&self) -> Option<(&'static str, bool)>;

    /// Lets its batches keep the strings of other rows alive. Returns an input of which the same then holds.
    fn share_strings(&self) -> Option<&Arc<dyn ExecutionPlan>> {
        None
    }

    /// An input whose batches it processes in bounded steps, returning to the runtime between them.
    fn input_read_in_steps(&self) -> Option<&Arc<dyn ExecutionPlan>> {
        None
    }
}

/// The names of two nodes of `plan`, which builds on this module, so that operators cannot know their types.
pub(crate) const SCAN_NODE: &str = "CayenneScanExec";
pub(crate) const PACED_NODE: &str = "PacedExec";

/// Tells a node that its consumer does not need small batches to stay responsive.
pub type AllowWholeBatches = fn(&Arc<dyn ExecutionPlan>);

/// The same task with another configuration, by which an operator reaches those below it.
pub(crate) fn with_config(context: &TaskContext, config: SessionConfig) -> Arc<TaskContext> {
    task_context(context, config, context.runtime_env())
}

/// The same task, to run a decoded plan in.
pub(crate) fn task_context(task: &TaskContext, config: SessionConfig, runtime: Arc<RuntimeEnv>) -> Arc<TaskContext> {
    without_functions(task.task_id(), task.session_id(), config, runtime)
}

/// A context without function registries: only decoding reads them, and a copy allocates for each of their hundreds of names.
pub(crate) fn without_functions(
    task: Option<String>,
    session: String,
    config: SessionConfig,
    runtime: Arc<RuntimeEnv>,
) -> Arc<TaskContext> {
    let (scalars, lambdas, aggregates, windows) = (HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new());
    Arc::new(TaskContext::new(task, session, config, scalars, lambdas, aggregates, windows, runtime))
}

/// The implementation for a node, if there is one of ours.
fn operator_for(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    per_value::operator(node, switches).or_else(|| operator_by_kind(node, switches))
}

fn operator_by_kind(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    aggregate::operator(node, switches)
        .or_else(|| join::operator(node, switches))
        .or_else(|| window::operator(node, switches))
        .or_else(|| sort::operator(node, switches))
}

/// The plan with our operators wherever they apply. Stages below it stay as they are.
///
/// # Errors
/// Only what rebuilding a node can raise.
pub fn replace(
    plan: Arc<dyn ExecutionPlan>,
    config: &SessionConfig,
    allow: AllowWholeBatches,
) -> Result<Arc<dyn ExecutionPlan>> {
    let switches = config.get_extension::<Switches>().unwrap_or_default();
    // Other stages are replaced where they run.
    let stop_at_stages = |node: Arc<dyn ExecutionPlan>| {
        let next = if node.is_network_boundary() { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue };
        Ok(Transformed::new(node, false, next))
    };
    let replace =
        |node| Ok(ReplacedExec::of(&node, &switches, allow).map_or_else(|| Transformed::no(node), Transformed::yes));
    plan.transform_down_up(stop_at_stages, replace).data()
}
