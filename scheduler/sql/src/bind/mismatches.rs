//! Operands without a common type. The analyzer would refuse them too, but it knows no positions.
//!
//! Later rules convert types within their category, so only types of different categories are judged here. A
//! statement with parameters is not judged, since later passes may give them other types.
use ancho_core::{error::Error, tree::Tree};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema,
        tree_node::{TreeNodeRecursion, TreeNodeRewriter},
    },
    error::Result,
    logical_expr::{
        Case, Expr, ExprSchemable, LogicalPlan, Operator, Subquery,
        type_coercion::binary::{BinaryTypeCoercer, comparison_coercion},
    },
    optimizer::analyzer::type_coercion::TypeCoercionRewriter,
};

use super::expr::has;
use crate::dialect::numbers::{text_of, type_of};

#[derive(Clone, Copy, PartialEq)]
enum Category {
    Boolean,
    Number,
    Text,
    Binary,
    Instant,
    Time,
    Interval,
    List,
}

fn category(own: &DataType) -> Option<Category> {
    Some(match own {
        // It may be a `regclass` or its kin, which the planner turns into a name.
        DataType::UInt32 => return None,
        DataType::Boolean => Category::Boolean,
        DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => Category::Instant,
        DataType::Time32(_) | DataType::Time64(_) => Category::Time,
        DataType::Interval(_) => Category::Interval,
        DataType::List(_) => Category::List,
        _ if own.is_numeric() => Category::Number,
        _ if own.is_string() => Category::Text,
        _ if own.is_binary() => Category::Binary,
        _ => return None,
    })
}

/// Whether no rule finds a common type for the two.
pub(super) fn clash(own: &DataType, other: &DataType) -> bool {
    if let (DataType::List(own), DataType::List(other)) = (own, other) {
        return clash(own.data_type(), other.data_type());
    }
    match category(own).zip(category(other)) {
        None | Some((Category::Text, Category::Interval) | (Category::Interval, Category::Text)) => false,
        Some((first, second)) => first != second && comparison_coercion(own, other).is_none(),
    }
}

/// Has the analyzer judge a join, a union or a limit whose types [`clash`], in its own words.
pub(super) fn check_node(node: &LogicalPlan, schema: &DFSchema) -> Result<()> {
    TypeCoercionRewriter::new(schema).coerce_plan(node.clone()).map(drop)
}

/// The error of the first part of an expression whose operands clash.
pub(super) fn first(expr: &Expr, schema: &DFSchema) -> Option<Error> {
    expr.apply(|part| check(part, schema).map(|()| TreeNodeRecursion::Continue)).err().map(Error::from)
}

fn check(expr: &Expr, schema: &DFSchema) -> Result<()> {
    let is_unlike =
        |value: &Expr, wanted: &DataType| clash(&type_of(value, schema), wanted) && is_settled(value, schema);
    let compare = |value: &Expr, op: Operator, other: &DataType| match is_unlike(value, other) {
        true => BinaryTypeCoercer::new(&type_of(value, schema), &op, other).get_input_types().map(drop),
        false => Ok(()),
    };
    let column = |rows: &Subquery| rows.subquery.schema().field(0).data_type().clone();
    let is_suspect = match expr {
        Expr::Case(case) => {
            let whens = || case.when_then_expr.iter().map(|(when, _)| when.as_ref());
            for when in whens().filter(|when| case.expr.is_none() && is_unlike(when, &DataType::Boolean)) {
                when.clone().cast_to(&DataType::Boolean, schema)?;
            }
            any_clash(results(case), schema)
                || case.expr.as_deref().is_some_and(|operand| any_clash(whens().chain([operand]), schema))
        }
        Expr::InList(test) => any_clash(test.list.iter().chain([test.expr.as_ref()]), schema),
        // The analyzer would report an internal error.
        Expr::Between(range) => {
            for (bound, op) in [(&range.low, Operator::GtEq), (&range.high, Operator::LtEq)] {
                if is_settled(bound, schema) {
                    compare(&range.expr, op, &type_of(bound, schema))?;
                }
            }
            false
        }
        Expr::SetComparison(test) => return compare(&test.expr, test.op, &column(&test.subquery)),
        Expr::InSubquery(test) => is_unlike(&test.expr, &column(&test.subquery)),
        Expr::Like(test) | Expr::SimilarTo(test) => [&test.expr, &test.pattern].into_iter().any(|operand| {
            !matches!(category(&type_of(operand, schema)), None | Some(Category::Text | Category::Binary))
                && is_settled(operand, schema)
        }),
        Expr::IsTrue(value)
        | Expr::IsNotTrue(value)
        | Expr::IsFalse(value)
        | Expr::IsNotFalse(value)
        | Expr::IsUnknown(value)
        | Expr::IsNotUnknown(value) => is_unlike(value, &DataType::Boolean),
        _ => false,
    };
    if is_suspect { TypeCoercionRewriter::new(schema).f_up(expr.clone()).map(drop) } else { Ok(()) }
}

fn results(case: &Case) -> impl Iterator<Item = &Expr> {
    case.when_then_expr.iter().map(|(_, then)| then.as_ref()).chain(case.else_expr.as_deref())
}

fn any_clash<'e>(values: impl Iterator<Item = &'e Expr>, schema: &DFSchema) -> bool {
    let mut seen: Vec<DataType> = Vec::new();
    for value in values {
        let own = type_of(value, schema);
        if !seen.contains(&own) && is_settled(value, schema) {
            if seen.iter().any(|other| clash(other, &own)) {
                return true;
            }
            seen.push(own);
        }
    }
    false
}

/// Whether a value stays in its category. A string literal may yet be read as another type, and until a `CASE` is
/// coerced it has the type of its first branch.
fn is_settled(value: &Expr, schema: &DFSchema) -> bool {
    let may_change = |part: &Expr| {
        let Expr::Case(case) = part else { return false };
        // The type of a deep `CASE` is costly.
        if results(case).any(|result| has(result, |inner| matches!(inner, Expr::Case(_)))) {
            return true;
        }
        let mut categories = results(case).filter_map(|result| category(&type_of(result, schema)));
        categories.next().is_some_and(|first| first == Category::Text || categories.any(|other| other != first))
    };
    text_of(value).is_none() && !has(value, may_change)
}
