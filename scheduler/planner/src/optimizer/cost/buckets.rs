//! Finds the columns of a logical plan by which its rows are bucketed. Only costs depend on the answer.
use ancho_types::key_filter::keeps_keys;
use datafusion::logical_expr::{Expr, ExprSchemable, JoinType, LogicalPlan};

use crate::{
    catalog::table::scanned_table,
    distribute::partitioners::{Partitioners, bucket_layout},
};

/// The number of buckets, if `key` is the bucket column of the table that the plan's rows come from.
pub(crate) fn bucket_count(mut plan: &LogicalPlan, key: &Expr, partitioners: &Partitioners) -> Option<u32> {
    let mut index = position(plan, unwidened(plan, key))?;
    loop {
        plan = match plan {
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Join(join) if matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti) => &join.left,
            LogicalPlan::Join(join) if matches!(join.join_type, JoinType::RightSemi | JoinType::RightAnti) => {
                &join.right
            }
            LogicalPlan::Projection(projection) => {
                index = position(&projection.input, projection.expr.get(index)?)?;
                &projection.input
            }
            LogicalPlan::Aggregate(aggregate) => {
                index = position(&aggregate.input, aggregate.group_expr.get(index)?)?;
                &aggregate.input
            }
            LogicalPlan::TableScan(scan) => {
                let (_, layout) = bucket_layout(&*partitioners.of(scanned_table(scan)?).ok()?)?;
                let read = scan.projection.as_ref().map_or(Some(index), |columns| columns.get(index).copied());
                return (read == Some(layout.column)).then_some(layout.buckets);
            }
            _ => return None,
        };
    }
}

/// A key over `plan` without a cast to a wider integer, which changes no bucket.
pub(crate) fn unwidened<'a>(plan: &LogicalPlan, key: &'a Expr) -> &'a Expr {
    let Expr::Cast(cast) = key else { return key };
    match (cast.expr.get_type(plan.schema()), key.get_type(plan.schema())) {
        (Ok(from), Ok(to)) if keeps_keys(&from, &to) => &cast.expr,
        _ => key,
    }
}

/// The output column of `plan` that `expr` is, under its own name or another.
pub(super) fn position(plan: &LogicalPlan, expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column(column) => plan.schema().maybe_index_of_column(column),
        Expr::Alias(alias) if alias.metadata.is_none() => position(plan, &alias.expr),
        _ => None,
    }
}
