//! Puts a `LIMIT` or `OFFSET` directly on its sort.
//!
//! With a projection between the two that drops the first sort key, DataFusion removes the sort
//! (apache/datafusion#26763). Its own `push_down_limit` is optional, and moves only limits with a count.
use std::sync::Arc;

use datafusion::{
    common::tree_node::Transformed,
    logical_expr::{Limit, LogicalPlan},
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule},
};

use super::Rewritten;

#[derive(Debug)]
pub struct LimitBelowProjections;

impl OptimizerRule for LimitBelowProjections {
    fn name(&self) -> &'static str {
        "ancho_limit_below_projections"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, node: LogicalPlan, _: &dyn OptimizerConfig) -> Rewritten {
        Ok(match node {
            LogicalPlan::Limit(limit) => push_down(limit),
            node => Transformed::no(node),
        })
    }
}

fn push_down(mut limit: Limit) -> Transformed<LogicalPlan> {
    let mut above = limit.input.as_ref().clone();
    let input = match &mut above {
        LogicalPlan::Projection(projection) => &mut projection.input,
        LogicalPlan::SubqueryAlias(aliased) => &mut aliased.input,
        _ => return Transformed::no(LogicalPlan::Limit(limit)),
    };
    limit.input = Arc::clone(input);
    *input = Arc::new(push_down(limit).data);
    Transformed::yes(above)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_sort_below_an_offset_is_removed() {
        still_wrong_on_tables("SELECT sum(id) FROM (SELECT id FROM t ORDER BY d OFFSET 3) q", &["7"], Rows(&["9"]))
            .await;
    }
}
