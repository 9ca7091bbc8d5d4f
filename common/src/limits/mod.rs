//! Keeps one statement from exhausting a process's stack, memory or time.
//!
//! * [`memory`] and [`watch`] hold the budgets: bytes for computed values, time for planning.
//! * [`bounded`], [`concat`](mod@concat), [`collected`] and [`broadcast`] check the size of a value before it is
//!   allocated; `sizes` estimates it.
//! * `outflow` bounds what an operator hands on slice by slice.
//! * [`chain`] is a long chain of operators as one flat call; [`chain_sql`] is its SQL form.
//! * [`compile`] hides from the optimizer what it would expand exponentially, as calls of [`compiled`]; [`weight`]
//!   tells what that is.
//! * [`types`], [`sketches`] and [`unnest`] bound what is allocated for a type, a sketch and the rows of a list.
//! * [`marker`] has functions that only steer the planner.
//!
//! The limits on a statement's text and plan are applied by the scheduler.
pub mod bounded;
pub mod broadcast;
pub mod chain;
pub mod chain_sql;
pub mod collected;
pub mod compile;
pub mod compiled;
pub mod concat;
pub mod marker;
pub mod memory;
pub(crate) mod outflow;
mod session;
mod sizes;
pub mod sketches;
#[cfg(test)]
mod tests;
pub mod types;
pub mod unnest;
pub mod watch;
pub mod weight;

use std::sync::Arc;

use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{AggregateUDF, Expr, LogicalPlan, ScalarUDF, expr_rewriter::NamePreserver},
    optimizer::AnalyzerRule,
};

use crate::{
    error::{Condition, Error},
    exact::expressions::columns_of,
};

/// The error for a statement that is too large or too deep to plan.
pub fn too_complex(message: impl Into<String>) -> Error {
    Error::invalid(message).with(Condition::TooComplex)
}

/// The error for a value or a text beyond a size limit.
pub fn too_large(message: impl Into<String>) -> Error {
    Error::invalid(message).with(Condition::LimitExceeded)
}

/// `functions` and this module's own. Those whose results can outgrow their arguments, built-in ones included, come with
/// a size check.
#[must_use]
pub fn with_functions(functions: impl Iterator<Item = Arc<ScalarUDF>>) -> Vec<Arc<ScalarUDF>> {
    let mut all = bounded::with_checks(functions.collect());
    all.extend([chain::function(), concat::function(), compiled::function(false), compiled::function(true)]);
    all.push(unnest::function());
    all.extend(marker::Marker::ALL.map(marker::Marker::function));
    all
}

/// The same for aggregates.
#[must_use]
pub fn with_aggregates(aggregates: impl Iterator<Item = Arc<AggregateUDF>>) -> Vec<Arc<AggregateUDF>> {
    collected::with_checks(aggregates.collect())
}

/// Analyzer rules that run after all others.
#[must_use]
pub fn analyzer_rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![Arc::new(bounded::CheckValueSizes), Arc::new(compile::CompileHeavyExpressions)]
}

/// Applies `rewrite` to those expressions of `node` that contain a `wanted` part. They keep their names.
///
/// # Errors
/// Those of `rewrite`.
pub fn rewrite_expressions(
    node: LogicalPlan,
    wanted: impl Fn(&Expr) -> bool,
    mut rewrite: impl FnMut(Expr, &DFSchema) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let contains = |expr: &Expr| expr.exists(|part| Ok(wanted(part)));
    let search = node.apply_expressions(|expr| {
        Ok(if contains(expr)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if search != TreeNodeRecursion::Stop {
        return Ok(Transformed::no(node));
    }
    let (schema, names) = (columns_of(&node)?, NamePreserver::new(&node));
    node.map_expressions(|expr| {
        if !contains(&expr)? {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        let Transformed { data, transformed, .. } = rewrite(expr, &schema)?;
        Ok(if transformed { Transformed::yes(name.restore(data)) } else { Transformed::no(data) })
    })
}
