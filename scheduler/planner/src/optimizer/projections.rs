//! Pushing projections down, but nothing out of a CASE or a lambda.
//!
//! The engine's rule also takes parts of a nested loop join's filter that concern one side, and computes them for all rows of
//! that side, also what stands in a branch of a CASE for the sake of the rows it is for (`CASE WHEN d <> 0 THEN n / d …`).
//! And it moves a lambda to another input without renumbering its parameter, whose index may then be that of a column.
use std::sync::Arc;

use ancho_common::tree::Tree;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    config::ConfigOptions,
    error::Result,
    physical_expr::expressions::{CaseExpr, LambdaExpr, LambdaVariable},
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ExecutionPlan, PhysicalExpr,
        joins::NestedLoopJoinExec,
        projection::{ProjectionExec, remove_unnecessary_projections},
    },
};

/// The index of an outermost lambda's parameter: beyond the columns of any input.
const FIRST_PARAMETER: usize = 1 << 24;

/// In place of the engine's rule, which it holds.
#[derive(Debug)]
pub struct PushProjections(pub Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for PushProjections {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let (mut has_branches, mut has_lambdas) = (false, false);
        plan.apply(|node| {
            let filter = node.downcast_ref::<NestedLoopJoinExec>().and_then(NestedLoopJoinExec::filter);
            has_branches |=
                filter.is_some_and(|filter| chooses(filter.expression()) || has_lambda(filter.expression()));
            has_lambdas |= with_lambdas(node).is_some();
            Ok(TreeNodeRecursion::Continue)
        })?;
        let renumber = |plan: Arc<dyn ExecutionPlan>| match has_lambdas {
            true => plan.transform_down(renumber_parameters).data(),
            false => Ok(plan),
        };
        // Before, as a scan may take a projection in; and after, as merging two may nest their lambdas.
        let plan = renumber(plan)?;
        renumber(match has_branches {
            true => plan.transform_down(remove_unnecessary_projections).data()?,
            false => self.0.optimize(plan, config)?,
        })
    }

    fn name(&self) -> &'static str {
        "ancho_push_projections"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn chooses(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<CaseExpr>().is_some() || expr.children().into_iter().any(chooses)
}

fn has_lambda(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<LambdaExpr>().is_some() || expr.children().into_iter().any(has_lambda)
}

fn with_lambdas(node: &Arc<dyn ExecutionPlan>) -> Option<&ProjectionExec> {
    node.downcast_ref::<ProjectionExec>().filter(|own| own.expr().iter().any(|item| has_lambda(&item.expr)))
}

fn renumber_parameters(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(projection) = with_lambdas(&node) else { return Ok(Transformed::no(node)) };
    let items = projection.expr().iter().map(|item| Ok((renumbered(&item.expr, &[])?, item.alias.clone())));
    let (items, input) = (items.collect::<Result<Vec<_>>>()?, Arc::clone(projection.input()));
    Ok(Transformed::yes(Arc::new(ProjectionExec::try_new_with_schema_metadata(items, input, &node.schema())?)))
}

/// `outer` has the parameters of the lambdas around the expression, outermost first.
fn renumbered(expr: &Arc<dyn PhysicalExpr>, outer: &[String]) -> Result<Arc<dyn PhysicalExpr>> {
    if let Some(variable) = expr.downcast_ref::<LambdaVariable>()
        && let Some(at) = outer.iter().rposition(|name| name == variable.name())
    {
        return Ok(Arc::new(LambdaVariable::new(FIRST_PARAMETER + at, Arc::clone(variable.field()))));
    }
    let own = expr.downcast_ref::<LambdaExpr>().map(LambdaExpr::params).unwrap_or_default();
    if own.is_empty() && (expr.children().is_empty() || (outer.is_empty() && !has_lambda(expr))) {
        return Ok(Arc::clone(expr));
    }
    let known = [outer, own].concat();
    let children = expr.children().into_iter().map(|child| renumbered(child, &known));
    Arc::clone(expr).with_new_children(children.collect::<Result<Vec<_>>>()?)
}
