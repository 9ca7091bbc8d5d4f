//! The released filter on a time column.
use ancho_common::{error::Result, spec::refresh::TimeFormat};
use arrow::datatypes::Schema;
use chrono::{DateTime, Utc};
use datafusion::logical_expr::Expr;

use crate::filters::{Position, TimeColumn};

/// The rows whose `column` is at or after `instant`. A date counts while any of its day does; times without a zone are UTC.
///
/// # Errors
/// `Invalid`, naming the column, if it holds no times in that format.
pub fn time_at_or_after(
    schema: &Schema,
    column: &str,
    format: Option<TimeFormat>,
    instant: DateTime<Utc>,
) -> Result<Expr> {
    let time = TimeColumn::of(schema, "time_column", column, format)?.with_instants()?;
    Ok(time.pushable_at_or_after(Position::from(instant)))
}
