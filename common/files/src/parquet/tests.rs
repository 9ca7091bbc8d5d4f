//! Small Parquet files, sound and corrupt, from inspection to rows.
use std::sync::Arc;

use ancho_core::{
    error::ErrorKind,
    object_stores::SourceFile,
    source::{Format, ReadOptions},
};
use arrow::{
    array::{ArrayRef, Date32Array, Int64Array, RecordBatch, StringArray},
    datatypes::{DataType, Field, TimeUnit},
};
use bytes::Bytes;
use datafusion::{
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr,
        expressions::{BinaryExpr, Column, lit},
    },
};
use parquet::{
    arrow::ArrowWriter,
    data_type::{DataType as Stored, FixedLenByteArray, FixedLenByteArrayType, Int96, Int96Type},
    file::{
        metadata::{KeyValue, ParquetMetaData, ParquetMetaDataReader, ParquetMetaDataWriter, RowGroupMetaData},
        properties::{EnabledStatistics, WriterProperties},
        writer::SerializedFileWriter,
    },
    schema::parser::parse_message_type,
};

use super::{
    super::{
        Inspect, Split, Values,
        binary::{
            Source,
            fixtures::{file, load},
        },
        inspect,
    },
    INFINITE_TIMES,
    footer::Footer,
    leaves::SPARK_SCHEMA_KEY,
    prune,
};

const MICROSECONDS: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);
const NANOSECONDS: DataType = DataType::Timestamp(TimeUnit::Nanosecond, None);

/// Two row groups: 1, 2, 3 and 4, 5, 600.
fn numbers(names: [&str; 2]) -> Vec<u8> {
    let ids: ArrayRef = Arc::new(Int64Array::from(vec![1, 2, 3, 4, 5, 600]));
    let letters: ArrayRef = Arc::new(StringArray::from(vec!["a", "b", "c", "d", "e", "f"]));
    let rows = RecordBatch::try_from_iter([(names[0], ids), (names[1], letters)]).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), None).unwrap();
    for start in [0, 3] {
        writer.write(&rows.slice(start, 3)).unwrap();
        writer.flush().unwrap();
    }
    writer.into_inner().unwrap()
}

/// A file with one leaf and no Arrow schema. `levels` are the definition and repetition levels.
async fn one_leaf<T: Stored>(column: &str, values: &[T::T], levels: [Option<&[i16]>; 2]) -> SourceFile {
    file(one_leaf_writer::<T>(column, values, levels).into_inner().unwrap()).await
}

fn one_leaf_writer<T: Stored>(
    column: &str,
    values: &[T::T],
    levels: [Option<&[i16]>; 2],
) -> SerializedFileWriter<Vec<u8>> {
    let schema = Arc::new(parse_message_type(&format!("message m {{ {column} }}")).unwrap());
    let mut writer = SerializedFileWriter::new(Vec::new(), schema, Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    let mut leaf = group.next_column().unwrap().unwrap();
    leaf.typed::<T>().write_batch(values, levels[0], levels[1]).unwrap();
    leaf.close().unwrap();
    group.close().unwrap();
    writer
}

/// The file with another footer, which counts the rows of the changed row groups.
fn with_row_groups(mut bytes: Vec<u8>, change: impl Fn(RowGroupMetaData) -> RowGroupMetaData) -> Vec<u8> {
    let old = ParquetMetaDataReader::new().parse_and_finish(&Bytes::from(bytes.clone())).unwrap();
    let new = ParquetMetaData::new(old.file_metadata().clone(), old.row_groups().iter().cloned().map(change).collect());
    ParquetMetaDataWriter::new(&mut bytes, &new).finish().unwrap();
    bytes
}

async fn types(file: &SourceFile) -> Vec<DataType> {
    let wanted = Inspect { types: true, ..Inspect::default() };
    let found = inspect(file, &ReadOptions::new(Format::Parquet), &wanted).await.unwrap();
    let types = found.columns.into_iter().map(|column| match column.values {
        Values::Typed { data_type, .. } => data_type,
        Values::Text(_) | Values::Nested { .. } | Values::Json => panic!("Parquet has types"),
    });
    types.collect()
}

fn int96(days_since_1970: u32, nanoseconds: u32) -> Int96 {
    Int96::from(vec![nanoseconds, 0, 2_440_588 + days_since_1970])
}

#[tokio::test]
async fn columns_are_selected_and_converted() {
    let file = file(numbers(["id", "name"])).await;
    assert_eq!(types(&file).await, [DataType::Int64, DataType::Utf8View]);
    let rows = load(&file, Format::Parquet, &[(1, DataType::Utf8View), (0, DataType::Int32)]).await.unwrap();
    assert_eq!(rows, ["a|1", "b|2", "c|3", "d|4", "e|5", "f|600"]);
    assert_eq!(load(&file, Format::Parquet, &[]).await.unwrap().len(), 6);
    let error = load(&file, Format::Parquet, &[(0, DataType::Int8)]).await.unwrap_err();
    assert!(error.message.contains("file data, row 6, column `id`"), "{error}");
}

#[tokio::test]
async fn int96_never_wraps_and_keeps_nanoseconds_where_they_fit() {
    let values = [int96(1, 1001), int96(2_932_896, 0)];
    let far = one_leaf::<Int96Type>("optional int96 v;", &values, [Some(&[1, 0, 1]), None]).await;
    assert_eq!(types(&far).await, [NANOSECONDS]);
    let rows = load(&far, Format::Parquet, &[(0, MICROSECONDS)]).await.unwrap();
    assert_eq!(rows, ["1970-01-02T00:00:00.000001", "NULL", "9999-12-31T00:00:00"]);
    let error = load(&far, Format::Parquet, &[(0, NANOSECONDS)]).await.unwrap_err();
    assert!(error.message.contains("row 3, column `v`") && error.message.contains("TIMESTAMP(6)"), "{error}");

    let near = one_leaf::<Int96Type>("required int96 v;", &values[..1], [None, None]).await;
    assert_eq!(load(&near, Format::Parquet, &[(0, NANOSECONDS)]).await.unwrap(), ["1970-01-02T00:00:00.000001001"]);

    let nested = one_leaf::<Int96Type>("repeated int96 v;", &values, [Some(&[0, 1, 1]), Some(&[0, 0, 1])]).await;
    let rows = load(&nested, Format::Parquet, &[(0, DataType::new_list(MICROSECONDS, true))]).await.unwrap();
    assert_eq!(rows, ["[]", "[1970-01-02T00:00:00.000001, 9999-12-31T00:00:00]"]);
    let error = load(&nested, Format::Parquet, &[(0, types(&nested).await.remove(0))]).await.unwrap_err();
    assert!(error.message.contains("row 2, column `v`") && error.message.contains("TIMESTAMP(6)"), "{error}");
}

#[tokio::test]
async fn int96_that_no_timestamp_holds_is_named_and_loads_as_text() {
    let raw = |day: i32, time: i64| Int96::from(vec![time as u32, (time >> 32) as u32, day as u32]);
    for (far, expected) in [
        // As Spark writes it, with an overflow.
        (raw(-105_862_232, -32_509_551_616_000), "+290000-12-30T23:00:00"),
        (int96(146_097 * 250, 0), "+101970-01-01T00:00:00"),
        (int96(146_097 * 1000, 1000), "+401970-01-01T00:00:00.000001"),
        (raw(2_440_588 - 146_097 * 30, 0), "-10030-01-01T00:00:00"),
    ] {
        let file = one_leaf::<Int96Type>("optional int96 v;", &[far, int96(1, 1000)], [Some(&[1, 1, 0]), None]).await;
        let error = load(&file, Format::Parquet, &[(0, MICROSECONDS)]).await.unwrap_err();
        let named = format!("row 1, column `v`: `{expected}`");
        assert!(error.message.contains(&named) && error.message.contains("as TEXT"), "{error}");
        let rows = load(&file, Format::Parquet, &[(0, DataType::Utf8View)]).await.unwrap();
        assert_eq!(rows, [expected, "1970-01-02T00:00:00.000001", "NULL"]);
    }
    let mixed = one_leaf::<Int96Type>("required int96 v;", &[int96(1, 1001), int96(2_932_896, 0)], [None, None]).await;
    let rows = load(&mixed, Format::Parquet, &[(0, DataType::Utf8)]).await.unwrap();
    assert_eq!(rows, ["1970-01-02T00:00:00.000001001", "9999-12-31T00:00:00"]);
}

#[tokio::test]
async fn int96_gets_the_unit_that_its_values_need() {
    for (last, unit, expected) in [
        (int96(2_932_896, 0), MICROSECONDS, "9999-12-31T00:00:00"),
        (int96(1, 1001), NANOSECONDS, "1970-01-02T00:00:00.000001001"),
    ] {
        let file = one_leaf::<Int96Type>("optional int96 v;", &[int96(1, 1000), last], [Some(&[1, 0, 1]), None]).await;
        assert_eq!(types(&file).await, std::slice::from_ref(&unit));
        for to in [unit, DataType::Utf8View] {
            let rows = load(&file, Format::Parquet, &[(0, to)]).await.unwrap();
            assert_eq!(rows, ["1970-01-02T00:00:00.000001", "NULL", expected]);
        }
    }
    // Spark cannot write this value, so the unit shows that it was not read.
    let mut spark = one_leaf_writer::<Int96Type>("required int96 v;", &[int96(1, 1001)], [None, None]);
    spark.append_key_value_metadata(KeyValue::new(SPARK_SCHEMA_KEY.to_owned(), "{}".to_owned()));
    assert_eq!(types(&file(spark.into_inner().unwrap()).await).await, [MICROSECONDS]);
}

#[tokio::test]
async fn uuids_are_strings_at_any_depth() {
    let values = [FixedLenByteArray::from((0..16).collect::<Vec<u8>>())];
    let text = "00010203-0405-0607-0809-0a0b0c0d0e0f";
    for (column, expected) in [
        ("optional fixed_len_byte_array(16) v (UUID);", text.to_owned()),
        ("required group s { optional fixed_len_byte_array(16) v (UUID); }", format!("{{v: {text}}}")),
    ] {
        let file = one_leaf::<FixedLenByteArrayType>(column, &values, [Some(&[1]), None]).await;
        assert_eq!(load(&file, Format::Parquet, &[(0, types(&file).await.remove(0))]).await.unwrap(), [expected]);
    }
}

#[tokio::test]
async fn an_interval_keeps_its_months() {
    let values = [FixedLenByteArray::from(vec![14_u8, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0])];
    let column = "required fixed_len_byte_array(12) v (INTERVAL);";
    let file = one_leaf::<FixedLenByteArrayType>(column, &values, [None, None]).await;
    let rows = load(&file, Format::Parquet, &[(0, types(&file).await.remove(0))]).await.unwrap();
    assert_eq!(rows, ["{months: 14, days: 3, nanoseconds: 0}"]);
}

#[tokio::test]
async fn a_corrupt_file_is_invalid_and_named() {
    let sound = numbers(["id", "name"]);
    let counting =
        |rows| with_row_groups(sound.clone(), |group| group.into_builder().set_num_rows(rows).build().unwrap());
    for (bytes, cause) in [
        (Vec::new(), "only 0 bytes"),
        (sound[..sound.len() - 1].to_vec(), "truncated"),
        (b"PAR1\xff\xff\0\0PAR1".to_vec(), "longer than the file"),
        (b"PARE\0\0\0\0PARE".to_vec(), "encrypted"),
        (numbers(["x", "x"]), "two columns named `x`"),
        (counting(4), "counts 8 rows"),
        (counting(2), "counts 4 rows"),
    ] {
        let error = load(&file(bytes).await, Format::Parquet, &[(0, DataType::Int64)]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Invalid, "{error}");
        assert!(error.message.contains("file data") && error.message.contains(cause), "{cause}: {error}");
    }
}

#[tokio::test]
async fn a_dictionary_offset_of_zero_means_none() {
    let bytes = with_row_groups(numbers(["id", "name"]), |mut group| {
        let chunk = group.column(0).clone();
        let start = chunk.byte_range().0 as i64;
        let chunk = chunk.into_builder().set_data_page_offset(start).set_dictionary_page_offset(Some(0));
        group.columns_mut()[0] = chunk.build().unwrap();
        group
    });
    let rows = load(&file(bytes).await, Format::Parquet, &[(0, DataType::Int64)]).await.unwrap();
    assert_eq!(rows, ["1", "2", "3", "4", "5", "600"]);
}

#[tokio::test]
async fn statistics_prune_only_columns_that_need_no_conversion() {
    let file = file(numbers(["id", "name"])).await;
    let source = Source { file: file.clone(), format: Format::Parquet };
    let splits: Vec<Split> = Footer::read(&source, false).await.unwrap().row_groups();
    for (index, data_type, bound, first_rows) in [
        (0, DataType::Int64, lit(3_i64), vec![4_u64]),
        (0, DataType::Int64, lit(600_i64), vec![]),
        (1, DataType::Utf8, lit("c"), vec![4]),
        (0, DataType::Utf8, lit("7"), vec![1, 4]),
    ] {
        let greater: Arc<dyn PhysicalExpr> =
            Arc::new(BinaryExpr::new(Arc::new(Column::new("v", 7)), Operator::Gt, bound));
        let columns = [(index, Arc::new(Field::new("v", data_type, true)))];
        let kept = prune(&file, splits.clone(), &columns, &greater).await.unwrap();
        assert_eq!(kept.iter().map(|split| split.first).collect::<Vec<_>>(), first_rows, "{greater}");
    }
}

#[tokio::test]
async fn only_statistics_rule_out_infinite_dates() {
    for (day, statistics, layout) in [
        (Some(1), EnabledStatistics::Chunk, ""),
        (None, EnabledStatistics::Chunk, ""),
        (Some(-i32::MAX), EnabledStatistics::Chunk, INFINITE_TIMES),
        (Some(i32::MAX), EnabledStatistics::None, INFINITE_TIMES),
    ] {
        let days: ArrayRef = Arc::new(Date32Array::from(vec![day]));
        let rows = RecordBatch::try_from_iter([("day", days)]).unwrap();
        let properties = WriterProperties::builder().set_statistics_enabled(statistics).build();
        let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), Some(properties)).unwrap();
        writer.write(&rows).unwrap();
        let written = file(writer.into_inner().unwrap()).await;
        let found = inspect(&written, &ReadOptions::new(Format::Parquet), &Inspect::default()).await.unwrap();
        assert_eq!(found.layout, layout, "{day:?}");
    }
}
