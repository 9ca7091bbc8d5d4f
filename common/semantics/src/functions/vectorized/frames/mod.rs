//! Functions over the window frames of many rows at once, in a time that does not depend on the size of the frames.
//!
//! * `totals` adds values up, and never subtracts.
//! * `rows` looks at single rows: by position, as an extreme, or as a distinct value.
//! * `ranked` finds percentiles and modes in a tree over the ranks of the values.
mod ranked;
mod rows;
mod totals;

use std::ops::Range;

use arrow::{
    array::{Array, ArrayRef},
    buffer::NullBuffer,
    datatypes::{DataType, Schema},
};
use datafusion::{
    common::{Result, ScalarValue},
    physical_expr::{aggregate::AggregateFunctionExpr, expressions::Literal},
};

use self::{
    ranked::Statistic,
    rows::{Choice, Rows},
};
use super::{
    function::{Method, own_order},
    order::is_supported,
};

/// Computes one function for consecutive chunks of rows.
pub trait Kernel: Send {
    /// How many rows stand for those that the last call has carried over.
    fn carried(&self) -> usize;

    /// What they take.
    fn size(&self) -> usize;

    /// The result for each frame. Positions count the carried rows, and then those of `arguments`. Neither the starts nor
    /// the ends of the frames decrease. A frame of the next call has either all rows of `carry` or none.
    ///
    /// # Errors
    /// A result does not fit its type.
    fn evaluate(&mut self, arguments: &[ArrayRef], frames: &[Range<usize>], carry: Range<usize>) -> Result<ArrayRef>;
}

/// The value of a frame's row `n`, counted from 1, or from the end if it is negative.
#[must_use]
pub fn nth_value(n: i64, ignores_nulls: bool, default: ScalarValue) -> Option<Box<dyn Kernel>> {
    (n != 0 && is_supported(&default.data_type())).then(|| Rows::boxed(Choice::Nth { n, ignores_nulls, default }))
}

/// `None` if the call has no kernel.
#[must_use]
pub fn aggregate(call: &AggregateFunctionExpr, input: &Schema) -> Option<Box<dyn Kernel>> {
    let (name, arguments) = (call.fun().name(), call.expressions());
    let types: Vec<DataType> =
        arguments.iter().map(|argument| argument.data_type(input).ok()).collect::<Option<_>>()?;
    if !types.iter().all(is_supported) || !call.order_bys().is_empty() {
        return None;
    }
    let fraction = || match arguments.get(1)?.downcast_ref::<Literal>()?.value() {
        ScalarValue::Float64(fraction) => fraction.filter(|fraction| (0.0..=1.0).contains(fraction)),
        _ => None,
    };
    let (value, order) = (types.first()?, own_order(name));
    Some(Rows::boxed(match (name, Method::of(name)) {
        ("any_value", _) => return nth_value(1, true, ScalarValue::try_from(value).ok()?),
        ("min" | "max" | "bool_and" | "bool_or", _) if !value.is_nested() => Choice::Extreme(order),
        (_, [Method::ByKey]) => Choice::Extreme(order),
        ("count", _) if call.is_distinct() && types.len() == 1 => Choice::CountDistinct,
        _ if call.is_distinct() => return None,
        ("median", _) => Choice::Ranked(Statistic::Median(Box::new(call.clone())), order),
        ("percentile_cont", _) => Choice::Ranked(Statistic::Continuous(fraction()?), order),
        (_, [Method::Quantile]) => Choice::Ranked(Statistic::Discrete(fraction()?), order),
        (_, [Method::Mode]) => Choice::Ranked(Statistic::Mode, order),
        _ => return totals::kernel(call, &types),
    }))
}

/// Whether a function skips the rows whose first argument is NULL, and may have a kernel.
pub(super) fn ignores_nulls(function: &str) -> bool {
    use Method::{ByKey, CountDistinct, Distinct, Extreme, Mode, Moments, Percentile};
    matches!(function, "any_value" | "bool_and" | "bool_or" | "bit_and" | "bit_or")
        || matches!(
            Method::of(function),
            [ByKey | CountDistinct | Distinct | Extreme | Mode | Moments | Percentile, ..]
        )
}

/// The rows in which no argument is NULL.
struct Valid(Option<NullBuffer>);

impl Valid {
    fn of(arguments: &[ArrayRef]) -> Self {
        let mut all: Option<NullBuffer> = None;
        for argument in arguments {
            all = NullBuffer::union(all.as_ref(), argument.nulls());
        }
        Self(all.filter(|nulls| nulls.null_count() > 0))
    }

    #[inline]
    fn has(&self, row: usize) -> bool {
        self.0.as_ref().is_none_or(|nulls| nulls.is_valid(row))
    }
}

/// The total of each frame, as the sum of a suffix of older rows and of all newer ones. Each value is added twice at most.
fn slide<T: Copy + Default>(
    frames: &[Range<usize>],
    value: impl Fn(usize) -> T,
    add: impl Fn(T, T) -> T,
    mut emit: impl FnMut(T),
) {
    let (mut suffixes, mut newer) = (Vec::new(), T::default());
    let (mut middle, mut end) = (0, 0);
    for frame in frames {
        if frame.start > middle {
            end = frame.start.max(end);
            (middle, newer) = (end, T::default());
            suffixes.clear();
            let mut suffix = T::default();
            for row in (frame.start..end).rev() {
                suffix = add(value(row), suffix);
                suffixes.push(suffix);
            }
        }
        for row in end..frame.end {
            newer = add(newer, value(row));
        }
        end = frame.end;
        emit(if frame.start < middle { add(suffixes[middle - 1 - frame.start], newer) } else { newer });
    }
}

/// The rows that leave and those that enter when a frame moves.
fn changes(from: &Range<usize>, to: &Range<usize>) -> (Range<usize>, Range<usize>) {
    (from.start..to.start.min(from.end), from.end.max(to.start)..to.end)
}
