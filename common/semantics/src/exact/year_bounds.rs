//! `extract(year FROM …)` whose comparisons hold also for years that a type cannot hold.
//!
//! The engine turns `extract(year FROM t) < 3000` into a comparison of `t` with the first instant of that year. For a year
//! beyond the type's range (nanoseconds end in 2262) it has no such instant and compares with NULL, which no row passes.
//! The function here is the engine's, without that step where it would go wrong.
use std::sync::Arc;

use ancho_core::{
    calendar::instants::on_arrays,
    tree::{PlanTree, Tree},
};
use arrow::{
    array::AsArray,
    compute::cast,
    datatypes::{DataType, Int32Type},
};
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    functions::datetime::date_part,
    logical_expr::{
        ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, expr::ScalarFunction, lit,
        preimage::PreimageResult, simplify::SimplifyContext,
    },
    optimizer::AnalyzerRule,
};

use crate::{
    dialect::time::extract::{OF_ERA, year_of_era},
    workarounds::functions::Patch,
};

/// The function, under the engine's name.
#[must_use]
pub fn date_part_within_bounds() -> Arc<ScalarUDF> {
    DatePart.on(date_part())
}

/// Puts the function in the place of the engine's, which `extract` refers to by itself.
#[derive(Debug)]
pub struct YearsWithinBounds;

impl AnalyzerRule for YearsWithinBounds {
    fn name(&self) -> &str {
        "years_within_bounds"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_plans_up(|plan| plan.map_exprs(|expr| expr.transform_up(|e| Ok(replaced(e))))).data()
    }
}

fn replaced(expr: Expr) -> Transformed<Expr> {
    match expr {
        Expr::ScalarFunction(call) if *call.func == *date_part() => {
            Transformed::yes(Expr::ScalarFunction(ScalarFunction::new_udf(date_part_within_bounds(), call.args)))
        }
        other => Transformed::no(other),
    }
}

/// The engine's field for one that ends in [`OF_ERA`].
fn without_era(field: &ScalarValue) -> Option<ScalarValue> {
    field.try_as_str()??.strip_suffix(OF_ERA).map(ScalarValue::from)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DatePart;

impl Patch for DatePart {
    fn invoke(&self, engine: &ScalarUDF, mut arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let Some(ColumnarValue::Scalar(field)) = arguments.args.first_mut()
            && let Some(plain) = without_era(field)
        {
            *field = plain;
            return on_arrays(&[self.invoke(engine, arguments)?], |years| {
                let years = cast(&years[0], &DataType::Int32)?;
                Ok(Arc::new(years.as_primitive::<Int32Type>().unary::<_, Int32Type>(year_of_era)))
            });
        }
        if let Some(parts) = super::date_kernels::parts(&arguments) {
            return Ok(parts);
        }
        crate::dialect::time::extract::without_infinite(&mut arguments)?;
        if let Some(times) = arguments.args.get(1) {
            ancho_core::calendar::infinity::refuse(&times.to_array(1)?)?;
        }
        crate::dialect::time::extract::of_interval(&arguments)
            .or_else(|| crate::dialect::time::extract::of_era(&arguments))
            .unwrap_or_else(|| engine.invoke_with_args(arguments))
    }

    fn preimage(
        &self,
        engine: &ScalarUDF,
        arguments: &[Expr],
        literal: &Expr,
        context: &SimplifyContext,
    ) -> Result<PreimageResult> {
        // Both ways to count agree from the year 1 on.
        if let [Expr::Literal(field, _), time] = arguments
            && let Some(plain) = without_era(field)
            && matches!(literal.as_literal(), Some(ScalarValue::Int32(Some(1..))))
        {
            return self.preimage(engine, &[lit(plain), time.clone()], literal, context);
        }
        Ok(match engine.inner().preimage(arguments, literal, context)? {
            PreimageResult::Range { interval, .. } if interval.lower().is_null() || interval.upper().is_null() => {
                PreimageResult::None
            }
            range => range,
        })
    }
}
