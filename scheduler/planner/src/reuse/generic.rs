//! Finds out whether one optimized plan serves all values of a query's parameters.
//!
//! The logical optimizer sees placeholders, so its plan is right for any value. It is used if the values could not have made
//! it better: each ends up in a comparison such as `column < $1`, or is the pattern of a `LIKE`.
//!
//! Uncorrelated scalar subqueries run first, and the rest may be optimized for their values. So each part of such a query is
//! judged on its own, whenever it is optimized.
use ancho_core::{
    sql_text::is_search_pattern,
    table_options::aggregates::MAINTAINED_AGGREGATES,
    text_types::TextType,
    tree::{PlanTree, Tree},
};
use ancho_exec::plan::parameters::operand;
use arrow::{
    array::{Array, RecordBatch},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{
    common::{DFSchema, JoinType, ScalarValue, tree_node::TreeNodeRecursion},
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, Operator},
};

use super::{
    bind::any_node,
    constants::{self, Constant},
    pages::{Page, Paging},
};
use crate::{
    catalog::table::scanned_table,
    lookup::parameters::{are_compared_in, compared_by, is_comparison, is_simple, position, without_lists},
    optimizer::{
        cost::infallible::is_infallible, leakproof::is_short_pattern, rules::logical::analyze, shared::repeats,
    },
    subqueries,
};

/// A list of parameters becomes a chain of `OR`, which is slower than a long list.
const MAX_LIST: usize = 8;

/// A plan before optimization, in the form in which it is optimized without its values.
#[derive(Debug)]
pub(super) struct Generic {
    /// With the rows of all pages.
    pub(super) plan: LogicalPlan,
    /// Of the parameters that a run is given.
    pub(super) types: SchemaRef,
    /// What its further parameters stand for.
    constants: Vec<Constant>,
    /// The positions of the parameters that are `LIKE` patterns.
    patterns: Vec<usize>,
    paging: Option<Paging>,
}

impl Generic {
    /// With its optimized plan, unless that depends on scalar subqueries or a page. `None` if the plan must be optimized for
    /// its values.
    pub(super) fn of(
        plan: &LogicalPlan,
        given: &SchemaRef,
        session: &SessionState,
        may_fail: bool,
    ) -> Option<(Self, Option<LogicalPlan>)> {
        let (paging, whole) = Paging::of(plan, given).unzip();
        let plan = whole.as_ref().unwrap_or(plan);
        let given = paging.as_ref().map_or_else(|| given.clone(), |paging| paging.typed(given));
        let (lifted, types, constants) = constants::lift(plan.clone(), &given)?;
        let qualifies = types.fields().iter().all(|field| is_plain(field.data_type()))
            && are_compared_in(&lifted, &types, is_supported, compared_or_matched)
            && !any_node(plan, has_long_list)
            && repeats::next(plan, &[]).is_none();
        if !qualifies {
            return None;
        }
        let patterns = patterns(plan, &given)?;
        let plan = without_lists(lifted).ok()?;
        let is_whole = subqueries::find(&plan).ok()?.is_empty();
        let optimized = if is_whole { Some(session.optimize(&plan).ok()?) } else { None };
        let is_generic = match &optimized {
            Some(optimized) => serves_all_values(optimized, &types, may_fail),
            // Values are made to fit their columns' types, which coercion can still change, as in a union.
            None => are_compared_in(&analyze(plan.clone(), session).ok()?, &types, |_| true, compared_after_coercion),
        };
        let optimized = optimized.filter(|_| paging.is_none());
        is_generic.then_some((Self { plan, types: given, constants, patterns, paging }, optimized))
    }

    /// Whether the row has one value of the right type for each parameter, and no NULL.
    pub(super) fn takes_types(&self, row: &RecordBatch) -> bool {
        let is_count = |at: usize| self.paging.as_ref().is_some_and(|paging| paging.has(at));
        row.num_columns() == self.types.fields().len()
            && row.columns().iter().zip(self.types.fields()).enumerate().all(|(at, (value, field))| {
                let fits = value.data_type() == field.data_type() || (is_count(at) && value.data_type().is_integer());
                fits && value.len() == 1 && value.null_count() == 0
            })
    }

    /// The page of a run with the `given` values. `None` if it does not serve that run.
    pub(super) fn page(&self, given: &[ScalarValue]) -> Option<Page> {
        self.paging.as_ref().map_or(Some(Page::default()), |paging| paging.page(given))
    }

    /// Whether all patterns among these values search. One such as `'abc'` is an equality, which may prune or use an index.
    /// A long one could fail, and so must not pass the barrier of a row policy.
    pub(super) fn takes_patterns(&self, row: &RecordBatch) -> bool {
        self.patterns.iter().all(|at| {
            let value = row.columns().get(*at).and_then(|column| ScalarValue::try_from_array(column, 0).ok());
            value
                .filter(is_short_pattern)
                .is_some_and(|value| value.try_as_str().flatten().is_some_and(is_search_pattern))
        })
    }

    /// The values of all its parameters in a run with the `given` ones. `None` if it does not serve that run.
    pub(super) fn values(&self, given: &[ScalarValue], session: &SessionState) -> Option<Vec<ScalarValue>> {
        if given.len() != self.types.fields().len() {
            return None;
        }
        let mut values = given.to_vec();
        if !self.constants.is_empty() {
            values.extend(constants::evaluate(&self.constants, given, session)?);
        }
        Some(values)
    }
}

/// The optimizer orders comparisons with literals otherwise than those with placeholders. So unless the filters that have
/// one `may_fail`, no row may make them raise an error.
fn serves_all_values(optimized: &LogicalPlan, types: &Schema, may_fail: bool) -> bool {
    let needs_values = |node: &LogicalPlan| match node {
        // Its filters are copies of those above it.
        LogicalPlan::TableScan(_) => false,
        // It has not become a join.
        LogicalPlan::Subquery(_) => true,
        LogicalPlan::Filter(filter) if has_placeholder(&filter.predicate) => {
            let columns = filter.input.schema();
            !(is_final(&filter.predicate, columns, types) && (may_fail || is_infallible(&filter.predicate, columns)))
        }
        other => is_open(other),
    };
    !any_node(optimized, needs_values) && !compares_outer_key(optimized)
}

/// Whether the optimized plan of a scalar subquery, or of the query around one, serves all parameters of these types.
pub(super) fn is_generic_part(optimized: &LogicalPlan, parameters: &[ScalarValue]) -> bool {
    let fields: Vec<Field> = parameters.iter().map(|value| Field::new("", value.data_type(), true)).collect();
    serves_all_values(optimized, &Schema::new(fields), false)
}

/// Whether the node's own expressions have a placeholder.
pub(super) fn is_open(node: &LogicalPlan) -> bool {
    node.expressions().iter().any(has_placeholder)
}

pub(super) fn is_plain(data_type: &DataType) -> bool {
    use DataType::{Date32, Decimal128, Float32, Float64, Timestamp};
    data_type.is_integer()
        || data_type.is_string()
        || matches!(data_type, Date32 | Decimal128(..) | Float32 | Float64 | Timestamp(..))
}

fn is_supported(node: &LogicalPlan) -> bool {
    use LogicalPlan::{Distinct, Join, Subquery, Union, Window};
    is_simple(node) || matches!(node, Join(_) | Distinct(_) | Subquery(_) | Union(_) | Window(_))
}

fn compared_or_matched(expr: &Expr, columns: &DFSchema, types: &Schema) -> usize {
    match expr {
        Expr::Like(_) => usize::from(is_compared(expr, columns, types)),
        other => compared_by(other, columns, types),
    }
}

fn compared_after_coercion(expr: &Expr, columns: &DFSchema, types: &Schema) -> usize {
    let count =
        |column: &Expr, value: &Expr| usize::from(is_compared(&column.clone().eq(value.clone()), columns, types));
    match expr {
        Expr::BinaryExpr(both) if is_comparison(both.op) => {
            count(&both.left, &both.right) + count(&both.right, &both.left)
        }
        Expr::Between(range) => count(&range.expr, &range.low) + count(&range.expr, &range.high),
        other => usize::from(is_compared(other, columns, types)),
    }
}

fn patterns(plan: &LogicalPlan, types: &Schema) -> Option<Vec<usize>> {
    let mut positions = Vec::new();
    let walk = plan.apply_plans(|node| {
        node.apply_expressions(|root| {
            root.apply(|expr| {
                if let Expr::Like(like) = expr
                    && let Expr::Placeholder(parameter) = like.pattern.as_ref()
                {
                    positions.extend(position(parameter, types));
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    walk.is_ok().then_some(positions)
}

fn has_placeholder(expr: &Expr) -> bool {
    !matches!(expr.exists(|part| Ok(matches!(part, Expr::Placeholder(_)))), Ok(false))
}

fn has_long_list(node: &LogicalPlan) -> bool {
    let is_long =
        |part: &Expr| matches!(part, Expr::InList(list) if list.list.len() > MAX_LIST) && has_placeholder(part);
    node.expressions().iter().any(|expr| !matches!(expr.exists(|part| Ok(is_long(part))), Ok(false)))
}

/// Whether each placeholder is compared with a column of its type, with only `AND` and `OR` above that.
fn is_final(predicate: &Expr, columns: &DFSchema, types: &Schema) -> bool {
    let mut open = vec![predicate];
    while let Some(expr) = open.pop() {
        match expr {
            Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
                open.extend([both.left.as_ref(), both.right.as_ref()]);
            }
            other if has_placeholder(other) && !is_compared(other, columns, types) => return false,
            _ => {}
        }
    }
    true
}

fn is_compared(expr: &Expr, columns: &DFSchema, types: &Schema) -> bool {
    let operands = match expr {
        Expr::BinaryExpr(both) if is_comparison(both.op) => (operand(&both.left), operand(&both.right)),
        Expr::Like(like) if like.escape_char.is_none() => (without_case(&like.expr), like.pattern.as_ref()),
        _ => return false,
    };
    let (Expr::Column(column), Expr::Placeholder(parameter)) = operands else { return false };
    let (Some(column), Some(parameter)) = (columns.maybe_index_of_column(column), position(parameter, types)) else {
        return false;
    };
    let column = columns.field(column);
    column.data_type() == types.field(parameter).data_type() && TextType::of(column).is_none()
}

/// The argument of `lower` or `upper`, or else the expression itself.
fn without_case(expr: &Expr) -> &Expr {
    match expr {
        Expr::ScalarFunction(call) if matches!(call.name(), "lower" | "upper") => call.args.first().unwrap_or(expr),
        other => other,
    }
}

/// Whether a parameter may restrict the key of an outer, semi or anti join. Only a literal also reaches the other input.
fn compares_outer_key(optimized: &LogicalPlan) -> bool {
    let (mut keys, mut compared) = (Vec::new(), Vec::new());
    let names = |expr: &Expr| expr.column_refs().into_iter().map(|column| column.name.clone()).collect::<Vec<_>>();
    let walk = optimized.apply_plans(|node| {
        match node {
            LogicalPlan::Join(join) if join.join_type != JoinType::Inner => {
                keys.extend(join.on.iter().flat_map(|(left, right)| [left, right]).flat_map(names));
            }
            LogicalPlan::TableScan(scan) => {
                compared.extend(scan.filters.iter().filter(|filter| has_placeholder(filter)).flat_map(names));
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    });
    walk.is_err() || keys.iter().any(|key| compared.contains(key))
}

/// Whether an optimized plan has placeholders, and all of them filter stored tables. Then the later phases need no values
/// either, unless a maintained aggregate may have that filter.
pub(super) fn only_filters_scans(optimized: &LogicalPlan) -> bool {
    let is_plain_scan = |node: &LogicalPlan| {
        let LogicalPlan::TableScan(scan) = node else { return false };
        scanned_table(scan).is_some_and(|table| !table.params.contains_key(MAINTAINED_AGGREGATES))
    };
    let filters_scan = |node: &LogicalPlan| match node {
        LogicalPlan::Filter(filter) => is_plain_scan(&filter.input),
        other => is_plain_scan(other),
    };
    any_node(optimized, is_open) && !any_node(optimized, |node| !filters_scan(node) && is_open(node))
}
