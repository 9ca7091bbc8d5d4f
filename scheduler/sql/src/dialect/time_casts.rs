//! What may become a date or a time in either dialect, and how a string's offset counts then.
use ancho_core::{
    calendar::instants::is_utc,
    convert::type_name,
    dialect::SqlDialect,
    error::{Condition, Error, Result},
};
use ancho_semantics::{dialect::time::offsets, functions::casts::any_leaves};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, utils::base_type},
    logical_expr::{Expr, cast},
};

use super::numbers::type_of;

pub(crate) const REMEDY: &str = "quote a date, as in '2024-06-01', or convert the number, as by to_timestamp(seconds), CAST(days AS DATE) or \
                      n * INTERVAL '1 second'";

pub(crate) fn is_local(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Date32 | DataType::Timestamp(_, None))
}

/// The operand of a cast, without an offset that the type ignores.
pub(crate) fn read_as(dialect: SqlDialect, value: Expr, to: &DataType, schema: &DFSchema) -> Expr {
    // PostgreSQL's dialect has its own rules for a single value.
    let has_offsets = is_local(&base_type(to))
        && (to.is_nested() || !dialect.is_postgresql())
        && base_type(&type_of(&value, schema)).is_string();
    if has_offsets { offsets::as_local(value) } else { value }
}

/// The same for a value that is stored in a column, which may be a column with another zone than the session's.
pub(super) fn assignable(dialect: SqlDialect, value: Expr, to: &DataType, schema: &DFSchema) -> Expr {
    if dialect.is_former() {
        return value;
    }
    if matches!((&value, to), (Expr::Column(_), DataType::Date32 | DataType::Time64(_)))
        && let DataType::Timestamp(unit, zone) = type_of(&value, schema)
        && !is_utc(zone.as_deref())
    {
        // The analyzer makes that the local time of the session.
        return cast(value, DataType::Timestamp(unit, None));
    }
    read_as(dialect, value, to, schema)
}

/// Checks the type of a value for a column. A difference of timestamps may be stored as a number.
///
/// # Errors
/// One is a number and the other a date or time.
pub(crate) fn check_assignment(from: &DataType, to: &DataType) -> Result<()> {
    let remedy = if any_leaves(from, to, |from, to| from.is_numeric() && to.is_temporal()) {
        REMEDY
    } else if any_leaves(from, to, |from, to| {
        to.is_numeric() && from.is_temporal() && !matches!(from, DataType::Duration(_))
    }) {
        "convert it, as by extract(epoch FROM …) or a cast"
    } else {
        return Ok(());
    };
    let message = format!("{} is given where {} is needed; {remedy}", type_name(from), type_name(to));
    Err(Error::invalid(message).with(Condition::TypeMismatch))
}
