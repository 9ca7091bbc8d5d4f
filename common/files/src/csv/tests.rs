//! Files from their bytes to rows.
use std::sync::Arc;

use ancho_core::{
    csv::FieldWriter,
    error::{ErrorKind, Result},
    source::{CsvDialect, Format, ReadOptions},
};
use arrow::datatypes::DataType;
use proptest::prelude::*;

use crate::{
    Inspect, Values,
    text::{
        MAX_COLUMNS, MAX_RECORD_BYTES,
        testing::{INFER, inspected, load},
    },
};

fn copy(columns: usize) -> Inspect {
    Inspect { columns: Some(columns), is_copy: true, ..Inspect::default() }
}

fn with(csv: CsvDialect) -> ReadOptions {
    ReadOptions { csv, ..ReadOptions::new(Format::Csv) }
}

async fn rows(bytes: &[u8]) -> Result<String> {
    load(bytes, &ReadOptions::new(Format::Csv), &INFER, &[]).await
}

#[tokio::test]
async fn a_table_is_the_same_however_it_was_saved() {
    for text in [
        "id,v\n1,x\n2,y\n",
        "id,v\r\n1,x\r\n2,y",
        "id,v\r1,x\r2,y\r",
        "\u{feff}id,v\r\n1,x\n2,y\r\n\u{1a}",
        "id;v\n1;x\n2;y\n",
        "id\tv\n1\tx\n2\ty\n",
        "id|v\n1|x|\n2|y|\n",
        "sep=:\r\nid:v\r\n1:x\r\n2:y\r\n",
        "\"id\";\"v\"\n\"1\";\"x\"\n\"2\";\"y\"\n",
        "id, v\n1, \"x\"\n2, y\n",
        "id ,v \n1,x\n2,y\n",
        "\n,\nid,v\n1,x\n\n  \n2,y\n\n",
        "Report\nid,v\n1,x\n2,y\n",
        "Report,\n,\nid,v\n1,x\n2,y\n",
        "Sales, 2024\n\nid;v\n1;x\n2;y\n",
        "# Exported: today\n# Source: shop\nid,v\n1,x\n2,y\n",
    ] {
        assert_eq!(rows(text.as_bytes()).await.unwrap(), "id|v / 1|x / 2|y", "{text:?}");
    }
}

#[tokio::test]
async fn values_and_names_are_kept() {
    for (text, expected) in [
        ("", ""),
        ("a,b", "a|b"),
        ("\na,a ,a_2\n1,2,3\n", "a|a_3|a_2 / 1|2|3"),
        ("a,b\n\"\",\n", "a|b / |NULL"),
        ("a,b\n\"x\r\n\"\"y\"\",\",5\" nail\n", "a|b / x\r\n\"y\",|5\" nail"),
        ("a\n\nx\n\"\"\n", "a / NULL / x / "),
        ("a;b\n1,5;2\n", "a|b / 1,5|2"),
        ("a;b, net\nx;1,5\n", "a|b, net / x|1,5"),
        ("a,b;c\nx,y;z\n", "a|b;c / x|y;z"),
        ("a;b;c, d\n1;x;y, z\n", "a|b|c, d / 1|x|y, z"),
        ("tags\nx;y\ny;z\n", "tags / x;y / y;z"),
        ("tags\nx;y\nz\n", "tags / x;y / z"),
        ("a;b\nx\ny\n", "a;b / x / y"),
        (",a\n0,x\n", "column_1|a / 0|x"),
        ("a,column_3,,\n1,2,,\n", "a|column_3|column_3_|column_4 / 1|2|NULL|NULL"),
        ("a,\nx,1\nz,2\n", "a|column_2 / x|1 / z|2"),
        ("Report,,\na,b,c\nx,y,1\n", "a|b|c / x|y|1"),
        ("a,b,,\n\nc,d,x,y\ne,f,z,w\n", "a|b|column_3|column_4 / c|d|x|y / e|f|z|w"),
        ("a,b\n1, x\n", "a|b / 1| x"),
    ] {
        assert_eq!(rows(text.as_bytes()).await.unwrap(), expected, "{text:?}");
    }
}

#[tokio::test]
async fn options_apply() {
    let plain = CsvDialect::default;
    let headless = || CsvDialect { has_header: false, ..plain() };
    for (dialect, wanted, text, expected) in [
        (plain(), copy(2), "a,b\n,\n\n1,2\n", "a|b / NULL|NULL / 1|2"),
        (plain(), copy(2), "a,b,,\n1,2,,\n", "a|b / 1|2"),
        (plain(), copy(1), "a\n\nx;y\nz;w\n", "a / NULL / x;y / z;w"),
        (CsvDialect { delimiter: Some(b','), ..plain() }, INFER, "T\na;b\nx;y\n", "T / a;b / x;y"),
        (CsvDialect { skip_rows: Some(1), ..plain() }, INFER, "T\na;b\nx;y\n", "a|b / x|y"),
        (CsvDialect { skip_rows: Some(0), ..plain() }, INFER, "a,\nx,y\nz,w\n", "a|column_2 / x|y / z|w"),
        (headless(), copy(2), ",\n1,2\n", "column_1|column_2 / NULL|NULL / 1|2"),
        (headless(), copy(2), "1|a|\n2||\n", "column_1|column_2 / 1|a / 2|NULL"),
        (headless(), copy(1), "\n\n", "column_1 / NULL / NULL"),
        (headless(), copy(1), "a;b\n", "column_1 / a;b"),
        (headless(), copy(1), "", ""),
        (CsvDialect { skip_rows: Some(2), ..plain() }, INFER, "\"x\n1,2,3\na,b\n1,2\n", "a|b / 1|2"),
        (CsvDialect { null: Some("NA".into()), ..plain() }, INFER, "a,b,c\nNA,\"NA\",\n", "a|b|c / NULL|NA|"),
        (CsvDialect { quoted_is_null: true, ..plain() }, INFER, "a,b\n\"\",1\n", "a|b / NULL|1"),
        (CsvDialect { comment: Some(b'#'), ..plain() }, INFER, "#x\na,b\n#,\"a long comment\n1,#\n#", "a|b / 1|#"),
        (CsvDialect { escape: Some(b'\\'), ..plain() }, INFER, "a\n\"\\\"x\\\\\\y\"\n", "a / \"x\\\\y"),
    ] {
        assert_eq!(load(text.as_bytes(), &with(dialect), &wanted, &[]).await.unwrap(), expected, "{text:?}");
    }
}

#[tokio::test]
async fn a_header_of_the_expected_names_is_taken_literally() {
    for (names, text, expected) in [
        (&["a", " b"][..], "a, b\n1, x\n", "a| b / 1| x"),
        (&["a", "a "], "a,a \n1,2\n", "a|a  / 1|2"),
        (&["a;b"], "a;b\n1;2\n", "a;b / 1;2"),
        (&["a", "b"], "a, b\n1, x\n", "a|b / 1|x"),
        (&["a", " b"], "a, \" b\"\n1, x\n", "a| b / 1|x"),
        (&["a", "b"], "a\na,b\n1,2\n", "a|b / 1|2"),
    ] {
        let names = Some(Arc::new(names.iter().map(|name| (*name).to_owned()).collect()));
        let wanted = Inspect { names, ..INFER };
        let found = load(text.as_bytes(), &ReadOptions::new(Format::Csv), &wanted, &[]).await.unwrap();
        assert_eq!(found, expected, "{text:?}");
    }
}

#[tokio::test]
async fn what_is_written_with_an_escape_character_is_read_back() {
    for escape in *b"\\\"^" {
        let writer = FieldWriter { escape: Some(escape), ..FieldWriter::STANDARD };
        let options = with(CsvDialect { escape: Some(escape), ..CsvDialect::default() });
        for value in ["C:\\new", "end\\", "\\\"", "\\\\", "\"\"", "^é^", "a\\,\nb", ""] {
            let mut text = b"a,b\n".to_vec();
            writer.write(value.as_bytes(), false, &mut text);
            text.extend_from_slice(b",1\n");
            assert_eq!(load(&text, &options, &copy(2), &[]).await.unwrap(), format!("a|b / {value}|1"));
        }
    }
}

#[tokio::test]
async fn faults_name_their_line() {
    let wide = format!("a{}\n", ",".repeat(MAX_COLUMNS));
    let cases: [(&[u8], &str, &str); 18] = [
        (b"name,,\nAnna,x,y\nBo,z,w\n", "line 1:", "csv_skip_rows to 1 or 0"),
        (b"name,\nAnna,n/a\nBo,3\nCy,4\n", "line 1:", "csv_skip_rows to 1 or 0"),
        (b"Report\nname;city\nAnna;Bonn\n", "line 2:", "csv_skip_rows"),
        (b"a,b\n\"x\ny\",1\n1,2,3\n", "line 4:", "3 fields instead of 2"),
        (b"a;b\r1;2\r\n3\r", "line 3:", "1 field instead of 2"),
        (b"a\nx,y\nz,w\n", "line 2:", "csv_skip_rows"),
        (b"id,v\n1,\"a\n2,b\n3,\"c\n4,d\n", "line 2:", "closing quote"),
        (b"id,v\n1,\"Big\" Joe\n", "line 2:", "closing quote"),
        (b"id,v\n1,\"say \\\"hi\\\"\"\n", "line 2:", "csv_escape"),
        (b"a,b\n1,\"abc\n2,x\n", "line 2:", "not closed"),
        (b"a;b|c\n1;2|3\n", "line 1:", "csv_delimiter"),
        (b"a\nx\nM\xfcnchen\n", "line 3:", "csv_encoding"),
        (b"a\0,\0b\0", "line 1:", "csv_encoding"),
        (b"\xff\xfea\0\n\0\0\xd8x\0", "line 2:", "UTF-16LE"),
        (wide.as_bytes(), "line 1:", "limit of 10000"),
        (b"PK\x03\x04", "is", "xlsx"),
        (b"BZh91AY&SY", "is", "bzip2"),
        (b"PAR1\x15\x04", "is", "Parquet"),
    ];
    for (bytes, place, cause) in cases {
        let error = rows(bytes).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Invalid, "{error}");
        assert!(["file t ", place, cause].iter().all(|part| error.message.contains(part)), "{cause}: {error}");
    }
}

#[tokio::test]
async fn a_record_has_a_limit() {
    let mut bytes = vec![b'x'; MAX_RECORD_BYTES + 32];
    bytes[..7].copy_from_slice(b"a\nb\nc\n\"");
    let error = rows(&bytes).await.unwrap_err();
    assert!(error.message.contains("line 4: the record is longer than the limit of 64 MiB"), "{error}");
}

#[tokio::test]
async fn compressed_and_encoded_text_is_decoded() {
    // Two members, and two frames with a skippable one between them.
    let gzip = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\x4b\xe4\xaa\xe0\x02\x00\x4c\xd0\x7a\xa8\
        \x04\x00\x00\x00\
        \x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\x3b\xbc\x87\x0b\x00\xa1\xf9\x0d\xc4\x03\
        \x00\x00\x00";
    let zstd = b"\x28\xb5\x2f\xfd\x20\x04\x21\0\0a\nx\n\x50\x2a\x4d\x18\x01\0\0\0?\
        \x28\xb5\x2f\xfd\x20\x03\x19\0\0\xc3\xbc\n";
    let cases: [&[u8]; 4] = [gzip, zstd, b"\xff\xfea\0\n\0x\0\n\0\xfc\0", b"\xfe\xff\0a\0\n\0x\0\n\0\xfc"];
    for bytes in cases {
        assert_eq!(rows(bytes).await.unwrap(), "a / x / ü", "{bytes:?}");
    }
    for (bytes, name) in [(&gzip[..gzip.len() - 9], "as gzip"), (&zstd[..zstd.len() - 1], "as zstd")] {
        let error = rows(bytes).await.unwrap_err();
        assert!(error.message.contains(name), "{error}");
    }
    let options = ReadOptions { encoding: Some("windows-1252".into()), ..ReadOptions::new(Format::Csv) };
    assert_eq!(load(b"a\n\x80\n", &options, &copy(1), &[]).await.unwrap(), "a / €");
}

#[tokio::test]
async fn types_and_lines_come_from_all_splits() {
    let options = ReadOptions::new(Format::Csv);
    let text = format!("n,late\r\n{}1.5,7\r\n", "1,\r\n".repeat(50));
    let inspection = inspected(text.as_bytes(), &options).await.unwrap();
    assert!(inspection.splits.len() > 2);
    for (column, expected) in inspection.columns.iter().zip([DataType::Float64, DataType::Int64]) {
        assert!(matches!(&column.values, Values::Text(guess) if guess.data_type().as_ref() == Ok(&expected)));
    }
    let error = load(text.as_bytes(), &options, &copy(2), &[DataType::Int32]).await.unwrap_err();
    assert!(error.message.starts_with("file t at line 52, column n: "), "{error}");
}

#[tokio::test]
async fn rows_of_delimiters_are_rows_of_nulls_except_in_a_sheet() {
    for (is_sheet, expected) in [(true, "a|b / 1|2"), (false, "a|b / NULL|NULL / 1|2 / NULL|NULL")] {
        for wanted in [INFER, copy(2)] {
            let options = ReadOptions { is_sheet, ..ReadOptions::new(Format::Csv) };
            assert_eq!(load(b",\na,b\n,\n1,2\n,\n", &options, &wanted, &[]).await.unwrap(), expected);
        }
    }
}

#[tokio::test]
async fn only_between_semicolons_may_a_point_separate_thousands() {
    for (text, is_ambiguous) in
        [("a;b\n1;1.234\n2;7\n", true), ("a;b\n1;1.234\n2;7.5\n", false), ("a,b\n1,1.234\n2,7\n", false)]
    {
        let inspection = inspected(text.as_bytes(), &ReadOptions::new(Format::Csv)).await.unwrap();
        let Values::Text(guess) = &inspection.columns[1].values else { panic!("CSV has no types") };
        assert_eq!(guess.data_type().is_err(), is_ambiguous, "{text:?}");
    }
}

#[tokio::test]
async fn an_ambiguous_reading_names_the_line_of_its_example() {
    for (usual, value, expected) in [
        ("", "03/04/2024", "`03/04/2024` in line 52 may"),
        ("7", "1,200", "`1,200` in line 52 may"),
        ("7", "1.200", "in line 52, the point in `1.200`"),
    ] {
        let text = format!("a;b\n{}x;{value}\nx;{value}\n", format!("x;{usual}\n").repeat(50));
        let options = with(CsvDialect { delimiter: Some(b';'), ..CsvDialect::default() });
        let inspection = inspected(text.as_bytes(), &options).await.unwrap();
        let Values::Text(guess) = &inspection.columns[1].values else { panic!("CSV has no types") };
        let error = guess.data_type().unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn between_semicolons_an_integer_with_a_point_needs_the_decimal_separator() {
    let (text, integers) = (b"a;b\nx;1.000\n", [DataType::Utf8, DataType::Int64]);
    let mut options = ReadOptions::new(Format::Csv);
    let error = load(text, &options, &copy(2), &integers).await.unwrap_err();
    assert!(error.message.starts_with("file t at line 2, column b: "), "{error}");
    assert!(error.message.contains("set csv_decimal_separator"), "{error}");
    for other in [&b"a,b\nx,1.000\n"[..], &b"a;b\nx;1.0\n"[..]] {
        assert_eq!(load(other, &options, &copy(2), &integers).await.unwrap(), "a|b / x|1");
    }
    let doubles = [DataType::Utf8, DataType::Float64];
    assert_eq!(load(b"a;b\nx;1.234\n", &options, &copy(2), &doubles).await.unwrap(), "a|b / x|1.234");
    for (comma, expected) in [(true, "a|b / x|1000"), (false, "a|b / x|1")] {
        options.text.decimal_comma = Some(comma);
        assert_eq!(load(text, &options, &copy(2), &integers).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn commas_within_values_do_not_pass_for_the_delimiter() {
    for (text, expected) in [
        ("Name, Vorname;Betrag\r\nA, B;5\r\nC, D;7\r\n", "Name, Vorname|Betrag / A, B|5 / C, D|7"),
        ("a, b\tc\nx, y\tz\n", "a, b|c / x, y|z"),
        ("a, \"b;c\"\nx, \"y;z\"\n", "a|b;c / x|y;z"),
    ] {
        assert_eq!(rows(text.as_bytes()).await.unwrap(), expected, "{text:?}");
    }
    for text in ["a,b;c\nx,y;5\n", "a, b; c\nx, y; z\n", "a,b;c;d\nx,y;z;w\n"] {
        let error = rows(text.as_bytes()).await.unwrap_err();
        assert!(error.message.contains("set csv_delimiter"), "{error}");
    }
}

#[tokio::test]
async fn a_title_of_several_fields_does_not_become_the_header() {
    let text = b"Report,2024,\r\n,,\r\na,b,c\r\nx,1,2\r\n";
    let error = rows(text).await.unwrap_err();
    assert!(error.message.contains("csv_skip_rows"), "{error}");
    let options = with(CsvDialect { skip_rows: Some(1), ..CsvDialect::default() });
    assert_eq!(load(text, &options, &INFER, &[]).await.unwrap(), "a|b|c / x|1|2");
}

#[tokio::test]
async fn the_columns_of_a_table_settle_a_doubtful_delimiter_or_title() {
    for (names, text, expected) in [
        (&["a", "b;c"][..], "a, b;c\nx, y;5\n", "a|b;c / x|y;5"),
        (&["a", "b;c"], "a,b;c,new\nx,y;5,1\n", "a|b;c|new / x|y;5|1"),
        (&["a", "b", "column_3"], "a,b,\n,,\nx,y,z\n", "a|b|column_3 / NULL|NULL|NULL / x|y|z"),
    ] {
        let names = Some(Arc::new(names.iter().map(|name| (*name).to_owned()).collect()));
        let wanted = Inspect { names, ..INFER };
        let found = load(text.as_bytes(), &ReadOptions::new(Format::Csv), &wanted, &[]).await.unwrap();
        assert_eq!(found, expected, "{text:?}");
    }
}

proptest! {
    #[test]
    fn any_rows_come_back(
        table in (1_usize..4).prop_flat_map(|columns| {
            prop::collection::vec(prop::collection::vec(prop::option::of("[aü\",;\r\n ]{0,30}"), columns), 1..12)
        }),
        line_break in prop::sample::select(vec!["\n", "\r\n", "\r"]),
    ) {
        let width = table[0].len();
        let names = &["a", "b", "c"][..width];
        let (mut text, mut expected) = (names.join(",") + line_break, vec![names.join("|")]);
        for row in &table {
            let fields = row.iter().map(|value| match value {
                Some(value) if value.is_empty() || value.contains(['"', ',', '\r', '\n']) => {
                    format!("\"{}\"", value.replace('"', "\"\""))
                }
                other => other.clone().unwrap_or_default(),
            });
            text.push_str(&fields.collect::<Vec<_>>().join(","));
            text.push_str(line_break);
            expected.push(row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|"));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let loaded = runtime.block_on(load(text.as_bytes(), &ReadOptions::new(Format::Csv), &copy(width), &[]));
        prop_assert_eq!(loaded.unwrap(), expected.join(" / "));
    }
}
