//! Generated SQL is planned at a cost in proportion to its text, or refused before anything recurses over it.
//!
//! | stage | module | what |
//! |---|---|---|
//! | text | `text` | counts tokens and nesting before the parser runs |
//! | | [`ancho_core::dialect`] | bounds the parser's backtracking |
//! | syntax tree | `flatten` | balances long chains of AND, OR and UNION; makes one call of other chains |
//! | | `measure` | refuses what is still too deep, or too large once common table expressions are expanded |
//! | logical plan | `conjuncts` | keeps the optimizer from making a deep chain of many conjuncts again |
//! | | `constructors` | checks the type of each struct and map as it is built |
//! | | `fence` | keeps it from inlining stacked select lists without bound |
//! | | `passes` | checks time, cancellation and the plan's `size` between its passes |
//!
//! Limits on values, and the functions that these rewrites use, are in [`ancho_core::limits`].
pub(crate) mod aliases;
mod conjuncts;
pub(crate) mod constructors;
mod fence;
mod flatten;
mod measure;
mod partitioning;
pub mod passes;
pub(crate) mod size;
mod text;

use std::time::Duration;

use ancho_core::{
    error::Result,
    expressions::rewrite_expressions,
    limits::{memory::process_memory, watch::Watch},
    tree::{PlanTree, Tree},
};
use ancho_semantics::functions::chain;
use datafusion::{
    common::tree_node::TransformedResult,
    logical_expr::{
        LogicalPlan,
        sqlparser::ast::{Query, Statement},
    },
};
use tokio_util::sync::CancellationToken;

pub use self::partitioning::admit_partitioning;
pub(crate) use self::{flatten::balanced, measure::NESTED_CASES};

/// Bytes of `--memory` that allow for one token of a statement, or one expression of its plan.
const BYTES_PER_TOKEN: u64 = 256;
/// Statements of more tokens may be too deep for a thread's own stack.
const FEW_TOKENS: usize = 1000;
/// The stack for those. Only the part that is used takes memory.
const LARGE_STACK: usize = 256 << 20;

fn max_tokens() -> usize {
    usize::try_from(process_memory() / BYTES_PER_TOKEN).unwrap_or(usize::MAX)
}

/// Checks the text of a statement, then runs `work`, which plans it, under the limits on planning.
///
/// # Errors
/// The text is beyond a limit; those of `work`.
pub async fn watched<T>(
    sql: &str,
    time_limit: Duration,
    abandoned: CancellationToken,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let stack_bytes = if text::check(sql, max_tokens())? > FEW_TOKENS { LARGE_STACK } else { 0 };
    Watch { time_limit, abandoned, stack_bytes }.run(work).await
}

/// Makes a statement that was just parsed shallow enough for the passes that follow.
///
/// # Errors
/// It is beyond a limit even so.
pub(crate) fn admit(statement: &mut Statement) -> Result<()> {
    match statement {
        Statement::Query(_)
        | Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::Merge(_)
        | Statement::Assert { .. } => flatten::flatten(statement),
        // Other expressions of a definition are stored as they were written.
        Statement::CreateTable(create) => flatten::flatten(&mut create.query),
        _ => {}
    }
    measure::check(&*statement)
}

/// The same for a query.
///
/// # Errors
/// It is beyond a limit even so.
pub fn admit_parsed(query: &mut Query) -> Result<()> {
    flatten::flatten(query);
    measure::check(&*query)
}

/// Prepares a plan that comes from the binder for all later passes.
///
/// # Errors
/// It is beyond a limit.
pub(crate) fn admit_plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    size::check(&plan)?;
    let plan = plan.transform_plans_up(|node| {
        let typed = rewrite_expressions(node, chain::has_untyped_parameters, |expr, schema| {
            expr.transform_up(|part| chain::infer_parameters(part, schema))
        })?;
        typed.transform_data(conjuncts::group)
    });
    Ok(plan.data()?)
}
