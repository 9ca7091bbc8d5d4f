//! Sets the items of long `IN` lists aside while rules run, each of which would visit every item.
//!
//! A variable takes their place. So the condition is still an `IN` list, which rules move and order as they would the whole.
use std::sync::Arc;

use ancho_core::tree::{PlanTree, Tree};
use ancho_semantics::{functions::uuids, workarounds::logical::unaliased};
use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::{
        Column, JoinType, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Expr, LogicalPlan, Operator, expr::InList, lit, utils::split_conjunction},
    logical_expr_common::casts::try_cast_literal_to_type,
};

use crate::{catalog::table::scanned_table, uuid_values::as_uuid};

/// A shorter list is left as it is.
const MIN_ITEMS: usize = 64;
/// So many items stay: DataFusion has other rules for a list of fewer.
const KEPT_ITEMS: usize = 8;
/// The first part of a variable's name. The second is the number of its list.
const VARIABLE: &str = "ancho_items";

/// What `rules` make of the plan.
pub(crate) fn set_aside(
    plan: LogicalPlan,
    rules: impl FnOnce(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let is_long = |conjunct: &Expr| matches!(conjunct, Expr::InList(list) if list.list.len() >= MIN_ITEMS);
    if !qualifies(&plan, is_long)? {
        return rules(plan);
    }
    let mut lists: Vec<Vec<Expr>> = Vec::new();
    let shortened = plan.transform_up(|node| {
        let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
        let input = Arc::clone(&filter.input);
        node.map_exprs(|predicate| predicate.transform_down(|part| Ok(shorten(part, &input, &mut lists))))
    });
    let rewritten = rules(shortened.data()?)?;
    if lists.is_empty() {
        return Ok(rewritten);
    }
    let restored = |expr: Expr| expr.transform_up(|part| Ok(restore(part, &lists)));
    rewritten.transform_up(|node| node.map_exprs(restored)).data()
}

/// Whether simplifying the plan may give it a list to set aside, as it does for `= ANY(array)`.
pub(super) fn has_long_array(plan: &LogicalPlan) -> Result<bool> {
    let is_long = |part: &Expr| {
        Ok(match part {
            Expr::Literal(ScalarValue::List(list), _) => list.value_length(0) as usize >= MIN_ITEMS,
            Expr::ScalarFunction(call) => call.name() == "make_array" && call.args.len() >= MIN_ITEMS,
            _ => false,
        })
    };
    qualifies(plan, |conjunct| matches!(conjunct, Expr::ScalarFunction(_)) && conjunct.exists(is_long).unwrap_or(false))
}

/// Whether a filter has such a conjunct, and no rule needs the items of a list. A source needs them to take a filter over.
/// Rules evaluate a filter before they copy it across an outer or semi join, and weigh it before they copy it into a union.
fn qualifies(plan: &LogicalPlan, is_wanted: impl Fn(&Expr) -> bool) -> Result<bool> {
    let mut is_found = false;
    let walk = plan.apply_plans(|node| {
        let needs_items = match node {
            LogicalPlan::Filter(filter) => {
                is_found = is_found || split_conjunction(&filter.predicate).into_iter().any(&is_wanted);
                false
            }
            LogicalPlan::TableScan(scan) => scanned_table(scan).is_none(),
            LogicalPlan::Join(join) => join.join_type != JoinType::Inner,
            other => matches!(other, LogicalPlan::Subquery(_) | LogicalPlan::Union(_)),
        };
        Ok(if needs_items { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(is_found && walk != TreeNodeRecursion::Stop)
}

/// Shortens a conjunct of a filter over `input`. Below any other operator, a list may be merged with another or compiled.
fn shorten(mut part: Expr, input: &LogicalPlan, lists: &mut Vec<Vec<Expr>>) -> Transformed<Expr> {
    if matches!(&part, Expr::BinaryExpr(both) if both.op == Operator::And) {
        return Transformed::no(part);
    }
    let before = lists.len();
    if let Expr::InList(list) = &mut part
        && let Some((data_type, mut items)) = typed_items(list, input)
    {
        lists.push(items.split_off(KEPT_ITEMS));
        let name = vec![VARIABLE.to_owned(), before.to_string()];
        items.push(Expr::ScalarVariable(Arc::new(Field::new(VARIABLE, data_type, true)), name));
        list.list = items;
    }
    Transformed::new(part, lists.len() > before, TreeNodeRecursion::Jump)
}

/// The type of a long list's column, and the items as literals of that type, which leaves the rules nothing to do to them.
fn typed_items(list: &InList, input: &LogicalPlan) -> Option<(DataType, Vec<Expr>)> {
    let column = list.expr.try_as_col().filter(|_| list.list.len() >= MIN_ITEMS)?;
    let data_type = stored_type(column, input).filter(|own| own.is_integer() || own.is_string())?;
    let items = list.list.iter().map(|item| typed(item, data_type).map(lit)).collect::<Option<Vec<Expr>>>()?;
    Some((data_type.clone(), items))
}

/// The type of a column that comes from a scan unchanged. Coercion may still change that of another.
fn stored_type<'a>(column: &Column, plan: &'a LogicalPlan) -> Option<&'a DataType> {
    let index = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::TableScan(_) => Some(plan.schema().field(index).data_type()),
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) => {
            plan.inputs().into_iter().find_map(|input| stored_type(column, input))
        }
        LogicalPlan::SubqueryAlias(alias) => {
            stored_type(&Column::from(alias.input.schema().qualified_field(index)), &alias.input)
        }
        LogicalPlan::Projection(projection) => {
            stored_type(unaliased(projection.expr.get(index)?).try_as_col()?, &projection.input)
        }
        _ => None,
    }
}

/// The value of an item, if it is exactly one of this type.
fn typed(item: &Expr, to: &DataType) -> Option<ScalarValue> {
    let convert = |value: &ScalarValue| {
        let from = value.data_type();
        let is_alike = (from.is_integer() && to.is_integer()) || (from.is_string() && to.is_string());
        if is_alike { try_cast_literal_to_type(value, to) } else { None }
    };
    match item {
        Expr::Literal(ScalarValue::Null, _) => ScalarValue::try_from(to).ok(),
        Expr::Literal(value, _) => convert(value),
        Expr::ScalarFunction(call) if call.name() == uuids::CAST => {
            convert(&as_uuid(call.args.first()?.as_literal()?)?)
        }
        _ => None,
    }
}

fn restore(mut part: Expr, lists: &[Vec<Expr>]) -> Transformed<Expr> {
    let Expr::InList(list) = &mut part else { return Transformed::no(part) };
    let aside = |item: &Expr| match item {
        Expr::ScalarVariable(field, name) if field.name() == VARIABLE => lists.get(name.last()?.parse::<usize>().ok()?),
        _ => None,
    };
    let is_shortened = list.list.iter().any(|item| aside(item).is_some());
    if is_shortened {
        for item in std::mem::take(&mut list.list) {
            match aside(&item) {
                Some(items) => list.list.extend_from_slice(items),
                None => list.list.push(item),
            }
        }
    }
    Transformed::new_transformed(part, is_shortened)
}
