//! The values of Parquet files and of bulk ingestion.
use std::{collections::HashMap, sync::Arc};

use arrow::{
    array::{
        ArrayRef, DictionaryArray, DurationMicrosecondArray, DurationNanosecondArray, FixedSizeBinaryArray, Int8Array,
        Int32Array, Int64Builder, IntervalDayTimeArray, IntervalMonthDayNanoArray, ListArray, MapBuilder,
        MapFieldNames, NullArray, RecordBatch, StringBuilder, StringViewArray, StructArray,
    },
    buffer::OffsetBuffer,
    datatypes::{DataType, Field, IntervalDayTime, IntervalMonthDayNano, Schema, TimeUnit},
};

use super::{
    case::{Case, case},
    data::{batch, fixture, integers, parquet, parsed, strings},
};

pub fn timestamps() -> Vec<Case> {
    let last = batch([("v", parsed(&["9999-12-31T23:59:59"], &DataType::Timestamp(TimeUnit::Microsecond, None)))]);
    vec![
        case("INT96 in the year 2999")
            .parquet(fixture("int96.parquet"))
            .dataset()
            .copy("v TIMESTAMP(6)")
            .holds(&["2999-12-31T00:00:00"]),
        case("INT96 from 1500 to 9999")
            .parquet(fixture("int96-range.parquet"))
            .dataset()
            .copy("v TIMESTAMP(6)")
            .holds(&["1500-06-01T00:00:00", "2024-01-02T03:04:05.678901", "9999-12-31T00:00:00", "NULL"]),
        case("the last timestamp")
            .parquet(parquet(&last))
            .dataset()
            .copy("v TIMESTAMP(6)")
            .ingest(&last)
            .holds(&["9999-12-31T23:59:59"]),
    ]
}

/// Values are not changed on their way into the column's type.
pub fn conversion() -> Vec<Case> {
    let both = |name: &str, values: ArrayRef, to: &str| {
        let (rows, columns) = (batch([("reading", values)]), format!("reading {to}"));
        case(name).parquet(parquet(&rows)).copy(&columns).ingest_into(&columns, &rows)
    };
    let doubles = |values: &[&str]| parsed(values, &DataType::Float64);
    vec![
        both("an integer as a timestamp", integers(&[1_704_067_200]), "TIMESTAMP").fails(&["reading"]),
        both("an integer as a date", integers(&[20_240_101]), "DATE").fails(&["reading"]),
        both("a string as binary", strings(&["cafe"]), "BYTEA").holds(&["63616665"]),
        both("1.9 as an integer", doubles(&["1.9"]), "INT").fails(&["reading"]),
        both("1.0 as an integer", doubles(&["1.0"]), "INT").holds(&["1"]),
        both("an integer that is too large", integers(&[1 << 40]), "INT").fails(&["reading"]),
        both("doubles as decimals", doubles(&["59.699999999999996", "19.999"]), "DECIMAL(10,2)")
            .holds(&["59.70", "20.00"]),
        case("the place of a bad value in Parquet")
            .parquet(parquet(&batch([("reading", doubles(&["1.0", "2.0", "1.9"]))])))
            .copy("reading INT")
            .fails(&["data.parquet", "reading", "row 3"]),
    ]
}

pub fn uuids() -> Vec<Case> {
    const UUID: &str = "123e4567-e89b-12d3-a456-426614174000";
    let bytes = 0x123e_4567_e89b_12d3_a456_4266_1417_4000_u128.to_be_bytes();
    let values: ArrayRef = Arc::new(FixedSizeBinaryArray::try_from_iter(std::iter::once(bytes)).unwrap());
    let extension = HashMap::from([("ARROW:extension:name".to_owned(), "arrow.uuid".to_owned())]);
    let field = Field::new("v", DataType::FixedSizeBinary(16), true).with_metadata(extension);
    let rows = RecordBatch::try_new(Arc::new(Schema::new(vec![field])), vec![values]).unwrap();
    vec![
        case("a UUID is found by its text")
            .parquet(fixture("uuid.parquet"))
            .dataset()
            .copy("v TEXT")
            .ingest(&rows)
            .ingest_into("v TEXT", &rows)
            .gives(&format!("SELECT v FROM $t WHERE v = '{UUID}'"), &[UUID]),
    ]
}

/// Files that contradict themselves.
pub fn corrupt() -> Vec<Case> {
    let both = |name: &str, file: &str| case(name).file(file, fixture(file)).dataset().copy("v BIGINT");
    vec![
        both("a page with a wrong checksum", "bad-page.parquet").fails(&["bad-page.parquet"]),
        both("a footer that says 0 rows", "footer-zero.parquet")
            .holds(&["1", "2", "3"])
            .or_fails(&["footer-zero.parquet"]),
    ]
}

/// `{a: 1}`, NULL and `{}`, as in the fixture.
fn maps() -> ArrayRef {
    let names = MapFieldNames { entry: "entries".into(), key: "key".into(), value: "value".into() };
    let mut maps = MapBuilder::new(Some(names), StringBuilder::new(), Int64Builder::new());
    maps.keys().append_value("a");
    maps.values().append_value(1);
    for valid in [true, false, true] {
        maps.append(valid).unwrap();
    }
    Arc::new(maps.finish())
}

/// Three empty lists, whose items have no type.
fn empty_lists() -> ArrayRef {
    let item = Arc::new(Field::new("item", DataType::Null, true));
    Arc::new(ListArray::new(item, OffsetBuffer::from_lengths([0, 0, 0]), Arc::new(NullArray::new(0)), None))
}

/// What `pandas.cut` gives: a dictionary of intervals.
fn bins() -> ArrayRef {
    let bound = |name: &str, values: &[i64]| (Arc::new(Field::new(name, DataType::Int64, true)), integers(values));
    let bounds = StructArray::from(vec![bound("left", &[0, 5]), bound("right", &[5, 10])]);
    Arc::new(DictionaryArray::new(Int8Array::from(vec![1, 0, 1]), Arc::new(bounds)))
}

/// Column types of data frames.
pub fn frames() -> Vec<Case> {
    let frame = |values: ArrayRef| batch([("id", integers(&[0, 1, 2])), ("v", values)]);
    let both = |name: &str, rows: RecordBatch| case(name).parquet(parquet(&rows)).dataset().ingest(&rows);
    let present = "SELECT id FROM $t WHERE v IS NOT NULL";
    let micros = frame(Arc::new(DurationMicrosecondArray::from(vec![Some(90_000_000), None, Some(-1)])));
    let nanos = frame(Arc::new(DurationNanosecondArray::from(vec![Some(90_000_000_000), None, Some(0)])));
    let days = frame(Arc::new(IntervalDayTimeArray::from(vec![Some(IntervalDayTime::new(2, 0)), None, None])));
    let months = vec![Some(IntervalMonthDayNano::new(1, 2, 3000)), None, None];
    let months = frame(Arc::new(IntervalMonthDayNanoArray::from(months)));
    let keys = Int32Array::from(vec![Some(1), None, Some(0)]);
    let polars = frame(Arc::new(DictionaryArray::new(keys, Arc::new(StringViewArray::from(vec!["red", "green"])))));
    let pandas = frame(Arc::new(DictionaryArray::new(Int8Array::from(vec![1, 1, 0]), strings(&["red", "green"]))));
    let empty = batch([("id", integers(&[])), ("v", strings(&[]))]);
    vec![
        case("a map").parquet(fixture("map.parquet")).dataset().ingest(&frame(maps())).holds(&[
            "0|[{key: a, value: 1}]",
            "1|NULL",
            "2|[]",
        ]),
        case("a map that COPY does not name")
            .parquet(fixture("map.parquet"))
            .copy_by("id BIGINT", "COPY $t (id) FROM '$from'")
            .holds(&["0", "1", "2"]),
        both("a duration in microseconds", micros).holds(&["0|90000000", "1|NULL", "2|-1"]),
        both("a duration in nanoseconds", nanos).gives("SELECT id, v > 0 FROM $t", &["0|true", "1|NULL", "2|false"]),
        both("an interval of days", days).gives(present, &["0"]),
        case("an interval of months and days").ingest(&months).gives(present, &["0"]),
        both("lists that are all empty", frame(empty_lists())).holds(&["0|[]", "1|[]", "2|[]"]),
        case("a Polars categorical")
            .ingest(&polars)
            .ingest_into("id INT, v TEXT", &polars)
            .holds(&["0|green", "1|NULL", "2|red"]),
        both("a pandas categorical", pandas).holds(&["0|green", "1|green", "2|red"]),
        case("pandas.cut").ingest(&frame(bins())).holds(&[
            "0|{left: 5, right: 10}",
            "1|{left: 0, right: 5}",
            "2|{left: 5, right: 10}",
        ]),
        both("a frame without rows", empty.clone())
            .ingest_into("id INT, v TEXT", &empty)
            .gives("SELECT count(id), count(v) FROM $t", &["0|0"]),
    ]
}
