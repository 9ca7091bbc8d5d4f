//! What PostgreSQL clients send: values in both formats, and the statements and data of `COPY`.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    error::{ErrorKind, Result},
    postgres::{Decoder, Encoder, Format, PgType},
};
use ancho_frontend::postgres::copy::{CopyStatement, Reader};
use arrow::{
    array::{ArrayRef, RecordBatch},
    compute::concat_batches,
    datatypes::{DataType, Field, Schema},
};

use super::runner::{fuzz_bytes, fuzz_text};

const ZONE: Option<&str> = Some("Europe/Madrid");
const VALUES: [(&str, &str); 15] = [
    ("bool", "t"),
    ("int4", "-2147483648"),
    ("float4", "3.3554448e7"),
    ("float8", "-1.5e300"),
    ("numeric", "-12345.06789e2"),
    ("numeric", "1234567890123456789012345678901234567890.5"),
    ("bytea", "\\x00ff"),
    ("date", "0044-03-15 BC"),
    ("time", "23:59:59.999999+02"),
    ("timestamptz", "12024-02-29 10:00:00.5-00:14:44"),
    ("interval", "1 year -2 mons +3 days 04:05:06.5"),
    ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    ("jsonb", "{\"a\": [1]}"),
    ("text[]", "{\"a \\\"é\",NULL}"),
    ("int8[]", "{{1,2},{3,NULL}}"),
];

fn decode(pg_type: PgType, format: Format, bytes: &[u8]) -> Result<ArrayRef> {
    Decoder { pg_type, format, to: None, zone: ZONE }.decode(&[Some(Cow::Borrowed(bytes))])
}

fn encode(pg_type: PgType, format: Format, value: &ArrayRef) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    Encoder::new(value, pg_type, format, ZONE)?.write(0, &mut bytes)?;
    Ok(bytes)
}

fn accepted<T>(outcome: Result<T>) -> Option<T> {
    outcome.inspect_err(|error| assert_ne!(error.kind, ErrorKind::Internal, "{error}")).ok()
}

#[test]
fn values() {
    let (mut kinds, mut seeds) = (Vec::new(), Vec::new());
    for (name, text) in VALUES {
        let pg_type = PgType::from_name(name).unwrap();
        let value = decode(pg_type, Format::Text, text.as_bytes()).unwrap();
        kinds.extend([(pg_type, Format::Text), (pg_type, Format::Binary)]);
        seeds.extend([text.as_bytes().to_vec(), encode(pg_type, Format::Binary, &value).unwrap()]);
    }
    fuzz_bytes("postgres-values", &seeds, |seed, bytes| {
        let (pg_type, format) = kinds[seed];
        let Some(value) = accepted(decode(pg_type, format, bytes)) else { return false };
        [Format::Text, Format::Binary].into_iter().all(|format| {
            let Some(sent) = accepted(encode(pg_type, format, &value)) else { return false };
            // What a client is sent, it can send back.
            let again = decode(pg_type, format, &sent).and_then(|value| encode(pg_type, format, &value));
            assert_eq!(again.as_ref(), Ok(&sent), "{}", sent.escape_ascii());
            true
        })
    });
}

#[test]
fn copy_statements() {
    let seeds = [
        "COPY s.\"T\" (a, b) FROM STDIN WITH (FORMAT 'csv', freeze on, HEADER match, FORCE_NULL (a), DELIMITER E'\\t');",
        "copy (SELECT ')' FROM t) to stdout csv header quote as '''' force quote *",
        "COPY BINARY t FROM STDIN",
    ];
    fuzz_text("postgres-copy-statements", &seeds, |sql| accepted(CopyStatement::parse(sql)).flatten().is_some());
}

fn read(statement: &CopyStatement, data: &[u8], chunk_bytes: usize) -> Result<RecordBatch> {
    let schema =
        Arc::new(Schema::new(vec![Field::new("a", DataType::Int16, true), Field::new("b", DataType::Utf8, true)]));
    let mut reader = Reader::new(statement, Arc::clone(&schema), None)?;
    let mut batches = data.chunks(chunk_bytes).map(|chunk| reader.read(chunk, false)).collect::<Result<Vec<_>>>()?;
    batches.push(reader.read(&[], true)?);
    Ok(concat_batches(&schema, &batches)?)
}

#[test]
fn copy_data_gives_the_same_rows_wherever_it_is_cut() {
    let cases: [(&str, &[u8]); 4] = [
        ("", b"1\ta\\tb\\x41\\101\\\n\r\n\\N\t\xc3\xa9\n\\.\n"),
        ("(FORMAT csv, HEADER match)", b"a,b\n1,\"x\"\"\ny\"z\r\n,\"\""),
        ("CSV ESCAPE '!'", b"1,\"a!\"\n!!\"\n2,!\n"),
        ("BINARY", b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x02\xff\xff\xff\xff\0\0\0\x01a\xff\xff"),
    ];
    let statements =
        cases.map(|(options, _)| CopyStatement::parse(&format!("COPY t FROM STDIN {options}")).unwrap().unwrap());
    fuzz_bytes("postgres-copy-data", &cases.map(|(_, data)| data.to_vec()), |seed, data| {
        let whole = accepted(read(&statements[seed], data, usize::MAX));
        assert_eq!(accepted(read(&statements[seed], data, 1 + data.len() / 64)), whole);
        whole.is_some()
    });
}
