//! Compacts and validates columns of string views, without needless copies and checks.

use std::sync::Arc;

use ancho_kernels::encode::strings::{Views, inlined_are_ascii};
use arrow::array::{Array, ArrayRef, AsArray, GenericByteViewArray, RecordBatch, StringViewArray, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::{ByteViewType, DataType, FieldRef, Schema, SchemaRef};
use arrow::error::ArrowError;

/// Fewer rows may be stored as they are, so they get buffers with nothing but their own strings.
const MIN_SHARING_ROWS: usize = 256;
/// More text is not shared, so that the size of a batch stays a guide to the sizes of its slices.
const MAX_SHARED_BYTES: usize = 2 << 20;
/// Buffers that are shorter on average are merged.
const MIN_BUFFER_BYTES: usize = 1 << 10;

/// The column as the kernels take it.
pub fn views(strings: &StringViewArray) -> Views<'_> {
    let nulls = strings.nulls().filter(|nulls| nulls.null_count() > 0);
    Views {
        views: strings.views().inner().as_slice().as_chunks().0,
        buffers: strings.data_buffers().iter().map(Buffer::as_slice).collect(),
        valid: nulls.map(|nulls| nulls.iter().collect()).unwrap_or_default(),
    }
}

/// The buffers with the long strings of a column of views. Other types have none.
pub fn buffers(column: &dyn Array) -> &[Buffer] {
    match column.data_type() {
        DataType::Utf8View => column.as_string_view().data_buffers(),
        DataType::BinaryView => column.as_binary_view().data_buffers(),
        _ => &[],
    }
}

/// The bytes of those buffers, which a file or a message would get.
pub fn held_bytes(column: &dyn Array) -> usize {
    buffers(column).iter().map(Buffer::len).sum()
}

/// The bytes of the allocations that they keep alive.
pub fn allocated_bytes(column: &dyn Array) -> usize {
    buffers(column).iter().map(|buffer| buffer.capacity().max(buffer.len())).sum()
}

/// The bytes of the long strings of all rows, also of those that share one.
pub fn used_bytes(column: &dyn Array) -> usize {
    match column.data_type() {
        _ if buffers(column).is_empty() => 0,
        DataType::Utf8View => column.as_string_view().total_buffer_bytes_used(),
        _ => column.as_binary_view().total_buffer_bytes_used(),
    }
}

/// The column, with its strings in a new buffer if that pays for so many [`used_bytes`].
pub fn compact_if(column: ArrayRef, pays: &dyn Fn(usize) -> bool) -> ArrayRef {
    match column.data_type() {
        _ if buffers(column.as_ref()).is_empty() || !pays(used_bytes(column.as_ref())) => column,
        DataType::Utf8View => Arc::new(column.as_string_view().gc()),
        _ => Arc::new(column.as_binary_view().gc()),
    }
}

/// The column with views, also nested ones, that keep little more text alive than they refer to. `None` if it is so already.
///
/// Arrow's kernels pass on all buffers of their inputs, so each step may multiply the references to one buffer.
///
/// # Errors
/// The column is not valid.
pub fn compacted(column: &ArrayRef) -> Result<Option<ArrayRef>, ArrowError> {
    map_views(column, &without_spare_text)
}

fn without_spare_text(views: ArrayRef) -> ArrayRef {
    let held = held_bytes(views.as_ref());
    let is_scattered = buffers(views.as_ref()).len() > 16 + held / MIN_BUFFER_BYTES;
    compact_if(views, &|used| held - held / 8 > used || (is_scattered && used <= held))
}

/// A column of views with a new buffer of nothing but its own strings. Nested views are [`compacted`].
///
/// # Errors
/// The column is not valid.
pub fn with_own_strings(column: ArrayRef) -> Result<ArrayRef, ArrowError> {
    Ok(match column.data_type() {
        DataType::Utf8View => Arc::new(column.as_string_view().gc()),
        DataType::BinaryView => Arc::new(column.as_binary_view().gc()),
        _ => compacted(&column)?.unwrap_or(column),
    })
}

/// The column with views whose buffers are no longer than their strings; nested ones are [`compacted`].
/// Buffers of views that are short enough stay, as those of a dictionary do, unless they are to be copied. Those of other types always stay.
///
/// # Errors
/// The column is not valid.
pub fn compact(column: &ArrayRef, must_copy: &dyn Fn(&Buffer) -> bool) -> Result<ArrayRef, ArrowError> {
    let is_flat = matches!(column.data_type(), DataType::Utf8View | DataType::BinaryView);
    let change = |views: ArrayRef| {
        let small = if is_flat { without_unshared_text(views) } else { without_spare_text(views) };
        let copy = match small.data_type() {
            DataType::Utf8View => copied(small.as_string_view(), must_copy),
            _ => copied(small.as_binary_view(), must_copy),
        };
        copy.unwrap_or(small)
    };
    Ok(map_views(column, &change)?.unwrap_or_else(|| Arc::clone(column)))
}

fn without_unshared_text(views: ArrayRef) -> ArrayRef {
    let (rows, shared) = (views.len(), held_bytes(views.as_ref()).max(1)..=MAX_SHARED_BYTES);
    compact_if(views, &|used| rows < MIN_SHARING_ROWS || !shared.contains(&used))
}

/// The column with `change` applied to each array of views in it. `None` if that returned them all as they were.
fn map_views(column: &ArrayRef, change: &dyn Fn(ArrayRef) -> ArrayRef) -> Result<Option<ArrayRef>, ArrowError> {
    match column.data_type() {
        DataType::Utf8View | DataType::BinaryView => {
            Ok(Some(change(Arc::clone(column))).filter(|changed| !Arc::ptr_eq(changed, column)))
        }
        data_type if data_type.is_primitive() => Ok(None),
        _ => {
            let data = column.to_data();
            let mut children = data.child_data().to_vec();
            let mut is_changed = false;
            for child in &mut children {
                if let Some(changed) = map_views(&make_array(child.clone()), change)? {
                    *child = changed.to_data();
                    is_changed = true;
                }
            }
            Ok(if is_changed { Some(make_array(data.into_builder().child_data(children).build()?)) } else { None })
        }
    }
}

/// `None` if no buffer is to be copied.
fn copied<T: ByteViewType>(array: &GenericByteViewArray<T>, must_copy: &dyn Fn(&Buffer) -> bool) -> Option<ArrayRef> {
    let others = [array.views().inner()].into_iter().chain(array.nulls().map(NullBuffer::buffer));
    if !array.data_buffers().iter().chain(others).any(must_copy) {
        return None;
    }
    let own = |buffer: &Buffer| if must_copy(buffer) { Buffer::from(buffer.as_slice()) } else { buffer.clone() };
    let nulls = array.nulls().map(|n| NullBuffer::new(BooleanBuffer::new(own(n.buffer()), n.offset(), n.len())));
    let buffers: Vec<Buffer> = array.data_buffers().iter().map(own).collect();
    #[expect(unsafe_code, reason = "validating strings again costs more than copying them")]
    // SAFETY: each part has the same bytes as that of a valid array.
    let copy = unsafe { GenericByteViewArray::<T>::new_unchecked(own(array.views().inner()).into(), buffers, nulls) };
    Some(Arc::new(copy))
}

/// The schema with binary in place of string views, if it has those and only flat columns.
///
/// Arrow checks the UTF-8 of views one by one. Rows that are decoded with this schema and passed to [`checked`] get
/// the same checks, but ASCII is recognized a buffer at a time.
pub fn as_binary(schema: &Schema) -> Option<Schema> {
    let types = || schema.fields().iter().map(|field| field.data_type());
    // Encoding a schema numbers its dictionaries anew.
    let is_flat = |data_type: &DataType| {
        !data_type.is_nested() && !matches!(data_type, DataType::Dictionary(..) | DataType::RunEndEncoded(..))
    };
    let binary = |field: &FieldRef| match field.data_type() {
        DataType::Utf8View => Arc::new(field.as_ref().clone().with_data_type(DataType::BinaryView)),
        _ => Arc::clone(field),
    };
    (types().all(is_flat) && types().any(|data_type| *data_type == DataType::Utf8View))
        .then(|| Schema::new(schema.fields().iter().map(binary).collect::<Vec<_>>()))
}

/// Rows that were decoded [`as_binary`], in their real schema.
///
/// # Errors
/// A string is not UTF-8, or the rows have other columns.
pub fn checked(rows: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, ArrowError> {
    let mut columns = rows.columns().to_vec();
    for (column, field) in columns.iter_mut().zip(schema.fields()) {
        let is_text = *field.data_type() == DataType::Utf8View;
        let Some(bytes) = column.as_binary_view_opt().filter(|_| is_text).cloned() else { continue };
        let is_ascii = inlined_are_ascii(bytes.views()) && bytes.data_buffers().iter().all(|buffer| buffer.is_ascii());
        #[expect(unsafe_code, reason = "the safe conversion checks each string")]
        // SAFETY: every range of ASCII is UTF-8.
        let strings = if is_ascii { unsafe { bytes.to_string_view_unchecked() } } else { bytes.to_string_view()? };
        *column = Arc::new(strings);
    }
    RecordBatch::try_new(Arc::clone(schema), columns)
}

#[cfg(test)]
mod tests {
    use arrow::array::{BinaryViewArray, ListArray, StructArray, UInt32Array};
    use arrow::buffer::OffsetBuffer;
    use arrow::compute::{concat, max_string_view, min_string_view, take};
    use arrow::datatypes::Field;

    use super::*;

    #[test]
    fn an_invalid_byte_is_found_wherever_it_is() {
        let schema = Arc::new(Schema::new(vec![Field::new("s", DataType::Utf8View, true)]));
        let check = |bytes: &[u8]| {
            let column: ArrayRef = Arc::new(BinaryViewArray::from_iter_values([&b"a"[..], bytes]));
            checked(&RecordBatch::try_new(Arc::new(as_binary(&schema).unwrap()), vec![column]).unwrap(), &schema)
        };
        for length in 0..20 {
            for text in ["a".repeat(length), "ä".repeat(length)] {
                assert_eq!(check(text.as_bytes()).unwrap().column(0).as_string_view().value(1), text);
            }
            for at in 0..length {
                let mut bytes = vec![b'a'; length];
                bytes[at] = 0x80;
                assert!(check(&bytes).is_err(), "{at} of {length}");
            }
        }
    }

    #[test]
    fn a_dictionary_stays_shared() {
        let values = StringViewArray::from(vec!["the first long value", "the other long value"]);
        let column = take(&values, &UInt32Array::from_iter_values((0..1000).map(|row| row % 2)), None).unwrap();
        for (rows, bytes) in [(1000, 40), (1, 20)] {
            let compacted = compact(&column.slice(0, rows), &|_| true).unwrap();
            assert_eq!(&compacted, &column.slice(0, rows));
            assert_eq!(compacted.as_string_view().data_buffers()[0].len(), bytes);
        }
    }

    #[test]
    fn nested_views_drop_repeated_buffers() {
        let texts: ArrayRef = Arc::new(StringViewArray::from_iter_values((0..100).map(|row| format!("{row:20}"))));
        let field = Arc::new(Field::new("s", DataType::Utf8View, true));
        let structs: ArrayRef = Arc::new(StructArray::from(vec![(Arc::clone(&field), Arc::clone(&texts))]));
        let lists: ArrayRef = Arc::new(ListArray::new(field, OffsetBuffer::from_lengths([1; 100]), texts, None));
        let held = |column: &ArrayRef| held_bytes(&make_array(column.to_data().child_data()[0].clone()));
        for column in [structs, lists] {
            assert!(Arc::ptr_eq(&compact(&column, &|_| false).unwrap(), &column));
            let copy = compact(&column, &|_| true).unwrap();
            let text = |column: &ArrayRef| column.to_data().child_data()[0].buffers()[1].as_ptr();
            assert_eq!(&copy, &column);
            assert_ne!(text(&copy), text(&column));
            let rows = Vec::from_iter((0..100).map(|row| column.slice(row, 1)));
            let joined = concat(&Vec::from_iter(rows.iter().map(AsRef::as_ref))).unwrap();
            let small = compact(&joined, &|_| false).unwrap();
            assert_eq!((held(&joined), held(&small), &small), (200_000, 2_000, &column));
        }
    }

    #[test]
    fn extremes_are_those_of_arrow() {
        let texts = ["b", "a\0", "a", "abcd and a long end", "abcd", "abcd and a longer end", "ü", "", "z"];
        let all: StringViewArray = [None].into_iter().chain(texts.map(Some)).collect();
        for (start, end) in (0..all.len()).flat_map(|start| (start..=10).map(move |end| (start, end))) {
            let part = all.slice(start, end - start);
            let found = views(&part).extremes().map(|[min, max]| (part.value(min), part.value(max)));
            assert_eq!(found, min_string_view(&part).zip(max_string_view(&part)));
        }
    }
}
