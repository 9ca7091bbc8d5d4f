//! What Vortex compresses is read back as it was written, without Vortex's decoders.

use std::collections::BTreeSet;

use ancho_kernels::filter::Filter;
use ancho_kernels::integers::Integers;
use ancho_kernels::masks::{full_words, positions};
use arrow::array::{AsArray, BooleanArray, Float64Array, Int64Array, StringArray, StringViewArray, UInt16Array};
use arrow::compute::{cast, nullif, take};
use arrow::datatypes::{Field, Int64Type, TimeUnit};
use vortex::array::VortexSessionExecute;
use vortex::arrow::ArrowSessionExt;
use vortex::compressor::BtrBlocksCompressorBuilder;
use vortex_btrblocks::SchemeExt;
use vortex_btrblocks::schemes::integer::{IntDictScheme, RunEndScheme};
use vortex_btrblocks::schemes::string::{FSSTScheme, OnPairScheme};

use super::*;
use crate::format::session::write_session;

const ROWS: usize = 9000;

fn noise(row: i64) -> i64 {
    (xxhash_rust::xxh64::xxh64(&row.to_le_bytes(), 0) >> 1).cast_signed()
}

fn columns() -> Vec<ArrayRef> {
    let rows = || 0..ROWS as i64;
    let typed = |data_type: DataType, value: &dyn Fn(i64) -> i64| {
        cast(&Int64Array::from_iter_values(rows().map(value)), &data_type).unwrap()
    };
    let text =
        |value: &dyn Fn(i64) -> String| Arc::new(StringViewArray::from_iter_values(rows().map(value))) as ArrayRef;
    let word = |n: i64| ["quick ", "brown ", "füchse ", "jumping over ", "a"][noise(n) as usize % 5];
    let rare = |n: i64| char::from_u32(if n % 90 == 0 { 200 + n as u32 } else { 32 }).unwrap();
    let float = |n: i64| [f64::NAN, -0.0].get(n as usize % 500).copied().unwrap_or((noise(n) % 99_999) as f64 / 100.0);
    vec![
        typed(DataType::Int64, &|_| -4),
        typed(DataType::Int32, &|n| 100 - 3 * n),
        typed(DataType::Int8, &|n| 60 + noise(n) % 68),
        typed(DataType::Int16, &|n| noise(n) % 60_000 - 30_000),
        typed(DataType::Int64, &|n| i64::MIN + noise(n) % 100_000),
        typed(DataType::UInt64, &|n| if n % 300 == 0 { noise(n) } else { noise(n) % 9000 }),
        typed(DataType::Int64, &|n| if n % 300 == 0 { -noise(n) } else { noise(n) % 9000 - 4500 }),
        typed(DataType::Int64, &|n| if noise(n) % 40 == 0 { noise(n) } else { 7 }),
        typed(DataType::Int64, &|n| noise(n / 20)),
        typed(DataType::Int64, &|n| noise(noise(n) % 300)),
        typed(DataType::Decimal128(30, 2), &|n| noise(n) % 50 - 9),
        typed(DataType::Timestamp(TimeUnit::Microsecond, None), &|n| (noise(n) % 9_000_000 - 500_000) * 1_000_000),
        Arc::new(Float64Array::from_iter_values(rows().map(float))),
        text(&|n| word(n).repeat(2)),
        text(&|n| (0..n % 12).map(|at| word(n * 12 + at)).collect::<String>() + &format!("{}{n}", rare(n))),
    ]
}

/// About nine tenths of the rows, with the last one.
fn most_of(range: Range<usize>) -> Rows {
    let mut words = full_words(range.len());
    for row in (0..range.len() - 1).filter(|row| noise(*row as i64) % 10 == 0) {
        words[row / 64] ^= 1 << (row % 64);
    }
    let rows = Rows::of_words(words, range);
    assert!(matches!(rows, Rows::Masked { .. }));
    rows
}

fn check(chunk: Chunk, values: &ArrayRef) {
    let (chunk, values) = (Arc::new(chunk), values.slice(3, ROWS - 3));
    let block = ColumnBlock::new(vec![(Arc::clone(&chunk), 3..1500), (chunk, 1500..ROWS)]);
    let listed = |rows: Vec<u16>| Rows::Listed(rows.into());
    let scattered = listed((0..40).map(|n| (noise(n) % 8997) as u16).collect());
    let thirds = listed((1000..3000).step_by(3).collect());
    // Within a part, ending with a whole word, and across two parts.
    let (within, whole, across) = (most_of(1600..4100), most_of(0..1024), most_of(1000..2000));
    for rows in [Rows::Range(0..1497), Rows::Range(8100..8997), thirds, scattered, within, whole, across] {
        let mut list = Vec::new();
        rows.append_to(&mut list);
        let found = block.gather(&rows).unwrap().to_data();
        found.validate_full().unwrap();
        assert_eq!(found, take(&values, &UInt16Array::from(list), None).unwrap().to_data());
    }
    if values.data_type().is_signed_integer() {
        let values = cast(&values, &DataType::Int64).unwrap();
        let (values, mut words) = (values.as_primitive::<Int64Type>(), full_words(2000));
        let low = values.value(50);
        assert!(block.keep(&(100..2100), Filter::Range(low, i64::MAX), &mut words));
        let expected = (100..2100).filter(|row| values.is_valid(*row) && values.value(*row) >= low);
        assert!(positions(&words, 100).into_iter().map(usize::from).eq(expected));
    }
}

#[test]
fn light_encodings_are_read_in_place() {
    let (session, mut seen) = (write_session(), BTreeSet::new());
    let nulls = BooleanArray::from((0..ROWS).map(|row| row % 700 < 30).collect::<Vec<_>>());
    let columns = columns();
    for excluded in [vec![OnPairScheme.id()], vec![FSSTScheme.id(), RunEndScheme.id(), IntDictScheme.id()]] {
        let compressor = BtrBlocksCompressorBuilder::from_session(session).exclude_schemes(excluded).build();
        for values in columns.iter().flat_map(|values| [Arc::clone(values), nullif(values, &nulls).unwrap()]) {
            let field = Field::new("a", values.data_type().clone(), true);
            let array = session.arrow().from_arrow_array(Arc::clone(&values), &field).unwrap();
            let array = compressor.compress(&array, &mut session.create_execution_ctx()).unwrap();
            let chunk = Chunk::new(array.clone(), &field).unwrap();
            if !matches!(chunk.form, Form::Zones(_)) {
                seen.extend(array.depth_first_traversal().map(|node| node.encoding_id().to_string()));
            }
            if let Some(expanded) = chunk.expanded().unwrap() {
                check(expanded, &values);
            }
            check(chunk, &values);
        }
    }
    let names =
        "bitpacked for rle runend sequence constant sparse dict decimal_byte_parts datetimeparts alp fsst onpair";
    assert!(names.split(' ').all(|name| seen.iter().any(|id| id.contains(name))), "{seen:?}");
}

#[test]
fn a_dictionary_stays_compressed_until_many_rows_need_it() {
    let session = write_session();
    let encoded = |values: ArrayRef| {
        let field = Field::new("a", values.data_type().clone(), true);
        let array = session.arrow().from_arrow_array(values, &field).unwrap();
        let compressor = BtrBlocksCompressorBuilder::from_session(session).build();
        (compressor.compress(&array, &mut session.create_execution_ctx()).unwrap(), field)
    };
    let nulls = BooleanArray::from((0..ROWS).map(|row| row % 50 == 0).collect::<Vec<_>>());
    let values = nullif(&columns().pop().unwrap(), &nulls).unwrap();
    let codes: UInt16Array = (0..ROWS as i64).map(|n| (n % 9 > 0).then(|| (noise(n) % ROWS as i64) as u16)).collect();
    let (expected, (values, field)) = (take(&values, &codes, None).unwrap(), encoded(values));
    let dictionary = Arc::new(Dictionary::new(values, &field).unwrap());
    let chunk = Chunk::coded(encoded(Arc::new(codes)).0, Arc::clone(&dictionary)).unwrap();
    assert_eq!(chunk.gather(&Selection::Range(5..500)).unwrap().to_data(), expected.slice(5, 495).to_data());
    assert!(dictionary.compressed_for(0).is_some());
    check(chunk, &expected);
    assert!(dictionary.compressed_for(0).is_none());
}

#[test]
fn a_long_value_of_a_dictionary_counts_for_each_row_that_copies_it() {
    let session = write_session();
    let compressor = BtrBlocksCompressorBuilder::from_session(session).build();
    let text = |n: i64| if n == 0 { "x".repeat(30_000) } else { format!("value number {n}") };
    let values = StringArray::from_iter_values((0..2000).map(text));
    for data_type in [DataType::Utf8, DataType::Binary] {
        let (values, field) = (cast(&values, &data_type).unwrap(), Field::new("a", data_type, true));
        let plain = session.arrow().from_arrow_array(values, &field).unwrap();
        for array in [compressor.compress(&plain, &mut session.create_execution_ctx()).unwrap(), plain] {
            let dictionary = Arc::new(Dictionary::new(array, &field).unwrap());
            let repeating = |code| Chunk::of_codes(Integers::sequence(code, 0), Arc::clone(&dictionary), ROWS, None, 0);
            assert_eq!(repeating(0).row_bytes(), 30_000);
            assert!(repeating(1).row_bytes() < 1000);
        }
    }
}
