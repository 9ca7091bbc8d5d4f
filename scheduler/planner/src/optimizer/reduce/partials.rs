//! Splits the calls of an aggregate into partial results, and combines those above a join.
use std::sync::Arc;

use ancho_semantics::{exact::sum::checked_sum, workarounds::logical::unaliased};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::{
    common::{Column, DFSchema, ScalarValue},
    error::Result,
    functions_aggregate::count::count_udaf,
    logical_expr::{Aggregate, AggregateUDF, Expr, ExprSchemable, LogicalPlan, Projection, cast, lit, when},
};

use super::expressions::{has_plain_equality, is_safe_value};

/// The sum of this many 32-bit integers fits 64 bits, with a wide margin for the estimate.
pub(super) const MAX_INPUT_ROWS: f64 = 2e9;

const PARTIAL: &str = "__ancho_partial";
const TOTAL: &str = "__ancho_total";

pub(super) fn partial_name(index: usize) -> String {
    format!("{PARTIAL}_{index}")
}

pub(super) fn column(name: impl Into<String>) -> Expr {
    Expr::Column(Column::from_name(name))
}

pub(super) fn has_generated_names(schema: &DFSchema) -> bool {
    schema.fields().iter().any(|field| field.name().starts_with(PARTIAL) || field.name().starts_with(TOTAL))
}

/// A call that ignores NULLs and cannot overflow.
#[derive(Debug, PartialEq)]
pub(super) struct Partial {
    pub function: Arc<AggregateUDF>,
    pub argument: Expr,
}

/// Where the condition of a `FILTER`, or of a `CASE` with one branch, is evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conditions {
    InArguments,
    /// It may then read any input of the join.
    AboveJoin,
}

/// How a call's value follows from the partial results with these indexes.
#[derive(Debug, Clone, Copy)]
enum Kind {
    /// `count(*)`, in which a row that an outer join did not match counts 1.
    Rows(usize),
    Count(usize),
    /// `sum`, `min` and `max`: the same function.
    Again(usize),
    Average {
        sum: usize,
        count: usize,
    },
}

#[derive(Debug)]
struct Call {
    kind: Kind,
    condition: Option<Expr>,
    /// Rows that fail the condition add 0, so the sum is not NULL.
    else_zero: bool,
}

/// All calls of an aggregate.
#[derive(Debug)]
pub(super) struct Calls<'a> {
    aggregate: &'a Aggregate,
    calls: Vec<Call>,
    /// Each once.
    pub partials: Vec<Partial>,
    /// The arguments are NULL in the rows that an outer join pads.
    pub allows_padding: bool,
}

impl<'a> Calls<'a> {
    /// `None` unless each is a `count`, `sum`, `avg`, `min` or `max` without `DISTINCT`.
    pub fn of(aggregate: &'a Aggregate, conditions: Conditions) -> Option<Self> {
        let mut all = Self { aggregate, calls: Vec::new(), partials: Vec::new(), allows_padding: true };
        for call in &aggregate.aggr_expr {
            let call = all.split(call, conditions)?;
            all.calls.push(call);
        }
        Some(all)
    }

    fn split(&mut self, call: &Expr, conditions: Conditions) -> Option<Call> {
        let Expr::AggregateFunction(call) = unaliased(call) else { return None };
        let (params, name) = (&call.params, call.func.name());
        let ([argument], [], false) = (params.args.as_slice(), params.order_by.as_slice(), params.distinct) else {
            return None;
        };
        let argument = unaliased(argument).clone();
        let (argument, condition, else_zero) = match (params.filter.as_deref().cloned(), conditions) {
            (Some(filter), Conditions::InArguments) => (when(filter, argument).end().ok()?, None, false),
            (None, Conditions::AboveJoin) => branch(&argument, name == "sum").unwrap_or((argument, None, false)),
            (filter, _) => (argument, filter, false),
        };
        let schema = Arc::clone(self.aggregate.input.schema());
        let counts_rows = name == "count" && matches!(&argument, Expr::Literal(value, _) if !value.is_null());
        self.allows_padding &= counts_rows || (argument.any_column_refs() && is_safe_value(&argument, &schema));
        let data_type = argument.get_type(schema.as_ref()).ok()?;
        let kind = match name {
            "count" if counts_rows => Kind::Rows(self.add(Arc::clone(&call.func), argument)),
            "count" if !data_type.is_nested() => Kind::Count(self.add(Arc::clone(&call.func), argument)),
            "min" | "max" if has_plain_equality(&data_type) || data_type.is_floating() => {
                Kind::Again(self.add(Arc::clone(&call.func), argument))
            }
            "sum" => Kind::Again(self.add(checked_sum(), addend(&argument, &schema)?)),
            "avg" => Kind::Average {
                sum: self.add(checked_sum(), addend(&argument, &schema)?),
                count: self.add(count_udaf(), argument),
            },
            _ => return None,
        };
        Some(Call { kind, condition, else_zero })
    }

    fn add(&mut self, function: Arc<AggregateUDF>, argument: Expr) -> usize {
        let partial = Partial { function, argument };
        if let Some(index) = self.partials.iter().position(|known| *known == partial) {
            return index;
        }
        self.partials.push(partial);
        self.partials.len() - 1
    }

    /// Whether this input has all columns of the partial results' arguments.
    pub fn read_only(&self, input: &DFSchema) -> bool {
        self.partials.iter().flat_map(|partial| partial.argument.column_refs()).all(|column| input.has_column(column))
    }

    /// The columns that are read above the join, besides the partial results.
    pub fn other_columns(&self) -> Vec<&Column> {
        let conditions = self.calls.iter().filter_map(|call| call.condition.as_ref());
        self.aggregate.group_expr.iter().chain(conditions).flat_map(Expr::column_refs).collect()
    }

    /// The aggregate's output, from rows with the partial results. With `padded`, some rows stand for no match.
    pub fn combined(&self, input: LogicalPlan, padded: bool) -> Result<LogicalPlan> {
        let original = self.aggregate;
        let keys = original.schema.fields().len() - self.calls.len();
        let (mut totals, mut values) = (Vec::<Expr>::new(), Vec::new());
        for (position, call) in (keys..).zip(&self.calls) {
            let mut total = |index: usize| -> Result<Expr> {
                let name = format!("{TOTAL}_{}", totals.len());
                totals.push(self.total(call, index, input.schema(), padded)?.alias(&name));
                Ok(column(name))
            };
            values.push(match call.kind {
                Kind::Rows(index) | Kind::Count(index) => {
                    // `coalesce` itself cannot be executed.
                    let count = total(index)?;
                    when(count.clone().is_not_null(), count).otherwise(lit(0_i64))?
                }
                Kind::Again(index) => total(index)?,
                Kind::Average { sum, count } => {
                    quotient(total(sum)?, total(count)?, original.schema.field(position).data_type())
                }
            });
        }
        let aggregate = Aggregate::try_new(Arc::new(input), original.group_expr.clone(), totals)?;
        let mut outputs: Vec<Expr> = aggregate.schema.columns().into_iter().take(keys).map(Expr::Column).collect();
        for (position, value) in (keys..).zip(values) {
            let (qualifier, wanted) = original.schema.qualified_field(position);
            let value = value.cast_to(wanted.data_type(), aggregate.schema.as_ref())?;
            outputs.push(value.alias_qualified(qualifier.cloned(), wanted.name()));
        }
        Projection::try_new(outputs, Arc::new(LogicalPlan::Aggregate(aggregate))).map(LogicalPlan::Projection)
    }

    fn total(&self, call: &Call, index: usize, input: &DFSchema, padded: bool) -> Result<Expr> {
        let mut value = column(partial_name(index));
        if padded && matches!(call.kind, Kind::Rows(_)) {
            value = when(value.clone().gt(lit(0_i64)), value).otherwise(lit(1_i64))?;
        }
        if let Some(condition) = &call.condition {
            let data_type = value.get_type(input)?;
            let mut case = when(condition.clone(), value);
            value = if call.else_zero { case.otherwise(lit(ScalarValue::new_zero(&data_type)?))? } else { case.end()? };
        }
        Ok(match call.kind {
            Kind::Again(_) => self.partials[index].function.call(vec![value]),
            _ => checked_sum().call(vec![value]),
        })
    }
}

/// Of `CASE WHEN condition THEN value END`: the value, the condition, and whether it has `ELSE 0`.
fn branch(argument: &Expr, allows_zero: bool) -> Option<(Expr, Option<Expr>, bool)> {
    let Expr::Case(case) = argument else { return None };
    let (None, [(condition, value)]) = (&case.expr, case.when_then_expr.as_slice()) else { return None };
    let else_zero = match case.else_expr.as_deref() {
        None => false,
        Some(Expr::Literal(other, _)) if other.is_null() => false,
        Some(Expr::Literal(other, _)) if allows_zero && *other == ScalarValue::new_zero(&other.data_type()).ok()? => {
            true
        }
        Some(_) => return None,
    };
    Some((value.as_ref().clone(), Some(condition.as_ref().clone()), else_zero))
}

/// The argument in a type in which no partial sum overflows. In its own type one could, though the total fits.
fn addend(argument: &Expr, input: &DFSchema) -> Option<Expr> {
    use DataType::{Decimal128, Decimal256, Float64, Int8, Int16, Int32, Int64};
    let is_narrow =
        matches!(argument, Expr::Cast(widened) if matches!(widened.expr.get_type(input), Ok(Int8 | Int16 | Int32)));
    Some(match argument.get_type(input).ok()? {
        Int64 if !is_narrow => cast(argument.clone(), Decimal128(20, 0)),
        Decimal128(precision, scale @ 0..) if precision + 10 >= DECIMAL128_MAX_PRECISION => {
            cast(argument.clone(), Decimal256(precision, scale))
        }
        Int64 | Float64 | Decimal128(_, 0..) => argument.clone(),
        _ => return None,
    })
}

/// Decimals are divided with four further digits, so that a cast to `average` rounds as `avg` does.
pub(in crate::optimizer) fn quotient(sum: Expr, count: Expr, average: &DataType) -> Expr {
    match average {
        DataType::Decimal128(_, scale) => {
            cast(sum, DataType::Decimal256(70, *scale)) / cast(count, DataType::Decimal256(20, 0))
        }
        _ => cast(sum, DataType::Float64) / cast(count, DataType::Float64),
    }
}
