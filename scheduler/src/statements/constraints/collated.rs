//! Keeps the stored expressions of a table from ordering by a column with a collation.
use ancho_control::state::{ConstraintKind, Table};
use ancho_core::error::Result;
use ancho_planner::catalog::collations;
use arrow::datatypes::Schema;
use datafusion::execution::SessionState;

use crate::write::{computed_keys::ComputedKeys, expressions::of_one_row};

/// Refuses an expression that would order by one of these collations. Its other faults are for its own checks.
pub(crate) async fn check_order(
    session: &SessionState,
    row: &Schema,
    declared: Vec<(String, String)>,
    expressions: &[String],
) -> Result<()> {
    if declared.is_empty() {
        return Ok(());
    }
    let collated = collations::over_row(session, declared);
    for sql in expressions {
        let sql = [sql.as_str()];
        let refusal = Box::pin(of_one_row(&collated, row, &sql)).await.err();
        if let Some(error) = refusal
            && Box::pin(of_one_row(session, row, &sql)).await.is_ok()
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Refuses a new collation of a column by whose order the table checks, computes or places rows.
pub(crate) async fn check_column(session: &SessionState, table: &Table, column: &str) -> Result<()> {
    let mut declared = collations::declared(table);
    declared.retain(|(own, _)| own == column);
    let mut expressions = table.partition_spec.expressions.clone();
    expressions.extend(table.generation()?.expressions.into_values().map(|generated| generated.sql));
    for constraint in table.constraints()?.named.values() {
        match constraint.kind() {
            ConstraintKind::Check(sql) => expressions.push(sql.to_owned()),
            ConstraintKind::UniqueKeys(list) => expressions.extend(ComputedKeys::split(list)?),
            ConstraintKind::Unique => {}
        }
    }
    let checked = Box::pin(check_order(session, &table.schema.0, declared, &expressions)).await;
    checked.map_err(|error| error.context("a check, generated column, index or partition expression of the table"))
}
