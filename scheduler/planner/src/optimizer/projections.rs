//! Pushing projections down, but nothing out of a CASE or a lambda, and no computation below a filter.
//!
//! The engine's rule also takes parts of a nested loop join's filter that concern one side, and computes them for all rows of
//! that side, also what stands in a branch of a CASE for the sake of the rows it is for (`CASE WHEN d <> 0 THEN n / d …`).
//! And it moves a lambda to another input without renumbering its parameter, whose index may then be that of a column.
//! Below a filter, a computation could fail on a row that the filter removes, which may be one that a policy hides.
use std::sync::Arc;

use ancho_core::tree::Tree;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    config::ConfigOptions,
    error::Result,
    physical_expr::expressions::{CaseExpr, Column, LambdaExpr, LambdaVariable},
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ExecutionPlan, PhysicalExpr,
        filter::FilterExec,
        joins::NestedLoopJoinExec,
        projection::{ProjectionExec, remove_unnecessary_projections, try_embed_projection},
    },
};

use crate::catalog::effects::has_physical_call;

/// The index of an outermost lambda's parameter: beyond the columns of any input.
const FIRST_PARAMETER: usize = 1 << 24;

/// In place of the engine's rule, which it holds.
#[derive(Debug)]
pub struct PushProjections(pub Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for PushProjections {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let (mut has_branches, mut has_lambdas, mut has_join_filters) = (false, false, false);
        plan.apply(|node| {
            let filter = node.downcast_ref::<NestedLoopJoinExec>().and_then(NestedLoopJoinExec::filter);
            has_branches |=
                filter.is_some_and(|filter| chooses(filter.expression()) || has_lambda(filter.expression()));
            has_join_filters |= filter.is_some();
            has_lambdas |= with_lambdas(node).is_some();
            Ok(TreeNodeRecursion::Continue)
        })?;
        let renumber = |plan: Arc<dyn ExecutionPlan>| match has_lambdas {
            true => plan.transform_down(renumber_parameters).data(),
            false => Ok(plan),
        };
        // Before, as a scan may take a projection in; and after, as merging two may nest their lambdas.
        let plan = renumber(plan)?;
        let mut is_held_back = false;
        let pushed = Arc::clone(&plan).transform_down(|node| push(node, &mut is_held_back)).data()?;
        // The engine's rule adds only its treatment of those filters.
        renumber(if has_join_filters && !has_branches && !is_held_back {
            self.0.optimize(plan, config)?
        } else {
            pushed
        })
    }

    fn name(&self) -> &'static str {
        "ancho_push_projections"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// One step down. Sets `is_held_back` if the engine would have moved a computation below a filter.
fn push(node: Arc<dyn ExecutionPlan>, is_held_back: &mut bool) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    // Below a sort with a limit, a call would have its side effects for rows that are left out.
    let calls = |projection: &ProjectionExec| projection.expr().iter().any(|item| has_physical_call(&item.expr));
    if node.downcast_ref::<ProjectionExec>().is_some_and(calls) {
        *is_held_back = true;
        return Ok(Transformed::no(node));
    }
    let pushed = remove_unnecessary_projections(Arc::clone(&node))?;
    if let Some(projection) = node.downcast_ref::<ProjectionExec>()
        && let Some(filter) = projection.input().downcast_ref::<FilterExec>()
        && pushed.data.downcast_ref::<FilterExec>().is_some()
        && projection.expr().iter().any(|item| item.expr.downcast_ref::<Column>().is_none())
    {
        *is_held_back = true;
        let narrowed = try_embed_projection(projection, filter)?;
        return Ok(narrowed.map_or_else(|| Transformed::no(node), Transformed::yes));
    }
    Ok(pushed)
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
