//! Which queries have a change. A refusal is an `Unsupported` whose message is the reason for a full refresh.
use ancho_core::{
    error::Error,
    spec::settings::keeps_repeats,
    tree::{PlanTree, Tree},
};
use ancho_semantics::{asof, functions::marker::Marker, workarounds::correlated::has_subquery};
use arrow::{
    datatypes::{DataType, Schema},
    row::{RowConverter, SortField},
};
use datafusion::{
    common::{DFSchema, JoinType, tree_node::TreeNodeRecursion},
    error::Result,
    logical_expr::{Aggregate, Expr, ExprSchemable, Join, LogicalPlan, Volatility, Window, WindowFrameUnits},
};

use super::{
    inputs::table_of,
    rules::{keyed_input, outer_side, unaliased},
};

/// Deriving a change recurses, and repeats parts of the plan.
const MAX_DEPTH: usize = 128;
const MAX_NODES: usize = 1024;

/// Aggregates that do not depend on the order of their rows, besides exact sums.
const UNORDERED: [&str; 12] = [
    "approx_distinct",
    "bit_and",
    "bit_or",
    "bit_xor",
    "bool_and",
    "bool_or",
    "count",
    "max",
    "median",
    "min",
    "percentile_cont",
    "percentile_disc",
];
/// Those that depend on nothing but an order.
const ORDERED: [&str; 5] = ["array_agg", "first_value", "last_value", "nth_value", "string_agg"];
/// Window functions that give all peers one value.
const RANKS: [&str; 4] = ["cume_dist", "dense_rank", "percent_rank", "rank"];
/// Those that tell peers apart.
const NUMBERED: [&str; 4] = ["lag", "lead", "ntile", "row_number"];

fn refuse<T>(what: &str) -> Result<T> {
    Err(Error::unsupported(format!("the query {what}")).into())
}

/// Refuses what the optimizer would hide: it turns the time into a constant.
pub(super) fn check_bound(query: &LogicalPlan) -> Result<()> {
    let (mut nodes, mut open) = (0, vec![(query, 1)]);
    while let Some((node, depth)) = open.pop() {
        nodes += 1;
        if nodes > MAX_NODES || depth > MAX_DEPTH {
            return refuse(&format!("has over {MAX_NODES} operators, or over {MAX_DEPTH} levels of them"));
        }
        open.extend(node.inputs().into_iter().map(|input| (input, depth + 1)));
    }
    query.apply_plans(|node| node.apply_expressions(|value| value.apply(check_call))).map(drop)
}

/// Whether an expression has the same value for a row in every refresh.
#[must_use]
pub fn is_immutable(value: &Expr) -> bool {
    value.apply(check_call).is_ok()
}

fn check_call(value: &Expr) -> Result<TreeNodeRecursion> {
    let Expr::ScalarFunction(call) = value else { return Ok(TreeNodeRecursion::Continue) };
    match call.name() {
        asof::NEAREST => refuse("has an ASOF JOIN"),
        // These are volatile only to keep the optimizer away.
        name if name == "ancho_unnested" || Marker::ALL.iter().any(|marker| marker.name() == name) => {
            Ok(TreeNodeRecursion::Continue)
        }
        _ if call.func.signature().volatility == Volatility::Immutable => Ok(TreeNodeRecursion::Continue),
        name => refuse(&format!("calls {name}, whose result can change while the tables do not")),
    }
}

pub(super) fn check_columns(stored: &Schema) -> Result<()> {
    let is_comparable = |own: &DataType| RowConverter::supports_fields(&[SortField::new(own.clone())]);
    match stored.fields().iter().find(|field| !is_comparable(field.data_type())) {
        Some(field) => refuse(&format!("has the column {}, whose values cannot be compared", field.name())),
        None => Ok(()),
    }
}

/// Refuses a node without a rule, and one whose former rows cannot be computed again exactly.
pub(super) fn check_optimized(plan: &LogicalPlan) -> Result<()> {
    plan.apply(|node| check_node(node, plan).map(|()| TreeNodeRecursion::Continue)).map(drop)
}

fn check_node(node: &LogicalPlan, root: &LogicalPlan) -> Result<()> {
    if node.expressions().iter().any(has_subquery) {
        return refuse("has a subquery that is not a join, such as a scalar one without correlation");
    }
    let has_keys = keyed_input(node).is_some_and(|(_, keys)| !keys.is_empty());
    match node {
        LogicalPlan::Limit(_) => refuse("has LIMIT or OFFSET"),
        _ if node.fetch()?.is_some() => refuse("has LIMIT or OFFSET"),
        LogicalPlan::TableScan(scan) if table_of(scan).is_none() => {
            refuse(&format!("reads {} from outside the cluster's tables", scan.table_name))
        }
        LogicalPlan::RecursiveQuery(_) => refuse("is recursive"),
        LogicalPlan::Aggregate(groups) if groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) => {
            refuse("has ROLLUP, CUBE or GROUPING SETS")
        }
        LogicalPlan::Aggregate(groups) if groups.group_expr.is_empty() => refuse(
            "has an aggregate without GROUP BY. That must be its last step, and use only count, min, max, and sum and \
             avg of integers and decimals, without DISTINCT",
        ),
        LogicalPlan::Aggregate(_) if !has_keys => refuse("groups only by intervals, arrays or other nested values"),
        LogicalPlan::Aggregate(groups) => check_aggregates(groups, root),
        LogicalPlan::Window(_) if !has_keys => refuse("has a window function without a common PARTITION BY"),
        LogicalPlan::Window(window) => check_windows(window),
        LogicalPlan::TableScan(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Unnest(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Values(_)
        | LogicalPlan::EmptyRelation(_) => Ok(()),
        _ => refuse("has an operator whose change cannot be derived"),
    }
}

fn refuse_inner(name: &str) -> Result<()> {
    let remedy = match name {
        "sum" | "avg" => "cast its argument to DECIMAL, or ",
        _ if ORDERED.contains(&name) || NUMBERED.contains(&name) => "end its ORDER BY with a primary key, or ",
        _ => "",
    };
    refuse(&format!(
        "has {name} below its last step, where its result depends on the order of the rows; {remedy}compute it in a \
         materialized view of its own"
    ))
}

fn check_aggregates(groups: &Aggregate, root: &LogicalPlan) -> Result<()> {
    for (call, result) in groups.aggr_expr.iter().rev().zip(groups.schema.fields().iter().rev()) {
        let Expr::AggregateFunction(call) = unaliased(call) else { return refuse_inner("an aggregate") };
        let (name, params) = (call.func.name(), &call.params);
        let order = Vec::from_iter(params.order_by.iter().map(|key| key.expr.clone()));
        let is_sorted = || {
            params.args.iter().all(|value| order.contains(value) || !value.any_column_refs())
                || has_no_ties(&groups.input, &[groups.group_expr.clone(), order.clone()].concat())
                || (name == "array_agg" && is_only_value(result.name(), root))
        };
        if !(is_unordered(name, &params.args, groups.input.schema()) || (ORDERED.contains(&name) && is_sorted())) {
            return refuse_inner(name);
        }
    }
    Ok(())
}

/// Whether a list only carries the value of a scalar subquery, which fails if there are several.
fn is_only_value(list: &str, root: &LogicalPlan) -> bool {
    let is_list = |value: &Expr| matches!(value, Expr::Column(column) if column.name == list);
    let uses_otherwise = |node: &LogicalPlan| {
        let end = node.apply_expressions(|value| match node {
            LogicalPlan::Projection(_) if is_list(value) => Ok(TreeNodeRecursion::Continue),
            _ => value.apply(|part| match part {
                Expr::ScalarFunction(call) if call.name() == "only_value" => Ok(TreeNodeRecursion::Jump),
                _ if is_list(part) => Ok(TreeNodeRecursion::Stop),
                _ => Ok(TreeNodeRecursion::Continue),
            }),
        })?;
        // A union and an `unnest` take columns by position.
        let has_list = |input: &&LogicalPlan| input.schema().has_column_with_unqualified_name(list);
        let by_position =
            matches!(node, LogicalPlan::Union(_) | LogicalPlan::Unnest(_)) && node.inputs().iter().any(has_list);
        Ok(end == TreeNodeRecursion::Stop || by_position)
    };
    !root.schema().has_column_with_unqualified_name(list) && matches!(root.exists(uses_otherwise), Ok(false))
}

fn check_windows(window: &Window) -> Result<()> {
    for call in &window.window_expr {
        let Expr::WindowFunction(call) = unaliased(call) else { return refuse_inner("a window function") };
        let (name, params, frame) = (call.fun.name(), &call.params, &call.params.window_frame);
        let has_all_peers = frame.units != WindowFrameUnits::Rows
            || (frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded());
        let is_unordered = is_unordered(name, &params.args, window.input.schema());
        let order = params.partition_by.iter().chain(params.order_by.iter().map(|key| &key.expr));
        let is_sorted = (is_unordered || ORDERED.contains(&name) || NUMBERED.contains(&name))
            && has_no_ties(&window.input, &Vec::from_iter(order.cloned()));
        if !(RANKS.contains(&name) || (is_unordered && has_all_peers) || is_sorted) {
            return refuse_inner(name);
        }
    }
    Ok(())
}

fn is_unordered(name: &str, arguments: &[Expr], input: &DFSchema) -> bool {
    let is_float = |value: &Expr| !value.get_type(input).is_ok_and(|own| !own.is_floating());
    // Narrow integers are averaged as doubles, whose sums are exact below 2^53.
    let is_small = |value: &Expr| {
        matches!(unaliased(value), Expr::Cast(cast)
            if matches!(cast.expr.get_type(input), Ok(DataType::Int8 | DataType::Int16 | DataType::Int32)))
    };
    let is_exact = arguments.iter().all(|value| !is_float(value) || is_small(value));
    UNORDERED.contains(&name) || (matches!(name, "sum" | "avg") && is_exact)
}

/// Whether rows that agree in `keys` are the same row, or equal.
fn has_no_ties(rows: &LogicalPlan, keys: &[Expr]) -> bool {
    let known = positions(keys.iter(), rows.schema());
    (0..rows.schema().fields().len()).all(|at| known.contains(&at)) || is_unique(rows, &known)
}

/// The positions of those values that are columns of `schema`.
fn positions<'a>(values: impl Iterator<Item = &'a Expr>, schema: &DFSchema) -> Vec<usize> {
    values.filter_map(|value| schema.maybe_index_of_column(unaliased(value).try_as_col()?)).collect()
}

/// Whether no two rows agree in the columns at these positions.
fn is_unique(plan: &LogicalPlan, known: &[usize]) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => table_of(scan).is_some_and(|table| {
            let is_known = |name: &String| known.iter().any(|at| plan.schema().field(*at).name() == name);
            !table.primary_key.is_empty() && !keeps_repeats(&table.params) && table.primary_key.iter().all(is_known)
        }),
        LogicalPlan::Projection(own) => {
            is_unique(&own.input, &positions(known.iter().filter_map(|at| own.expr.get(*at)), own.input.schema()))
        }
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_) => {
            plan.inputs().first().is_some_and(|input| {
                let width = input.schema().fields().len();
                is_unique(input, &Vec::from_iter(known.iter().copied().filter(|at| *at < width)))
            })
        }
        LogicalPlan::Aggregate(groups) => (0..groups.group_expr.len()).all(|at| known.contains(&at)),
        LogicalPlan::Join(join) => is_unique_in_join(join, known),
        _ => false,
    }
}

fn is_unique_in_join(join: &Join, known: &[usize]) -> bool {
    let columns = Vec::from_iter(known.iter().map(|at| Expr::Column(join.schema.qualified_field(*at).into())));
    let inputs = [&join.left, &join.right];
    let is_known = |side: usize| is_unique(inputs[side], &positions(columns.iter(), inputs[side].schema()));
    let matches_one = |side: usize| {
        let keys = join.on.iter().map(|(left, right)| if side == 0 { left } else { right });
        is_unique(inputs[side], &positions(keys.chain(&columns), inputs[side].schema()))
    };
    match (join.join_type, outer_side(join.join_type)) {
        (JoinType::Inner, _) => (is_known(0) && matches_one(1)) || (is_known(1) && matches_one(0)),
        (JoinType::Left | JoinType::Right, Some(side)) => is_known(side) && matches_one(1 - side),
        (_, Some(side)) => is_known(side),
        (_, None) => false,
    }
}
