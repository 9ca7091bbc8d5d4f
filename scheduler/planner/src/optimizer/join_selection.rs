//! The rule `ancho_select_joins`: chooses the build side and the exchange of every join by the estimator's figures.
//!
//! Estimates exist for logical plans only. So each logical join is wrapped in a node that holds the choice, and planning
//! that node applies it to the physical join. Nothing of the node is left in the physical plan.
use std::{
    cell::RefCell,
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_core::tree::Tree;
use ancho_macros::async_trait;
use datafusion::{
    catalog::Session,
    common::{
        DFSchema, DFSchemaRef, internal_datafusion_err,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    execution::SessionState,
    logical_expr::{
        Expr, Extension, Join, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
        physical_planning_context::PhysicalPlanningContext,
    },
    physical_expr::{PhysicalExpr, expressions::Column},
    physical_plan::{
        ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode},
        projection::ProjectionExec,
    },
    physical_planner::{ExtensionPlanner, PhysicalPlanner},
};

use super::{
    hints::is_enabled,
    hot_keys::{self, Skew},
    join_distribution::{emits_build_side, is_whole, meets},
};
use crate::{
    optimizer::cost::{
        join_plan::JoinPlan,
        size::{Cluster, Exchange, largest_input},
    },
    statistics::Estimator,
};

/// Its name in `disable_rules`.
pub const NAME: &str = "ancho_select_joins";

/// How a join runs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
struct Choice {
    /// The right input becomes the build side.
    swap: bool,
    exchange: Exchange,
    /// Joins may rely on where buckets lie.
    colocate: bool,
    /// Applies if the inputs are shuffled.
    skew: Option<Skew>,
}

/// The plan with a choice above each join; `None` if it reads something of unknown size.
pub(super) fn annotate(
    plan: &LogicalPlan,
    estimator: &Estimator,
    cluster: &Cluster,
    session: &SessionState,
) -> Result<Option<LogicalPlan>> {
    if largest_input(plan).is_none() {
        return Ok(None);
    }
    let spreads_hot_keys = is_enabled(session, hot_keys::NAME);
    // Chosen on the way down, where the estimator still sees plain inputs.
    let choices: RefCell<Vec<Choice>> = RefCell::default();
    let choose = |node: LogicalPlan| -> Result<Transformed<LogicalPlan>> {
        if let LogicalPlan::Join(join) = &node {
            let plan =
                JoinPlan::of(join, estimator).ok_or_else(|| internal_datafusion_err!("a join's input has no size"))?;
            let may_salt = spreads_hot_keys && !plan.is_broadcast(cluster);
            let skew = if may_salt { hot_keys::detect(join, estimator, cluster.tasks) } else { None };
            let exchange = plan.exchange(cluster);
            choices.borrow_mut().push(Choice { swap: plan.swap, exchange, colocate: cluster.colocate, skew });
        }
        Ok(Transformed::no(node))
    };
    let wrap = |node: LogicalPlan| -> Result<Transformed<LogicalPlan>> {
        let choice = if matches!(node, LogicalPlan::Join(_)) { choices.borrow_mut().pop() } else { None };
        Ok(match choice {
            Some(choice) => {
                let node = Arc::new(ChosenJoin { join: node, choice });
                Transformed::yes(LogicalPlan::Extension(Extension { node }))
            }
            None => Transformed::no(node),
        })
    };
    plan.clone().transform_down_up(choose, wrap).data().map(Some)
}

/// Whether the right input is the build side.
#[must_use]
pub fn builds_on_right(join: &Join, estimator: &Estimator) -> bool {
    JoinPlan::of(join, estimator).is_some_and(|plan| plan.swap)
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
struct ChosenJoin {
    join: LogicalPlan,
    choice: Choice,
}

impl UserDefinedLogicalNodeCore for ChosenJoin {
    fn name(&self) -> &'static str {
        "ChosenJoin"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.join]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.join.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ChosenJoin: {:?}", self.choice)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let join = inputs.pop().ok_or_else(|| internal_datafusion_err!("a chosen join needs one input"))?;
        Ok(Self { join, choice: self.choice.clone() })
    }
}

/// Applies the choices while the physical plan is made.
#[derive(Debug)]
pub struct ChosenJoinPlanner;

#[async_trait]
impl ExtensionPlanner for ChosenJoinPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(chosen), [input]) = (node.as_any().downcast_ref::<ChosenJoin>(), inputs) else { return Ok(None) };
        with_names(apply(input, &chosen.choice)?, chosen.join.schema()).map(Some)
    }
}

fn apply(plan: &Arc<dyn ExecutionPlan>, choice: &Choice) -> Result<Arc<dyn ExecutionPlan>> {
    // A projection above the join drops the keys that were computed for it.
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
        return Arc::clone(plan).replace_children(vec![apply(projection.input(), choice)?], options);
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let mode = partition_mode(join, choice)?;
        let finish = |join: &HashJoinExec| match choice.swap {
            true => join.swap_inputs(mode),
            false => join.builder().with_partition_mode(mode).build_exec(),
        };
        if let Some(skew) = &choice.skew
            && mode == PartitionMode::Partitioned
            && !is_whole(join)
            && !(choice.colocate && meets(join)?)
            && let Some(salted) = hot_keys::salted(join, skew, finish)?
        {
            return Ok(salted);
        }
        return finish(join);
    }
    match (plan.downcast_ref::<NestedLoopJoinExec>(), plan.downcast_ref::<CrossJoinExec>()) {
        (Some(join), _) if choice.swap => join.swap_inputs(),
        (_, Some(join)) if choice.swap => join.swap_inputs(),
        _ => Ok(Arc::clone(plan)),
    }
}

fn partition_mode(join: &HashJoinExec, choice: &Choice) -> Result<PartitionMode> {
    // Null-aware joins and plans in one stream leave no choice.
    if *join.partition_mode() != PartitionMode::Auto {
        return Ok(*join.partition_mode());
    }
    let join_type = if choice.swap { join.join_type().swap() } else { *join.join_type() };
    let partitioned = match choice.exchange {
        Exchange::Partitioned => true,
        _ if is_whole(join) => false,
        _ if emits_build_side(join_type) => true,
        Exchange::BroadcastUnlessColocated => meets(join)?,
        Exchange::Broadcast => false,
    };
    Ok(if partitioned { PartitionMode::Partitioned } else { PartitionMode::CollectLeft })
}

/// DataFusion demands the logical names of an extension node's columns, which it does not of its own nodes.
pub(super) fn with_names(plan: Arc<dyn ExecutionPlan>, logical: &DFSchema) -> Result<Arc<dyn ExecutionPlan>> {
    let physical = plan.schema();
    if logical.matches_arrow_schema(&physical) {
        return Ok(plan);
    }
    let columns = physical.fields().iter().zip(logical.fields().iter()).enumerate().map(|(index, (from, to))| {
        (Arc::new(Column::new(from.name(), index)) as Arc<dyn PhysicalExpr>, to.name().clone())
    });
    Ok(Arc::new(ProjectionExec::try_new(columns, plan)?))
}
