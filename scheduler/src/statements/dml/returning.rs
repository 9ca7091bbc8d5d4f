//! `RETURNING`: a query over the rows that a statement writes or deletes.
use ancho_core::error::{Condition, Error, Result};
use ancho_planner::attempt::Attempt;
use ancho_sql::parse::parse_query;
use arrow::array::RecordBatch;
use datafusion::logical_expr::{
    LogicalPlan,
    sqlparser::ast::{Query, SelectItem},
};

use super::{select_of, target::Target};
use crate::write::expressions::{INPUT, plan_over};

/// The query of a clause, in which the rows go by the target's name.
pub(super) fn query(target: &Target<'_>, items: Vec<SelectItem>) -> Result<Box<Query>> {
    let mut query = parse_query(&format!("SELECT 1 FROM {INPUT} AS {}", target.alias))?;
    select_of(&mut query)?.projection = items;
    target.unqualify(&mut query);
    Ok(query)
}

/// An unknown column may be one of the statement's other tables, which PostgreSQL would return.
fn explained(error: Error) -> Error {
    if !matches!(error.condition, Some(Condition::UnknownColumn | Condition::UnknownTable)) {
        return error;
    }
    let why = "RETURNING supports only the columns of the changed table, not those of FROM or USING";
    error.with(Condition::UnknownColumn).context(why)
}

/// Its plan over rows in the table's columns.
pub(super) async fn plan(
    attempt: &Attempt,
    query: &Query,
    rows: RecordBatch,
    parameters: Option<&RecordBatch>,
) -> Result<LogicalPlan> {
    let shown = ancho_core::alter::visible(rows.schema_ref()).fields().len();
    let rows = rows.project(&Vec::from_iter(0..shown))?;
    let plan = plan_over(attempt.session(), Box::new(query.clone()), rows, parameters).await.map_err(explained)?;
    let mut below = &plan;
    while let LogicalPlan::Projection(projection) = below {
        below = projection.input.as_ref();
    }
    if matches!(below, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Unnest(_)) {
        let text = "aggregates, window functions and unnest are not allowed in RETURNING";
        return Err(Error::invalid(text).with(Condition::Grouping));
    }
    Ok(plan)
}
