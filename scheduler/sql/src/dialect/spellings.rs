//! The operators and names of types that mean something else in PostgreSQL, as forms that mean it in both dialects.
use std::ops::ControlFlow;

use ancho_core::{
    calendar::written_intervals::{spread_fractions, with_fields},
    dialect::{NUMERIC_SCALE, SqlDialect},
    walk::{Walk, walk_expressions_mut},
};
use datafusion::logical_expr::sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ArrayElemTypeDef, BinaryOperator, DataType, DateTimeField,
    ExactNumberInfo, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Interval, SetExpr, Statement, TimezoneInfo,
    TypedString, UnaryOperator, Value,
};

use super::jsonb::CANONICAL;
use crate::syntax::{function, function_name};

/// Prepares the statements whose expressions become text again: definitions, and those that change rows.
pub(crate) fn rewrite(statement: &mut Statement) {
    if !SqlDialect::parsing().is_postgresql() {
        return;
    }
    match statement {
        Statement::Query(query)
            if !matches!(*query.body, SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Merge(_)) => {}
        Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Merge(_) => {
            each_expr(statement, parenthesize);
        }
        Statement::CreateTable(create) => {
            create.columns.iter_mut().for_each(|column| of_column(&mut column.data_type));
            let query = create.query.take();
            each_expr(statement, of_stored);
            if let Statement::CreateTable(create) = statement {
                create.query = query;
            }
        }
        Statement::AlterTable(alter) => {
            alter.operations.iter_mut().for_each(|operation| match operation {
                AlterTableOperation::AddColumn { column_def, .. } => of_column(&mut column_def.data_type),
                AlterTableOperation::AlterColumn {
                    op: AlterColumnOperation::SetDataType { data_type, .. }, ..
                } => {
                    of_column(data_type);
                }
                _ => {}
            });
            each_expr(statement, of_stored);
        }
        _ => {}
    }
}

fn each_expr(node: &mut impl Walk, rewrite: fn(&mut Expr)) {
    for step in [sign_before_power, rewrite] {
        let _: ControlFlow<()> = walk_expressions_mut(node, |expr| {
            step(expr);
            ControlFlow::Continue(())
        });
    }
}

fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

/// A sign binds more than `^`, so `-2 ^ 2` is 4.
fn sign_before_power(expr: &mut Expr) {
    if let Expr::UnaryOp { op: UnaryOperator::Minus, expr: power } = expr
        && let Expr::BinaryOp { left, op: BinaryOperator::BitwiseXor, .. } = power.as_mut()
    {
        **left = Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(take(left)) };
        sign_before_power(left);
        *expr = take(power);
    }
}

/// The text will be parsed with Ancho's precedence.
fn parenthesize(expr: &mut Expr) {
    use BinaryOperator::{BitwiseAnd, BitwiseOr, BitwiseXor, PGBitwiseShiftLeft, PGBitwiseShiftRight, Xor};
    if let Expr::BinaryOp {
        op: BitwiseAnd | BitwiseOr | BitwiseXor | PGBitwiseShiftLeft | PGBitwiseShiftRight | Xor,
        ..
    } = expr
    {
        *expr = Expr::Nested(Box::new(take(expr)));
    }
}

/// Schedulers of earlier releases read a stored expression too.
fn of_stored(expr: &mut Expr) {
    match expr {
        Expr::BinaryOp { left, op: BinaryOperator::BitwiseXor, right } => {
            *expr = function("power", vec![take(left), take(right)])
        }
        Expr::Interval(interval) => of_interval(interval),
        Expr::Cast { data_type, .. } => of_type(data_type),
        Expr::TypedString(literal) => of_type(&mut literal.data_type),
        _ => parenthesize(expr),
    }
    of_jsonb(expr);
}

pub(crate) fn of_interval(interval: &mut Interval) {
    let Expr::Value(literal) = interval.value.as_mut() else { return };
    let Value::SingleQuotedString(text) = &mut literal.value else { return };
    let is_second = interval.leading_field == Some(DateTimeField::Second);
    let digits = if is_second { interval.leading_precision } else { interval.fractional_seconds_precision };
    if let Some(last) = interval.last_field.as_ref().or(interval.leading_field.as_ref())
        && (is_second || interval.leading_precision.is_none())
        && (interval.last_field.is_some() || digits.is_some() || text.trim().parse::<f64>().is_err())
    {
        let last = last.to_string().to_lowercase();
        let is_minute_to_second = interval.leading_field == Some(DateTimeField::Minute) && last == "second";
        if let Some(spelled) = with_fields(text, &last, is_minute_to_second, digits.unwrap_or(6).min(6) as u32) {
            *text = spelled;
            (interval.leading_field, interval.last_field) = (None, None);
            (interval.leading_precision, interval.fractional_seconds_precision) = (None, None);
            return;
        }
    }
    let spelled = match (&interval.leading_field, &interval.last_field) {
        (None, _) => spread_fractions(text),
        (Some(DateTimeField::Second), _) | (_, Some(_)) => None,
        // The field is also the least one that is kept.
        _ => text.parse::<f64>().ok().filter(|amount| amount.fract() != 0.0).map(|amount| amount.trunc().to_string()),
    };
    if let Some(spelled) = spelled {
        *text = spelled;
    }
}

fn of_jsonb(expr: &mut Expr) {
    match expr {
        // A column normalizes its default itself, and tools compare the default's text.
        Expr::Cast { expr: operand, data_type: DataType::JSONB, .. } if matches!(**operand, Expr::Value(_)) => {}
        Expr::Cast { data_type: DataType::JSONB, .. }
        | Expr::TypedString(TypedString { data_type: DataType::JSONB, .. }) => {
            *expr = function(CANONICAL, vec![take(expr)]);
        }
        // Later they have the names of their kin for `JSON`.
        Expr::Function(call) if function_name(call).is_some_and(|name| name.starts_with("jsonb_extract_path")) => {
            if let FunctionArguments::List(list) = &mut call.args
                && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(document @ Expr::Value(_)))) =
                    list.args.first_mut()
            {
                *document = function(CANONICAL, vec![take(document)]);
            }
        }
        _ => {}
    }
}

/// A precision is about to be filled in. So only a timestamp with a written one is spelled `WITHOUT TIME ZONE` or
/// `TIMESTAMPTZ` afterwards, by which the catalog can tell `TIMESTAMP(6)` from `TIMESTAMP`.
fn of_column(data_type: &mut DataType) {
    if let DataType::Timestamp(precision, zone) = data_type {
        *zone = match (precision.is_some(), matches!(zone, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone)) {
            (true, true) => TimezoneInfo::Tz,
            (true, false) => TimezoneInfo::WithoutTimeZone,
            (false, true) => TimezoneInfo::WithTimeZone,
            (false, false) => TimezoneInfo::None,
        };
    }
    of_value(data_type);
}

fn of_value(data_type: &mut DataType) {
    match data_type {
        // Nanoseconds end in the year 2262.
        DataType::Timestamp(precision @ None, _) => *precision = Some(6),
        other => of_type(other),
    }
}

/// The element of an array type that has its name in the catalog, such as `_int4`.
pub(crate) fn element_by_name(data_type: &DataType) -> Option<DataType> {
    let DataType::Custom(name, sizes) = data_type else { return None };
    Some(match name.to_string().to_lowercase().strip_prefix('_').filter(|_| sizes.is_empty())? {
        "bool" => DataType::Boolean,
        "bytea" => DataType::Bytea,
        "date" => DataType::Date,
        "float4" => DataType::Real,
        "float8" => DataType::DoublePrecision,
        "int2" => DataType::SmallInt(None),
        "int4" => DataType::Int(None),
        "int8" => DataType::BigInt(None),
        "numeric" => DataType::Numeric(ExactNumberInfo::None),
        "text" => DataType::Text,
        "timestamp" => DataType::Timestamp(None, TimezoneInfo::None),
        "timestamptz" => DataType::Timestamp(None, TimezoneInfo::Tz),
        "varchar" => DataType::Varchar(None),
        _ => return None,
    })
}

pub(crate) fn of_type(data_type: &mut DataType) {
    if let Some(element) = element_by_name(data_type) {
        *data_type = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(element), None));
    }
    match data_type {
        DataType::Float(ExactNumberInfo::None) | DataType::Double(ExactNumberInfo::None) => {
            *data_type = DataType::DoublePrecision;
        }
        DataType::Numeric(size @ ExactNumberInfo::None) | DataType::Decimal(size @ ExactNumberInfo::None) => {
            *size = ExactNumberInfo::PrecisionAndScale(76, NUMERIC_SCALE.into());
        }
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => of_value(element),
        _ => {}
    }
}
