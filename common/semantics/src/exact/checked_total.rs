//! Totals of the types that 128 bits cannot add: decimals of up to 76 digits, and intervals.
use std::fmt;

use arrow::{
    array::{Array, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray},
    datatypes::{
        DataType, Decimal256Type, IntervalDayTimeType, IntervalMonthDayNanoType, IntervalUnit, IntervalYearMonthType,
        UInt64Type,
    },
    error::ArrowError,
};
use datafusion::{common::ScalarValue, error::Result, logical_expr::Accumulator};

use super::decimals::{check_precision, explained};

/// Which of DataFusion's partial states an accumulator has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// That of `sum`.
    Total,
    /// That of `avg`.
    CountAndTotal,
}

/// Whether totals of a type are added here. Narrower decimals have room for more rows than can be stored.
pub(super) fn applies_to(total: &DataType) -> bool {
    matches!(total, DataType::Decimal256(76, _) | DataType::Interval(_))
}

/// An accumulator that fails when its total overflows, for a type that this [`applies_to`].
pub(super) fn accumulator(total: &DataType, state: State) -> Box<dyn Accumulator> {
    fn new<T: ArrowPrimitiveType>(data_type: &DataType, state: State) -> Box<dyn Accumulator> {
        Box::new(CheckedTotal::<T> { data_type: data_type.clone(), state, total: T::Native::ZERO, count: 0 })
    }
    match total {
        DataType::Interval(IntervalUnit::YearMonth) => new::<IntervalYearMonthType>(total, state),
        DataType::Interval(IntervalUnit::DayTime) => new::<IntervalDayTimeType>(total, state),
        DataType::Interval(IntervalUnit::MonthDayNano) => new::<IntervalMonthDayNanoType>(total, state),
        _ => new::<Decimal256Type>(total, state),
    }
}

struct CheckedTotal<T: ArrowPrimitiveType> {
    data_type: DataType,
    state: State,
    total: T::Native,
    count: u64,
}

impl<T: ArrowPrimitiveType> fmt::Debug for CheckedTotal<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CheckedTotal({})", self.data_type)
    }
}

impl<T: ArrowPrimitiveType> CheckedTotal<T> {
    /// Folds values into the total, and returns how many there were.
    fn fold(
        &mut self,
        values: &ArrayRef,
        step: fn(T::Native, T::Native) -> Result<T::Native, ArrowError>,
    ) -> Result<u64> {
        let total = values.as_primitive::<T>().iter().flatten().try_fold(self.total, step);
        self.total = total.map_err(|error| explained(error, "the total", &self.data_type))?;
        Ok((values.len() - values.null_count()) as u64)
    }

    fn total(&self) -> Result<ScalarValue> {
        ScalarValue::new_primitive::<T>((self.count > 0).then_some(self.total), &self.data_type)
    }
}

impl<T: ArrowPrimitiveType> Accumulator for CheckedTotal<T> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.count += self.fold(&values[0], ArrowNativeTypeOp::add_checked)?;
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.count -= self.fold(&values[0], ArrowNativeTypeOp::sub_checked)?;
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let [counts, totals] = states else { return self.update_batch(states) };
        self.fold(totals, ArrowNativeTypeOp::add_checked)?;
        self.count += counts.as_primitive::<UInt64Type>().iter().flatten().sum::<u64>();
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let total = self.total()?;
        check_precision(&total.to_array()?).map_err(|error| explained(error, "the total", &self.data_type))?;
        Ok(total)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(match self.state {
            State::Total => vec![self.total()?],
            State::CountAndTotal => vec![ScalarValue::from(self.count), self.total()?],
        })
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}
