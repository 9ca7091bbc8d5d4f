//! Makes calls with side effects one row at a time where a batch would make other calls, or make them in another order.
//!
//! For a batch, `AND` and `OR` compute their right side for all rows, a filter does not stop at its limit, and each
//! column is complete before the next begins.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::tree::Tree;
use ancho_exec::plan::{pace::PacedExec, pacing::pace};
use arrow::datatypes::DataType;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    error::Result,
    logical_expr::{Case, Expr, LogicalPlan, LogicalPlanBuilder, Operator, Projection, Values, cast, col, lit},
    physical_expr::{PhysicalExpr, ScalarFunctionExpr, conjunction, expressions::BinaryExpr, split_conjunction},
    physical_plan::{
        ExecutionPlan,
        execution_plan::replace_children_if_necessary,
        filter::{FilterExec, FilterExecBuilder},
        projection::ProjectionExec,
    },
};

use super::{KEEP, has_physical_call, is_effect};

type Plan = Arc<dyn ExecutionPlan>;

/// As [`pace`], with single rows for the nodes that need them.
pub(crate) fn pace_calls(plan: Plan) -> Result<Plan> {
    if !plan.exists(|node| Ok(needs_single_rows(node)))? {
        return pace(plan);
    }
    let paced = pace(plan.transform_up(calls_last).data()?)?;
    let single = paced.transform_up(|node| {
        if !needs_single_rows(&node) {
            return Ok(Transformed::no(node));
        }
        let single = |input: &Plan| Arc::new(PacedExec::single_rows(Arc::clone(input))) as Plan;
        let inputs = node.children().into_iter().map(single).collect();
        replace_children_if_necessary(node, inputs).map(Transformed::yes)
    });
    single.data()
}

fn needs_single_rows(node: &Plan) -> bool {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return !functions(filter.predicate()).is_empty();
    }
    let Some(projection) = node.downcast_ref::<ProjectionExec>() else { return false };
    let values = || projection.expr().iter().map(|item| &item.expr);
    values().flat_map(functions).collect::<BTreeSet<_>>().len() > 1
        || values().any(|value| has_physical_call(value) && may_skip_call(value))
}

/// The names of those with side effects.
fn functions(expr: &Arc<dyn PhysicalExpr>) -> Vec<&str> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>();
    let own = call.filter(|call| is_effect(call.fun()) && call.name() != KEEP.name).map(ScalarFunctionExpr::name);
    expr.children().into_iter().flat_map(functions).chain(own).collect()
}

fn may_skip_call(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let skips =
        |pair: &BinaryExpr| matches!(pair.op(), Operator::And | Operator::Or) && has_physical_call(pair.right());
    expr.downcast_ref::<BinaryExpr>().is_some_and(skips) || expr.children().into_iter().any(may_skip_call)
}

/// A filter makes its calls only for the rows that have passed its other conditions, and holds none back.
fn calls_last(node: Plan) -> Result<Transformed<Plan>> {
    let Some(filter) = node.downcast_ref::<FilterExec>().filter(|_| needs_single_rows(&node)) else {
        return Ok(Transformed::no(node));
    };
    let (calls, others): (Vec<_>, Vec<_>) =
        split_conjunction(filter.predicate()).into_iter().map(Arc::clone).partition(has_physical_call);
    let mut input = Arc::clone(filter.input());
    if !others.is_empty() {
        input = Arc::new(FilterExec::try_new(conjunction(others), input)?);
    }
    let last = FilterExecBuilder::from(filter).with_predicate(conjunction(calls)).with_input(input);
    Ok(Transformed::yes(Arc::new(last.with_batch_size(1).build()?)))
}

/// `VALUES` is computed column by column. If it calls different functions, it becomes a projection of row numbers.
pub(super) fn listed(list: &Values) -> Result<Option<LogicalPlan>> {
    let mut called = BTreeSet::new();
    for cell in list.values.iter().flatten() {
        cell.apply(|part| {
            if let Expr::ScalarFunction(call) = part
                && is_effect(&call.func)
            {
                called.insert(call.name());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    if list.values.len() < 2 || called.len() < 2 {
        return Ok(None);
    }
    let rows = || (0_i64..).zip(&list.values);
    let numbers = LogicalPlanBuilder::values(rows().map(|(number, _)| vec![lit(number)]).collect())?.build()?;
    let column = |at: usize, own: &DataType| {
        let cells = rows().map(|(number, row)| (Box::new(lit(number)), Box::new(cast(row[at].clone(), own.clone()))));
        Expr::Case(Case::new(Some(Box::new(col("column1"))), cells.collect(), None))
    };
    let columns = list.schema.iter().enumerate();
    let columns =
        columns.map(|(at, (table, field))| column(at, field.data_type()).alias_qualified(table.cloned(), field.name()));
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns.collect(), Arc::new(numbers))?)))
}
