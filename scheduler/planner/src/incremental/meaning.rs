//! A text that differs for two bound queries if they may give different rows. Views store its digest.
use std::{
    fmt::Write as _,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};

use ancho_core::{
    release::Release,
    tree::{PlanTree, Tree},
};
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::Result,
    logical_expr::{Expr, LogicalPlan},
};

/// The plan as it is displayed, followed by what that leaves out. `Debug` and `Hash` would differ between processes.
pub(super) fn meaning_of(rows: &LogicalPlan) -> Result<String> {
    let mut text = format!("{}\n{}", Release::current().plan_version, rows.display_indent_schema());
    rows.apply_plans(|node| {
        let _ = match node {
            LogicalPlan::Join(join) => write!(text, "\n{:?}", join.null_equality),
            LogicalPlan::Unnest(unnest) => write!(text, "\n{:?}", unnest.options),
            _ => Ok(()),
        };
        node.apply_expressions(|root| {
            // A plan shows only the first rows of a list of values.
            if matches!(node, LogicalPlan::Values(_)) {
                let _ = write!(text, "\n{root}");
            }
            root.apply(|part| describe(part, &mut text))
        })
    })?;
    Ok(text)
}

/// Adds one node of an expression in prefix notation, since the display omits parentheses that matter.
fn describe(part: &Expr, text: &mut String) -> Result<TreeNodeRecursion> {
    let mut operands = 0_usize;
    part.apply_children(|_| {
        operands += 1;
        Ok(TreeNodeRecursion::Continue)
    })?;
    let _ = write!(text, " {}/{operands}", part.variant_name());
    // The strings in a list are displayed without quotes.
    if let Some(value) = part.as_literal().filter(|value| value.data_type().is_nested()) {
        let _ = write!(text, "#{}", BuildHasherDefault::<DefaultHasher>::default().hash_one(value));
    }
    Ok(TreeNodeRecursion::Continue)
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::{
        common::ScalarValue,
        logical_expr::{col, lit, not, table_scan},
    };

    use super::*;

    fn meaning(value: Expr) -> String {
        let columns = [("a", DataType::Boolean), ("b", DataType::Boolean), ("v", DataType::Int32)];
        let schema = Schema::new(columns.map(|(name, own)| Field::new(name, own, true)).to_vec());
        let scan = table_scan(Some("t"), &schema, None).unwrap();
        meaning_of(&scan.project([value.alias("x")]).unwrap().build().unwrap()).unwrap()
    }

    #[test]
    fn expressions_that_are_displayed_alike_differ() {
        let list = |items: &[&str]| {
            let items = Vec::from_iter(items.iter().map(|item| ScalarValue::from(*item)));
            lit(ScalarValue::List(ScalarValue::new_list_nullable(&items, &DataType::Utf8)))
        };
        for (one, other) in [
            (not(col("a").and(col("b"))), not(col("a")).and(col("b"))),
            (col("v") - (lit(2) - lit(1)), col("v") - lit(2) - lit(1)),
            (col("a").or(col("b")).is_null(), col("a").or(col("b").is_null())),
            (not(col("a")).is_null(), not(col("a").is_null())),
            (list(&["a, b"]), list(&["a", "b"])),
        ] {
            assert_eq!(meaning(one.clone()), meaning(one.clone()));
            assert_ne!(meaning(one), meaning(other));
        }
    }
}
