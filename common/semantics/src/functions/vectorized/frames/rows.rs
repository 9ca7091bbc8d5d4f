//! Functions that look at single rows of their frames. They carry over the rows that can still matter.
use std::{ops::Range, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, Int64Array, UInt32Array},
    buffer::{BooleanBuffer, NullBuffer},
    compute::{SortOptions, concat, take},
};
use datafusion::common::{Result, ScalarValue, resources_err};

use super::{Kernel, Valid, changes, ranked::Statistic, slide};
use crate::functions::{
    ordered::canonical,
    vectorized::{
        accumulator::as_type,
        collected::numbering,
        order::{Entry, Order},
        views::compact,
    },
};

/// In place of a row's number.
pub(super) const NO_ROW: u32 = u32::MAX;

pub(super) enum Choice {
    Nth {
        n: i64,
        ignores_nulls: bool,
        default: ScalarValue,
    },
    /// The first argument of the row whose last argument comes first.
    Extreme(SortOptions),
    CountDistinct,
    Ranked(Statistic, SortOptions),
}

pub(super) struct Rows {
    choice: Choice,
    carried: Vec<ArrayRef>,
}

/// The results, and the rows to carry over.
type Outcome = Result<(ArrayRef, Vec<u32>)>;

impl Rows {
    pub(super) fn boxed(choice: Choice) -> Box<dyn Kernel> {
        Box::new(Self { choice, carried: Vec::new() })
    }
}

impl Kernel for Rows {
    fn carried(&self) -> usize {
        self.carried.first().map_or(0, |column| column.len())
    }

    fn size(&self) -> usize {
        self.carried.iter().map(|column| column.get_array_memory_size()).sum()
    }

    fn evaluate(&mut self, arguments: &[ArrayRef], frames: &[Range<usize>], carry: Range<usize>) -> Result<ArrayRef> {
        let mut columns = if matches!(self.choice, Choice::Extreme(_)) { arguments } else { &arguments[..1] }.to_vec();
        for (column, carried) in columns.iter_mut().zip(std::mem::take(&mut self.carried)) {
            *column = concat(&[carried.as_ref(), column.as_ref()])?;
        }
        let (values, valid) = (&columns[0], Valid::of(&columns));
        if values.len() >= NO_ROW as usize {
            return resources_err!("a window frame has too many rows");
        }
        let (results, kept) = match &self.choice {
            Choice::Nth { n, ignores_nulls, default } => {
                let counted = if *ignores_nulls { valid } else { Valid(None) };
                let results = or_default(values, nth_rows(*n, &counted, frames), default)?;
                let (rows, most) = (carry.filter(|row| counted.has(*row)), n.unsigned_abs() as usize);
                let rows = rows.map(|row| row as u32);
                let mut kept: Vec<u32> =
                    if *n > 0 { rows.take(most).collect() } else { rows.rev().take(most).collect() };
                kept.sort_unstable();
                (results, kept)
            }
            Choice::Extreme(order) => extremes(&columns, *order, &valid, frames, carry)?,
            Choice::CountDistinct => distinct_counts(values, &valid, frames, carry)?,
            Choice::Ranked(statistic, order) => {
                let kept = carry.filter(|row| valid.has(*row)).map(|row| row as u32).collect();
                (statistic.evaluate(values, *order, &valid, frames)?, kept)
            }
        };
        if !kept.is_empty() {
            let kept = UInt32Array::from(kept);
            self.carried = columns.iter().map(|column| compact(take(column, &kept, None)?)).collect::<Result<_>>()?;
        }
        Ok(results)
    }
}

/// The values of the rows, and NULL for [`NO_ROW`].
pub(super) fn or_null(values: &ArrayRef, mut rows: Vec<u32>) -> Result<ArrayRef> {
    let nulls = NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), |at| rows[at] != NO_ROW));
    rows.iter_mut().for_each(|row| *row = if *row == NO_ROW { 0 } else { *row });
    Ok(take(values, &UInt32Array::new(rows.into(), (nulls.null_count() > 0).then_some(nulls)), None)?)
}

fn or_default(values: &ArrayRef, rows: Vec<u32>, default: &ScalarValue) -> Result<ArrayRef> {
    if default.is_null() {
        return or_null(values, rows);
    }
    let (default, last) = (as_type(&default.to_array()?, values.data_type())?, values.len() as u32);
    let rows = UInt32Array::from_iter_values(rows.into_iter().map(|row| row.min(last)));
    Ok(take(&concat(&[values.as_ref(), default.as_ref()])?, &rows, None)?)
}

fn nth_rows(n: i64, counted: &Valid, frames: &[Range<usize>]) -> Vec<u32> {
    let steps = n.unsigned_abs() as usize;
    let nth =
        |start: usize, end: usize| (steps <= end - start).then(|| if n > 0 { start + steps - 1 } else { end - steps });
    let Some(nulls) = &counted.0 else {
        return frames.iter().map(|frame| nth(frame.start, frame.end).map_or(NO_ROW, |row| row as u32)).collect();
    };
    let rows: Vec<usize> = nulls.valid_indices().collect();
    let mut before = vec![0; nulls.len() + 1];
    for (row, is_valid) in nulls.iter().enumerate() {
        before[row + 1] = before[row] + usize::from(is_valid);
    }
    frames
        .iter()
        .map(|frame| nth(before[frame.start], before[frame.end]).map_or(NO_ROW, |at| rows[at] as u32))
        .collect()
}

fn extremes(
    columns: &[ArrayRef],
    order: SortOptions,
    valid: &Valid,
    frames: &[Range<usize>],
    carry: Range<usize>,
) -> Outcome {
    let key = columns.get(1).map_or_else(|| Arc::clone(&columns[0]), canonical);
    let order = Order::new(&[key], &[order], columns[0].len())?;
    let entry = |row: usize| valid.has(row).then(|| order.entry(row as u32));
    let first = |a: Option<Entry>, b: Option<Entry>| match (a, b) {
        (Some(a), Some(b)) => Some(if order.compare(a, b).is_le() { a } else { b }),
        _ => a.or(b),
    };
    let mut rows = Vec::with_capacity(frames.len());
    slide(frames, entry, first, |best| rows.push(best.map_or(NO_ROW, |(_, row)| row)));
    let kept = carry.map(entry).reduce(first).flatten().map(|(_, row)| row);
    Ok((or_null(&columns[0], rows)?, Vec::from_iter(kept)))
}

fn distinct_counts(values: &ArrayRef, valid: &Valid, frames: &[Range<usize>], carry: Range<usize>) -> Outcome {
    let (mut table, mut numbers) = (numbering(std::slice::from_ref(values.data_type()))?, Vec::new());
    table.intern(std::slice::from_ref(values), &mut numbers)?;
    let (mut counts, mut distinct, mut last) = (vec![0_u32; table.len()], 0, 0..0);
    let mut results = Vec::with_capacity(frames.len());
    for frame in frames {
        let (leaving, entering) = changes(&last, frame);
        for row in leaving.filter(|row| valid.has(*row)) {
            counts[numbers[row]] -= 1;
            distinct -= i64::from(counts[numbers[row]] == 0);
        }
        for row in entering.filter(|row| valid.has(*row)) {
            distinct += i64::from(counts[numbers[row]] == 0);
            counts[numbers[row]] += 1;
        }
        results.push(distinct);
        last = frame.clone();
    }
    counts.fill(0);
    let kept =
        carry.filter(|row| std::mem::replace(&mut counts[numbers[*row]], 1) == 0).map(|row| row as u32).collect();
    Ok((Arc::new(Int64Array::from(results)), kept))
}
