//! Functions over the window frames of many rows at once, in a time that does not depend on the size of the frames.
//!
//! * `totals` adds values up, and never subtracts.
//! * `rows` looks at single rows: by position, as an extreme, or as a distinct value.
//! * `ranked` finds percentiles and modes in a tree over the ranks of the values.
//! * `lists` collects the values.
//! * `rule` brings the clauses of a call to the executors.
mod lists;
mod ranked;
mod rows;
mod rule;
mod totals;

use std::{ops::Range, sync::Arc};

use arrow::{
    array::{Array, ArrayRef},
    buffer::NullBuffer,
    datatypes::{DataType, Field, Schema},
};
use datafusion::{
    common::{Result, ScalarValue},
    execution::memory_pool::MemoryReservation,
    logical_expr::AggregateUDF,
    physical_expr::{
        PhysicalExpr,
        aggregate::{AggregateExprBuilder, AggregateFunctionExpr},
        expressions::{Column, Literal},
    },
};

pub use self::rule::{encode_clauses, loses_clause};
use self::{
    ranked::Statistic,
    rows::{Choice, Rows},
    totals::Total,
};
use super::{
    function::{Method, decoded, own_order},
    order::is_supported,
    progress::Progress,
};

/// The frames of some rows. Positions count a kernel's carried rows, and then those of its arguments.
pub struct Frames<'a> {
    /// At least one, with a range for each frame; `EXCLUDE` makes more. Within a part, neither starts nor ends decrease.
    pub parts: Vec<&'a [Range<usize>]>,
    /// A frame of the next call has either all of these rows or none.
    pub carry: Range<usize>,
    /// The rows of the arguments that pass the `FILTER`.
    pub wanted: Option<NullBuffer>,
    /// Grows by results that may be far larger than the arguments.
    pub memory: &'a MemoryReservation,
}

/// Computes one function for consecutive chunks of rows.
pub trait Kernel: Send {
    /// How many rows stand for those that the last call has carried over.
    fn carried(&self) -> usize;

    /// What they take.
    fn size(&self) -> usize;

    /// The result for each frame. It has values in place of dictionaries.
    ///
    /// # Errors
    /// A result does not fit its type or is too large, or the query is cancelled.
    fn evaluate(&mut self, arguments: &[ArrayRef], frames: &Frames<'_>) -> Result<ArrayRef>;
}

/// The value of a frame's row `n`, counted from 1, or from the end if it is negative.
#[must_use]
pub fn nth_value(n: i64, ignores_nulls: bool, default: ScalarValue) -> Option<Box<dyn Kernel>> {
    (n != 0 && is_supported(&decoded(&default.data_type())))
        .then(|| Rows::boxed(Choice::Nth { n, default }, ignores_nulls, false))
}

/// A call of an aggregate over a window.
pub struct Aggregate<'a> {
    pub function: &'a AggregateUDF,
    pub arguments: &'a [Arc<dyn PhysicalExpr>],
    pub is_distinct: bool,
    pub ignores_nulls: bool,
}

impl Aggregate<'_> {
    /// `None` if the call has none.
    #[must_use]
    pub fn kernel(&self, input: &Schema) -> Option<Box<dyn Kernel>> {
        let types = self.arguments.iter().map(|argument| Some(decoded(&argument.data_type(input).ok()?)));
        let types = types.collect::<Option<Vec<_>>>().filter(|types| types.iter().all(is_supported))?;
        let constant = self.arguments.get(1).and_then(|second| second.downcast_ref::<Literal>()).map(Literal::value);
        let fraction = || match constant? {
            ScalarValue::Float64(fraction) => fraction.filter(|fraction| (0.0..=1.0).contains(fraction)),
            _ => None,
        };
        let (name, value) = (plain_name(self.function.name()), types.first()?);
        let order = own_order(name);
        let nth = |n: i64| nth_value(n, self.ignores_nulls || name == "any_value", ScalarValue::try_from(value).ok()?);
        let choice = match (name, Method::of(name)) {
            (_, [Method::First]) => return nth(1),
            (_, [Method::Last]) => return nth(-1),
            (_, [Method::Nth]) => return if let ScalarValue::Int64(n) = constant? { nth((*n)?) } else { None },
            (_, [Method::List]) => return Some(Rows::boxed(Choice::List, self.ignores_nulls, self.is_distinct)),
            (_, [Method::Text]) => Choice::Text(constant?.try_as_str()?.unwrap_or_default().to_owned()),
            ("min" | "max" | "bool_and" | "bool_or", _) | (_, [Method::ByKey]) => Choice::Extreme(order),
            ("median", _) if value.is_floating() => Choice::Ranked(Statistic::Continuous(0.5), order),
            ("median", _) => Choice::Ranked(Statistic::Median(Box::new(self.plain(&types)?)), order),
            ("percentile_cont", _) => Choice::Ranked(Statistic::Continuous(fraction()?), order),
            (_, [Method::Quantile]) => Choice::Ranked(Statistic::Discrete(fraction()?), order),
            (_, [Method::Mode]) => Choice::Ranked(Statistic::Mode, order),
            ("approx_percentile_cont", _) if self.is_distinct => {
                Choice::Ranked(Statistic::Continuous(fraction()?), order)
            }
            _ if !self.is_distinct => return Some(Box::new(Total::of(self, &types)?)),
            _ if types.len() > 1 => return None,
            ("count", _) => Choice::CountDistinct,
            _ => Choice::DistinctTotal(Total::of(self, &types)?),
        };
        Some(Rows::boxed(choice, true, self.is_distinct))
    }

    /// A function of one argument, without clauses.
    fn plain(&self, types: &[DataType]) -> Option<AggregateFunctionExpr> {
        let schema = Arc::new(Schema::new(vec![Field::new("value", types.first()?.clone(), true)]));
        let call = AggregateExprBuilder::new(Arc::new(self.function.clone()), vec![Arc::new(Column::new("value", 0))]);
        call.schema(schema).alias("value").build().ok()
    }
}

/// `string_agg` and `array_agg` have other names in windows.
fn plain_name(function: &str) -> &str {
    function.strip_prefix("ancho_window_").unwrap_or(function)
}

/// The rows that count.
struct Valid(Option<NullBuffer>);

/// The numbers of the rows that count, and how many of them come before each row.
struct Listed {
    rows: Vec<u32>,
    before: Vec<u32>,
}

impl Listed {
    fn within(&self, range: &Range<usize>) -> &[u32] {
        &self.rows[self.before[range.start] as usize..self.before[range.end] as usize]
    }
}

impl Valid {
    /// Those of `wanted` in which no argument is NULL.
    fn of(arguments: &[ArrayRef], mut wanted: Option<NullBuffer>) -> Self {
        for argument in arguments {
            wanted = NullBuffer::union(wanted.as_ref(), argument.logical_nulls().as_ref());
        }
        Self(wanted.filter(|nulls| nulls.null_count() > 0))
    }

    fn listed(&self, count: usize) -> Listed {
        let (mut rows, mut before, mut valid) = (vec![0; count], vec![0; count + 1], 0);
        for (row, after) in before[1..].iter_mut().enumerate() {
            rows[valid as usize] = row as u32;
            valid += u32::from(self.has(row));
            *after = valid;
        }
        Listed { rows, before }
    }

    #[inline]
    fn has(&self, row: usize) -> bool {
        self.0.as_ref().is_none_or(|nulls| nulls.is_valid(row))
    }
}

impl Frames<'_> {
    fn count(&self) -> usize {
        self.parts[0].len()
    }

    /// Emits the total of each frame.
    fn totals<T: Copy + Default>(
        &self,
        value: impl Fn(usize) -> T + Copy,
        add: impl Fn(T, T) -> T + Copy,
        emit: impl FnMut(T),
    ) -> Result<()> {
        if let [whole] = self.parts.as_slice() {
            return slide(whole, value, add, emit);
        }
        let mut totals = vec![T::default(); self.count()];
        for part in &self.parts {
            let mut frame = 0;
            slide(part, value, add, |total| {
                totals[frame] = add(totals[frame], total);
                frame += 1;
            })?;
        }
        totals.into_iter().for_each(emit);
        Ok(())
    }

    /// Moves from frame to frame. `change` gets each row with whether it enters or leaves, and then `emit` is called.
    fn walk<S>(
        &self,
        mut state: S,
        mut change: impl FnMut(&mut S, usize, bool),
        mut emit: impl FnMut(&S) -> Result<()>,
    ) -> Result<()> {
        let mut progress = Progress::default();
        for frame in 0..self.count() {
            for part in &self.parts {
                let (from, to) = (frame.checked_sub(1).map_or(0..0, |last| part[last].clone()), &part[frame]);
                for row in from.end.max(to.start)..to.end {
                    progress.add(1)?;
                    change(&mut state, row, true);
                }
                (from.start..to.start.min(from.end)).for_each(|row| change(&mut state, row, false));
            }
            progress.add(1)?;
            emit(&state)?;
        }
        Ok(())
    }
}

/// The total of each frame, as the sum of a suffix of older rows and of all newer ones. Each value is added twice at most.
fn slide<T: Copy + Default>(
    frames: &[Range<usize>],
    value: impl Fn(usize) -> T,
    add: impl Fn(T, T) -> T,
    mut emit: impl FnMut(T),
) -> Result<()> {
    let (mut suffixes, mut newer) = (Vec::new(), T::default());
    let (mut middle, mut end, mut progress) = (0, 0, Progress::default());
    for frame in frames {
        progress.add(1)?;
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
    Ok(())
}
