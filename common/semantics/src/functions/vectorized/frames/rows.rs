//! Functions that look at single rows of their frames. They carry over the rows that can still matter.
use std::{ops::Range, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, Int64Array, UInt32Array},
    buffer::{BooleanBuffer, NullBuffer},
    compute::{SortOptions, concat, take},
};
use datafusion::common::{Result, ScalarValue, resources_err};

use super::{
    Frames, Kernel, Valid,
    lists::Items,
    ranked::{Ranks, Statistic},
    totals::Total,
};
use crate::functions::{
    ordered::canonical,
    vectorized::{
        accumulator::as_type,
        collected::numbering,
        function::decoded,
        order::{Entry, Order},
        views::compact,
    },
};

/// In place of a row's number.
pub(super) const NO_ROW: u32 = u32::MAX;

pub(super) enum Choice {
    Nth {
        n: i64,
        default: ScalarValue,
    },
    /// The first argument of the row whose last argument comes first.
    Extreme(SortOptions),
    CountDistinct,
    DistinctTotal(Total),
    List,
    /// With its delimiter.
    Text(String),
    Ranked(Statistic, SortOptions),
}

pub(super) struct Rows {
    choice: Choice,
    ignores_nulls: bool,
    is_distinct: bool,
    carried: Vec<ArrayRef>,
}

/// The results, and the rows to carry over.
type Outcome = Result<(ArrayRef, Vec<u32>)>;

impl Rows {
    pub(super) fn boxed(choice: Choice, ignores_nulls: bool, is_distinct: bool) -> Box<dyn Kernel> {
        Box::new(Self { choice, ignores_nulls, is_distinct, carried: Vec::new() })
    }

    fn choose(&mut self, columns: &[ArrayRef], valid: &Valid, frames: &Frames<'_>) -> Outcome {
        let (values, is_distinct) = (&columns[0], self.is_distinct);
        let carried = frames.carry.clone().filter(|row| valid.has(*row)).map(|row| row as u32);
        let ascending = || Ranks::new(values, SortOptions { descending: false, nulls_first: false }, valid);
        let (results, ranks) = match &mut self.choice {
            Choice::Nth { n, default } => {
                let most = n.unsigned_abs() as usize;
                let mut kept: Vec<u32> =
                    if *n > 0 { carried.take(most).collect() } else { carried.rev().take(most).collect() };
                kept.sort_unstable();
                return Ok((or_default(values, nth_rows(*n, valid, values.len(), frames), default)?, kept));
            }
            Choice::Extreme(order) => return extremes(columns, *order, valid, frames),
            Choice::CountDistinct => {
                let numbers = numbers(values, valid)?;
                (distinct_counts(&numbers, frames)?, Some(numbers))
            }
            Choice::DistinctTotal(total) => {
                let ranks = ascending()?;
                (total.of_distinct(columns, &ranks, frames)?, Some(ranks))
            }
            Choice::Ranked(statistic, order) => {
                let ranks = Ranks::new(values, *order, valid)?;
                (statistic.evaluate(values, &ranks, is_distinct, frames)?, is_distinct.then_some(ranks))
            }
            Choice::List => {
                let ranks = is_distinct.then(ascending).transpose()?;
                (Items { frames, valid, ranks: ranks.as_ref() }.lists(values)?, ranks)
            }
            Choice::Text(delimiter) => {
                let ranks = is_distinct.then(ascending).transpose()?;
                (Items { frames, valid, ranks: ranks.as_ref() }.texts(values, delimiter)?, ranks)
            }
        };
        let Some(ranks) = ranks else { return Ok((results, carried.collect())) };
        let mut is_new = vec![true; ranks.rows.len()];
        Ok((
            results,
            carried.filter(|row| std::mem::take(&mut is_new[ranks.of_rows[*row as usize] as usize])).collect(),
        ))
    }
}

impl Kernel for Rows {
    fn carried(&self) -> usize {
        self.carried.first().map_or(0, |column| column.len())
    }

    fn size(&self) -> usize {
        self.carried.iter().map(|column| column.get_array_memory_size()).sum()
    }

    fn evaluate(&mut self, arguments: &[ArrayRef], frames: &Frames<'_>) -> Result<ArrayRef> {
        let columns = if matches!(self.choice, Choice::Extreme(_)) { arguments } else { &arguments[..1] };
        let columns = columns.iter().map(|column| as_type(column, &decoded(column.data_type())));
        let mut columns = columns.collect::<Result<Vec<_>>>()?;
        let with_carried = |wanted: &NullBuffer| std::iter::repeat_n(true, self.carried()).chain(wanted).collect();
        let wanted: Option<NullBuffer> = frames.wanted.as_ref().map(with_carried);
        for (column, carried) in columns.iter_mut().zip(std::mem::take(&mut self.carried)) {
            *column = concat(&[carried.as_ref(), column.as_ref()])?;
        }
        if columns[0].len() >= NO_ROW as usize {
            return resources_err!("a window frame has too many rows");
        }
        let valid = Valid::of(if self.ignores_nulls { columns.as_slice() } else { &[] }, wanted);
        let (results, kept) = self.choose(&columns, &valid, frames)?;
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

fn nth_rows(n: i64, valid: &Valid, rows: usize, frames: &Frames<'_>) -> Vec<u32> {
    let steps = n.unsigned_abs() as usize;
    let nth = |steps: usize, rows: &Range<usize>| {
        (steps <= rows.len()).then(|| if n > 0 { rows.start + steps - 1 } else { rows.end - steps })
    };
    if let (None, [whole]) = (&valid.0, frames.parts.as_slice()) {
        return whole.iter().map(|frame| nth(steps, frame).map_or(NO_ROW, |row| row as u32)).collect();
    }
    let (valid, mut parts) = (valid.listed(rows), frames.parts.clone());
    if n < 0 {
        parts.reverse();
    }
    let of_frame = |frame: usize| {
        let mut left = steps;
        for rows in parts.iter().map(|part| valid.within(&part[frame])) {
            match nth(left, &(0..rows.len())) {
                Some(at) => return rows[at],
                None => left -= rows.len(),
            }
        }
        NO_ROW
    };
    (0..frames.count()).map(of_frame).collect()
}

fn extremes(columns: &[ArrayRef], order: SortOptions, valid: &Valid, frames: &Frames<'_>) -> Outcome {
    let key = canonical(&columns[columns.len() - 1]);
    let order = Order::new(&[key], &[order], columns[0].len())?;
    let entry = |row: usize| valid.has(row).then(|| order.entry(row as u32));
    let first = |a: Option<Entry>, b: Option<Entry>| match (a, b) {
        (Some(a), Some(b)) => Some(if order.compare(a, b).is_le() { a } else { b }),
        _ => a.or(b),
    };
    let mut rows = Vec::with_capacity(frames.count());
    frames.totals(entry, first, |best| rows.push(best.map_or(NO_ROW, |(_, row)| row)))?;
    let kept = frames.carry.clone().map(entry).reduce(first).flatten().map(|(_, row)| row);
    Ok((or_null(&columns[0], rows)?, Vec::from_iter(kept)))
}

/// Ranks in no particular order, which need no sort.
fn numbers(values: &ArrayRef, valid: &Valid) -> Result<Ranks> {
    let (mut table, mut numbers) = (numbering(std::slice::from_ref(values.data_type()))?, Vec::new());
    table.intern(&[canonical(values)], &mut numbers)?;
    let mut ranks = Ranks { of_rows: vec![NO_ROW; values.len()], rows: vec![NO_ROW; table.len()] };
    for (row, number) in numbers.into_iter().enumerate().filter(|(row, _)| valid.has(*row)) {
        (ranks.of_rows[row], ranks.rows[number]) = (number as u32, row as u32);
    }
    Ok(ranks)
}

fn distinct_counts(numbers: &Ranks, frames: &Frames<'_>) -> Result<ArrayRef> {
    let mut counts = Vec::with_capacity(frames.count());
    let change = |count: &mut i64, _: usize, enters: bool| *count += if enters { 1 } else { -1 };
    numbers.walk(frames, true, 0_i64, change, |count| {
        counts.push(*count);
        Ok(())
    })?;
    Ok(Arc::new(Int64Array::from(counts)))
}
