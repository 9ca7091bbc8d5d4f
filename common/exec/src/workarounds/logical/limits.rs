//! Puts an `OFFSET` without `LIMIT` directly on its sort.
//!
//! With a projection between the two that drops the sort key, DataFusion removes the sort (apache/datafusion#26763). It
//! moves only limits with a count below projections itself.
use std::sync::Arc;

use datafusion::{common::tree_node::Transformed, logical_expr::LogicalPlan};

use super::{Apply, Rewritten};

pub(super) fn push_down_limit(node: LogicalPlan, push_down: Apply<'_>) -> Rewritten {
    let LogicalPlan::Limit(mut limit) = node else { return push_down(node) };
    if limit.fetch.is_some() {
        return push_down(LogicalPlan::Limit(limit));
    }
    let mut above = limit.input.as_ref().clone();
    let input = match &mut above {
        LogicalPlan::Projection(projection) => &mut projection.input,
        LogicalPlan::SubqueryAlias(aliased) => &mut aliased.input,
        _ => return push_down(LogicalPlan::Limit(limit)),
    };
    limit.input = Arc::clone(input);
    *input = Arc::new(LogicalPlan::Limit(limit));
    Ok(Transformed::yes(above))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::still_wrong_on_tables;

    #[tokio::test]
    async fn canary_sort_below_an_offset_is_removed() {
        still_wrong_on_tables("SELECT sum(id) FROM (SELECT id FROM t ORDER BY d OFFSET 3) q", &["7"]).await;
    }
}
