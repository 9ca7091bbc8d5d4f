//! Casts, and the assignment of values to columns.
use std::sync::Arc;

use ancho_core::{
    calendar::{infinity, offsets::without_offset},
    dialect::{Declared, NUMERIC, SqlDialect},
    postgres::{Base, PgType},
};
use ancho_semantics::{
    dialect::time::infinite_functions::Operation,
    functions::{casts::without_rounding, postgresql::Function},
};
use arrow::datatypes::{DataType, FieldRef, TimeUnit};
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Projection, TryCast, cast, lit},
};

use super::{
    arrays,
    numbers::{WHOLE, replace, text_of, type_of, with_scale, without_exponent},
    time_casts::{assignable, check_assignment, is_local},
    times,
};
use crate::logical::text_types::declared::of_cast;

/// The value in a form that the engine casts to `to` as PostgreSQL would cast the value itself.
pub(super) fn converted(value: Expr, to: &DataType, schema: &DFSchema) -> Expr {
    let value = times::unusual(&value, to).unwrap_or(value);
    let from = type_of(&value, schema);
    let prepared = if from.is_string() { times::respelled(&value, to) } else { arrays::converted(&value, &from, to) };
    let value = prepared.unwrap_or(value);
    if to.is_string() {
        as_text(value, &from)
    } else if from.is_floating() && to.is_integer() {
        Function::RoundEven.call(vec![value])
    } else if from == DataType::Float64 && *to == DataType::Float32 {
        Function::FitsReal.call(vec![value])
    } else if from.is_decimal() && to.is_integer() {
        cast(value, with_scale(&from, 0))
    } else if from.is_floating() && to.is_decimal() {
        let digits = if from == DataType::Float64 { f64::DIGITS } else { f32::DIGITS };
        Function::Digits.call(vec![value, lit(i64::from(digits))])
    } else if let (DataType::Timestamp(own, zone), DataType::Timestamp(unit, _)) = (&from, to)
        && unit < own
        && *unit < TimeUnit::Microsecond
    {
        Operation::Round.call(cast(value, from.clone()), &DataType::Timestamp(*unit, zone.clone()))
    } else if let DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) = to
        && from.is_string()
    {
        let exact = DataType::Timestamp(TimeUnit::Microsecond, zone.clone());
        converted(cast(converted(value, &exact, schema), exact), to, schema)
    } else if from.is_string() && is_local(to) {
        match text_of(&value) {
            Some(text) => lit(without_offset(text)),
            None => Function::WithoutOffset.call(vec![value]),
        }
    } else {
        value
    }
}

/// An array type says nothing about dimensions, so a cast keeps those of its operand.
pub(super) fn with_dimensions(to: &DataType, from: &DataType) -> DataType {
    match (from, to) {
        (DataType::List(own), DataType::List(item))
            if matches!(own.data_type(), DataType::List(_)) && !item.data_type().is_nested() =>
        {
            DataType::new_list(with_dimensions(to, own.data_type()), true)
        }
        _ => to.clone(),
    }
}

/// The text of a value, unless the engine's is the same.
pub(super) fn as_text(value: Expr, own: &DataType) -> Expr {
    let is_same = own.is_string() || own.is_integer() || matches!(own, DataType::Null | DataType::Boolean);
    if is_same { value } else { Function::Text.call(vec![value]) }
}

pub(super) fn declared(value: &Expr, schema: &DFSchema) -> Option<Declared> {
    if let Expr::ScalarFunction(call) = value {
        return of_cast(call);
    }
    let is_column = matches!(value, Expr::Column(_) | Expr::OuterReferenceColumn(..));
    is_column.then(|| Declared::of(&value.to_field(schema).ok()?.1)).flatten()
}

/// A cast that a statement has.
pub(super) fn explicit(mut written: Cast, schema: &DFSchema) -> Expr {
    replace(&mut written.expr, |value| times::unusual(&value, written.field.data_type()).unwrap_or(value));
    let (from, to) = (type_of(&written.expr, schema), written.field.data_type().clone());
    // Nanoseconds would add no digit, and hold neither distant nor infinite values.
    if let DataType::Timestamp(TimeUnit::Nanosecond, zone) = &to
        && (infinity::of(&from).is_some() || (from.is_string() && text_of(&written.expr).is_none()))
    {
        return explicit(Cast::new(written.expr, DataType::Timestamp(TimeUnit::Microsecond, zone.clone())), schema);
    }
    // Without a precision, a number keeps its own scale.
    if to == NUMERIC {
        let digits =
            text_of(&written.expr).and_then(|text| without_exponent(text.trim().trim_start_matches(['+', '-'])));
        if let Some((whole, fraction)) = digits.as_deref().and_then(|digits| digits.split_once('.')) {
            return cast(
                *written.expr,
                DataType::Decimal128((whole.len() + fraction.len()) as u8, fraction.len() as i8),
            );
        } else if from.is_decimal() {
            return *written.expr;
        } else if from.is_integer() {
            return cast(*written.expr, WHOLE);
        }
    }
    if let (DataType::List(item), Some(depth @ 2..=32)) = (&to, text_of(&written.expr).map(arrays::dimensions))
        && !item.data_type().is_nested()
    {
        return cast(*written.expr, (1..depth).fold(to.clone(), |inner, _| DataType::new_list(inner, true)));
    }
    let nested = with_dimensions(&to, &from);
    if nested != to {
        return cast(converted(*written.expr, &nested, schema), nested);
    }
    // A cast alone would keep the column's declared type.
    if to.is_string() && declared(&written.expr, schema).is_some() {
        return Function::Text.call(vec![*written.expr]);
    }
    // With a name, the target does not take over the type mark of a catalog column.
    if let Ok((_, field)) = written.expr.to_field(schema)
        && matches!(
            PgType::of(&field).base,
            Base::Char
                | Base::Oid
                | Base::Int2Vector
                | Base::OidVector
                | Base::RegClass
                | Base::RegType
                | Base::RegProc
        )
    {
        written.field = Arc::new(written.field.as_ref().clone().with_name("cast"));
    }
    replace(&mut written.expr, |value| converted(value, &to, schema));
    Expr::Cast(written)
}

/// A `TRY_CAST`, which reads strings as [`explicit`] does.
pub(super) fn attempted(TryCast { mut expr, field }: TryCast, schema: &DFSchema) -> Expr {
    if !type_of(&expr, schema).is_string() {
        return Expr::TryCast(TryCast { expr, field });
    }
    // These are rounded from microseconds, and it is that first step which can fail.
    if let DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) = field.data_type() {
        let exact = DataType::Timestamp(TimeUnit::Microsecond, zone.clone());
        replace(&mut expr, |text| attempted(TryCast::new(Box::new(text), exact), schema));
    }
    match explicit(Cast { expr, field }, schema) {
        Expr::Cast(Cast { expr, field }) => Expr::TryCast(TryCast { expr, field }),
        other => other,
    }
}

/// The value in a form whose plain cast to `to` is what a dialect stores in such a column.
pub(crate) fn prepared(dialect: SqlDialect, value: Expr, to: &DataType, schema: &DFSchema) -> Result<Expr> {
    let value = assignable(dialect, value, to, schema);
    Ok(if dialect.is_postgresql() { converted(value, to, schema) } else { value })
}

/// The value as a dialect stores it in a column of a type.
pub fn assigned(dialect: SqlDialect, value: Expr, to: &DataType, schema: &DFSchema) -> Result<Expr> {
    let from = type_of(&value, schema);
    if !dialect.is_former() {
        check_assignment(&from, to)?;
    }
    let value = prepared(dialect, value, to, schema)?.cast_to(to, schema)?;
    if dialect.is_former() && from != *to { without_rounding(value, schema, false) } else { Ok(value) }
}

pub(crate) fn is_cast_to(value: &Expr, to: &DataType) -> bool {
    matches!(value, Expr::Cast(own) if own.field.data_type() == to)
}

/// Converts in the casts by which the binder fits the rows of an `INSERT` to their table.
pub fn assign_inserted(dialect: SqlDialect, rows: LogicalPlan) -> Result<LogicalPlan> {
    fn assign(dialect: SqlDialect, value: &mut Expr, schema: &DFSchema) -> Result<()> {
        match value {
            Expr::Alias(alias) => assign(dialect, &mut alias.expr, schema)?,
            // It only hid a written cast.
            Expr::Cast(Cast { expr, field }) if is_cast_to(expr, field.data_type()) => {
                *value = std::mem::take(&mut **expr);
            }
            Expr::Cast(Cast { expr, field }) => {
                **expr = prepared(dialect, std::mem::take(&mut **expr), field.data_type(), schema)?
            }
            _ => {}
        }
        Ok(())
    }
    let LogicalPlan::Projection(mut projection) = rows else { return Ok(rows) };
    projection.expr.iter_mut().try_for_each(|value| assign(dialect, value, projection.input.schema()))?;
    if matches!(*projection.input, LogicalPlan::Values(_)) {
        let none = DFSchema::empty();
        if let LogicalPlan::Values(list) = Arc::make_mut(&mut projection.input) {
            list.values.iter_mut().flatten().try_for_each(|value| assign(dialect, value, &none))?;
        }
    }
    Ok(LogicalPlan::Projection(projection))
}

/// Converts the first columns of `rows` for those of a table.
pub fn assign_columns(dialect: SqlDialect, rows: LogicalPlan, table: &[FieldRef]) -> Result<LogicalPlan> {
    let mut values = Vec::from_iter(rows.schema().columns().into_iter().map(Expr::Column));
    for ((value, own), field) in values.iter_mut().zip(rows.schema().fields()).zip(table) {
        check_assignment(own.data_type(), field.data_type())?;
        let other = prepared(dialect, value.clone(), field.data_type(), rows.schema())?;
        if other != *value {
            *value = other.alias(own.name());
        }
    }
    if values.iter().all(|value| matches!(value, Expr::Column(_))) {
        return Ok(rows);
    }
    Projection::try_new(values, Arc::new(rows)).map(LogicalPlan::Projection)
}
