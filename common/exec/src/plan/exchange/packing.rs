//! Packs a batch into fewer bytes. Each encoding is chosen from the batch's own values, never from statistics.
//!
//! A packed batch is one binary column of parts: the number of rows, and then for each column
//!
//! | type | parts |
//! |---|---|
//! | fixed width | validity, narrowed values |
//! | string | validity, narrowed dictionary codes or nothing, and the number, narrowed lengths and bytes of the strings |
//! | other | an Arrow IPC stream |
//!
//! The schema fixes the number of parts, so packed batches can be concatenated and [`split`] again.
use std::sync::{Arc, LazyLock};

use ancho_core::ipc::{read_batch, string_views};
use ancho_kernels::{
    groups::{StringTable, Strings},
    narrow::{narrow, widen},
};
use arrow::{
    array::{
        Array, ArrayData, ArrayRef, AsArray, Int64Array, LargeBinaryArray, LargeStringArray, RecordBatch,
        StringViewArray, make_array,
    },
    buffer::{BooleanBuffer, Buffer, MutableBuffer, NullBuffer, OffsetBuffer},
    compute::take,
    datatypes::{DataType, Field, Schema, SchemaRef, ToByteSlice},
    ipc::writer::StreamWriter,
};
use datafusion::error::{DataFusionError, Result};

/// Fewer rows get no dictionary.
const MIN_DICTIONARY_ROWS: usize = 64;
/// A dictionary is judged after each run of so many rows.
const RUN_ROWS: usize = 1024;

pub(super) static SCHEMA: LazyLock<SchemaRef> =
    LazyLock::new(|| Arc::new(Schema::new(vec![Field::new("__ancho_packed", DataType::LargeBinary, false)])));

/// Whether this is the schema of packed batches.
#[must_use]
pub fn is_packed(schema: &Schema) -> bool {
    schema.fields() == SCHEMA.fields()
}

/// Whether all columns are flat, and some can shrink.
#[must_use]
pub fn can_pack(schema: &Schema) -> bool {
    let types = || schema.fields().iter().map(|field| field.data_type());
    types().any(|of| of.is_primitive() || *of == DataType::Utf8View)
        && !types().any(|of| of.is_nested() || matches!(of, DataType::Dictionary(..) | DataType::RunEndEncoded(..)))
}

pub(super) fn pack(rows: &RecordBatch) -> Result<RecordBatch> {
    let dictionaries: Vec<Option<Dictionary>> =
        rows.columns().iter().map(|column| dictionary(column.as_string_view_opt()?)).collect();
    // With room for all text, which a buffer that grows would copy again.
    let mut capacity = 8 * rows.num_rows() * rows.num_columns();
    for (column, dictionary) in rows.columns().iter().zip(&dictionaries) {
        let strings = dictionary.as_ref().map(|(_, distinct)| distinct).or_else(|| column.as_string_view_opt());
        capacity += strings.into_iter().flat_map(lengths).map(|length| length as usize).sum::<usize>();
    }
    let mut writer = Writer { bytes: Vec::with_capacity(capacity), ends: vec![0] };
    writer.count(rows.num_rows());
    for (column, dictionary) in rows.columns().iter().zip(dictionaries) {
        writer.column(column, dictionary)?;
    }
    // Queues charge the memory pool with the capacity.
    if writer.bytes.capacity() - writer.bytes.len() > writer.bytes.len() / 8 {
        writer.bytes.shrink_to_fit();
    }
    let parts = LargeBinaryArray::try_new(OffsetBuffer::new(writer.ends.into()), Buffer::from_vec(writer.bytes), None)?;
    Ok(RecordBatch::try_new(Arc::clone(&SCHEMA), vec![Arc::new(parts)])?)
}

/// The packed batches of this schema that were concatenated to `packed`, as slices of it.
pub(super) fn split(packed: &RecordBatch, schema: &Schema) -> Vec<RecordBatch> {
    let of_column = |of: &DataType| -> usize {
        match of {
            DataType::Utf8View => 5,
            _ if of.primitive_width().is_some() => 2,
            _ => 1,
        }
    };
    let parts = 1 + schema.fields().iter().map(|field| of_column(field.data_type())).sum::<usize>();
    let all = packed.num_rows();
    (0..all).step_by(parts).map(|start| packed.slice(start, parts.min(all - start))).collect()
}

/// The rows share no memory with `packed`.
pub(super) fn unpack(packed: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let parts = packed.columns().first().and_then(|parts| parts.as_binary_opt::<i64>()).ok_or_else(malformed)?;
    let mut reader = Reader { parts, next: 0 };
    let rows = reader.count()?;
    let columns = schema.fields().iter().map(|field| reader.column(field.data_type(), rows));
    let batch = RecordBatch::try_new(Arc::clone(schema), columns.collect::<Result<_>>()?)?;
    if reader.next == parts.len() { Ok(batch) } else { Err(malformed()) }
}

fn malformed() -> DataFusionError {
    DataFusionError::Internal("packed rows do not fit their schema".into())
}

struct Writer {
    bytes: Vec<u8>,
    ends: Vec<i64>,
}

impl Writer {
    fn end_part(&mut self) {
        self.ends.push(self.bytes.len() as i64);
    }

    fn count(&mut self, count: usize) {
        self.bytes.extend((count as u64).to_le_bytes());
        self.end_part();
    }

    fn values(&mut self, values: &[u8], width: usize) {
        narrow(values, width as u8, &mut self.bytes);
        self.end_part();
    }

    fn validity(&mut self, column: &ArrayRef) {
        if let Some(nulls) = column.nulls().filter(|nulls| nulls.null_count() > 0) {
            self.bytes.extend_from_slice(&nulls.inner().sliced().as_slice()[..nulls.len().div_ceil(8)]);
        }
        self.end_part();
    }

    fn column(&mut self, column: &ArrayRef, dictionary: Option<Dictionary>) -> Result<()> {
        if let Some(width) = column.data_type().primitive_width() {
            let data = column.to_data();
            self.validity(column);
            self.values(&data.buffers()[0].as_slice()[data.offset() * width..][..data.len() * width], width);
        } else if let Some(strings) = column.as_string_view_opt() {
            self.validity(column);
            if let Some((codes, distinct)) = dictionary {
                self.values(codes.to_byte_slice(), size_of::<i64>());
                self.strings(&distinct);
            } else {
                self.end_part();
                self.strings(strings);
            }
        } else {
            let column = string_views::compact(column, &|_| false)?;
            let batch = RecordBatch::try_from_iter_with_nullable([("", column, true)])?;
            let mut stream = StreamWriter::try_new(&mut self.bytes, batch.schema_ref())?;
            stream.write(&batch)?;
            stream.into_inner()?;
            self.end_part();
        }
        Ok(())
    }

    fn strings(&mut self, strings: &StringViewArray) {
        let lengths = lengths(strings);
        self.count(lengths.len());
        self.values(lengths.to_byte_slice(), size_of::<u32>());
        for string in strings.iter().flatten() {
            self.bytes.extend_from_slice(string.as_bytes());
        }
        self.end_part();
    }
}

/// That of NULL is 0.
fn lengths(strings: &StringViewArray) -> Vec<u32> {
    let mut lengths: Vec<u32> = strings.lengths().collect();
    if let Some(nulls) = strings.nulls() {
        (!nulls.inner()).set_indices().for_each(|row| lengths[row] = 0);
    }
    lengths
}

/// The code of each row, and the distinct strings.
type Dictionary = (Vec<i64>, StringViewArray);

/// `None` unless strings repeat enough.
fn dictionary(strings: &StringViewArray) -> Option<Dictionary> {
    if strings.len() < MIN_DICTIONARY_ROWS {
        return None;
    }
    let buffers: Vec<&[u8]> = strings.data_buffers().iter().map(Buffer::as_slice).collect();
    let valid: Option<Vec<u64>> = strings.nulls().map(|nulls| nulls.inner().bit_chunks().iter_padded().collect());
    let (mut table, mut codes) = (StringTable::default(), Vec::<i64>::with_capacity(strings.len()));
    for views in strings.views().chunks(RUN_ROWS) {
        let (start, end) = (codes.len(), codes.len() + views.len());
        codes.resize(end, 0);
        let valid = valid.as_ref().map(|words| &words[start / 64..end.div_ceil(64)]);
        table.encode(Strings { views, buffers: &buffers, valid }, &mut codes[start..]);
        if table.codes() > (end * 3 / 4).min(strings.len() / 4) {
            return None;
        }
    }
    let (views, buffers) = table.decode(&(0..table.codes() as i64).collect::<Vec<_>>());
    let buffers: Vec<Buffer> = buffers.into_iter().map(Buffer::from_vec).collect();
    Some((codes, StringViewArray::try_new(views.into(), buffers, None).ok()?))
}

struct Reader<'a> {
    parts: &'a LargeBinaryArray,
    next: usize,
}

impl<'a> Reader<'a> {
    fn part(&mut self) -> Result<&'a [u8]> {
        self.next += 1;
        if self.next <= self.parts.len() { Ok(self.parts.value(self.next - 1)) } else { Err(malformed()) }
    }

    fn count(&mut self) -> Result<usize> {
        Ok(u64::from_le_bytes(self.part()?.try_into().map_err(|_| malformed())?) as usize)
    }

    fn validity(&mut self, rows: usize) -> Result<Option<NullBuffer>> {
        match self.part()? {
            [] => Ok(None),
            bits if bits.len() == rows.div_ceil(8) => Ok(Some(BooleanBuffer::new(Buffer::from(bits), 0, rows).into())),
            _ => Err(malformed()),
        }
    }

    fn column(&mut self, of: &DataType, rows: usize) -> Result<ArrayRef> {
        if let Some(width) = of.primitive_width() {
            let data = ArrayData::builder(of.clone()).len(rows).nulls(self.validity(rows)?);
            return Ok(make_array(data.add_buffer(widened(self.part()?, width, rows)?).build()?));
        }
        if *of != DataType::Utf8View {
            return read_batch(self.part()?)?.columns().first().cloned().ok_or_else(malformed);
        }
        let nulls = self.validity(rows)?;
        let codes = self.part()?;
        if codes.is_empty() {
            let column: ArrayRef = Arc::new(self.strings(nulls)?);
            return Ok(string_views::compacted(&column)?.unwrap_or(column));
        }
        let codes = Int64Array::try_new(widened(codes, size_of::<i64>(), rows)?.into(), nulls)?;
        let column = take(&self.strings(None)?.gc(), &codes, None)?;
        Ok(string_views::compact(&column, &|_| false)?)
    }

    /// Contiguous strings are validated all at once, which is much faster than view by view.
    fn strings(&mut self, nulls: Option<NullBuffer>) -> Result<StringViewArray> {
        let count = self.count()?;
        let lengths = widened(self.part()?, size_of::<u32>(), count)?;
        let offsets = OffsetBuffer::from_lengths(lengths.typed_data::<u32>().iter().map(|length| *length as usize));
        Ok(StringViewArray::from(&LargeStringArray::try_new(offsets, Buffer::from(self.part()?), nulls)?))
    }
}

fn widened(encoded: &[u8], width: usize, count: usize) -> Result<Buffer> {
    // Each value has at least a byte, which bounds the allocation.
    if count > encoded.len() {
        return Err(malformed());
    }
    let mut values = MutableBuffer::from_len_zeroed(count * width);
    widen(encoded, width as u8, values.as_slice_mut()).ok_or_else(malformed)?;
    Ok(values.into())
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{BooleanArray, Decimal128Array, Float64Array, NullArray},
        compute::{cast, concat_batches, nullif},
        datatypes::TimeUnit,
    };

    use super::*;

    const ROWS: i64 = 3000;

    fn strings(text: impl Fn(i64) -> String) -> ArrayRef {
        Arc::new(StringViewArray::from_iter_values((0..ROWS).map(text)))
    }

    fn batch(column: ArrayRef) -> RecordBatch {
        RecordBatch::try_from_iter_with_nullable([("a", Arc::clone(&column), true), ("b", column, true)]).unwrap()
    }

    #[test]
    fn every_flat_type_is_restored_with_nulls_and_from_slices() {
        use DataType::*;
        let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values((0..ROWS).map(|n| n * n - 70)));
        let mut columns: Vec<ArrayRef> = vec![
            strings(|n| "ä".repeat(n as usize % 11)),
            strings(|n| format!("{n}é").repeat(n as usize % 9)),
            strings(|n| format!("distinct only at the end {}", n.max(1500))),
            Arc::new(Float64Array::from([0.0, -0.0, f64::NAN].repeat(1000))),
            Arc::new(Int64Array::from([i64::MIN, 0, i64::MAX].repeat(1000))),
            Arc::new(NullArray::new(ROWS as usize)),
        ];
        let time = Timestamp(TimeUnit::Microsecond, Some("+02:00".into()));
        let types = [Boolean, Int8, Int16, UInt32, UInt64, Float32, Decimal128(15, 2), Decimal256(50, 9), time, Utf8];
        columns.extend(types.iter().map(|to| cast(&numbers, to).unwrap()));
        columns.push(cast(&columns[1], &BinaryView).unwrap());
        for column in columns {
            for nulls in [0, 1, 7] {
                let mask = BooleanArray::from((0..ROWS).map(|n| n % 7 < nulls).collect::<Vec<_>>());
                let all = batch(nullif(&column, &mask).unwrap());
                for rows in [all.slice(0, 0), all.slice(8, 1), all.slice(3, 100), all.slice(67, 2222), all] {
                    let packed = pack(&rows).unwrap();
                    assert_eq!(unpack(&packed, rows.schema_ref()).unwrap(), rows);
                    assert!(unpack(&packed.slice(0, packed.num_rows() - 1), rows.schema_ref()).is_err());
                    let twice = concat_batches(packed.schema_ref(), [&packed, &packed]).unwrap();
                    let halves = split(&twice, rows.schema_ref());
                    assert_eq!(halves.len(), 2);
                    assert_eq!(unpack(&halves[1], rows.schema_ref()).unwrap(), rows);
                }
            }
        }
    }

    #[test]
    fn long_strings_stay_in_the_first_buffer_that_they_are_copied_to() {
        // The first string is inline. A second copy would leave it out of the buffer.
        let rows = batch(strings(|n| if n == 0 { "short".to_owned() } else { format!("{n:200}") }));
        let (packed, text) = (pack(&rows).unwrap(), 5 + 200 * (ROWS as usize - 1));
        assert_eq!(packed.column(0).as_binary::<i64>().values().capacity(), 2 * (text + 8 * ROWS as usize));
        let unpacked = unpack(&packed, rows.schema_ref()).unwrap();
        assert_eq!((string_views::held_bytes(unpacked.column(1).as_ref()), unpacked), (text, rows));
    }

    #[test]
    fn a_value_takes_only_the_bytes_that_its_batch_needs() {
        let prices = Decimal128Array::from_iter_values((0..ROWS).map(|n| i128::from(n) * 3001));
        for (column, bytes) in [
            (Arc::new(prices) as ArrayRef, 3),
            (Arc::new(Int64Array::from_iter_values((0..ROWS).map(|n| i64::MAX - n))), 2),
            (strings(|n| format!("{:17}", n % 2)), 1),
            (strings(|n| format!("{n:17}")), 18),
        ] {
            let packed = pack(&batch(column)).unwrap();
            assert_eq!(packed.column(0).as_binary::<i64>().value_data().len() / (2 * ROWS as usize), bytes);
        }
    }
}
