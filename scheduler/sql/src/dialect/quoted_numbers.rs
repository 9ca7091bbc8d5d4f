//! A string literal beside a number is a number. The engine would round it to the scale of a decimal.
use ancho_core::expressions::compares;
use datafusion::{
    common::{DFSchema, DFSchemaRef, ScalarValue},
    logical_expr::{
        Expr, LogicalPlan, cast,
        expr::{InSubquery, SetComparison},
        lit,
    },
};

use super::numbers::{text_of, type_of, without_exponent};

/// Reads the strings that are compared with a decimal, or chosen in its place.
pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) {
    match expr {
        Expr::BinaryExpr(pair) if compares(pair.op) => {
            read(vec![pair.left.as_mut(), pair.right.as_mut()], schema);
        }
        Expr::Between(range) => read(vec![range.expr.as_mut(), range.low.as_mut(), range.high.as_mut()], schema),
        Expr::InList(list) => read(list.list.iter_mut().chain([list.expr.as_mut()]).collect(), schema),
        Expr::InSubquery(InSubquery { expr, subquery, .. })
        | Expr::SetComparison(SetComparison { expr, subquery, .. }) => {
            if subquery.subquery.schema().fields().iter().all(|field| field.data_type().is_decimal())
                && let Some(number) = text_of(expr).and_then(decimal)
            {
                **expr = number;
            }
        }
        // So `in_cell` sees only the casts that DataFusion adds.
        Expr::Cast(written) if written.field.data_type().is_decimal() => {
            if let Some(number) = text_of(&written.expr).and_then(decimal) {
                *written.expr = number;
            }
        }
        Expr::Case(case) => {
            let whens = case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut());
            read(whens.chain(case.expr.as_deref_mut()).collect(), schema);
            let results = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut());
            read(results.chain(case.else_expr.as_deref_mut()).collect(), schema);
        }
        Expr::ScalarFunction(call)
            if matches!(call.name(), "coalesce" | "greatest" | "least" | "make_array" | "nullif") =>
        {
            read(call.args.iter_mut().collect(), schema);
        }
        Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
            if let [value, _, default] = call.params.args.as_mut_slice() {
                read(vec![value, default], schema);
            }
        }
        _ => {}
    }
}

/// The number for a column of a union's branch, if it is a string literal and another branch has numbers.
pub(super) fn in_branch(branch: &LogicalPlan, index: usize, all: &[DFSchemaRef]) -> Option<Expr> {
    let LogicalPlan::Projection(select) = branch else { return None };
    let text = match select.expr.get(index)? {
        Expr::Alias(alias) => text_of(&alias.expr),
        other => text_of(other),
    }?;
    let mut types = all.iter().filter_map(|schema| schema.fields().get(index)).map(|field| field.data_type());
    let to = types.find(|own| own.is_numeric())?;
    Some(decimal(text).filter(|_| to.is_decimal()).unwrap_or_else(|| cast(lit(text), to.clone())))
}

/// The number for a cell of `VALUES`, if it is a string literal that DataFusion has made a decimal.
pub(super) fn in_cell(cell: &Expr) -> Option<Expr> {
    let Expr::Cast(added) = cell else { return None };
    text_of(&added.expr).filter(|_| added.field.data_type().is_decimal()).and_then(decimal)
}

fn read(values: Vec<&mut Expr>, schema: &DFSchema) {
    if values.iter().any(|value| text_of(value).is_some())
        && values.iter().any(|value| type_of(value, schema).is_decimal())
    {
        for value in values {
            if let Some(number) = text_of(value).and_then(decimal) {
                *value = number;
            }
        }
    }
}

/// A literal with all the digits of the text.
fn decimal(text: &str) -> Option<Expr> {
    let text = text.trim();
    let digits = without_exponent(text.strip_prefix(['+', '-']).unwrap_or(text))?;
    let (whole, fraction) = digits.split_once('.')?;
    let size: i128 = [whole, fraction].concat().parse().ok()?;
    let value = if text.starts_with('-') { -size } else { size };
    Some(lit(ScalarValue::Decimal128(Some(value), (whole.len() + fraction.len()) as u8, fraction.len() as i8)))
}
