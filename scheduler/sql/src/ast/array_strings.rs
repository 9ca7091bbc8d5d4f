//! A string literal such as `'{1,2}'` is an array where it meets one, and after `ANY` and `ALL`.
use std::{mem, sync::Arc};

use ancho_core::literals::{Element, elements};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ScalarValue},
    error::Result as DfResult,
    logical_expr::{
        Expr as Planned, ExprSchemable, cast,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        sqlparser::ast::{ArrayElemTypeDef, BinaryOperator, DataType as SqlType, Expr, Value},
    },
};

use crate::{dialect::arrays::list_of, syntax::string};

/// Most bytes of array literals in one statement that become `IN` lists, which take far more memory.
pub(crate) const LISTED_BYTES: usize = 256 << 10;

/// The text of an array literal without a type. `UUID[]` counts as none: a string beside a UUID is cast to one anyway.
pub(crate) fn array_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Nested(inner) => array_text(inner),
        Expr::Cast { expr, data_type: SqlType::Array(ArrayElemTypeDef::SquareBracket(item, _)), .. } => {
            array_text(expr).filter(|_| **item == SqlType::Uuid)
        }
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) if has_brace(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

/// Whether a string starts like an array.
pub(super) fn has_brace(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

pub(crate) fn flatten(elements: Vec<Element>, values: &mut Vec<Expr>) {
    for element in elements {
        match element {
            Element::Null => values.push(Expr::value(Value::Null)),
            Element::Text(text) => values.push(string(&text)),
            Element::Array(inner) => flatten(inner, values),
        }
    }
}

/// Casts a literal to the type of the list or binary string beside it, if it is in the text form of that type.
pub(super) fn adapt(literal: &mut Planned, beside: &DataType) {
    let Some(text) = literal.as_literal().and_then(|value| value.try_as_str()?) else { return };
    let to = match beside {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)
            if has_brace(text) && elements(text).is_ok() =>
        {
            list_of(item.data_type())
        }
        other if other.is_binary() && text.contains('\\') => other.clone(),
        _ => return,
    };
    *literal = cast(mem::take(literal), to);
}

/// Plans the operands of array operators. It must come before DataFusion's planners.
pub(crate) fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(ArrayStrings)
}

#[derive(Debug)]
struct ArrayStrings;

impl ExprPlanner for ArrayStrings {
    fn plan_binary_op(&self, mut raw: RawBinaryExpr, schema: &DFSchema) -> DfResult<PlannerResult<RawBinaryExpr>> {
        if matches!(raw.op, BinaryOperator::StringConcat | BinaryOperator::AtArrow | BinaryOperator::ArrowAt) {
            adapt_operand(&mut raw.left, &raw.right, schema);
            adapt_operand(&mut raw.right, &raw.left, schema);
        }
        Ok(PlannerResult::Original(raw))
    }
}

fn adapt_operand(operand: &mut Planned, other: &Planned, schema: &DFSchema) {
    let Some(is_null) = operand.as_literal().map(|value| *value == ScalarValue::Null) else { return };
    match other.get_type(schema) {
        // `list || NULL` appends no array, not a NULL.
        Ok(list @ DataType::List(_)) if is_null => *operand = cast(mem::take(operand), list),
        Ok(beside) => adapt(operand, &beside),
        Err(_) => {}
    }
}
