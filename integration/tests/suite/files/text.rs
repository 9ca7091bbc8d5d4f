//! The values of CSV files.
use std::fmt::Write as _;

use serde_json::json;

use super::{
    case::{Case, case},
    data::{utf16_le, windows_1252},
};

/// `id,v` with `usual` in `count` rows, and then `last`.
fn behind(count: usize, usual: &str, last: &str) -> String {
    let mut text = String::from("id,v\n");
    for id in 0..count {
        writeln!(text, "{id},{usual}").unwrap();
    }
    format!("{text}{count},{last}\n")
}

/// A dataset whose column must show each value as it was written.
fn kept(name: &str, values: &[&str]) -> Case {
    let text = format!("id,v\n1,{}\n", values.join("\n1,"));
    case(name).csv(text).dataset().gives("SELECT v FROM $t", values)
}

/// Inferred types hold all rows of all files, and keep every value.
pub fn inference() -> Vec<Case> {
    let last_two = "SELECT CAST(v AS TIMESTAMP) FROM $t WHERE id >= 999";
    vec![
        case("a value behind 1,000 empty fields")
            .csv(behind(1000, "", "late"))
            .dataset()
            .copy("id INT, v TEXT")
            .gives("SELECT count(*), count(v), max(v) FROM $t", &["1001|1|late"]),
        case("a time of day behind 1,000 dates")
            .csv(behind(1000, "2024-01-01", "2024-01-02 13:45:00"))
            .dataset()
            .gives(last_two, &["2024-01-01T00:00:00", "2024-01-02T13:45:00"]),
        case("a fraction behind 1,000 whole seconds")
            .csv(behind(1000, "2024-01-02 13:45:00", "2024-01-02 13:45:00.250000"))
            .dataset()
            .gives(last_two, &["2024-01-02T13:45:00", "2024-01-02T13:45:00.250"]),
        case("an empty string as the only value").csv("id,v\n1,\"\"\n").dataset().copy("id INT, v TEXT").holds(&["1|"]),
        case("1.5 behind 100,000 integers")
            .csv(behind(100_000, "1", "1.5"))
            .dataset()
            .gives("SELECT count(*), CAST(sum(v) AS DOUBLE) FROM $t", &["100001|100001.5"]),
        case("A7 behind 100,000 integers")
            .csv(behind(100_000, "1", "A7"))
            .dataset()
            .gives("SELECT v, count(*) FROM $t GROUP BY v", &["1|100000", "A7|1"]),
        case("a new column in a later file")
            .file("a.csv", behind(1200, "1", "1"))
            .file("b.csv", "id,v,note\n2000,1,new\n")
            .format("csv")
            .dataset()
            .copy("id INT, v INT, note TEXT")
            .gives("SELECT count(*), count(note), max(note) FROM $t", &["1202|1|new"]),
        case("a string in a later file")
            .file("a.csv", "id,v\n1,10\n")
            .file("b.csv", "id,v\n2,ten\n")
            .format("csv")
            .dataset()
            .holds(&["1|10", "2|ten"]),
        kept("a leading zero", &["01234", "98765"]),
        case("a leading zero in quotes").csv("id,v\n1,\"01234\"\n").dataset().holds(&["1|01234"]),
        kept("leading zeros before a fraction", &["003.1", "250.0"]),
        kept("a code that looks like an exponent", &["12E345"]),
        kept("more digits than a double has", &["12345678901234567.89"]),
        kept("an integer beyond 64 bits", &["1", "123456789012345678901234567890"]),
        kept("the zero date among dates", &["2024-01-01", "0000-00-00"]),
        case("keys that differ in leading zeros")
            .csv("id,v\n007,a\n07,b\n7,c\n")
            .acceleration("primary_key", json!("id"))
            .dataset()
            .holds(&["007|a", "07|b", "7|c"]),
        case("a timestamp with an offset")
            .csv("id,v\n1,2024-01-01T00:30:00+02:00\n")
            .dataset()
            .gives("SELECT CAST(extract(epoch FROM v) AS BIGINT) FROM $t", &["1704061800"])
            // Arrow shows the zone behind the unit.
            .gives("SELECT arrow_typeof(v) LIKE 'Timestamp(%,%)' FROM $t", &["true"]),
        case("the first and the last timestamp")
            .csv("id,v\n1,9999-12-31 23:59:59\n2,0001-01-01 00:00:00.0000000\n3,2024-01-01 10:30:00\n")
            .dataset()
            .copy("id INT, v TIMESTAMP(6)")
            .holds(&["1|9999-12-31T23:59:59", "2|0001-01-01T00:00:00", "3|2024-01-01T10:30:00"])
            .gives("SELECT id FROM $t WHERE v > now()", &["1"]),
        case("the last date")
            .csv("id,v\n1,9999-12-31\n2,2999-12-31\n3,2020-01-01\n")
            .dataset()
            .gives("SELECT v FROM $t WHERE v > now()", &["9999-12-31", "2999-12-31"])
            .gives("SELECT id FROM $t WHERE v = TIMESTAMP '2999-12-31 00:00:00'", &["2"]),
    ]
}

/// `COPY` parses values as the column's type.
pub fn conversion() -> Vec<Case> {
    vec![
        case("decimals are rounded")
            .csv("id,v\n1,59.699999999999996\n2,19.999\n3,-19.999\n")
            .copy("id INT, v DECIMAL(10,2)")
            .holds(&["1|59.70", "2|20.00", "3|-20.00"]),
        case("a timestamp with an offset as a date")
            .csv("id,shipped\n1,2024-01-01T00:30:00+02:00\n")
            .copy("id INT, shipped DATE")
            .holds(&["1|2024-01-01"])
            .or_fails(&["data.csv", "shipped", "line 2"]),
        case("short booleans")
            .csv("id,v\n1,t\n2,f\n3,1\n4,0\n")
            .copy("id INT, v BOOLEAN")
            .holds(&["1|true", "2|false", "3|true", "4|false"]),
        case("1.0 as an integer").csv("id,v\n1,1.0\n").copy("id INT, v INT").holds(&["1|1"]),
        case("1.9 as an integer")
            .csv("id,amount\n1,1\n2,1.9\n")
            .copy("id INT, amount INT")
            .fails(&["data.csv", "amount", "line 3"]),
        case("a timestamp without seconds")
            .csv("id,v\n1,2024-01-01 10:30\n")
            .copy("id INT, v TIMESTAMP")
            .holds(&["1|2024-01-01T10:30:00"]),
        case("PostgreSQL's binary strings").csv("id,v\n1,\\x6162\n").copy("id INT, v BYTEA").holds(&["1|6162"]),
    ]
}

/// Text behind a closing quote is kept as written, or is an error.
pub fn quotes() -> Vec<Case> {
    let both = |name: &str, text: &str| case(name).csv(text).dataset().copy("id INT, v TEXT");
    let backslashes = "id,v\n1,\"say \\\"hi\\\"\"\n";
    vec![
        both("two stray quotes", "id,v\n1,\"a\n2,b\n3,\"c\n4,d\n")
            .holds(&["1|\"a", "2|b", "3|\"c", "4|d"])
            .or_fails(&["data.csv", "line ", "quote"]),
        both("text behind a closing quote", "id,v\n1,\"Big\" Joe\n")
            .holds(&["1|\"Big\" Joe"])
            .or_fails(&["data.csv", "line 2", "quote"]),
        both("quotes behind backslashes", backslashes)
            .holds(&["1|\"say \\\"hi\\\"\""])
            .or_fails(&["data.csv", "line 2", "quote"]),
        both("quotes behind backslashes, with csv_escape", backslashes)
            .option("csv_escape", "\\")
            .holds(&["1|say \"hi\""]),
        both("a quote inside an unquoted field", "id,v\n1,5\" disk\n2,b\n").holds(&["1|5\" disk", "2|b"]),
    ]
}

/// What common programs export.
pub fn exports() -> Vec<Case> {
    const PEOPLE: &str = "id INT, name TEXT";
    let people = |name: &str, content: Vec<u8>| case(name).csv(content).dataset().copy(PEOPLE);
    let by = |name: &str, content: Vec<u8>, options: &str| {
        case(name).csv(content).copy_by(PEOPLE, &format!("COPY $t FROM '$from' ({options})"))
    };
    let (nulls, title) = ("id,name\n1,\\N\n2,N\n", "a,b\nc,d\nid,name\n1,Anna\n");
    vec![
        people("semicolons", "id;name\n1;Anna\n".into()).holds(&["1|Anna"]).or_needs("csv_delimiter", ";"),
        people("tabs", "id\tname\n1\tAnna\n".into()).holds(&["1|Anna"]).or_needs("csv_delimiter", "\t"),
        case("pandas' index column").csv(",a\n0,x\n").dataset().holds(&["0|x"]).gives("SELECT a FROM $t", &["x"]),
        case("empty columns at the end").csv("a,b,,\n1,2,,\n").dataset().gives("SELECT a, b FROM $t", &["1|2"]),
        by("an escaped tab as the delimiter", "id\tname\n1\tAnna\n".into(), "delimiter E'\\t'").holds(&["1|Anna"]),
        by("a delimiter at the end of each line", "1|a|\n2|b|\n".into(), "delimiter '|', header false")
            .holds(&["1|a", "2|b"]),
        case("columns that COPY does not name")
            .csv("id,x\n1,a\n")
            .copy_by("id INT", "COPY $t (id) FROM '$from'")
            .holds(&["1"]),
        people("csv_null", nulls.into())
            .option("csv_null", "\\N")
            .gives("SELECT id, name IS NULL FROM $t", &["1|true", "2|false"]),
        by("the option null", nulls.into(), "null '\\N'")
            .gives("SELECT id, name IS NULL FROM $t", &["1|true", "2|false"]),
        by("the option encoding: Windows-1252", windows_1252("id,name\n1,Zoë\n"), "encoding 'windows-1252'")
            .holds(&["1|Zoë"]),
        people("the euro sign of Windows-1252", b"id,name\n1,\x80\n".to_vec())
            .option("csv_encoding", "windows-1252")
            .holds(&["1|€"]),
        by("the option encoding: UTF-16", utf16_le("id,name\n1,Zoë\n"), "encoding 'utf-16'").holds(&["1|Zoë"]),
        people("csv_skip_rows", title.into()).option("csv_skip_rows", "2").gives("SELECT name FROM $t", &["Anna"]),
        by("the option skip", title.into(), "skip 2").holds(&["1|Anna"]),
        case("the option date_format")
            .csv("id,v\n1,01/02/2024\n")
            .copy_by("id INT, v DATE", "COPY $t FROM '$from' (date_format '%d/%m/%Y')")
            .holds(&["1|2024-02-01"]),
        case("csv_timestamp_format")
            .csv("id,v\n1,01/02/2024 10:30\n")
            .option("csv_timestamp_format", "%m/%d/%Y %H:%M")
            .dataset()
            .copy("id INT, v TIMESTAMP")
            .holds(&["1|2024-01-02T10:30:00"]),
    ]
}

/// Errors name the column, and the line as an editor counts it.
pub fn messages() -> Vec<Case> {
    const PRICES: &str = "id INT, note TEXT, price DECIMAL(10,2)";
    let bad =
        |name: &str, text: &str, line: &str| case(name).csv(text).copy(PRICES).fails(&["data.csv", "price", line]);
    vec![
        bad("n/a for a decimal", "id,note,price\n1,a,1.50\n2,b,n/a\n", "line 3"),
        bad("a decimal that is too large", "id,note,price\n1,a,123456789012\n", "line 2"),
        bad("a bad value behind line breaks in quotes", "id,note,price\n1,\"a\nb\nc\",1.50\n2,b,n/a\n", "line 5"),
        bad("a bad value behind an empty line", "id,note,price\r\n1,a,1.50\r\n\r\n2,b,n/a\r\n", "line 4"),
        bad("a bad value behind a title", "Prices\n\nid,note,price\n1,a,n/a\n", "line 4").option("csv_skip_rows", "2"),
        bad("a bad value without a header", "1,a,1.50\n2,b,n/a\n", "line 2").option("csv_has_header", "false"),
        case("a bad value in the first row")
            .csv("id,amount\n0,t\n")
            .copy("id INT, amount INT")
            .fails(&["data.csv", "amount", "line 2"]),
        case("a bad value in the second file")
            .file("first.csv", "id,note,price\n1,a,1\n2,b,2\n3,c,3\n")
            .file("second.csv", "id,note,price\n4,d,n/a\n")
            .format("csv")
            .copy(PRICES)
            .fails(&["second.csv", "price", "line 2"]),
        case("a row with too many fields")
            .csv("id,note,price\n1,a,1\n2,b,2,3\n")
            .dataset()
            .copy(PRICES)
            .fails(&["data.csv", "line 3"]),
    ]
}
