//! How two runs of a query on the same versions may differ, and so what the second must show before it continues the first.
use ancho_core::tree::{PlanTree, Tree};
use ancho_planner::catalog::{federation::stored_table, reads_outside_state};
use datafusion::{
    common::{DFSchema, tree_node::TreeNodeRecursion},
    datasource::source_as_provider,
    logical_expr::{Distinct, Expr, FetchType, LogicalPlan, SkipType, Volatility},
};

/// Where the rows that were sent must be in the second result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Overlap {
    Anywhere,
    /// At its start. It is sorted and may have new rows, which must not belong before any that was sent.
    Prefix,
    /// Some may be missing if it has this many rows: a `LIMIT` chose both results from the same rows.
    Limit(usize),
}

/// `None` if the plan draws random values.
pub(super) fn overlap(plan: &LogicalPlan) -> Option<Overlap> {
    let (mut input, mut limit) = (plan, None);
    if let LogicalPlan::Limit(top) = plan
        && let (Ok(SkipType::Literal(0)), Ok(FetchType::Literal(fetch))) = (top.get_skip_type(), top.get_fetch_type())
    {
        (input, limit) = (top.input.as_ref(), fetch);
    }
    let (mut sorts, mut is_random, mut varies) = (false, false, reads_outside_state(plan));
    let walk = input.apply_plans(|node| {
        sorts |= matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Distinct(Distinct::On(_)));
        varies |= !is_deterministic(node);
        node.apply_expressions(|root| {
            root.apply(|expr| {
                match expr {
                    Expr::ScalarFunction(call) if call.func.signature().volatility == Volatility::Volatile => {
                        // Most of those with arguments are the planner's own markers.
                        is_random |= call.args.is_empty();
                        varies = true;
                    }
                    Expr::AggregateFunction(call) => {
                        varies |= !matches!(call.func.name(), "count" | "min" | "max" | "sum" | "avg");
                    }
                    _ => {}
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    (walk.is_ok() && !is_random).then_some(match (varies, limit) {
        (true, _) if sorts => Overlap::Prefix,
        (false, Some(rows)) => Overlap::Limit(rows),
        _ => Overlap::Anywhere,
    })
}

/// Whether the node gives the same multiset of rows for any order of its input.
fn is_deterministic(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::TableScan(scan) => {
            scan.fetch.is_none()
                && source_as_provider(&scan.source).is_ok_and(|provider| stored_table(provider.as_ref()).is_some())
        }
        LogicalPlan::Sort(sort) => sort.fetch.is_none(),
        // Sums are rounded in the order of arrival, and either zero may stand for its group.
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(Distinct::All(_)) => !may_have_floats(node.schema()),
        LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Unnest(_)
        | LogicalPlan::Values(_)
        | LogicalPlan::EmptyRelation(_)
        | LogicalPlan::Subquery(_)
        | LogicalPlan::SubqueryAlias(_) => true,
        _ => false,
    }
}

fn may_have_floats(schema: &DFSchema) -> bool {
    schema.fields().iter().any(|field| field.data_type().is_floating() || field.data_type().is_nested())
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use super::*;

    #[tokio::test]
    async fn only_deterministic_rows_may_be_reordered_or_exchanged() {
        for (query, expected) in [
            ("SELECT k, now() FROM t ORDER BY x", Some(Overlap::Anywhere)),
            ("SELECT k FROM t ORDER BY x LIMIT 5", Some(Overlap::Limit(5))),
            ("SELECT k FROM t ORDER BY x LIMIT 5 OFFSET 1", Some(Overlap::Prefix)),
            ("SELECT * FROM (SELECT k FROM t LIMIT 5) ORDER BY k", Some(Overlap::Prefix)),
            ("SELECT k, count(*) FROM t GROUP BY k ORDER BY 2", Some(Overlap::Anywhere)),
            ("SELECT k, sum(x) FROM t GROUP BY k ORDER BY 2", Some(Overlap::Prefix)),
            ("SELECT k, sum(x) FROM t GROUP BY k LIMIT 5", Some(Overlap::Anywhere)),
            ("SELECT row_number() OVER () FROM t LIMIT 5", Some(Overlap::Anywhere)),
            ("SELECT k FROM t WHERE x < (SELECT random())", None),
        ] {
            let sql = format!("WITH t AS (SELECT 1 AS k, 1.5::DOUBLE AS x) {query}");
            let plan = SessionContext::new().state().create_logical_plan(&sql).await.unwrap();
            assert_eq!(overlap(&plan), expected, "{query}");
        }
    }
}
