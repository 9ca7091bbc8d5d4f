//! Checks time, cancellation and size between the steps of DataFusion's analyzer and optimizers.
use std::sync::Arc;

use ancho_core::limits::{sketches, unnest, watch::checkpoint};
use ancho_semantics::functions::{broadcast, weight::Weight};
use datafusion::{
    common::tree_node::Transformed,
    config::ConfigOptions,
    error::Result,
    execution::{FunctionRegistry, SessionState, SessionStateBuilder},
    logical_expr::LogicalPlan,
    optimizer::{AnalyzerRule, ApplyOrder, OptimizerConfig, OptimizerRule},
    physical_optimizer::{PhysicalOptimizerContext, PhysicalOptimizerRule},
    physical_plan::ExecutionPlan,
};

pub use super::fence::FenceProjections;
use super::{conjuncts, constructors, size};

type Analyzing = Arc<dyn AnalyzerRule + Send + Sync>;
type Logical = Arc<dyn OptimizerRule + Send + Sync>;
type Physical = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

const PUSH_FILTERS: &str = "push_down_filter";

/// Most expressions that pushing one filter into the branches of a union may make.
const MAX_PUSHED: u64 = 100_000;

/// Bounds the depth of conjunctions.
pub const GROUP_CONJUNCTS: EachNode = EachNode("group_conjuncts", conjuncts::group);
/// Bounds the constants that are repeated for every row.
pub const CHECK_CONSTANTS: EachNode = EachNode("check_constants", broadcast::check_constants);
/// Bounds the sketches of approximate aggregates.
pub const CHECK_SKETCHES: EachNode = EachNode("check_sketches", sketches::check);
/// Bounds what `unnest` makes of a row.
pub const CHECK_UNNEST: EachNode = EachNode("check_unnest", unnest::guard);

/// The session with a checkpoint before each rule, and with checked constructors.
///
/// # Errors
/// Never; the library's signature allows it.
pub fn with_checkpoints(session: SessionState) -> Result<SessionState> {
    let analyzer =
        session.analyzer().rules.iter().map(|rule| Arc::new(Checked(Arc::clone(rule))) as Analyzing).collect();
    let logical = session.optimizers().iter().map(|rule| Arc::new(Checked(Arc::clone(rule))) as Logical).collect();
    let physical =
        session.physical_optimizers().iter().map(|rule| Arc::new(Checked(Arc::clone(rule))) as Physical).collect();
    let functions = constructors::functions(&session);
    let mut session = SessionStateBuilder::new_from_existing(session)
        .with_analyzer_rules(analyzer)
        .with_optimizer_rules(logical)
        .with_physical_optimizer_rules(physical)
        .build();
    for function in functions {
        session.register_udf(function)?;
    }
    Ok(session)
}

/// A step of planning that begins with a [`checkpoint`].
#[derive(Debug)]
struct Checked<T>(T);

impl AnalyzerRule for Checked<Analyzing> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        checkpoint()?;
        self.0.analyze(plan, config)
    }
}

impl OptimizerRule for Checked<Logical> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        checkpoint()?;
        if self.0.name() == PUSH_FILTERS && is_too_large_to_push(&plan) {
            return Ok(Transformed::no(plan));
        }
        self.0.rewrite(plan, config)
    }
}

/// Whether it is a filter that would be copied too often.
fn is_too_large_to_push(mut plan: &LogicalPlan) -> bool {
    let mut conditions = Vec::new();
    while let LogicalPlan::Filter(filter) = plan {
        conditions.push(&filter.predicate);
        plan = &filter.input;
    }
    let LogicalPlan::Union(union) = plan else { return false };
    let size: u64 = conditions.into_iter().map(|condition| Weight::of(condition, &|_| Weight::LEAF).size).sum();
    size * union.inputs.len() as u64 > MAX_PUSHED
}

impl PhysicalOptimizerRule for Checked<Physical> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        checkpoint()?;
        self.0.optimize(plan, config)
    }

    fn optimize_with_context(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: &dyn PhysicalOptimizerContext,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        checkpoint()?;
        self.0.optimize_with_context(plan, context)
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// A named rewrite of single nodes.
#[derive(Debug)]
pub struct EachNode(&'static str, fn(LogicalPlan) -> Result<Transformed<LogicalPlan>>);

impl OptimizerRule for EachNode {
    fn name(&self) -> &str {
        self.0
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        (self.1)(plan)
    }
}

/// Bounds the size of a plan after a rule that may expand it.
#[derive(Debug)]
pub struct CheckSize;

impl OptimizerRule for CheckSize {
    fn name(&self) -> &str {
        "check_size"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        size::check(&plan)?;
        Ok(Transformed::no(plan))
    }
}
