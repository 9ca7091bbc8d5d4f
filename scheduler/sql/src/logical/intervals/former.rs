//! Intervals in SQL that 0.3.0 stored. They go by length only in comparisons and `ORDER BY`, and in PostgreSQL's dialect also
//! in `min`, `max` and the orders and partitions of calls. The binder marks all others, so that they are not measured.
use std::{mem::take, sync::Arc};

use ancho_core::{
    dialect::SqlDialect,
    expressions::{self, compares},
    tree::PlanTree,
};
use ancho_semantics::exact::interval_length::{BY_FIELDS, by_fields, has_intervals};
use datafusion::{
    arrow::datatypes::DataType,
    common::{
        DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Aggregate, Distinct, Expr, GroupingSet, LogicalPlan, Projection},
};

use super::{has_range_offset, returns_intervals};

/// The type of a value, unless it is marked.
pub(super) fn type_of(value: &Expr, schema: &DFSchema) -> DataType {
    match value {
        Expr::Alias(alias) => type_of(&alias.expr, schema),
        Expr::ScalarFunction(call) if call.name() == BY_FIELDS => DataType::Null,
        other => expressions::type_of(other, schema),
    }
}

/// Marks the values that have intervals; if `only_nested`, those that have them in a list or struct.
fn mark<'v>(values: impl IntoIterator<Item = &'v mut Expr>, only_nested: bool, schema: &DFSchema) {
    for value in values {
        let own = type_of(value, schema);
        if has_intervals(&own) && (own.is_nested() || !only_nested) {
            *value = by_fields().call(vec![take(value)]);
        }
    }
}

/// Returns whether the value was marked.
pub(super) fn unmark(value: &mut Expr) -> bool {
    match value {
        Expr::ScalarFunction(call) if call.name() == BY_FIELDS => *value = call.args.swap_remove(0),
        _ => return false,
    }
    true
}

/// Marks the operands of a node that was just bound in a former dialect.
pub(crate) fn in_operands(expr: &mut Expr, dialect: SqlDialect, schema: &DFSchema) {
    let is_postgresql = dialect.is_postgresql();
    let is_measured = |function: &str| is_postgresql && matches!(function, "min" | "max");
    match expr {
        Expr::Alias(alias) => in_operands(&mut alias.expr, dialect, schema),
        Expr::BinaryExpr(pair) if compares(pair.op) => mark([&mut *pair.left, &mut *pair.right], true, schema),
        Expr::Between(range) => mark([&mut *range.expr, &mut *range.low, &mut *range.high], true, schema),
        Expr::InList(list) => mark(list.list.iter_mut().chain([&mut *list.expr]), true, schema),
        Expr::Case(case) => {
            let whens = case.when_then_expr.iter_mut().map(|(when, _)| &mut **when);
            mark(whens.chain(case.expr.as_deref_mut()), false, schema);
        }
        Expr::ScalarFunction(call) if call.name().starts_with("array_") || call.name() == "list_distinct" => {
            mark(&mut call.args, false, schema);
        }
        Expr::ScalarFunction(call) if matches!(call.name(), "greatest" | "least" | "nullif") => {
            mark(&mut call.args, true, schema);
        }
        // The arguments of `grouping` are marked with the keys, and a plain sum compares nothing.
        Expr::AggregateFunction(call) if call.func.name() != "grouping" => {
            let (name, params) = (call.func.name(), &mut call.params);
            let has_keys = !params.distinct && !call.func.supports_within_group_clause();
            if !has_keys || !matches!(name, "avg" | "count" | "sum") {
                mark(&mut params.args, is_measured(name), schema);
            }
            mark(params.order_by.iter_mut().map(|key| &mut key.expr), is_postgresql && has_keys, schema);
        }
        Expr::WindowFunction(call) => {
            let (is_measured, params) = (is_measured(call.fun.name()), &mut call.params);
            let has_offset = has_range_offset(&params.window_frame);
            mark(&mut params.args, is_measured, schema);
            mark(&mut params.partition_by, is_postgresql, schema);
            mark(params.order_by.iter_mut().map(|key| &mut key.expr), is_postgresql && !has_offset, schema);
        }
        _ => {}
    }
}

/// Marks the keys in a query that was just bound in a former dialect. The `views` that it reads have their own.
pub(crate) fn in_keys(plan: LogicalPlan, views: &[LogicalPlan]) -> Result<LogicalPlan> {
    plan.transform_plans_down(|mut node| {
        if views.contains(&node) {
            return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
        }
        match &mut node {
            LogicalPlan::Distinct(Distinct::All(rows)) if returns_intervals(rows) => {
                let keys = marked_columns(rows);
                node = LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(rows), keys, Vec::new())?);
            }
            LogicalPlan::Distinct(Distinct::On(rows)) => {
                let order = rows.sort_expr.iter_mut().flatten().map(|key| &mut key.expr);
                mark(rows.on_expr.iter_mut().chain(order), false, rows.input.schema());
            }
            LogicalPlan::Aggregate(groups) => {
                let tested = groups.aggr_expr.iter_mut().flat_map(tested_keys);
                groups.group_expr.iter_mut().chain(tested).for_each(|key| mark_group(key, groups.input.schema()));
            }
            LogicalPlan::RecursiveQuery(query) if query.is_distinct && returns_intervals(&query.static_term) => {
                let start = Arc::clone(&query.static_term);
                query.static_term =
                    Arc::new(LogicalPlan::Projection(Projection::try_new(marked_columns(&start), start)?));
            }
            LogicalPlan::Sort(sort) => mark(sort.expr.iter_mut().map(|key| &mut key.expr), true, sort.input.schema()),
            LogicalPlan::Join(join) => {
                mark(join.on.iter_mut().map(|(key, _)| key), false, join.left.schema());
                mark(join.on.iter_mut().map(|(_, key)| key), false, join.right.schema());
            }
            _ => {}
        }
        Ok(Transformed::yes(node))
    })
    .data()
}

fn marked_columns(rows: &LogicalPlan) -> Vec<Expr> {
    let mut keys = Vec::from_iter(rows.schema().columns().into_iter().map(Expr::Column));
    keys.iter_mut().for_each(|key| mark_group(key, rows.schema()));
    keys
}

/// Whether these rows have no intervals but marked ones.
pub(super) fn are_marked(rows: &LogicalPlan) -> bool {
    let LogicalPlan::Projection(rows) = rows else { return false };
    !rows.expr.iter().any(|value| has_intervals(&type_of(value, rows.input.schema())))
}

/// The arguments of `grouping`, which must equal the keys.
fn tested_keys(call: &mut Expr) -> &mut [Expr] {
    match call {
        Expr::Alias(alias) => tested_keys(&mut alias.expr),
        Expr::AggregateFunction(call) if call.func.name() == "grouping" => call.params.args.as_mut_slice(),
        _ => &mut [],
    }
}

/// The key keeps its name.
fn mark_group(key: &mut Expr, schema: &DFSchema) {
    match key {
        Expr::GroupingSet(GroupingSet::Rollup(keys) | GroupingSet::Cube(keys)) => {
            keys.iter_mut().for_each(|key| mark_group(key, schema));
        }
        Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => {
            sets.iter_mut().flatten().for_each(|key| mark_group(key, schema));
        }
        _ if has_intervals(&type_of(key, schema)) => {
            let (table, name) = key.qualified_name();
            *key = by_fields().call(vec![take(key).unalias()]).alias_qualified(table, name);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::storable::INTERVAL;
    use datafusion::{
        arrow::datatypes::{Field, Schema},
        logical_expr::col,
    };

    use super::*;

    #[test]
    fn intervals_in_a_dictionary_are_measured() {
        let field = Field::new_dictionary("v", DataType::Int32, INTERVAL, true);
        let schema = DFSchema::try_from(Schema::new(vec![field])).unwrap();
        let mut key = col("v");
        assert!(crate::logical::intervals::measure_keys([&mut key], &schema));
        assert!(type_of(&key, &schema).is_decimal());
    }
}
