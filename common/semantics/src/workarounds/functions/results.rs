//! Aggregates whose state is right and whose last step is not. No reports are known.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, RecordBatch},
    compute::cast,
    datatypes::{DataType, Float64Type, Schema},
};
use datafusion::{
    common::{ScalarValue, plan_err},
    error::Result,
    logical_expr::{Accumulator, ColumnarValue, EmitTo, GroupsAccumulator, function::AccumulatorArgs},
};

/// How a result is corrected.
#[derive(Debug, Clone, Copy)]
pub(super) enum Correction {
    /// A count is a `BIGINT`.
    Signed,
    /// The variance of one NaN or infinity is NaN.
    NotFinite,
    /// `corr` with a NaN or infinity is NaN, unless one argument is constant.
    Correlation,
    /// `regr_r2` is 1 for a horizontal line.
    PerfectFit,
    /// `percentile_cont` interpolates with all digits of the weight.
    Percentile { fraction: f64, is_distinct: bool },
}

impl Correction {
    /// `None` for a call over untyped NULLs. The built-in accumulator checks the range of the fraction.
    pub(super) fn percentile(args: &AccumulatorArgs) -> Result<Option<Self>> {
        let nothing = RecordBatch::new_empty(Arc::new(Schema::empty()));
        let fraction = args.exprs.get(1).and_then(|fraction| fraction.evaluate(&nothing).ok());
        let Some(ColumnarValue::Scalar(ScalarValue::Float64(Some(fraction)))) = fraction else {
            return plan_err!("the fraction of percentile_cont must be a constant from 0 to 1");
        };
        let is_descending = args.order_bys.first().is_some_and(|key| key.options.descending);
        let fraction = if is_descending { 1.0 - fraction } else { fraction };
        let has_values = args.expr_fields.first().is_some_and(|values| !values.data_type().is_null());
        Ok(has_values.then_some(Self::Percentile { fraction, is_distinct: args.is_distinct }))
    }
}

/// An accumulator with a correction.
#[derive(Debug)]
pub(super) struct Corrected<A>(pub(super) A, pub(super) Correction);

impl Accumulator for Corrected<Box<dyn Accumulator>> {
    fn evaluate(&mut self) -> Result<ScalarValue> {
        use ScalarValue::{Float64, List};
        match self.1 {
            Correction::Signed => self.0.evaluate()?.cast_to(&DataType::Int64),
            Correction::NotFinite => {
                let value = self.0.evaluate()?;
                // The state has the mean, or the distinct values.
                let is_not_finite = |part: &ScalarValue| match part {
                    Float64(Some(number)) => !number.is_finite(),
                    List(list) => (list.values().as_primitive_opt::<Float64Type>())
                        .is_some_and(|numbers| numbers.values().iter().any(|number| !number.is_finite())),
                    _ => false,
                };
                let is_nan = value == Float64(Some(0.0)) && self.0.state()?.iter().any(is_not_finite);
                Ok(if is_nan { Float64(Some(f64::NAN)) } else { value })
            }
            Correction::Correlation => match self.0.state()?.as_slice() {
                [_, _, Float64(Some(xx)), _, Float64(Some(yy)), _] if (xx + yy).is_nan() => {
                    Ok(Float64((*xx != 0.0 && *yy != 0.0).then_some(f64::NAN)))
                }
                _ => self.0.evaluate(),
            },
            Correction::PerfectFit => match self.0.state()?.as_slice() {
                [_, _, _, Float64(Some(xx)), Float64(Some(yy)), _] if *xx != 0.0 && *yy == 0.0 => {
                    Ok(Float64(Some(1.0)))
                }
                _ => self.0.evaluate(),
            },
            Correction::Percentile { fraction, is_distinct } => {
                let state = [self.0.state()?[0].to_array()?];
                let result = percentiles(&state[0], fraction)?;
                // That took the values away, and a window needs them again.
                if !is_distinct {
                    self.0.merge_batch(&state)?;
                }
                ScalarValue::try_from_array(&result, 0)
            }
        }
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        match (self.1, states) {
            // It reads only the first row.
            (Correction::Percentile { .. }, [lists]) => {
                (0..lists.len()).try_for_each(|row| self.0.merge_batch(&[lists.slice(row, 1)]))
            }
            _ => self.0.merge_batch(states),
        }
    }

    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.state()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.0.size()
    }
}

impl GroupsAccumulator for Corrected<Box<dyn GroupsAccumulator>> {
    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        match self.1 {
            Correction::Signed => Ok(cast(&self.0.evaluate(groups)?, &DataType::Int64)?),
            Correction::Percentile { fraction, .. } => percentiles(&self.0.state(groups)?[0], fraction),
            // The grouped variance is right, and regressions have no such accumulator.
            Correction::NotFinite | Correction::Correlation | Correction::PerfectFit => self.0.evaluate(groups),
        }
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        // That of `percentile_cont` panics on its second argument.
        let values = if matches!(self.1, Correction::Percentile { .. }) { &values[..1] } else { values };
        self.0.convert_to_state(values, filter)
    }

    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.0.update_batch(values, groups, filter, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.0.merge_batch(states, groups, total)
    }

    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        self.0.state(groups)
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

/// The percentile of each list of floats, in their type.
fn percentiles(lists: &ArrayRef, fraction: f64) -> Result<ArrayRef> {
    let lists = lists.as_list::<i32>();
    let values = cast(lists.values(), &DataType::Float64)?;
    let values = values.as_primitive::<Float64Type>().values();
    let of_list = |ends: &[i32]| percentile(&values[ends[0] as usize..ends[1] as usize], fraction);
    let results: Float64Array = lists.value_offsets().windows(2).map(of_list).collect();
    Ok(cast(&results, lists.values().data_type())?)
}

fn percentile(values: &[f64], fraction: f64) -> Option<f64> {
    let position = fraction * values.len().checked_sub(1)? as f64;
    // Every NaN sorts last.
    let mut values: Vec<f64> = values.iter().map(|value| if value.is_nan() { value.abs() } else { *value }).collect();
    let (_, &mut lower, above) = values.select_nth_unstable_by(position as usize, f64::total_cmp);
    Some(match above.iter().copied().min_by(f64::total_cmp) {
        Some(upper) if position.fract() > 0.0 => interpolate(lower, upper, position.fract()),
        _ => lower,
    })
}

/// The value between two neighbours, given the weight of the second, which is above 0 and below 1.
pub(crate) fn interpolate(lower: f64, upper: f64, weight: f64) -> f64 {
    // Only the first form is exact for equal values, and only the second is right for infinite or distant ones.
    let distance = upper - lower;
    if distance.is_finite() { lower + distance * weight } else { lower * (1.0 - weight) + upper * weight }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_the_results_are_wrong() {
        for (call, right, wrong) in [
            ("percentile_cont(0.95) WITHIN GROUP (ORDER BY k)", "38.5", "38.49999"),
            ("median(CAST('1.7e308' AS DOUBLE)) < CAST('inf' AS DOUBLE)", "true", "false"),
            ("var_pop(CAST('NaN' AS DOUBLE)) FILTER (WHERE k = 10)", "NaN", "0.0"),
            ("corr(CAST('NaN' AS DOUBLE), k)", "NaN", "NULL"),
            ("regr_r2(1, k)", "1.0", "NULL"),
            ("regr_count(k, k) / 3", "1", "1.3333"),
        ] {
            let sql = format!("SELECT {call} FROM (VALUES (10), (20), (30), (40)) v(k)");
            still_wrong(&[sql.as_str()], &[right], Rows(&[wrong])).await;
        }
    }
}
