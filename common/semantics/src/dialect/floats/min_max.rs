//! Grouped `min` and `max` of floats.
//!
//! DataFusion's start from the least and greatest finite value, so they miss infinities, and they replace a NaN with
//! whatever comes next (datafusion#24432). Its top-k aggregation never finds a group whose key is NaN again.
use std::{cmp::Ordering, sync::Arc};

use arrow::{
    array::{ArrowNativeTypeOp, ArrowPrimitiveType},
    datatypes::{DataType, Float16Type, Float32Type, Float64Type},
};
use datafusion::{
    common::{DFSchema, Result, internal_err, tree_node::Transformed, utils::take_function_args},
    functions_aggregate::min_max::{MaxAccumulator, MinAccumulator},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Expr, ExprSchemable, GroupsAccumulator, ReversedUDAF, Signature,
        Volatility, function::AccumulatorArgs, lit, utils::AggregateOrderSensitivity,
    },
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;

/// `min` in Arrow's total order, for floats whose NaNs are canonical.
pub(super) fn float_min() -> Arc<AggregateUDF> {
    function(Ordering::Less)
}

/// `max` likewise.
pub(super) fn float_max() -> Arc<AggregateUDF> {
    function(Ordering::Greater)
}

fn function(wanted: Ordering) -> Arc<AggregateUDF> {
    let floats = vec![DataType::Float16, DataType::Float32, DataType::Float64];
    Arc::new(AggregateUDF::from(Extreme { wanted, signature: Signature::uniform(1, floats, Volatility::Immutable) }))
}

/// Mends a call of `min` or `max` in an aggregate with these group keys.
pub(super) fn replace(mut expr: Expr, keys: &[Expr], schema: &DFSchema) -> Transformed<Expr> {
    let Expr::AggregateFunction(call) = &mut expr else { return Transformed::no(expr) };
    let is_float = |value: &Expr| value.get_type(schema).is_ok_and(|data_type| data_type.is_floating());
    match (call.func.name(), call.params.args.as_slice(), keys) {
        ("min", [value], _) if is_float(value) => call.func = float_min(),
        ("max", [value], _) if is_float(value) => call.func = float_max(),
        // A filter rules out top-k aggregation.
        ("min" | "max", _, [key]) if is_float(key) && call.params.filter.is_none() => {
            call.params.filter = Some(Box::new(lit(true)));
        }
        _ => return Transformed::no(expr),
    }
    Transformed::yes(expr)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    /// How a better value compares with the best so far.
    wanted: Ordering,
    signature: Signature,
}

impl Extreme {
    fn groups<T: ArrowPrimitiveType + Send>(&self) -> Box<dyn GroupsAccumulator> {
        let wanted = self.wanted;
        let worst = if wanted.is_lt() { T::Native::MAX_TOTAL_ORDER } else { T::Native::MIN_TOTAL_ORDER };
        let keep_better = move |best: &mut T::Native, value: T::Native| {
            if value.compare(*best) == wanted {
                *best = value;
            }
        };
        Box::new(PrimitiveGroupsAccumulator::<T, _>::new(&T::DATA_TYPE, keep_better).with_starting_value(worst))
    }
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        if self.wanted.is_lt() { "ancho_float_min" } else { "ancho_float_max" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let [value] = take_function_args(self.name(), args)?;
        Ok(value.clone())
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(if self.wanted.is_lt() {
            Box::new(MinAccumulator::try_new(args.return_type())?)
        } else {
            Box::new(MaxAccumulator::try_new(args.return_type())?)
        })
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        match args.return_type() {
            DataType::Float16 => Ok(self.groups::<Float16Type>()),
            DataType::Float32 => Ok(self.groups::<Float32Type>()),
            DataType::Float64 => Ok(self.groups::<Float64Type>()),
            other => internal_err!("{} of {other}", self.name()),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}
