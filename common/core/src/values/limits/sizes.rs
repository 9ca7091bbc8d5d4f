//! Estimates the bytes of a function's result from its arguments, without computing it.
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array, OffsetSizeTrait},
    compute::cast,
    datatypes::{DataType, Int64Type, IntervalMonthDayNanoType, TimeUnit},
};
use datafusion::{common::ScalarValue, error::Result, logical_expr::ColumnarValue};

/// What an element of a list takes at least: a view, or an offset and a number.
const ELEMENT: u64 = 16;
const NANOS_PER_DAY: i128 = 86_400_000_000_000;

/// How the size of a result follows from the arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Growth {
    /// All arguments together, times a factor.
    Sum(u64),
    /// `concat_ws(separator, …)`
    Separated,
    /// `repeat(value, count)`, with so many bytes beside each copy.
    Repeat(u64),
    /// `lpad(string, length, fill)`
    Pad,
    /// `replace(string, from, to, …)`; an upper bound, as if `from` matched everywhere.
    Replace,
    /// `array_resize(list, length, fill)`
    Resize,
    /// `range(start, stop, step)`
    Series,
    /// `array_to_string(list, …)`, `array_replace_all(list, …)`: the other arguments once for each element.
    PerElement,
    /// `string_to_array(string, delimiter)`
    Split,
    /// `levenshtein(a, b)`: the time grows with the product of the lengths.
    Pairs,
    /// `arrow_cast(value, type)`: the type may be large.
    Cast,
}

/// An argument whose rows can be measured; a constant stands for every row.
struct Argument<'a>(&'a ColumnarValue);

impl Argument<'_> {
    fn bytes(&self, row: usize) -> u64 {
        match self.0 {
            ColumnarValue::Array(array) => range_bytes(array, row, row + 1),
            ColumnarValue::Scalar(value) => scalar_bytes(value),
        }
    }

    fn total(&self, rows: usize) -> u64 {
        match self.0 {
            ColumnarValue::Array(array) => bytes(array),
            ColumnarValue::Scalar(value) => scalar_bytes(value).saturating_mul(rows as u64),
        }
    }
}

/// About how many bytes the result takes for all `rows`.
pub(super) fn estimate(growth: Growth, args: &[ColumnarValue], rows: usize) -> Result<u64> {
    let size = |index: usize, row: usize| args.get(index).map_or(0, |arg| Argument(arg).bytes(row));
    let total = |args: &[ColumnarValue]| sum(args.iter().map(|arg| Argument(arg).total(rows)));
    let per_row = |bytes: &dyn Fn(usize) -> u64| sum((0..rows).map(bytes));
    Ok(match (growth, args) {
        (Growth::Sum(factor), _) => total(args).saturating_mul(factor),
        (Growth::Separated, [separator, rest @ ..]) => {
            let separators = Argument(separator).total(rows).saturating_mul(rest.len().saturating_sub(1) as u64);
            separators.saturating_add(total(rest))
        }
        (Growth::Repeat(overhead), [_, count]) => {
            let counts = integers(count, rows)?;
            per_row(&|row| (size(0, row) + overhead).saturating_mul(count_at(&counts, row)))
        }
        (Growth::Pad, [_, length, fill @ ..]) => {
            let lengths = integers(length, rows)?;
            let width = if fill.iter().all(is_ascii) { 1 } else { 4 };
            per_row(&|row| count_at(&lengths, row).saturating_mul(width).saturating_add(size(0, row)))
        }
        (Growth::Replace, _) => per_row(&|row| (size(0, row) + 1).saturating_mul(size(2, row) + 1)),
        (Growth::Resize, [_, length, ..]) => {
            let lengths = integers(length, rows)?;
            per_row(&|row| count_at(&lengths, row).saturating_mul(size(2, row).max(8)).saturating_add(size(0, row)))
        }
        (Growth::Series, _) => series_elements(args, rows)?.saturating_mul(8),
        (Growth::PerElement, [list, ..]) => {
            let list = unrepeated(list)?;
            per_row(&|row| {
                let at = row.min(list.len().saturating_sub(1));
                let others = sum((1..args.len()).map(|index| size(index, row)));
                elements(&list, at, at + 1).saturating_mul(others).saturating_add(size(0, row))
            })
        }
        (Growth::Split, [string, ..]) => Argument(string).total(rows).saturating_mul(5),
        (Growth::Pairs | Growth::Cast, _) => total(args),
        // The function itself says what is wrong with such arguments.
        _ => 0,
    })
}

/// The bytes of `replace` and `regexp_replace`, given that there are `matches` in all.
pub(super) fn replaced(args: &[ColumnarValue], rows: usize, matches: &dyn Fn(usize) -> u64) -> Result<u64> {
    let [string, _, to, ..] = args else { return Ok(0) };
    let texts = cast(&unrepeated(to)?, &DataType::Utf8View)?;
    let texts = texts.as_string_view();
    Ok(sum((0..rows).map(|row| {
        let text = texts.value(row.min(texts.len() - 1));
        // Each reference to a group copies the string once at most.
        let copies = 1 + text.bytes().filter(|byte| matches!(byte, b'\\' | b'$')).count() as u64;
        let inserted = matches(row).saturating_mul(text.len() as u64);
        Argument(string).bytes(row).saturating_mul(copies).saturating_add(inserted)
    })))
}

/// The bytes of one row of a value.
pub(super) fn row_bytes(value: &ColumnarValue, row: usize) -> u64 {
    Argument(value).bytes(row)
}

/// The elements of one row of a list.
pub(super) fn row_length(list: &ColumnarValue, row: usize) -> Result<u64> {
    let list = unrepeated(list)?;
    let at = row.min(list.len().saturating_sub(1));
    Ok(children(&list, at, at + 1).map_or(1, |(_, (start, end))| (end - start) as u64))
}

/// The bytes of an array's values once they are copied: views and dictionaries count each use.
pub(super) fn bytes(array: &dyn Array) -> u64 {
    range_bytes(array, 0, array.len())
}

fn sum(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}

fn scalar_bytes(value: &ScalarValue) -> u64 {
    match (value.try_as_str(), value) {
        (Some(text), _) => text.map_or(0, str::len) as u64,
        (_, ScalarValue::List(list)) => bytes(list.as_ref()),
        (_, ScalarValue::LargeList(list)) => bytes(list.as_ref()),
        _ => value.data_type().primitive_width().unwrap_or_else(|| value.size() - size_of::<ScalarValue>() + 1) as u64,
    }
}

fn span<O: OffsetSizeTrait>(offsets: &[O], start: usize, end: usize) -> (usize, usize) {
    (offsets[start].as_usize(), offsets[end].as_usize())
}

/// The child array of a list, and the part of it that these rows hold.
fn children(array: &dyn Array, start: usize, end: usize) -> Option<(&dyn Array, (usize, usize))> {
    Some(match array.data_type() {
        DataType::List(_) => {
            let list = array.as_list::<i32>();
            (list.values().as_ref(), span(list.value_offsets(), start, end))
        }
        DataType::LargeList(_) => {
            let list = array.as_list::<i64>();
            (list.values().as_ref(), span(list.value_offsets(), start, end))
        }
        DataType::FixedSizeList(_, length) => {
            let length = usize::try_from(*length).ok()?;
            (array.as_fixed_size_list().values().as_ref(), (start * length, end * length))
        }
        DataType::Map(..) => (array.as_map().entries() as &dyn Array, span(array.as_map().value_offsets(), start, end)),
        _ => return None,
    })
}

fn elements(array: &dyn Array, start: usize, end: usize) -> u64 {
    children(array, start, end).map_or((end - start) as u64, |(values, (start, end))| elements(values, start, end))
}

/// The same for the rows from `start` to before `end`.
pub(super) fn range_bytes(array: &dyn Array, start: usize, end: usize) -> u64 {
    let length = |(start, end): (usize, usize)| (end - start) as u64;
    // The low 32 bits of a view are its length.
    let viewed = |views: &[u128]| sum(views[start..end].iter().map(|view| u64::from(*view as u32)));
    if let Some((values, (start, end))) = children(array, start, end) {
        let overhead = if values.data_type().is_primitive() { 0 } else { length((start, end)) * ELEMENT };
        return range_bytes(values, start, end).saturating_add(overhead);
    }
    match array.data_type() {
        DataType::Utf8 => length(span(array.as_string::<i32>().value_offsets(), start, end)),
        DataType::LargeUtf8 => length(span(array.as_string::<i64>().value_offsets(), start, end)),
        DataType::Binary => length(span(array.as_binary::<i32>().value_offsets(), start, end)),
        DataType::LargeBinary => length(span(array.as_binary::<i64>().value_offsets(), start, end)),
        DataType::Utf8View => viewed(array.as_string_view().views()),
        DataType::BinaryView => viewed(array.as_binary_view().views()),
        DataType::FixedSizeBinary(width) => length((start, end)) * u64::from(width.unsigned_abs()),
        DataType::Struct(_) => sum(array.as_struct().columns().iter().map(|column| range_bytes(column, start, end))),
        DataType::ListView(_) => sum((start..end).map(|row| bytes(&array.as_list_view::<i32>().value(row)))),
        DataType::LargeListView(_) => sum((start..end).map(|row| bytes(&array.as_list_view::<i64>().value(row)))),
        DataType::Dictionary(..) => {
            let rows = array.slice(start, end - start);
            let dictionary = rows.as_any_dictionary();
            if dictionary.values().is_empty() {
                return 0;
            }
            sum(dictionary.normalized_keys().into_iter().map(|key| range_bytes(dictionary.values(), key, key + 1)))
        }
        other => length((start, end)) * other.primitive_width().unwrap_or(1) as u64,
    }
}

/// An array as it is; a constant as one row.
fn unrepeated(value: &ColumnarValue) -> Result<ArrayRef> {
    match value {
        ColumnarValue::Array(array) => Ok(ArrayRef::clone(array)),
        ColumnarValue::Scalar(value) => value.to_array(),
    }
}

fn is_ascii(value: &ColumnarValue) -> bool {
    matches!(value, ColumnarValue::Scalar(value) if value.try_as_str().flatten().is_none_or(str::is_ascii))
}

fn integers(value: &ColumnarValue, rows: usize) -> Result<Int64Array> {
    Ok(cast(&value.to_array(rows)?, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
}

fn count_at(counts: &Int64Array, row: usize) -> u64 {
    if counts.is_null(row) { 0 } else { u64::try_from(counts.value(row)).unwrap_or(0) }
}

/// The values of a bound or a step: integers as they are, points in time and intervals in nanoseconds.
fn positions(value: &ColumnarValue, rows: usize) -> Result<Vec<Option<i128>>> {
    let unit = match value.data_type() {
        DataType::Interval(_) => {
            let array = value.to_array(rows)?;
            let Some(steps) = array.as_primitive_opt::<IntervalMonthDayNanoType>() else { return Ok(vec![None; rows]) };
            let nanos = |months: i32, days: i32, nanos: i64| {
                (i128::from(months) * 28 + i128::from(days)) * NANOS_PER_DAY + i128::from(nanos)
            };
            return Ok(steps.iter().map(|step| step.map(|s| nanos(s.months, s.days, s.nanoseconds))).collect());
        }
        DataType::Date32 => NANOS_PER_DAY,
        DataType::Timestamp(TimeUnit::Second, _) => 1_000_000_000,
        DataType::Date64 | DataType::Timestamp(TimeUnit::Millisecond, _) => 1_000_000,
        DataType::Timestamp(TimeUnit::Microsecond, _) => 1_000,
        _ => 1,
    };
    Ok(integers(value, rows)?.iter().map(|value| value.map(|value| i128::from(value) * unit)).collect())
}

fn series_elements(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    let columns = args.iter().map(|arg| positions(arg, rows)).collect::<Result<Vec<_>>>()?;
    let elements = |row: usize| {
        let (start, stop, step) = match columns.as_slice() {
            [stop] => (0, stop[row]?, 1),
            [start, stop] => (start[row]?, stop[row]?, 1),
            [start, stop, step] => (start[row]?, stop[row]?, step[row]?),
            _ => return None,
        };
        let steps = (stop - start).checked_div(step)?.max(0);
        Some(u64::try_from(steps + 1).unwrap_or(u64::MAX))
    };
    Ok(sum((0..rows).filter_map(elements)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{DictionaryArray, ListArray, StringViewArray};

    use super::*;

    fn constant(value: impl Into<ScalarValue>) -> ColumnarValue {
        ColumnarValue::Scalar(value.into())
    }

    #[test]
    fn shared_values_count_for_each_use_and_slices_for_their_rows() {
        let dictionary: DictionaryArray<Int64Type> = ["abc", "abc", "d"].into_iter().collect();
        assert_eq!(bytes(&dictionary), 7);
        assert_eq!(bytes(&StringViewArray::from(vec!["abc", "de", "f"]).slice(1, 2)), 3);
        let lists = [Some(vec![Some(1)]), Some(vec![Some(2), Some(3)])];
        assert_eq!(bytes(&ListArray::from_iter_primitive::<Int64Type, _, _>(lists).slice(1, 1)), 16);
    }

    #[test]
    fn estimates_follow_the_counts_of_each_row() {
        let counts = ColumnarValue::Array(Arc::new(Int64Array::from(vec![Some(5), None, Some(-1)])));
        for (growth, args, expected) in [
            (Growth::Repeat(0), vec![constant("ab"), counts.clone()], 10),
            (Growth::Repeat(0), vec![constant("ab"), constant(i64::MAX)], u64::MAX),
            (Growth::Pad, vec![constant("ab"), counts.clone(), constant("ä")], 26),
            (Growth::Separated, vec![constant("--"), constant("a"), constant("b")], 12),
            (Growth::Series, vec![constant(1_i64), counts, constant(2_i64)], 32),
            (Growth::Series, vec![constant(i64::MIN), constant(i64::MAX)], u64::MAX),
            (Growth::Series, vec![constant(1_i64), constant(9_i64), constant(0_i64)], 0),
        ] {
            assert_eq!(estimate(growth, &args, 3).unwrap(), expected, "{growth:?}");
        }
    }
}
