//! The column types that the seeded test draws from, with their edge values.

/// Creates the types that the server lacks. `isbn` has no binary form.
pub(super) const CREATE: &str = "CREATE EXTENSION hstore; CREATE EXTENSION isn; CREATE EXTENSION citext; \
    CREATE TYPE mood AS ENUM ('sad', 'Happy'); CREATE DOMAIN price AS numeric(6, 3); \
    CREATE TYPE visit AS (at timestamptz, took interval, share float8, token bytea)";

pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) values: &'static [&'static str],
    /// A constant for both dialects, with `$` for a value; `None` if Ancho compares the type in another way.
    pub(super) constant: Option<&'static str>,
    /// What the source must print for the column `$`.
    pub(super) expected: &'static str,
}

const fn kind(name: &'static str, values: &'static [&'static str]) -> Kind {
    Kind { name, values, constant: None, expected: "$" }
}

impl Kind {
    const fn compared(self, constant: &'static str) -> Self {
        Self { constant: Some(constant), ..self }
    }

    const fn read_as(self, expected: &'static str) -> Self {
        Self { expected, ..self }
    }
}

pub(super) const TEXT: Kind = kind("text", &["", "a", "B", "tab\t\"ü\" \\N 🦀", "NULL", "a "]).compared("'$'");
pub(super) const INT8: Kind = kind("int8", &["-9223372036854775807", "9223372036854775807", "0"]).compared("$");

pub(super) const KINDS: &[Kind] = &[
    TEXT,
    INT8,
    kind("bool", &["true", "false"]).compared("$"),
    kind("int2", &["-32768", "32767", "0"]).compared("$"),
    kind("int4", &["-2147483648", "2147483647", "7"]).compared("$"),
    kind("oid", &["0", "4294967295"]),
    kind("float4", &["NaN", "-0", "0.1", "3.4028235e38", "-Infinity"]).compared("CAST('$' AS REAL)"),
    kind("float8", &["NaN", "-0", "0.30000000000000004", "5e-324", "Infinity"]).compared("CAST('$' AS FLOAT8)"),
    kind("numeric(9,2)", &["-9999999.99", "0", "0.05"]).compared("$").read_as("trim_scale($)"),
    kind("numeric(45,5)", &["-9999999999999999999999999999999999999999.99999", "0.00001"]).read_as("trim_scale($)"),
    kind("numeric", &["199.99", "0", "-0.00000000000000000001", "999999999999999999"])
        .compared("$")
        .read_as("trim_scale($)"),
    kind(
        "numeric",
        &["0.0952380952380952380957142857142857142857", "-5e-21", "4.9e-21", "1e-300", "99999.999999999999999999995"],
    )
    .read_as("trim_scale(round($, 20))"),
    kind("price", &["1.5", "-999.999"]).compared("$").read_as("trim_scale($)"),
    kind("money", &["-92233720368547758.08", "1.5", "0"]).read_as("trim_scale($::numeric)"),
    kind("varchar(3)", &["a ", "äöü", ""]).compared("'$'"),
    kind("char(3)", &[" a", "abc", ""]).compared("'$'").read_as("$::text"),
    kind("citext", &["Ann", "ann"]),
    kind("mood", &["sad", "Happy"]),
    kind("bytea", &["\\x00ff5c", ""]),
    kind("date", &["0001-01-01", "2024-02-29", "9999-12-31", "infinity", "-infinity"]).compared("DATE '$'"),
    kind("date", &["4713-01-01 BC", "0001-02-29 BC", "5874897-12-31"]),
    kind("time", &["00:00:00", "23:59:59.999999", "12:00:00.5"]).compared("TIME '$'"),
    kind("timetz", &["12:00:00.5+05:30", "24:00:00-08", "00:00:00-00:00:01"]),
    kind("timestamp", &["0001-01-01 00:00:00", "9999-12-31 23:59:59.999999", "infinity", "-infinity"]).compared("'$'"),
    kind("timestamptz", &["1970-01-01 00:59:59.999999+01", "2026-06-01 00:00:00Z", "infinity"]).compared("'$'"),
    kind("timestamptz", &["0044-03-15 12:00:00.5+00 BC", "99999-12-31 23:59:59.999999+00", "-infinity"]),
    kind("interval", &["9 hours", "10 hours", "1 day", "24 hours", "-1 month", "0 days"]).compared("INTERVAL '$'"),
    kind("interval", &["14 months -3 days -25:01:00.5", "-0.000001 seconds", "178000000 years", "2562047 hours"]),
    kind("uuid", &["00000000-0000-0000-0000-000000000000", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380aff"]).compared("'$'"),
    kind("json", &["{\"b\":1,  \"b\":2}", "null"]),
    kind("jsonb", &["{\"b\":1,\"a\":[]}", "1.10"]),
    kind("xml", &["<?xml version=\"1.0\"?><a/>", "ü"]),
    kind("inet", &["192.0.2.1", "2001:db8::1/64", "::ffff:192.0.2.1"]),
    kind("cidr", &["192.0.2.1/32", "10/8"]),
    kind("macaddr", &["08:00:2b:01:02:03"]),
    kind("varbit", &["101000001", ""]),
    kind("int4[]", &["{1,NULL,-3}", "{}"]),
    kind("text[]", &["{\"a,b\",NULL,\"NULL\",\"\",\"\\\"\\\\\"}", "{\"{\",\u{a0}}", "{\"\"}"]),
    kind("bytea[]", &["{\"\\\\x00ff\",NULL}"]),
    kind("timestamptz[]", &["{infinity,\"2026-01-01 00:00+01\"}", "{NULL}"]),
    kind("interval[]", &["{\"-14 months 3 days -00:00:00.5\",0}"]),
    kind("tsvector", &["fat:2,4 cat:3A", ""]),
    kind("int4range", &["[1,5]", "empty", "(,)"]),
    kind("tstzrange", &["[2026-01-01 00:00+09,infinity)", "empty"]),
    kind("datemultirange", &["{[2026-01-02,2026-03-04)}", "{}"]),
    kind("point", &["(0.30000000000000004,-1e300)"]),
    kind("box[]", &["{(1,1),(0,0);(2,2),(1,1)}", "{}"]),
    kind("visit", &["(2026-01-02 03:04+05,1 day 2 hours,0.30000000000000004,ab)", "(,,,)"]),
    kind("visit[]", &["{\"(2026-01-02,,,)\",NULL}"]),
    kind("hstore", &["a=>1, b=>NULL", ""]),
    kind("isbn", &["978-0-393-04002-9"]),
    kind("isbn[]", &["{978-0-393-04002-9,NULL}", "{}"]),
    kind("regclass", &["pg_class"]),
    kind("\"char\"", &["a", ""]),
];
