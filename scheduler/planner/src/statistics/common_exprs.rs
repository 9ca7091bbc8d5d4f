//! Undoes common subexpression elimination in a filter, which hides its comparisons from the estimator.
use std::borrow::Cow;

use ancho_core::tree::Tree;
use datafusion::{
    common::tree_node::Transformed,
    logical_expr::{Expr, Filter, LogicalPlan},
};

const PREFIX: &str = "__common_expr";

/// The filter's predicate, with the common subexpressions that the projection below it computes written out.
pub(crate) fn inlined(filter: &Filter) -> Cow<'_, Expr> {
    let written = Cow::Borrowed(&filter.predicate);
    let LogicalPlan::Projection(projection) = filter.input.as_ref() else { return written };
    let common = projection.expr.iter().filter_map(|expr| match expr {
        Expr::Alias(alias) if alias.name.starts_with(PREFIX) => Some((&alias.name, alias.expr.as_ref())),
        _ => None,
    });
    // The estimator knows only the columns that the projection passes on.
    let is_known = |expr: &Expr| expr.column_refs().into_iter().all(|column| projection.schema.has_column(column));
    let common: Vec<(&String, &Expr)> = common.filter(|(_, expr)| is_known(expr)).collect();
    if common.is_empty() {
        return written;
    }
    let replaced = filter.predicate.clone().transform_up(|part| {
        let found = part.try_as_col().and_then(|column| common.iter().find(|(name, _)| **name == column.name));
        Ok(match found {
            Some((_, expr)) => Transformed::yes(Expr::clone(expr)),
            None => Transformed::no(part),
        })
    });
    replaced.map_or(written, |replaced| Cow::Owned(replaced.data))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::logical_expr::{LogicalPlanBuilder, col, lit};

    use super::*;

    #[test]
    fn a_repeated_comparison_is_written_out() {
        let (is_one, common) = (col("column1").eq(lit(1)), col("__common_expr_1"));
        let input = LogicalPlanBuilder::values(vec![vec![lit(1)]]).unwrap();
        let input = input.project([is_one.clone().alias("__common_expr_1"), col("column1")]).unwrap().build().unwrap();
        let predicate = |first: Expr| first.clone().or(col("column1").eq(lit(2))).and(first);
        let filter = Filter::try_new(predicate(common), Arc::new(input)).unwrap();
        assert_eq!(*inlined(&filter), predicate(is_one));
    }
}
