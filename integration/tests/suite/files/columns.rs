//! How the columns of files are matched with each other, with a table's, and with declared ones.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, StructArray},
    datatypes::{DataType, Field, TimeUnit},
};

use super::{
    case::{Case, case},
    data::{batch, fixture, integers, parquet, parsed},
};

/// An exact name wins, otherwise the only one that is equal but for case.
pub fn letter_case() -> Vec<Case> {
    let amounts =
        |name: &str, id: i64, amount: i64| parquet(&batch([("id", integers(&[id])), (name, integers(&[amount]))]));
    let member = |name: &str, value: i64| (Arc::new(Field::new(name, DataType::Int64, true)), integers(&[value]));
    let members: ArrayRef = Arc::new(StructArray::from(vec![member("a", 1), member("B", 2)]));
    let nested = batch([("s", members)]);
    let vendors = batch([("VendorID", integers(&[7]))]);
    vec![
        case("amount and Amount in CSV")
            .file("a.csv", "id,amount\n1,5\n")
            .file("b.csv", "id,Amount\n2,7\n")
            .format("csv")
            .dataset()
            .copy("id INT, amount INT")
            .holds(&["1|5", "2|7"])
            .gives("SELECT sum(amount) FROM $t", &["12"]),
        case("amount and Amount in Parquet")
            .file("a.parquet", amounts("amount", 1, 5))
            .file("b.parquet", amounts("Amount", 2, 7))
            .format("parquet")
            .dataset()
            .copy("id INT, amount INT")
            .holds(&["1|5", "2|7"])
            .gives("SELECT sum(amount) FROM $t", &["12"]),
        case("a struct's field in capitals")
            .parquet(parquet(&nested))
            .copy("s STRUCT<a BIGINT, b BIGINT>")
            .ingest_into("s STRUCT<a BIGINT, b BIGINT>", &nested)
            .holds(&["{a: 1, b: 2}"]),
        case("VendorID in Parquet and in a frame")
            .parquet(parquet(&vendors))
            .copy("VendorID INT")
            .ingest_into("VendorID INT", &vendors)
            .holds(&["7"]),
        case("VendorID in CSV").csv("VendorID\n7\n").copy("VendorID INT").holds(&["7"]),
        case("an exact name wins").csv("A,a\n1,2\n").copy("a INT, \"A\" INT").holds(&["2|1"]),
    ]
}

/// Files whose types differ load in the type that holds all values.
pub fn merged() -> Vec<Case> {
    let two = |name: &str, first: (&str, DataType), second: (&str, DataType), column: &str| {
        let file = |(value, data_type): (&str, DataType)| parquet(&batch([("reading", parsed(&[value], &data_type))]));
        let files = case(name).file("a.parquet", file(first)).file("b.parquet", file(second));
        files.format("parquet").dataset().copy(&format!("reading {column}"))
    };
    let dictionary = DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8));
    let timestamp = |unit: TimeUnit| DataType::Timestamp(unit, None);
    vec![
        case("strings by pandas and by DuckDB")
            .file("a.parquet", fixture("string-pandas.parquet"))
            .file("b.parquet", fixture("string-duckdb.parquet"))
            .format("parquet")
            .dataset()
            .copy("s TEXT")
            .holds(&["a", "b"]),
        two("string and dictionary", ("a", DataType::Utf8), ("b", dictionary), "TEXT").holds(&["a", "b"]),
        two("INT and BIGINT", ("1", DataType::Int32), ("5000000000", DataType::Int64), "BIGINT")
            .holds(&["1", "5000000000"]),
        two("integer and double", ("1", DataType::Int64), ("2.5", DataType::Float64), "DOUBLE").holds(&["1.0", "2.5"]),
        two(
            "decimals of two precisions",
            ("1.25", DataType::Decimal128(9, 2)),
            ("1234567890123456.78", DataType::Decimal128(18, 2)),
            "DECIMAL(18,2)",
        )
        .holds(&["1.25", "1234567890123456.78"]),
        two(
            "nanoseconds and microseconds",
            ("2024-01-01T00:00:00.123456789", timestamp(TimeUnit::Nanosecond)),
            ("2024-01-02T00:00:00.123456", timestamp(TimeUnit::Microsecond)),
            "TIMESTAMP(9)",
        )
        .holds(&["2024-01-01T00:00:00.123456789", "2024-01-02T00:00:00.123456"]),
        two(
            "an integer that no double holds",
            ("9007199254740993", DataType::Int64),
            ("0.5", DataType::Float64),
            "BIGINT",
        )
        .gives("SELECT CAST(max(reading) AS BIGINT) FROM $t", &["9007199254740993"])
        .or_fails(&[".parquet", "reading"]),
    ]
}

/// A dataset declares the types of columns.
pub fn declared() -> Vec<Case> {
    vec![
        case("a declared string")
            .csv("id,zip\n1,12345\n")
            .declare(&[("zip", "VARCHAR")])
            .dataset()
            .gives("SELECT id + 1, zip, arrow_typeof(zip) LIKE '%Utf8%' FROM $t", &["2|12345|true"]),
        case("declared numbers")
            .csv("code,id,price\n007,1,19.999\n")
            .declare(&[("price", "DECIMAL(10,2)"), ("code", "INT")])
            .dataset()
            .holds(&["7|1|20.00"]),
        case("a declared type for Parquet")
            .parquet(parquet(&batch([("price", integers(&[3]))])))
            .declare(&[("price", "DECIMAL(10,2)")])
            .dataset()
            .holds(&["3.00"]),
        case("a declared type for a Hive column")
            .file("zip=12345/a.csv", "id\n1\n")
            .at("")
            .format("csv")
            .declare(&[("zip", "VARCHAR")])
            .dataset()
            .gives("SELECT zip, arrow_typeof(zip) LIKE '%Utf8%' FROM $t", &["12345|true"]),
        case("a value that the declared type does not hold")
            .csv("id,price\n1,2\n2,n/a\n")
            .declare(&[("price", "DECIMAL(10,2)")])
            .dataset()
            .fails(&["data.csv", "price", "line 3"]),
        case("a declared column that no file has")
            .csv("id\n1\n")
            .declare(&[("zip", "VARCHAR")])
            .dataset()
            .fails(&["zip"]),
        case("a declared type that does not exist")
            .csv("id\n1\n")
            .declare(&[("id", "NOTYPE")])
            .dataset()
            .fails(&["NOTYPE"]),
    ]
}
