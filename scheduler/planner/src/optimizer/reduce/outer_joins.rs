//! Makes an outer join an inner one if the key of an inner join above it rejects the rows that it pads with NULL.
//!
//! DataFusion does so only for filters, and misses those that have become join keys. Inner joins can be reordered.
use std::sync::Arc;

use ancho_semantics::asof::is_asof;
use datafusion::{
    common::{JoinType, NullEquality},
    error::Result,
    logical_expr::{Join, LogicalPlan},
};

use super::{lineage::index_of, rewrite_candidates};

/// The rule. It runs before joins are ordered.
pub(crate) fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    rewrite_candidates(plan, |node| inner_join(node).is_some(), |node| Ok(inner_join(node).and_then(simplified)))
}

fn inner_join(node: &LogicalPlan) -> Option<&Join> {
    let LogicalPlan::Join(join) = node else { return None };
    (join.join_type == JoinType::Inner && rejects_null_keys(join)).then_some(join)
}

fn rejects_null_keys(join: &Join) -> bool {
    !join.on.is_empty() && join.null_equality == NullEquality::NullEqualsNothing && !join.null_aware
}

fn simplified(original: &Join) -> Option<LogicalPlan> {
    let (mut join, mut changed) = (original.clone(), false);
    for (left, right) in &original.on {
        for (key, input) in [(left, &mut join.left), (right, &mut join.right)] {
            if let Some(new) = index_of(key, input.schema()).and_then(|column| without_padding(input, column)) {
                *input = new;
                changed = true;
            }
        }
    }
    changed.then_some(LogicalPlan::Join(join))
}

/// The plan without the rows in which an outer join has padded this column; `None` if there is no such join.
fn without_padding(plan: &LogicalPlan, column: usize) -> Option<Arc<LogicalPlan>> {
    Some(Arc::new(match plan {
        LogicalPlan::Projection(projection) => {
            let below = index_of(projection.expr.get(column)?, projection.input.schema())?;
            let input = without_padding(&projection.input, below)?;
            let mut projection = projection.clone();
            projection.input = input;
            LogicalPlan::Projection(projection)
        }
        LogicalPlan::Filter(filter) => {
            let input = without_padding(&filter.input, column)?;
            let mut filter = filter.clone();
            filter.input = input;
            LogicalPlan::Filter(filter)
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let input = without_padding(&alias.input, column)?;
            let mut alias = alias.clone();
            alias.input = input;
            LogicalPlan::SubqueryAlias(alias)
        }
        LogicalPlan::Join(join) => LogicalPlan::Join(join_without_padding(join, column)?),
        _ => return None,
    }))
}

fn join_without_padding(join: &Join, column: usize) -> Option<Join> {
    let in_right = column.checked_sub(join.left.schema().fields().len());
    let pads = match join.join_type {
        JoinType::Inner => false,
        JoinType::Left => in_right.is_some(),
        JoinType::Right => in_right.is_none(),
        _ => return None,
    };
    if pads && (!rejects_null_keys(join) || is_asof(join)) {
        return None;
    }
    let mut join = join.clone();
    let input = if in_right.is_some() { &mut join.right } else { &mut join.left };
    match without_padding(input, in_right.unwrap_or(column)) {
        Some(new) => *input = new,
        None if pads => {}
        None => return None,
    }
    if pads {
        join.join_type = JoinType::Inner;
    }
    Some(join)
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::logical_expr::table_scan;

    use super::*;

    #[test]
    fn only_a_key_from_the_padded_side_makes_a_join_inner() {
        let schema = Schema::new(vec![Field::new("k", DataType::Int32, true)]);
        let scan = |name: &str| table_scan(Some(name), &schema, None).unwrap();
        for (outer, key, stays) in [
            (JoinType::Left, "b.k", false),
            (JoinType::Left, "a.k", true),
            (JoinType::Right, "a.k", false),
            (JoinType::Right, "b.k", true),
            (JoinType::Full, "b.k", true),
        ] {
            let plan = scan("a").join(scan("b").build().unwrap(), outer, (vec!["a.k"], vec!["b.k"]), None).unwrap();
            let plan = plan.join(scan("c").build().unwrap(), JoinType::Inner, (vec![key], vec!["c.k"]), None).unwrap();
            let plan = rewrite(plan.build().unwrap()).unwrap();
            let text = plan.display_indent().to_string();
            assert_eq!(text.contains(&format!("{outer} Join")), stays, "{text}");
        }
    }
}
