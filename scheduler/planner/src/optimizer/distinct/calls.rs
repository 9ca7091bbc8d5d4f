//! Tells how each call of an aggregate can be computed in two levels.
use std::sync::Arc;

use ancho_semantics::exact::sum::checked_sum;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{Aggregate, AggregateUDF, Expr, ExprSchemable, expr::AggregateFunction, when},
};

#[derive(Debug)]
pub(super) struct Call {
    /// Its position among the aggregate's calls.
    pub(super) index: usize,
    /// As written, without an alias.
    pub(super) expr: Expr,
    pub(super) data_type: DataType,
    pub(super) is_count: bool,
    pub(super) kind: Kind,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// A function that ignores NULLs, of the distinct values of an argument. That is NULL where a `FILTER` fails.
    Distinct { function: Arc<AggregateUDF>, argument: Expr },
    /// Its results for parts of a group are combined by this function.
    Decomposable(Arc<AggregateUDF>),
    /// It must see all rows of a group.
    Holistic,
}

impl Call {
    pub(super) fn new(index: usize, expr: &Expr, aggregate: &Aggregate) -> Result<Self> {
        let data_type = aggregate.schema.field(aggregate.group_expr.len() + index).data_type().clone();
        let Some(call) = function_of(expr) else {
            return Ok(Self { index, expr: expr.clone().unalias(), data_type, is_count: false, kind: Kind::Holistic });
        };
        let (kind, is_count) = (kind_of(call, aggregate.input.schema())?, call.func.name() == "count");
        Ok(Self { index, expr: Expr::AggregateFunction(call.clone()), data_type, is_count, kind })
    }

    pub(super) fn has_two_levels(&self) -> bool {
        !matches!(self.kind, Kind::Holistic)
    }

    pub(super) fn distinct_argument(&self) -> Option<&Expr> {
        match &self.kind {
            Kind::Distinct { argument, .. } => Some(argument),
            Kind::Decomposable(_) | Kind::Holistic => None,
        }
    }
}

/// The call under any aliases.
pub(super) fn function_of(mut expr: &Expr) -> Option<&AggregateFunction> {
    while let Expr::Alias(alias) = expr {
        expr = alias.expr.as_ref();
    }
    match expr {
        Expr::AggregateFunction(call) => Some(call),
        _ => None,
    }
}

/// Each once. `None` if there are none, or more than `most`.
pub(super) fn distinct_arguments(calls: &[Call], most: usize) -> Option<Vec<&Expr>> {
    let mut arguments = Vec::new();
    for argument in calls.iter().filter_map(Call::distinct_argument) {
        if !arguments.contains(&argument) {
            if arguments.len() == most {
                return None;
            }
            arguments.push(argument);
        }
    }
    (!arguments.is_empty()).then_some(arguments)
}

/// Whether `GROUP BY` tells the same values apart as `DISTINCT`, and `max` of one value is that value.
pub(super) fn has_simple_values(data_type: &DataType) -> bool {
    use DataType::{Boolean, Date32, Decimal128, Float32, Float64, LargeUtf8, Timestamp, Utf8, Utf8View};
    data_type.is_integer()
        || matches!(data_type, Boolean | Date32 | Decimal128(..) | Float32 | Float64 | Timestamp(..))
        || matches!(data_type, Utf8 | LargeUtf8 | Utf8View)
}

fn kind_of(call: &AggregateFunction, input: &DFSchema) -> Result<Kind> {
    let (params, function) = (&call.params, Arc::clone(&call.func));
    let ([argument], []) = (params.args.as_slice(), params.order_by.as_slice()) else { return Ok(Kind::Holistic) };
    let is_simple = has_simple_values(&argument.get_type(input)?);
    Ok(match (call.func.name(), params.distinct) {
        ("count" | "sum" | "avg", true) if is_simple => {
            let argument = match &params.filter {
                Some(filter) => when(filter.as_ref().clone(), argument.clone()).end()?,
                None => argument.clone(),
            };
            Kind::Distinct { function, argument }
        }
        ("count", false) => Kind::Decomposable(checked_sum()),
        ("min" | "max", false) if is_simple => Kind::Decomposable(function),
        ("sum", false) if sum_has_room(argument, input) => Kind::Decomposable(function),
        _ => Kind::Holistic,
    })
}

/// Whether no partial sum can overflow. With `BIGINT` or wide decimals one could, though the total fits.
fn sum_has_room(argument: &Expr, input: &DFSchema) -> bool {
    match (argument.get_type(input), argument) {
        (Ok(DataType::Float64), _) => true,
        (Ok(DataType::Decimal128(precision, _)), _) => precision + 10 < DECIMAL128_MAX_PRECISION,
        (Ok(DataType::Int64), Expr::Cast(widened)) => {
            matches!(widened.expr.get_type(input), Ok(DataType::Int8 | DataType::Int16 | DataType::Int32))
        }
        _ => false,
    }
}
