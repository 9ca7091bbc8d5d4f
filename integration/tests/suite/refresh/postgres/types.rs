//! A table with a column of each supported type, and the values that must arrive.
use anyhow::ensure;
use arrow::array::RecordBatch;

use super::texts;

/// A type, and two values: as the server reads them, and as Arrow prints them. An empty text stands for the same.
const COLUMNS: &[(&str, [(&str, &str); 2])] = &[
    ("bool", [("true", ""), ("false", "")]),
    ("int2", [("-32768", ""), ("32767", "")]),
    ("int4", [("-2147483648", ""), ("2147483647", "")]),
    ("int8", [("-9223372036854775808", ""), ("9223372036854775807", "")]),
    ("oid", [("0", ""), ("4294967295", "")]),
    ("float4", [("NaN", ""), ("-1.5", "")]),
    ("float8", [("-Infinity", "-inf"), ("5e-324", "")]),
    ("numeric(9,2)", [("-9999999.99", ""), ("0", "0.00")]),
    ("numeric(38,0)", [("99999999999999999999999999999999999999", ""), ("-100000000", "")]),
    ("numeric(45,5)", [("-9999999999999999999999999999999999999999.99999", ""), ("0.00001", "")]),
    ("numeric", [("1e17", "100000000000000000.00000000000000000000"), ("-1e-20", "-0.00000000000000000001")]),
    ("money", [("-92233720368547758.08", ""), ("1.5", "1.50")]),
    ("text", [("", ""), ("tab\t'ü' \\N 🦀", "")]),
    ("varchar(3)", [("a ", ""), ("äöü", "")]),
    ("char(3)", [(" a ", " a"), ("abc", "")]),
    ("name", [("pg", ""), ("Ü", "")]),
    ("bytea", [("\\x00ff", "00ff"), ("", "")]),
    ("date", [("0001-01-01", ""), ("9999-12-31", "")]),
    ("time", [("00:00:00", ""), ("23:59:59.999999", "")]),
    ("timetz", [("12:00:00.5+05:30", ""), ("24:00:00-08", "")]),
    ("timestamp", [("0001-01-01T00:00:00", ""), ("9999-12-31T23:59:59.999999", "")]),
    ("timestamptz", [("1970-01-01 00:59:59.999999+01", "1969-12-31T23:59:59.999999Z"), ("2026-06-01T00:00:00Z", "")]),
    ("interval", [("14 months -3 days", "14 mons -3 days"), ("25:01", "25 hours 1 mins")]),
    ("interval[]", [("{14 months -3 days -25:01:00.5}", "[P1Y2M-3DT-25H-1M-0.5S]"), ("{0}", "[PT0S]")]),
    ("uuid", [("00000000-0000-0000-0000-000000000000", ""), ("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380aff", "")]),
    ("json", [("{\"b\":1,  \"b\":2}", ""), ("null", "")]),
    ("jsonb", [("{\"b\":1,\"a\":[]}", "{\"a\": [], \"b\": 1}"), ("1.10", "")]),
    ("inet", [("192.0.2.1", ""), ("2001:db8::1/64", "")]),
    ("cidr", [("192.0.2.1/32", ""), ("2001:db8::/32", "")]),
    ("macaddr", [("08:00:2b:01:02:03", ""), ("ff:ff:ff:ff:ff:ff", "")]),
    ("varbit", [("101000001", ""), ("", "")]),
    ("mood", [("sad", ""), ("Happy", "")]),
    ("price", [("1.5", "1.500"), ("-999.999", "")]),
    ("int4[]", [("{1,NULL,-3}", "[1, NULL, -3]"), ("{}", "[]")]),
    ("mood[]", [("{sad,Happy}", "[sad, Happy]"), ("{NULL}", "[NULL]")]),
    ("price[]", [("{1}", "[1.000]"), ("{}", "[]")]),
    ("numeric(4,1)[]", [("{1.5,-2}", "[1.5, -2.0]"), ("{}", "[]")]),
];

/// Creates `typed`, with `id` and the columns. Its third row is NULL in all of them.
pub(super) fn create_table() -> String {
    let columns: Vec<_> = COLUMNS.iter().enumerate().map(|(at, (name, _))| format!("c{at} {name}")).collect();
    let row = |row: usize| {
        let values = COLUMNS.iter().map(|(_, values)| format!("$${}$$", values[row].0));
        values.collect::<Vec<_>>().join(", ")
    };
    format!(
        "CREATE TYPE mood AS ENUM ('sad', 'Happy'); CREATE DOMAIN exact AS numeric(6,3); CREATE DOMAIN price AS exact;
         CREATE TABLE typed (id int PRIMARY KEY, dropped point, {}); ALTER TABLE typed DROP dropped;
         INSERT INTO typed VALUES (1, {}), (2, {}); INSERT INTO typed VALUES (3)",
        columns.join(", "),
        row(0),
        row(1)
    )
}

/// Checks the rows of `typed`, in the order of `id`.
pub(super) fn check(batches: &[RecordBatch]) -> anyhow::Result<()> {
    for (at, (name, values)) in COLUMNS.iter().enumerate() {
        let [first, second] = values.map(|(written, read)| if read.is_empty() { written } else { read });
        let found = texts(batches, at + 1)?;
        ensure!(found == [first, second, "NULL"], "{name}: {found:?}");
    }
    Ok(())
}
