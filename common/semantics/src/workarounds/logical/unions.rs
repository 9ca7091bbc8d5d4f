//! Gives the inputs of a union the union's column names.
//!
//! A union matches columns by position, but two rules read its inputs by the union's names: the one that removes empty
//! inputs (apache/datafusion#26557), and the one that moves a projection into the inputs of a nested union.
use std::sync::Arc;

use datafusion::{
    common::tree_node::Transformed,
    error::Result,
    logical_expr::{Expr, LogicalPlan, Projection, Union},
};

use super::{Apply, Rewritten};

pub(super) fn optimize_unions(node: LogicalPlan, optimize: Apply<'_>) -> Rewritten {
    optimize(node)?.transform_data(align_names)
}

pub(super) fn propagate_empty_relation(node: LogicalPlan, propagate: Apply<'_>) -> Rewritten {
    align_names(node)?.transform_data(propagate)
}

fn align_names(node: LogicalPlan) -> Rewritten {
    let LogicalPlan::Union(Union { inputs, schema }) = node else { return Ok(Transformed::no(node)) };
    let is_empty = |input: &LogicalPlan| matches!(input, LogicalPlan::EmptyRelation(empty) if !empty.produce_one_row);
    // A filter on `d` passes a remaining input's `t.d` unchanged, and then finds any column of that name.
    let (loses_input, mut changed) = (inputs.iter().any(|input| is_empty(input)), false);
    let mut align = |input: Arc<LogicalPlan>| {
        let names = || schema.fields().iter().map(|field| field.name());
        let is_aligned = match loses_input {
            true => input.schema().columns() == schema.columns(),
            false => input.schema().fields().iter().map(|field| field.name()).eq(names()),
        };
        if is_aligned || is_empty(&input) {
            return Ok(input);
        }
        changed = true;
        let columns = input.schema().columns().into_iter().zip(schema.iter());
        let renamed =
            columns.map(|(column, (table, field))| Expr::Column(column).alias_qualified(table.cloned(), field.name()));
        Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(renamed.collect(), input)?)))
    };
    let inputs = inputs.into_iter().map(&mut align).collect::<Result<_>>()?;
    Ok(Transformed::new_transformed(LogicalPlan::Union(Union { inputs, schema }), changed))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_remaining_input_is_read_by_name() {
        let query = "SELECT id a FROM t WHERE FALSE UNION ALL (SELECT id b FROM u ORDER BY b LIMIT 2) ORDER BY a";
        still_wrong_on_tables(query, &["1", "2"], Fails("No field named a.")).await;
    }
}
