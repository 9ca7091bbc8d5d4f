//! Vortex's reader gives back what was written, in files no larger than those of Vortex's writer.

use std::sync::Arc;

use ancho_kernels::encode::tokens::{Tokenizer, WINDOW};
use ancho_types::sketch::mix;
use arrow::array::{
    Array, ArrayRef, AsArray, Decimal128Array, Float64Array, Int8Array, Int64Array, RecordBatch, StringViewArray,
    TimestampMicrosecondArray, UInt64Array,
};
use arrow::datatypes::Field;
use futures::stream;
use vortex::array::VortexSessionExecute;
use vortex::array::stream::{ArrayStreamAdapter, ArrayStreamExt};
use vortex::arrow::ArrowSessionExt;
use vortex::buffer::ByteBuffer;
use vortex::file::{OpenOptionsSessionExt, WriteOptionsSessionExt};

use super::{BLOCK_ROWS, ZONE_ROWS};
use crate::format::session::{Compression, read_session, write_strategy};

async fn written(rows: &RecordBatch, by_vortex: bool) -> Vec<u8> {
    let session = read_session();
    let array = session.arrow().from_arrow_record_batch(rows.clone(), rows.schema_ref()).unwrap();
    let batches: Vec<_> =
        (0..array.len()).step_by(5000).map(|at| array.slice(at..array.len().min(at + 5000))).collect();
    let (mut options, mut file) = (session.write_options(), Vec::new());
    if !by_vortex {
        options = options.with_strategy(write_strategy(array.dtype(), Compression::Btrblocks, false, None));
    }
    options.write(&mut file, ArrayStreamAdapter::new(array.dtype().clone(), stream::iter(batches))).await.unwrap();
    file
}

/// Gives the size of the file.
async fn round_trip(rows: &RecordBatch) -> usize {
    let (session, bytes) = (read_session(), written(rows, false).await);
    let file = session.open_options().open_buffer(ByteBuffer::copy_from(&bytes)).unwrap();
    let read = file.scan().unwrap().into_array_stream().unwrap().read_all().await.unwrap();
    let field = Field::new_struct("", rows.schema().fields().clone(), false);
    let read = session.arrow().execute_arrow(read, Some(&field), &mut session.create_execution_ctx()).unwrap();
    assert!(read.as_struct().column(0).to_data() == rows.column(0).to_data(), "{}", rows.schema());
    bytes.len()
}

/// Columns for each encoding, and some that change their kind from block to block.
fn columns(rows: usize) -> Vec<RecordBatch> {
    let all = || (0..rows as u64).map(|row| (row, mix(row)));
    let is_odd = |row: u64| row / BLOCK_ROWS as u64 % 2 == 1;
    let integers = |value: &dyn Fn(u64, u64) -> Option<u64>| -> ArrayRef {
        Arc::new(all().map(|(row, random)| value(row, random).map(|value| value as i64)).collect::<Int64Array>())
    };
    let strings = |value: &dyn Fn(u64, u64) -> Option<String>| -> ArrayRef {
        Arc::new(all().map(|(row, random)| value(row, random)).collect::<StringViewArray>())
    };
    let float = |(_, random): (u64, u64)| match random % 1000 {
        0 => None,
        1 => Some(f64::NAN),
        2 => Some(-0.0),
        _ => Some((random % 1_000_000) as f64 / 100.0),
    };
    let decimal = |(row, random): (u64, u64)| (i128::from(random % 50) - 25) << if is_odd(row) { 70 } else { 20 };
    let seconds = |(_, random): (u64, u64)| (random % 9 > 0).then(|| ((random % 900_000) as i64 - 400_000) * 1_000_000);
    let words = |random: u64| format!("{:x} ü{:x}", mix(random % 301), mix(random % 997));
    let columns: [(&str, ArrayRef); 13] = [
        ("negative", integers(&|_, random| (random % 7 > 0).then(|| (random % 5000).wrapping_sub(2500)))),
        ("changing", integers(&|row, random| Some(if is_odd(row) { row * 3 } else { mix(random % 300) }))),
        ("ids", integers(&|_, random| (random % 7 > 0).then(|| mix(random % 3000)))),
        ("runs", integers(&|row, _| (!is_odd(row)).then(|| mix(row / 5) >> 30))),
        ("outliers", integers(&|_, random| Some(random >> if random % 500 == 1 { 9 } else { 54 }))),
        ("unsigned", Arc::new(UInt64Array::from_iter_values(all().map(|(_, random)| (1 << 63) - 99 + random % 250)))),
        ("bytes", Arc::new(Int8Array::from_iter_values(all().map(|(_, random)| random as i8 >> 1)))),
        ("floats", Arc::new(all().map(float).collect::<Float64Array>())),
        ("decimals", Arc::new(Decimal128Array::from_iter_values(all().map(decimal)))),
        ("seconds", Arc::new(all().map(seconds).collect::<TimestampMicrosecondArray>())),
        ("labels", strings(&|_, random| (random % 7 > 0).then(|| "é".repeat(random as usize % 20)))),
        (
            "words",
            strings(&|row, random| (random % 99 > 0).then(|| words(if row < 9000 { random % 9 } else { random }))),
        ),
        ("nulls", strings(&|_, _| None)),
    ];
    columns.into_iter().map(|column| RecordBatch::try_from_iter([column]).unwrap()).collect()
}

#[tokio::test]
async fn every_kind_of_column_comes_back() {
    for column in [1, BLOCK_ROWS + ZONE_ROWS + 1].into_iter().flat_map(columns) {
        round_trip(&column).await;
    }
}

#[test]
fn strings_are_cut_as_the_library_cuts_them() {
    let words: [&[u8]; 8] =
        [b"\0", b"\0\0a", b"a", b"ab\0", b"\xff\xff", b"a long word of many bytes", b"the ", b"then"];
    let (mut bytes, mut offsets) = (Vec::new(), vec![0_u32]);
    for row in 0..3000 {
        (0..mix(row) % 12).for_each(|at| bytes.extend_from_slice(words[mix(row * 16 + at) as usize % 8]));
        offsets.push(bytes.len() as u32);
    }
    bytes.extend([0; WINDOW]);
    let (dictionary, codes, ends) = onpair::compress(&bytes, &offsets, onpair::DEFAULT_CONFIG).unwrap().into_raw();
    let (tokens, starts) = dictionary.into_raw();
    assert!(Tokenizer::new(&tokens, &starts).unwrap().tokenize(&bytes, &offsets) == (codes, ends));
    assert!(Tokenizer::new(&tokens, &starts[1..]).is_none());
}

mod full {
    use super::*;

    #[tokio::test]
    async fn no_column_is_larger_than_from_the_writer_of_vortex() {
        let mut larger = Vec::new();
        for column in columns(7 * BLOCK_ROWS) {
            let (ours, theirs) = (round_trip(&column).await, written(&column, true).await.len());
            if ours > theirs + theirs / 20 + 2048 {
                larger.push((column.schema().field(0).name().clone(), ours, theirs));
            }
        }
        assert!(larger.is_empty(), "{larger:?}");
    }
}

#[test]
fn values_are_never_counted_as_more_than_they_are() {
    let values: Vec<i64> = (0..20_000).map(|row| row % 5000 * 7919).collect();
    assert!(super::numbers::is_more_distinct(&values, 4096));
    assert!(!super::numbers::is_more_distinct(&values, 5000));
}
