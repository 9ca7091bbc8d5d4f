//! A few rows as bytes, without a schema: their number, then column by column each value with its length.
//!
//! Numbers are little-endian `u32`s. A value is its bytes as Arrow holds them; a nested one is an IPC stream of one row.
use std::sync::Arc;

use arrow::{
    array::{
        Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryArray, BinaryViewArray, BooleanArray, LargeBinaryArray,
        LargeStringArray, PrimitiveArray, RecordBatch, RecordBatchOptions, StringArray, StringViewArray,
        downcast_primitive, downcast_primitive_array, new_empty_array, new_null_array,
    },
    buffer::{Buffer, MutableBuffer, NullBuffer},
    compute::{cast, concat},
    datatypes::{DataType, SchemaRef},
    error::ArrowError,
    ipc::writer::StreamWriter,
};
use bytes::Bytes;

use crate::values::ipc::read_batch;

type Result<T> = std::result::Result<T, ArrowError>;

/// In place of a length.
const NULL: u32 = u32::MAX;

/// `count` rows, which come in `parts` with the same columns. `None` if they take more than `limit` bytes.
pub(super) fn encode(count: usize, parts: &[&[ArrayRef]], limit: usize) -> Result<Option<Bytes>> {
    let mut out = Vec::with_capacity(128);
    out.extend_from_slice(&number(count)?);
    for column in 0..parts.first().map_or(0, |part| part.len()) {
        for part in parts {
            append(&part[column], &mut out)?;
            if out.len() > limit {
                return Ok(None);
            }
        }
    }
    Ok(Some(out.into()))
}

fn number(value: usize) -> Result<[u8; 4]> {
    let fitting = u32::try_from(value).ok().filter(|value| *value != NULL);
    fitting.map(u32::to_le_bytes).ok_or_else(|| malformed("a value is too long"))
}

fn append(array: &ArrayRef, out: &mut Vec<u8>) -> Result<()> {
    let data_type = array.data_type();
    if let DataType::Dictionary(_, values) = data_type {
        return append(&cast(array, values)?, out);
    }
    let fixed = primitive_bytes(array.as_ref()).zip(data_type.primitive_width());
    for row in 0..array.len() {
        if array.is_null(row) {
            out.extend_from_slice(&NULL.to_le_bytes());
            continue;
        }
        let stream;
        let value: &[u8] = match (data_type, fixed) {
            (_, Some((bytes, width))) => &bytes[row * width..][..width],
            (DataType::Boolean, _) => &b"\x00\x01"[usize::from(array.as_boolean().value(row))..][..1],
            (DataType::Utf8, _) => array.as_string::<i32>().value(row).as_bytes(),
            (DataType::LargeUtf8, _) => array.as_string::<i64>().value(row).as_bytes(),
            (DataType::Utf8View, _) => array.as_string_view().value(row).as_bytes(),
            (DataType::Binary, _) => array.as_binary::<i32>().value(row),
            (DataType::LargeBinary, _) => array.as_binary::<i64>().value(row),
            (DataType::BinaryView, _) => array.as_binary_view().value(row),
            _ => {
                stream = to_stream(array.slice(row, 1))?;
                stream.as_slice()
            }
        };
        out.extend_from_slice(&number(value.len())?);
        out.extend_from_slice(value);
    }
    Ok(())
}

fn primitive_bytes(array: &dyn Array) -> Option<&[u8]> {
    downcast_primitive_array!(
        array => Some(array.values().inner().as_slice()),
        _ => None
    )
}

fn to_stream(value: ArrayRef) -> Result<Vec<u8>> {
    let batch = RecordBatch::try_from_iter([("value", value)])?;
    let mut writer = StreamWriter::try_new(Vec::new(), &batch.schema())?;
    writer.write(&batch)?;
    writer.into_inner()
}

/// The number of rows, and their columns. `None` if there are more than `max_rows`.
pub(super) fn decode<'a>(
    mut bytes: &[u8],
    types: impl Iterator<Item = &'a DataType>,
    max_rows: usize,
) -> Result<Option<(usize, Vec<ArrayRef>)>> {
    let count = take_number(&mut bytes)? as usize;
    if count > max_rows {
        return Ok(None);
    }
    let (mut columns, mut values) = (Vec::new(), Vec::with_capacity(count));
    for data_type in types {
        values.clear();
        for _ in 0..count {
            values.push(take_value(&mut bytes)?);
        }
        columns.push(array_of(&values, data_type)?);
    }
    if bytes.is_empty() { Ok(Some((count, columns))) } else { Err(malformed("there are more values than columns")) }
}

/// As [`decode`], as a batch.
pub(super) fn decode_batch(bytes: &[u8], schema: &SchemaRef, max_rows: usize) -> Result<Option<RecordBatch>> {
    let types = schema.fields().iter().map(|field| field.data_type());
    let Some((count, columns)) = decode(bytes, types, max_rows)? else { return Ok(None) };
    let options = RecordBatchOptions::new().with_row_count(Some(count)).with_match_field_names(false);
    RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options).map(Some)
}

fn take_number(bytes: &mut &[u8]) -> Result<u32> {
    let (number, rest) = bytes.split_first_chunk::<4>().ok_or_else(|| malformed("they end early"))?;
    *bytes = rest;
    Ok(u32::from_le_bytes(*number))
}

fn take_value<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let length = take_number(bytes)?;
    if length == NULL {
        return Ok(None);
    }
    let all: &'a [u8] = bytes;
    let (value, rest) = all.split_at_checked(length as usize).ok_or_else(|| malformed("they end early"))?;
    *bytes = rest;
    Ok(Some(value))
}

fn array_of(values: &[Option<&[u8]>], data_type: &DataType) -> Result<ArrayRef> {
    if values.is_empty() {
        return Ok(new_empty_array(data_type));
    }
    if let Some(width) = data_type.primitive_width() {
        return fixed_width(values, data_type, width);
    }
    let bytes = values.iter().copied();
    let array: ArrayRef = match data_type {
        DataType::Boolean => Arc::new(bytes.map(|value| value.map(|value| value != b"\x00")).collect::<BooleanArray>()),
        DataType::Utf8 => Arc::new(StringArray::from(texts(values)?)),
        DataType::LargeUtf8 => Arc::new(LargeStringArray::from(texts(values)?)),
        DataType::Utf8View => Arc::new(StringViewArray::from(texts(values)?)),
        DataType::Binary => Arc::new(bytes.collect::<BinaryArray>()),
        DataType::LargeBinary => Arc::new(bytes.collect::<LargeBinaryArray>()),
        DataType::BinaryView => Arc::new(bytes.collect::<BinaryViewArray>()),
        DataType::Dictionary(_, plain) => cast(&array_of(values, plain)?, data_type)?,
        _ => {
            let rows = bytes.map(|value| from_stream(value, data_type)).collect::<Result<Vec<ArrayRef>>>()?;
            concat(&rows.iter().map(|row| row.as_ref()).collect::<Vec<&dyn Array>>())?
        }
    };
    Ok(array)
}

fn fixed_width(values: &[Option<&[u8]>], data_type: &DataType, width: usize) -> Result<ArrayRef> {
    let mut buffer = MutableBuffer::new(values.len() * width);
    for value in values {
        match *value {
            None => buffer.extend_zeros(width),
            Some(value) if value.len() == width => buffer.extend_from_slice(value),
            Some(_) => return Err(malformed("a value has another width than its type")),
        }
    }
    let nulls = values.contains(&None).then(|| values.iter().map(Option::is_some).collect::<NullBuffer>());
    let buffer = Buffer::from(buffer);
    macro_rules! of_type {
        ($primitive:ty, $buffer:ident, $nulls:ident, $data_type:ident) => {
            primitive::<$primitive>($buffer, $nulls, $data_type)
        };
    }
    downcast_primitive! {
        data_type => (of_type, buffer, nulls, data_type),
        _ => Err(malformed("a type has no fixed width"))
    }
}

/// Not through `ArrayData`, which costs more than a few values do.
fn primitive<T: ArrowPrimitiveType>(values: Buffer, nulls: Option<NullBuffer>, of: &DataType) -> Result<ArrayRef> {
    Ok(Arc::new(PrimitiveArray::<T>::try_new(values.into(), nulls)?.with_data_type(of.clone())))
}

fn texts<'a>(values: &[Option<&'a [u8]>]) -> Result<Vec<Option<&'a str>>> {
    let texts = values.iter().map(|value| value.map(std::str::from_utf8).transpose());
    texts.collect::<std::result::Result<_, _>>().map_err(|_| malformed("a text is not UTF-8"))
}

fn from_stream(value: Option<&[u8]>, data_type: &DataType) -> Result<ArrayRef> {
    let Some(value) = value else { return Ok(new_null_array(data_type, 1)) };
    match read_batch(value)?.columns() {
        [array] if array.len() == 1 => Ok(Arc::clone(array)),
        _ => Err(malformed("a nested value is not one row")),
    }
}

fn malformed(reason: &str) -> ArrowError {
    ArrowError::ParseError(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{Int64Array, ListArray},
        datatypes::{Int32Type, TimeUnit},
    };

    use super::*;

    /// Four rows, of which the third is NULL.
    fn columns() -> Vec<ArrayRef> {
        use DataType::*;
        let numbers: ArrayRef = Arc::new(Int64Array::from(vec![Some(5), Some(0), None, Some(-7)]));
        let long = "grün, and too long to be kept in a view";
        let texts: ArrayRef = Arc::new(StringArray::from(vec![Some("a"), Some(""), None, Some(long)]));
        let lists = [Some(vec![Some(1)]), Some(vec![]), None, Some(vec![None, Some(2)])];
        let mut all: Vec<ArrayRef> = vec![Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists))];
        let time = Timestamp(TimeUnit::Microsecond, Some("+01:00".into()));
        let of_numbers = [Boolean, Int8, Int64, Float64, Decimal128(20, 2), Decimal256(50, 2), time];
        all.extend(of_numbers.iter().map(|to| cast(&numbers, to).unwrap()));
        let dictionary = Dictionary(Box::new(Int32), Box::new(Utf8));
        let of_texts = [Utf8, LargeUtf8, Utf8View, Binary, LargeBinary, BinaryView, dictionary];
        all.extend(of_texts.iter().map(|to| cast(&texts, to).unwrap()));
        all
    }

    #[test]
    fn values_of_every_kind_come_back_from_slices() {
        let all = columns();
        let sliced = |from: usize, rows: usize| all.iter().map(|array| array.slice(from, rows)).collect::<Vec<_>>();
        let bytes = encode(3, &[sliced(1, 1).as_slice(), sliced(2, 2).as_slice()], usize::MAX).unwrap().unwrap();
        let read = |bytes: &[u8], max_rows: usize| decode(bytes, all.iter().map(|array| array.data_type()), max_rows);
        assert_eq!(read(&bytes, 3).unwrap(), Some((3, sliced(1, 3))));
        assert_eq!(read(&bytes, 2).unwrap(), None);
        assert!((0..bytes.len()).step_by(7).all(|end| read(&bytes[..end], 3).is_err()));
        assert_eq!(encode(4, &[all.as_slice()], 100).unwrap(), None);
    }
}
