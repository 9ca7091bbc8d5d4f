//! A table with the edge values of every supported type.
use anyhow::ensure;
use arrow::array::RecordBatch;

use crate::refresh::postgres::texts;

const WIDEST: &str = "99999999999999999999999999999999999.999999999999999999999999999999";
const TINIEST: &str = "-0.000000000000000000000000000001";

/// A type and two values, each as SQL and as Arrow shows it. The second text is empty if it is the first without quotes.
const COLUMNS: &[(&str, [(&str, &str); 2])] = &[
    ("tinyint", [("-128", ""), ("127", "")]),
    ("tinyint(1)", [("1", ""), ("2", "")]),
    ("tinyint unsigned", [("0", ""), ("255", "")]),
    ("smallint", [("-32768", ""), ("32767", "")]),
    ("smallint unsigned", [("0", ""), ("65535", "")]),
    ("mediumint", [("-8388608", ""), ("8388607", "")]),
    ("mediumint unsigned", [("0", ""), ("16777215", "")]),
    ("int", [("-2147483648", ""), ("2147483647", "")]),
    ("int zerofill", [("7", ""), ("4294967295", "")]),
    ("bigint", [("-9223372036854775808", ""), ("9223372036854775807", "")]),
    ("bigint unsigned", [("0", ""), ("18446744073709551615", "")]),
    ("bit(1)", [("0", ""), ("1", "")]),
    ("bit(64)", [("258", ""), ("18446744073709551615", "")]),
    ("decimal(5,2) zerofill", [("0.05", ""), ("999.99", "")]),
    ("decimal(38,0)", [("-99999999999999999999999999999999999999", ""), ("0", "")]),
    ("decimal(65,30)", [(WIDEST, ""), (TINIEST, "")]),
    ("float", [("1.2345678", ""), ("-0.1", "")]),
    ("double", [("1.7976931348623157e308", ""), ("5e-324", "")]),
    ("char(5)", [("'a  '", "a"), ("''", "")]),
    ("varchar(9)", [("'😀 '", ""), (r"'\\\0'", "\\\0")]),
    ("text charset latin1", [("'é€'", ""), ("'?'", "")]),
    ("varchar(9) charset sjis", [("'日本?'", ""), ("''", "")]),
    ("longtext charset utf16", [("'😀'", ""), ("'a'", "")]),
    ("binary(3)", [("x'ff'", "ff0000"), ("x''", "000000")]),
    ("longblob", [("x'00fffe'", "00fffe"), ("''", "")]),
    ("enum('b','a')", [("'a'", ""), ("'b'", "")]),
    ("set('x','y')", [("'y,x'", "x,y"), ("''", "")]),
    ("json", [(r#"'{"a": [1, null]}'"#, ""), ("'null'", "")]),
    ("uuid", [("'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380aff'", ""), ("'00000000-0000-0000-0000-000000000000'", "")]),
    ("inet6", [("'::1'", ""), ("'2001:db8::'", "")]),
    ("date", [("'0001-01-01'", ""), ("'9999-12-31'", "")]),
    ("datetime(6)", [("'1000-01-01T00:00:00'", ""), ("'9999-12-31T23:59:59.999999'", "")]),
    (
        "timestamp(3) NULL",
        [("'1970-01-01 00:00:01'", "1970-01-01T00:00:01Z"), ("'2038-01-19 03:14:07.999'", "2038-01-19T03:14:07.999Z")],
    ),
    ("time(6)", [("'00:00:00'", ""), ("'23:59:59.999999'", "")]),
    ("year", [("0", ""), ("2155", "")]),
];

/// Statements that make the table `typed`. Its third row has only NULLs.
pub(super) fn create_table() -> String {
    let columns: Vec<String> = COLUMNS.iter().enumerate().map(|(at, (name, _))| format!("c{at} {name}")).collect();
    let row = |at: usize| COLUMNS.iter().map(|(_, values)| values[at].0).collect::<Vec<_>>().join(", ");
    format!(
        "CREATE TABLE typed (id int, {}); INSERT INTO typed VALUES (1, {}), (2, {}); INSERT INTO typed (id) VALUES (3)",
        columns.join(", "),
        row(0),
        row(1)
    )
}

/// Checks all rows of `typed`, in the order of `id`.
pub(super) fn check(batches: &[RecordBatch]) -> anyhow::Result<()> {
    for (at, (name, values)) in COLUMNS.iter().enumerate() {
        let [first, second] = values.map(|(sql, shown)| if shown.is_empty() { sql.trim_matches('\'') } else { shown });
        let found = texts(batches, at + 1)?;
        ensure!(found == [first, second, "NULL"], "{name}: {found:?}");
    }
    Ok(())
}
