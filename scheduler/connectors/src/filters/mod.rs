//! The filters of a dataset as expressions over unqualified columns. Where they can, they compare a column with a literal,
//! which is what sources push down.
mod predicate;
#[cfg(test)]
mod tests;
mod time;

use ancho_core::{error::Result, spec::DatasetSpec};
use arrow::datatypes::Schema;
use chrono::{DateTime, Utc};
use datafusion::{execution::SessionState, logical_expr::Expr};

pub use self::{
    predicate::Predicate,
    time::{Position, TimeColumn},
};

/// The rows that `retention_period` keeps, which include those without a time. `None` without a period.
///
/// # Errors
/// `Invalid`, naming the column, if it holds no times in its format.
pub fn unexpired(spec: &DatasetSpec, schema: &Schema, now: DateTime<Utc>) -> Result<Option<Expr>> {
    let options = spec.refresh();
    let Some((column, period)) = spec.time_column.as_ref().zip(options.retention_period) else { return Ok(None) };
    let time = TimeColumn::of(schema, "time_column", column, options.time_format).and_then(TimeColumn::with_instants);
    let time = time.map_err(|error| error.context("retention_period"))?;
    Ok(Some(time.at_or_after(Position::from(now).minus(period)).or(time.column().is_null())))
}

/// The rows that `retention_sql` deletes. `None` without one.
///
/// # Errors
/// `Invalid` if its predicate does not fit the columns.
pub fn deleted(
    session: &SessionState,
    spec: &DatasetSpec,
    schema: &Schema,
    now: DateTime<Utc>,
) -> Result<Option<Expr>> {
    let Some(sql) = spec.refresh().retention_filter else { return Ok(None) };
    Ok(Some(Predicate::plan(session, &sql, schema, now).map_err(|error| error.context("retention_sql"))?.expr))
}

/// The rows that the whole retention policy keeps. `None` without one.
///
/// # Errors
/// Those of [`unexpired`] and [`deleted`].
pub fn retained(
    session: &SessionState,
    spec: &DatasetSpec,
    schema: &Schema,
    now: DateTime<Utc>,
) -> Result<Option<Expr>> {
    let undeleted = deleted(session, spec, schema, now)?.map(Expr::is_not_true);
    Ok(unexpired(spec, schema, now)?.into_iter().chain(undeleted).reduce(Expr::and))
}
