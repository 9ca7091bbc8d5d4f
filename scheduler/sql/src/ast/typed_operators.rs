//! Operators whose meaning depends on types: string literals and parameters in arithmetic, and those on JSON and arrays.
use std::{mem, sync::Arc};

use ancho_core::{storable::INTERVAL, text_types::TextType};
use ancho_semantics::functions::json;
use arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::{
    common::DFSchema,
    error::Result as DfResult,
    functions_nested::expr_fn::{array_compact, array_has_any},
    logical_expr::{
        Expr as Planned, ExprSchemable, GetFieldAccess, cast, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr},
        sqlparser::ast::BinaryOperator,
    },
};

use super::array_strings::adapt;

/// A product of decimals that would have more than 38 places, rounded to those of the finer factor.
fn rounded_product(left: &Planned, right: &Planned, schema: &DFSchema) -> Option<Planned> {
    let scale = |factor: &Planned| match factor.get_type(schema) {
        Ok(DataType::Decimal128(_, scale @ 1..)) => Some(scale),
        _ => None,
    };
    let (b, a) = (scale(right)?, scale(left)?);
    let wide = |factor: &Planned, scale: i8| cast(factor.clone(), DataType::Decimal256(39, scale));
    (a + b > 38).then(|| cast(wide(left, a) * wide(right, b), DataType::Decimal128(38, a.max(b))))
}

/// Plans these forms. It must come before the other planners.
pub(crate) fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(TypedOperators)
}

#[derive(Debug)]
struct TypedOperators;

impl ExprPlanner for TypedOperators {
    fn plan_binary_op(&self, mut raw: RawBinaryExpr, schema: &DFSchema) -> DfResult<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{ArrowAt, AtArrow, Minus, Multiply, PGOverlap};
        type_parameter(&mut raw.right, &raw.op, &raw.left, schema);
        type_parameter(&mut raw.left, &raw.op, &raw.right, schema);
        let is = |operand: &Planned, test: fn(&DataType) -> bool| operand.get_type(schema).is_ok_and(|own| test(&own));
        let are_texts = |raw: &RawBinaryExpr| {
            let operands = [&raw.left, &raw.right];
            operands.iter().all(|operand| is(operand, |own| own.is_string() || own.is_null()))
                && operands.iter().any(|operand| is(operand, DataType::is_string))
        };
        if raw.op == Multiply
            && let Some(product) = rounded_product(&raw.left, &raw.right, schema)
        {
            return Ok(PlannerResult::Planned(product));
        }
        Ok(PlannerResult::Planned(match &raw.op {
            AtArrow if are_texts(&raw) => json::call("jsonb_contains", vec![raw.left, raw.right])?,
            ArrowAt if are_texts(&raw) => json::call("jsonb_contains", vec![raw.right, raw.left])?,
            Minus if is_json(&raw.left, schema) => {
                let name = match raw.right.get_type(schema)? {
                    DataType::List(_) => "ancho_jsonb_delete_keys",
                    other if other.is_integer() => "ancho_jsonb_delete_index",
                    _ => "jsonb_delete",
                };
                json::call(name, vec![raw.left, raw.right])?
            }
            PGOverlap => {
                adapt(&mut raw.left, &raw.right.get_type(schema)?);
                adapt(&mut raw.right, &raw.left.get_type(schema)?);
                // To the function, NULL equals NULL.
                array_has_any(array_compact(raw.left), raw.right)
            }
            _ => {
                type_literal(&mut raw.right, &raw.op, &raw.left, schema);
                type_literal(&mut raw.left, &raw.op, &raw.right, schema);
                return Ok(PlannerResult::Original(raw));
            }
        }))
    }

    fn plan_field_access(
        &self,
        raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawFieldAccessExpr>> {
        let step = match &raw.field_access {
            GetFieldAccess::NamedStructField { name } if is_json(&raw.expr, schema) => lit(name.clone()),
            GetFieldAccess::ListIndex { key } if is_json(&raw.expr, schema) => key.as_ref().clone(),
            _ => return Ok(PlannerResult::Original(raw)),
        };
        json::call("json_extract_path", vec![raw.expr, step]).map(PlannerResult::Planned)
    }
}

/// A decimal that holds the number and the elements, if their scales differ and the number's type is too small.
pub(crate) fn common_decimal(number: &Planned, list: &Planned, schema: &DFSchema) -> Option<DataType> {
    use DataType::{Decimal128, Decimal256};
    let (DataType::List(element), own) = (list.get_type(schema).ok()?, number.get_type(schema).ok()?) else {
        return None;
    };
    let whole_and_scale = |of: &DataType| match *of {
        Decimal128(digits, scale) | Decimal256(digits, scale) => Some((digits.saturating_add_signed(-scale), scale)),
        _ => of.is_integer().then_some((20, 0)),
    };
    let (own, other) = (whole_and_scale(&own)?, whole_and_scale(element.data_type())?);
    let (whole, scale) = (own.0.max(other.0), own.1.max(other.1));
    let digits = whole.saturating_add_signed(scale);
    let common = if digits > 38 { Decimal256(digits.min(76), scale) } else { Decimal128(digits, scale) };
    (own.1 != other.1 && own != (whole, scale)).then_some(common)
}

pub(crate) fn is_span(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

fn is_json(value: &Planned, schema: &DFSchema) -> bool {
    match value {
        Planned::ScalarFunction(call) => json::returns_json(call.name()),
        Planned::BinaryExpr(pair) => {
            pair.op == datafusion::logical_expr::Operator::StringConcat && is_json(&pair.left, schema)
        }
        Planned::Column(_) | Planned::OuterReferenceColumn(..) => {
            value.to_field(schema).is_ok_and(|(_, field)| TextType::of(&field) == Some(TextType::Json))
        }
        _ => false,
    }
}

/// Types a parameter whose type chooses the operator.
fn type_parameter(operand: &mut Planned, op: &BinaryOperator, other: &Planned, schema: &DFSchema) {
    let Planned::Placeholder(parameter) = operand else { return };
    let to = match (op, other.get_type(schema)) {
        (BinaryOperator::AtArrow | BinaryOperator::ArrowAt, Ok(array @ DataType::List(_))) => array,
        (BinaryOperator::Plus, Ok(DataType::Timestamp(..))) => INTERVAL,
        _ => return,
    };
    parameter.field.get_or_insert_with(|| Arc::new(Field::new("", to, true)));
}

/// Casts a string literal to the type that the operator takes beside the other operand.
fn type_literal(literal: &mut Planned, op: &BinaryOperator, other: &Planned, schema: &DFSchema) {
    use BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus};
    let Some(text) = literal.as_literal().and_then(|value| value.try_as_str()?) else { return };
    let computes = matches!(op, Plus | Minus | Multiply | Divide | Modulo);
    if !computes && !matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
        return;
    }
    let Ok(beside) = other.get_type(schema) else { return };
    let to = match (op, &beside) {
        (Multiply | Divide, _) if is_span(&beside) => DataType::Float64,
        (_, DataType::Duration(_) | DataType::Interval(_)) => INTERVAL,
        (Plus, DataType::Timestamp(..) | DataType::Time64(_)) => INTERVAL,
        (Minus, DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone)) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        (Minus, DataType::Timestamp(..) | DataType::Date32 | DataType::Time64(_)) => beside,
        _ if !computes || !beside.is_numeric() => return,
        // The literal keeps its own digits.
        _ if beside.is_decimal() => {
            let scale = text.trim().split_once('.').map_or(0, |(_, fraction)| fraction.len());
            if text.len() > 38 || text.contains(['e', 'E']) {
                return;
            }
            DataType::Decimal128(text.len().max(1) as u8, scale as i8)
        }
        _ => beside,
    };
    *literal = cast(mem::take(literal), to);
}
