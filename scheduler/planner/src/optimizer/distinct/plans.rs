//! Builds the plans. Each has the group keys and then one column for each of its calls, under generated names.
use std::sync::Arc;

use datafusion::{
    common::{Column, ScalarValue, internal_datafusion_err, internal_err},
    error::Result,
    logical_expr::{
        Aggregate, AggregateUDF, Expr, ExprFunctionExt, GroupingSet, LogicalPlan, Projection, Union, cast, lit, when,
    },
};

use super::calls::{Call, Kind};

const KEY: &str = "__ancho_group";
const ARGUMENT: &str = "__ancho_distinct";
const PARTIAL: &str = "__ancho_part";
const TOTAL: &str = "__ancho_whole";
const RESULT: &str = "__ancho_result";

fn name(prefix: &str, index: usize) -> String {
    format!("{prefix}_{index}")
}

fn column(prefix: &str, index: usize) -> Expr {
    Expr::Column(Column::from_name(name(prefix, index)))
}

fn columns(prefix: &str, count: usize) -> Vec<Expr> {
    (0..count).map(|index| column(prefix, index)).collect()
}

fn aggregate(input: LogicalPlan, keys: Vec<Expr>, calls: Vec<Expr>) -> Result<LogicalPlan> {
    Aggregate::try_new(Arc::new(input), keys, calls).map(LogicalPlan::Aggregate)
}

fn project(input: LogicalPlan, outputs: Vec<Expr>) -> Result<LogicalPlan> {
    Projection::try_new(outputs, Arc::new(input)).map(LogicalPlan::Projection)
}

/// The input with the keys and arguments as further columns. Unused ones are pruned later.
fn extended(input: &LogicalPlan, keys: &[Expr], arguments: &[&Expr]) -> Result<LogicalPlan> {
    let mut outputs: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
    outputs.extend(keys.iter().enumerate().map(|(index, key)| key.clone().unalias().alias(name(KEY, index))));
    for (index, argument) in arguments.iter().enumerate() {
        outputs.push((*argument).clone().unalias().alias(name(ARGUMENT, index)));
    }
    project(input.clone(), outputs)
}

/// Reads the input once. No call is holistic, and `arguments` are those of the distinct ones.
pub(super) fn two_levels(
    input: &LogicalPlan,
    keys: &[Expr],
    calls: &[&Call],
    arguments: &[&Expr],
) -> Result<LogicalPlan> {
    let key_columns = columns(KEY, keys.len());
    let with_argument = |index| [key_columns.clone(), vec![column(ARGUMENT, index)]].concat();
    // In the rows of one grouping set, the arguments of the others are NULL.
    let (lower_keys, in_first_set) = match arguments.len() {
        1 => (with_argument(0), None),
        count => {
            let sets = GroupingSet::GroupingSets((0..count).map(with_argument).collect());
            (vec![Expr::GroupingSet(sets)], Some(is_first_set(keys.len(), count)?))
        }
    };
    let (mut partials, mut totals) = (Vec::new(), Vec::new());
    for call in calls {
        let total = match &call.kind {
            Kind::Distinct { function, argument } => {
                let index = arguments.iter().position(|known| *known == argument);
                let index = index.ok_or_else(|| internal_datafusion_err!("{argument} is not grouped by"))?;
                function.call(vec![column(ARGUMENT, index)])
            }
            Kind::Decomposable(combine) => {
                partials.push(call.expr.clone().alias(name(PARTIAL, call.index)));
                let total = combine.call(vec![column(PARTIAL, call.index)]);
                match &in_first_set {
                    Some(condition) => total.filter(condition.clone()).build()?,
                    None => total,
                }
            }
            Kind::Holistic => return internal_err!("{} has no partial results", call.expr),
        };
        totals.push(total.alias(name(TOTAL, call.index)));
    }
    let lower = aggregate(extended(input, keys, arguments)?, lower_keys, partials)?;
    results(aggregate(lower, key_columns, totals)?, keys.len(), calls)
}

/// A grouping ID has a bit set for each expression that its set leaves out, the last expression's being the lowest.
fn is_first_set(keys: usize, arguments: usize) -> Result<Expr> {
    let id = ScalarValue::from((1_u64 << (arguments - 1)) - 1);
    let id = id.cast_to(&Aggregate::grouping_id_type(keys + arguments, 0))?;
    Ok(Expr::Column(Column::from_name(Aggregate::INTERNAL_GROUPING_ID)).eq(lit(id)))
}

/// The calls' values from their totals: a count is never NULL, and a sum of sums of decimals has more digits.
fn results(totals: LogicalPlan, keys: usize, calls: &[&Call]) -> Result<LogicalPlan> {
    let mut outputs = columns(KEY, keys);
    for (call, field) in calls.iter().zip(totals.schema().fields().iter().skip(keys)) {
        let total = column(TOTAL, call.index);
        let value = if call.is_count && field.is_nullable() {
            // `coalesce` cannot be executed; this is the form that the optimizer gives it.
            when(total.clone().is_not_null(), total).otherwise(lit(0_i64))?
        } else if *field.data_type() == call.data_type {
            total
        } else {
            cast(total, call.data_type.clone())
        };
        outputs.push(value.alias(name(RESULT, call.index)));
    }
    project(totals, outputs)
}

/// Reads the input once for each distinct argument, and once for all other calls. Each branch has every group, and NULL
/// for the calls of the others, so `max` puts a group's row together.
pub(super) fn branches(
    input: &LogicalPlan,
    keys: &[Expr],
    calls: &[Call],
    arguments: &[&Expr],
    max: &AggregateUDF,
) -> Result<LogicalPlan> {
    let mut branches = Vec::new();
    for argument in arguments.iter().copied().map(Some).chain([None]) {
        let own: Vec<&Call> = calls.iter().filter(|call| call.distinct_argument() == argument).collect();
        let branch = match argument {
            Some(argument) => two_levels(input, keys, &own, &[argument])?,
            None if own.is_empty() => continue,
            None => {
                let own = own.iter().map(|call| call.expr.clone().alias(name(RESULT, call.index)));
                aggregate(extended(input, keys, &[])?, columns(KEY, keys.len()), own.collect())?
            }
        };
        let mut outputs = columns(KEY, keys.len());
        for call in calls {
            outputs.push(if call.distinct_argument() == argument {
                column(RESULT, call.index)
            } else {
                lit(ScalarValue::try_from(&call.data_type)?).alias(name(RESULT, call.index))
            });
        }
        branches.push(Arc::new(project(branch, outputs)?));
    }
    let totals = calls.iter().map(|call| max.call(vec![column(RESULT, call.index)]).alias(name(TOTAL, call.index)));
    let totals = aggregate(LogicalPlan::Union(Union::try_new(branches)?), columns(KEY, keys.len()), totals.collect())?;
    results(totals, keys.len(), &calls.iter().collect::<Vec<_>>())
}
