//! The rule `ancho_first_row_per_group`: a window of which only `row_number() = 1` is wanted becomes the aggregate of
//! `DISTINCT ON`. That keeps one row for each group before the shuffle and after it, spills, and needs no sort.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::{functions::vectorized::first_row, workarounds::logical::unaliased};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    functions_aggregate::first_last::first_value_udaf,
    logical_expr::{
        Aggregate, Expr, Filter, LogicalPlan, Projection, Window,
        expr::AggregateFunction,
        lit,
        utils::{conjunction, split_conjunction},
    },
};

use super::cost::size::largest_input;
use crate::statistics::{LARGE_WINDOW_ROWS, upper_bound};

/// Its name in `disable_rules`.
pub(super) const NAME: &str = "ancho_first_row_per_group";

/// The plan with the same output columns. Its float keys must be canonical already.
pub(super) fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_up(|node| {
        let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
        let rewritten = without_window(filter)?;
        Ok(rewritten.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

fn without_window(filter: &Filter) -> Result<Option<LogicalPlan>> {
    let conditions = split_conjunction(&filter.predicate);
    for first in &conditions {
        if let Some((column, 1)) = upper_bound(first)
            && let Some(number) = filter.input.schema().maybe_index_of_column(column)
            && let Some(input) = only_first(&filter.input, number)?
        {
            let others = conditions.iter().copied().filter(|other| other != first).cloned();
            return Ok(Some(match conjunction(others) {
                Some(predicate) => LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(input))?),
                None => input,
            }));
        }
    }
    Ok(None)
}

/// The rows of the plan that have 1 in this column; `None` unless it is a row number that an aggregate can replace.
fn only_first(plan: &LogicalPlan, column: usize) -> Result<Option<LogicalPlan>> {
    Ok(match plan {
        LogicalPlan::Window(window) if column + 1 == window.schema.fields().len() => grouped(window)?,
        LogicalPlan::SubqueryAlias(alias) => only_first(&alias.input, column)?.map(|input| {
            let mut alias = alias.clone();
            alias.input = Arc::new(input);
            LogicalPlan::SubqueryAlias(alias)
        }),
        LogicalPlan::Projection(projection) => {
            let source = projection.expr.get(column).and_then(|expr| unaliased(expr).try_as_col());
            let source = source.and_then(|source| projection.input.schema().maybe_index_of_column(source));
            let Some(source) = source else { return Ok(None) };
            only_first(&projection.input, source)?.map(|input| {
                let mut projection = projection.clone();
                projection.input = Arc::new(input);
                LogicalPlan::Projection(projection)
            })
        }
        _ => None,
    })
}

/// The first row of each partition, in the window's columns.
fn grouped(window: &Window) -> Result<Option<LogicalPlan>> {
    let [expr] = window.window_expr.as_slice() else { return Ok(None) };
    let Expr::WindowFunction(call) = unaliased(expr) else { return Ok(None) };
    let (keys, order) = (&call.params.partition_by, &call.params.order_by);
    // Without keys, an aggregate makes a row of no rows.
    let applies = call.fun.name() == "row_number"
        && !keys.is_empty()
        && !expr.is_volatile()
        && largest_input(&window.input).is_some_and(|rows| rows >= LARGE_WINDOW_ROWS);
    if !applies {
        return Ok(None);
    }
    let calls = window.input.schema().columns().into_iter().enumerate().map(|(index, column)| {
        let value = vec![Expr::Column(column)];
        let call = AggregateFunction::new_udf(first_value_udaf(), value, false, None, order.clone(), None);
        Expr::AggregateFunction(call).alias(format!("__ancho_first_{index}"))
    });
    // Different keys may have the same name.
    let Ok(aggregate) = Aggregate::try_new(Arc::clone(&window.input), keys.clone(), calls.collect()) else {
        return Ok(None);
    };
    // Only one call for all columns surely takes them from the same row.
    let Some(rows) = first_row(&aggregate)? else { return Ok(None) };
    let one = ScalarValue::new_one(window.schema.field(window.schema.fields().len() - 1).data_type())?;
    let values = rows.schema().columns().into_iter().skip(keys.len()).map(Expr::Column).chain([lit(one)]);
    let named = values
        .zip(window.schema.iter())
        .map(|(value, (table, field))| value.alias_qualified(table.cloned(), field.name()));
    let projection = Projection::try_new_with_schema(named.collect(), Arc::new(rows), Arc::clone(&window.schema))?;
    Ok(Some(LogicalPlan::Projection(projection)))
}
