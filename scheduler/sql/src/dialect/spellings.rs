//! The operators and names of types that mean something else in PostgreSQL, as forms that mean it in both dialects.
use std::ops::ControlFlow;

use ancho_core::{
    dialect::{NUMERIC_SCALE, SqlDialect},
    postgres::Base,
    walk::walk_expressions_mut,
};
use ancho_semantics::{dialect::time::written_intervals::spread_fractions, functions::json};
use datafusion::logical_expr::sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ArrayElemTypeDef, BinaryOperator, CastKind, DataType, DateTimeField,
    ExactNumberInfo, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Interval, Statement, TypedString,
    UnaryOperator, Value,
};

use super::{jsonb::CANONICAL, marks::take, names};
use crate::syntax::{function, function_name};

/// The pass over a statement that was just parsed.
pub(crate) fn rewrite(statement: &mut Statement) {
    if !SqlDialect::parsing().is_postgresql() {
        return;
    }
    names::name_all(statement);
    match statement {
        Statement::CreateTable(create) => create.columns.iter_mut().for_each(|column| of_column(&mut column.data_type)),
        Statement::AlterTable(alter) => alter.operations.iter_mut().for_each(|operation| match operation {
            AlterTableOperation::AddColumn { column_def, .. } => of_column(&mut column_def.data_type),
            AlterTableOperation::AlterColumn { op: AlterColumnOperation::SetDataType { data_type, .. }, .. } => {
                of_column(data_type);
            }
            _ => {}
        }),
        _ => {}
    }
    // A column normalizes its default itself, and tools compare the default's text.
    let with_literals = match &*statement {
        Statement::CreateTable(create) => create.query.is_some(),
        other => !matches!(other, Statement::AlterTable(_)),
    };
    let _: ControlFlow<()> = walk_expressions_mut(statement, |expr| {
        sign_before_power(expr);
        ControlFlow::Continue(())
    });
    let _: ControlFlow<()> = walk_expressions_mut(statement, |expr| {
        of_expr(expr);
        of_jsonb(expr, with_literals);
        ControlFlow::Continue(())
    });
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

fn of_expr(expr: &mut Expr) {
    use BinaryOperator::{BitwiseAnd, BitwiseOr, PGBitwiseShiftLeft, PGBitwiseShiftRight, Xor};
    match expr {
        // Stored text is parsed with Ancho's precedence.
        Expr::BinaryOp { op: BitwiseAnd | BitwiseOr | PGBitwiseShiftLeft | PGBitwiseShiftRight | Xor, .. } => {
            *expr = Expr::Nested(Box::new(take(expr)));
        }
        Expr::BinaryOp { left, op: BinaryOperator::BitwiseXor, right } => {
            *expr = function("power", vec![take(left), take(right)])
        }
        Expr::Interval(interval) => of_interval(interval),
        Expr::Cast { data_type, .. } => of_type(data_type),
        Expr::TypedString(literal) => of_type(&mut literal.data_type),
        _ => {}
    }
}

pub(crate) fn of_interval(interval: &mut Interval) {
    let Expr::Value(literal) = interval.value.as_mut() else { return };
    let Value::SingleQuotedString(text) = &mut literal.value else { return };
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

fn of_jsonb(expr: &mut Expr, with_literals: bool) {
    match expr {
        Expr::Cast { expr: operand, data_type: DataType::JSONB, .. }
            if !with_literals && matches!(**operand, Expr::Value(_)) => {}
        Expr::Cast { data_type: DataType::JSONB, .. }
        | Expr::TypedString(TypedString { data_type: DataType::JSONB, .. }) => {
            *expr = function(CANONICAL, vec![take(expr)]);
        }
        Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr: operand, data_type, .. }
            if with_literals && json::element_type(data_type) == Some(Base::Jsonb) =>
        {
            *expr = function(json::JSONB_ARRAY_CAST, vec![take(operand)]);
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

fn of_column(data_type: &mut DataType) {
    match data_type {
        // Nanoseconds end in the year 2262.
        DataType::Timestamp(precision @ None, _) => *precision = Some(6),
        other => of_type(other),
    }
}

pub(crate) fn of_type(data_type: &mut DataType) {
    match data_type {
        // `marks` takes a cast to `DOUBLE` for one that the pass `double_literals` has added.
        DataType::Float(ExactNumberInfo::None) | DataType::Double(ExactNumberInfo::None) => {
            *data_type = DataType::DoublePrecision;
        }
        DataType::Numeric(size @ ExactNumberInfo::None) | DataType::Decimal(size @ ExactNumberInfo::None) => {
            *size = ExactNumberInfo::PrecisionAndScale(76, NUMERIC_SCALE.into());
        }
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => of_column(element),
        _ => {}
    }
}
