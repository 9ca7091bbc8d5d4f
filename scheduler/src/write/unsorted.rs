//! Decides whether a write whose sort has run out of memory or disk may go on without it.
use ancho_control::state::Table;
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    spec::settings::keeps_repeats,
    table_options::TIME_COLUMN,
};
use ancho_exec::plan::{changes::KeyRule, write::WriteTarget};
use ancho_frontend::caller::Caller;
use ancho_planner::{
    attempt::Attempt,
    refusal::{PlanError, PlanResult},
};
use datafusion::{
    functions_aggregate::expr_fn::count,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit},
    prelude::ident,
};

use super::target::in_columns;

const COPIES: &str = "__ancho_copies";

/// Fails with the sort's `failure` if `rows` may repeat a key, since their order then decides which of them stays.
pub(super) async fn check(
    attempt: &Attempt,
    (table, target): (&Table, &WriteTarget),
    rows: &LogicalPlan,
    failure: &PlanError,
    caller: &Caller,
) -> PlanResult<()> {
    let last_wins = match target.key_rule {
        KeyRule::LastArrival => true,
        KeyRule::Newest => !table.params.contains_key(TIME_COLUMN),
        KeyRule::Unique => false,
    };
    if !last_wins || table.primary_key.is_empty() || keeps_repeats(&table.params) {
        return Ok(());
    }
    match caller.unless_gone(attempt.collect(repeated_key(table, target, rows)?)).await {
        Ok(found) if found.iter().all(|batch| batch.num_rows() == 0) => Ok(()),
        Err(counting) if !is_too_large(&counting.error) => Err(counting),
        // Keys that are still to be generated are NULL, and count as repeated.
        _ => Err(failure
            .clone()
            .context("the rows may repeat a primary key, so they must be sorted, or have no ORDER BY")),
    }
}

/// If other queries held the memory, the statement runs again.
fn is_too_large(error: &Error) -> bool {
    error.kind == ErrorKind::Exhausted && !error.has_condition(Condition::MemoryContention)
}

/// One of the keys that several rows have.
fn repeated_key(table: &Table, target: &WriteTarget, rows: &LogicalPlan) -> Result<LogicalPlan> {
    let rows = in_columns(rows.clone(), &target.table, &target.form.input(&target.schema))?;
    let columns = rows.schema().columns().into_iter().zip(target.schema.fields());
    let key = columns.filter(|(_, field)| table.primary_key.contains(field.name()));
    let key: Vec<Expr> = key.map(|(column, _)| Expr::Column(column)).collect();
    let counted = LogicalPlanBuilder::from(rows).aggregate(key, [count(lit(1_i64)).alias(COPIES)])?;
    Ok(counted.filter(ident(COPIES).gt(lit(1_i64)))?.limit(0, Some(1))?.build()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_not_written_unsorted_because_of_other_queries() {
        let lack = Error::exhausted("no memory");
        assert!(is_too_large(&lack));
        assert!(!is_too_large(&lack.with(Condition::MemoryContention)));
    }
}
