//! `LIKE` and `ILIKE` with a pattern that varies by row. Arrow would compile a regular expression for each.
use std::sync::Arc;

use ancho_core::{
    expressions::changed,
    tree::{PlanTree, Tree},
};
use ancho_kernels::like::{fold_case, is_match};
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanBuilder},
    compute::{cast, kernels::comparison},
    datatypes::DataType,
};
use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    logical_expr::{ColumnarValue, Expr, Like, LogicalPlan, ScalarFunctionArgs, ScalarUDF},
};

use super::scalar::text_at;
use crate::udf::Udf;

/// The function for `LIKE`.
pub const NAME: &str = "ancho_like";

/// Direct matching may take the product of both lengths. Beyond this, a regular expression is worth its cost.
const MAX_STEPS: usize = 1 << 20;

#[must_use]
pub fn function(ignores_case: bool) -> Arc<ScalarUDF> {
    let name = if ignores_case { "ancho_ilike" } else { NAME };
    Udf::of_any(name, 2, |_| Ok(DataType::Boolean), move |call| invoke(ignores_case, call)).adding_no_nulls().function()
}

/// The plan with calls in place of those operators. Filters that a source evaluates stay.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn match_directly(plan: LogicalPlan) -> Result<LogicalPlan> {
    let varies = |like: &Like| like.pattern.any_column_refs() && matches!(like.escape_char, None | Some('\\'));
    plan.transform_plans_up(|node| {
        let end = node.apply_expressions(|expr| {
            let found = expr.exists(|part| Ok(matches!(part, Expr::Like(like) if varies(like))))?;
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        if end != TreeNodeRecursion::Stop || matches!(node, LogicalPlan::TableScan(_)) {
            return Ok(Transformed::no(node));
        }
        changed(node, |expr| match expr {
            Expr::Like(like) if varies(&like) => {
                let call = function(like.case_insensitive).call(vec![*like.expr, *like.pattern]);
                Transformed::yes(if like.negated { Expr::Not(Box::new(call)) } else { call })
            }
            other => Transformed::no(other),
        })
    })
    .data()
}

fn invoke(ignores_case: bool, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
    // A constant stays one row.
    let strings = |at: usize| -> Result<ArrayRef> { Ok(cast(&call.args[at].to_array(1)?, &DataType::Utf8View)?) };
    let (texts, patterns) = (strings(0)?, strings(1)?);
    let (texts, patterns) = (texts.as_string_view(), patterns.as_string_view());
    let (mut matches, mut folded) = (BooleanBuilder::with_capacity(call.number_rows), (String::new(), String::new()));
    for row in 0..call.number_rows {
        let rows = (row.min(texts.len() - 1), row.min(patterns.len() - 1));
        matches.append_option(match text_at(texts, rows.0).zip(text_at(patterns, rows.1)) {
            None => None,
            Some((text, pattern)) if text.len().saturating_mul(pattern.len()) > MAX_STEPS => {
                let kernel = if ignores_case { comparison::ilike } else { comparison::like };
                Some(kernel(&texts.slice(rows.0, 1), &patterns.slice(rows.1, 1))?.value(0))
            }
            Some((text, pattern)) if ignores_case => {
                Some(is_match(fold_case(text, &mut folded.0), fold_case(pattern, &mut folded.1)))
            }
            Some((text, pattern)) => Some(is_match(text, pattern)),
        });
    }
    Ok(ColumnarValue::Array(Arc::new(matches.finish())))
}

#[cfg(test)]
mod tests {
    use arrow::array::StringArray;

    use super::*;

    #[test]
    fn case_is_folded_as_for_a_constant_pattern() {
        let letters: Vec<&str> = "a A ä Ä s ſ ß ẞ σ ς Σ i I ı İ k \u{212a} ǅ ǆ µ μ ᾳ ᾼ".split(' ').collect();
        let folded = |letter: &str| fold_case(letter, &mut String::new()).to_owned();
        for pattern in &letters {
            let all =
                comparison::ilike(&StringArray::from(letters.clone()), &StringArray::new_scalar(pattern)).unwrap();
            for (text, expected) in letters.iter().zip(all.values()) {
                assert_eq!(folded(text) == folded(pattern), expected, "{text} ILIKE {pattern}");
            }
        }
    }
}
