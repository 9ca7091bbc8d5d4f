//! Groups an input of a join before the join, where that leaves far fewer rows (eager aggregation).
//!
//! The input is grouped by all its columns that the join and the group keys read. The original aggregate stays and
//! combines the partial results, so no key needs to be unique: the join repeats a partial result as often as it would
//! have repeated the rows behind it.
use std::sync::Arc;

use ancho_common::{exact::sum::checked_sum, workarounds::logical::unaliased};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::{
    common::{Column, DFSchema, JoinType},
    error::Result,
    logical_expr::{Aggregate, AggregateUDF, Expr, ExprSchemable, Join, LogicalPlan, Projection, cast, lit, when},
};

use super::{
    expressions::{has_plain_equality, is_deterministic, is_safe_value},
    lineage::{Place, has_plain_groups, names_clash},
    rewrite_candidates,
};
use crate::{optimizer::cost::Rule, statistics::Estimator};

/// How many rows a group must have on average.
const MIN_ROWS_PER_GROUP: f64 = 4.0;
/// The same if the other input adds several strings to the group keys, which are copied and hashed for each joined row.
const MIN_ROWS_PER_WIDE_GROUP: f64 = 2.0;
/// The least rows of the join for each row of the input. A more selective join should come first.
const MIN_JOINED_SHARE: f64 = 0.5;
/// The sum of this many 32-bit integers fits 64 bits, with a wide margin for the estimate.
const MAX_INPUT_ROWS: f64 = 2e9;

const PARTIAL: &str = "__ancho_partial";
const TOTAL: &str = "__ancho_total";

/// The rule. It runs after joins are ordered.
#[derive(Debug)]
pub(crate) struct AggregateBelowJoins;

impl Rule for AggregateBelowJoins {
    fn name(&self) -> &'static str {
        "ancho_aggregate_below_joins"
    }

    fn rewrite(&self, plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
        rewrite_candidates(plan, |node| aggregate_of_join(node).is_some(), |node| split(node, estimator))
    }
}

/// How the partial results of an aggregate function are combined.
#[derive(Debug)]
enum Combine {
    /// `count(x)`: their sum.
    CountValues,
    /// `count(*)`: their sum, in which a row that an outer join did not match counts 1.
    CountRows,
    /// `sum`, `min` and `max`: the same function.
    Again(Arc<AggregateUDF>),
}

impl Combine {
    /// For a call that reads only `input`, and cannot fail there on rows that the join would have removed.
    fn of(call: &Expr, input: &DFSchema) -> Option<Self> {
        let Expr::AggregateFunction(call) = unaliased(call) else { return None };
        let params = &call.params;
        let [argument] = params.args.as_slice() else { return None };
        if params.distinct || params.filter.is_some() || !params.order_by.is_empty() {
            return None;
        }
        if call.func.name() == "count" && matches!(argument, Expr::Literal(value, _) if !value.is_null()) {
            return Some(Self::CountRows);
        }
        // With a column, the argument is NULL in the rows that an outer join did not match.
        let columns = argument.column_refs();
        if columns.is_empty()
            || !columns.iter().all(|column| input.has_column(column))
            || !is_safe_value(argument, input)
        {
            return None;
        }
        match call.func.name() {
            "count" => Some(Self::CountValues),
            "min" | "max" if has_plain_equality(&argument.get_type(input).ok()?) => {
                Some(Self::Again(Arc::clone(&call.func)))
            }
            "sum" if sum_has_room(argument, input) => Some(Self::Again(Arc::clone(&call.func))),
            _ => None,
        }
    }

    fn total(&self, partial: Expr) -> Result<Expr> {
        Ok(match self {
            Self::CountValues => checked_sum().call(vec![partial]),
            Self::CountRows => checked_sum().call(vec![or_else(partial, 1)?]),
            Self::Again(function) => function.call(vec![partial]),
        })
    }

    /// The original value from the total: a count is never NULL, and a sum of sums of decimals has more digits.
    fn result(&self, total: Expr, total_type: &DataType, wanted: &DataType) -> Result<Expr> {
        match self {
            Self::CountValues | Self::CountRows => or_else(total, 0),
            Self::Again(_) if total_type == wanted => Ok(total),
            Self::Again(_) => Ok(cast(total, wanted.clone())),
        }
    }
}

/// Whether no partial sum can overflow. With `BIGINT` or wide decimals one could, though the total fits.
fn sum_has_room(argument: &Expr, input: &DFSchema) -> bool {
    match (argument.get_type(input), argument) {
        (Ok(DataType::Decimal128(precision, _)), _) => precision + 10 < DECIMAL128_MAX_PRECISION,
        (Ok(DataType::Int64), Expr::Cast(widened)) => {
            matches!(widened.expr.get_type(input), Ok(DataType::Int8 | DataType::Int16 | DataType::Int32))
        }
        _ => false,
    }
}

/// `coalesce`, in the form that the optimizer gives it: the function itself cannot be executed.
fn or_else(value: Expr, default: i64) -> Result<Expr> {
    when(value.clone().is_not_null(), value).otherwise(lit(default))
}

/// An aggregate and the equijoin that it reads, with at most projections of plain columns between them.
fn aggregate_of_join(node: &LogicalPlan) -> Option<(&Aggregate, &Join)> {
    let LogicalPlan::Aggregate(aggregate) = node else { return None };
    let mut input = aggregate.input.as_ref();
    while let LogicalPlan::Projection(projection) = input
        && projection.expr.iter().all(|expr| matches!(expr, Expr::Column(_)))
    {
        input = projection.input.as_ref();
    }
    let LogicalPlan::Join(join) = input else { return None };
    let fits = matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right)
        && !join.on.is_empty()
        && has_plain_groups(aggregate)
        && is_deterministic(node)
        && is_deterministic(input);
    fits.then_some((aggregate, join))
}

fn split(node: &LogicalPlan, estimator: &Estimator) -> Result<Option<LogicalPlan>> {
    let Some((aggregate, join)) = aggregate_of_join(node) else { return Ok(None) };
    if names_clash(join.left.schema(), join.right.schema()) || has_generated_names(&join.schema) {
        return Ok(None);
    }
    let joined_rows = estimator.rows(&aggregate.input);
    let mut best: Option<(f64, [Arc<LogicalPlan>; 2], Vec<Combine>)> = None;
    for (side, input) in [&join.left, &join.right].into_iter().enumerate() {
        let combines = aggregate.aggr_expr.iter().map(|call| Combine::of(call, input.schema()));
        let Some(combines) = combines.collect::<Option<Vec<_>>>() else { continue };
        let Some(keys) = partial_keys(aggregate, join, input) else { continue };
        let calls = aggregate.aggr_expr.iter().enumerate();
        let calls = calls.map(|(index, call)| unaliased(call).clone().alias(format!("{PARTIAL}_{index}"))).collect();
        let partial = LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(input), keys, calls)?);
        let (rows, groups) = (estimator.rows(input), estimator.rows(&partial));
        let is_wide = has_wide_keys_beside(aggregate, input.schema());
        if pays(rows, groups, joined_rows, is_wide) && best.as_ref().is_none_or(|(saved, ..)| rows - groups > *saved) {
            let mut inputs = [Arc::clone(&join.left), Arc::clone(&join.right)];
            inputs[side] = Arc::new(partial);
            best = Some((rows - groups, inputs, combines));
        }
    }
    let Some((_, [left, right], combines)) = best else { return Ok(None) };
    let (on, filter) = (join.on.clone(), join.filter.clone());
    let join = Join::try_new(left, right, on, filter, join.join_type, join.join_constraint, join.null_equality, false)?;
    combined(aggregate, LogicalPlan::Join(join), &combines).map(Some)
}

fn pays(rows: f64, groups: f64, joined_rows: f64, is_wide: bool) -> bool {
    let least = if is_wide { MIN_ROWS_PER_WIDE_GROUP } else { MIN_ROWS_PER_GROUP };
    groups * least <= rows && joined_rows >= rows * MIN_JOINED_SHARE && rows <= MAX_INPUT_ROWS
}

/// Whether two or more group keys are strings that do not come from `input`.
fn has_wide_keys_beside(aggregate: &Aggregate, input: &DFSchema) -> bool {
    let is_wide = |key: &&Expr| {
        key.try_as_col().is_some_and(|column| !input.has_column(column))
            && matches!(key.get_type(aggregate.input.schema()), Ok(DataType::Utf8 | DataType::Utf8View))
    };
    aggregate.group_expr.iter().filter(is_wide).count() >= 2
}

fn has_generated_names(schema: &DFSchema) -> bool {
    schema.fields().iter().any(|field| field.name().starts_with(PARTIAL) || field.name().starts_with(TOTAL))
}

/// The columns of one input that are read above the partial aggregate, if grouping keeps their values.
fn partial_keys(aggregate: &Aggregate, join: &Join, input: &LogicalPlan) -> Option<Vec<Expr>> {
    let schema = input.schema();
    let keys = join.on.iter().flat_map(|(left, right)| [left, right]);
    let read = keys.chain(&join.filter).chain(&aggregate.group_expr).flat_map(Expr::column_refs);
    let mut columns: Vec<usize> = read.filter_map(|column| schema.maybe_index_of_column(column)).collect();
    columns.sort_unstable();
    columns.dedup();
    if columns.is_empty() || !columns.iter().all(|index| has_plain_equality(schema.field(*index).data_type())) {
        return None;
    }
    Some(Place::new(input, columns).names()?.into_iter().map(Expr::Column).collect())
}

/// The output of `original`, from a join that has its partial results.
fn combined(original: &Aggregate, join: LogicalPlan, combines: &[Combine]) -> Result<LogicalPlan> {
    let mut totals = Vec::new();
    for (index, combine) in combines.iter().enumerate() {
        let partial = Expr::Column(Column::from_name(format!("{PARTIAL}_{index}")));
        totals.push(combine.total(partial)?.alias(format!("{TOTAL}_{index}")));
    }
    let aggregate = Aggregate::try_new(Arc::new(join), original.group_expr.clone(), totals)?;
    let keys = original.group_expr.len();
    let mut outputs: Vec<Expr> = aggregate.schema.columns().into_iter().map(Expr::Column).collect();
    for (index, combine) in (keys..).zip(combines) {
        let (qualifier, wanted) = original.schema.qualified_field(index);
        let total_type = aggregate.schema.field(index).data_type();
        let value = combine.result(outputs[index].clone(), total_type, wanted.data_type())?;
        outputs[index] = value.alias_qualified(qualifier.cloned(), wanted.name());
    }
    Projection::try_new(outputs, Arc::new(LogicalPlan::Aggregate(aggregate))).map(LogicalPlan::Projection)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_groups_are_formed_early_unless_the_join_is_selective() {
        assert!(pays(10_000.0, 1_000.0, 10_000.0, false));
        assert!(!pays(10_000.0, 5_000.0, 10_000.0, false));
        assert!(pays(10_000.0, 5_000.0, 10_000.0, true));
        assert!(!pays(10_000.0, 1_000.0, 100.0, true));
    }
}
