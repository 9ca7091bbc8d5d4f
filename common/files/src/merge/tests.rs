//! How the columns of several files become one schema.
use ancho_core::convert::{Guess, TextRules};
use arrow::datatypes::{
    DataType::{self, Binary, Boolean, Date32, Float64, Int32, Int64, Timestamp, Utf8, Utf8View},
    TimeUnit,
};

use super::*;
use crate::{Values, hive::directories};

fn typed(name: &str, data_type: DataType, nullable: bool) -> Column {
    Column { name: name.into(), values: Values::Typed { data_type, nullable, unsupported: None } }
}

fn text(name: &str, value: &str) -> Column {
    let mut guess = Guess::default();
    guess.observe(value, &TextRules::default());
    Column { name: name.into(), values: Values::Text(guess) }
}

fn fields(columns: &[(&str, DataType)]) -> Vec<FieldRef> {
    columns.iter().map(|(name, data_type)| Arc::new(Field::new(*name, data_type.clone(), true))).collect()
}

fn inferred(declared: &[(&str, DataType)], stored: &[(&str, DataType)]) -> Merger {
    let stored = (!stored.is_empty()).then(|| Arc::new(Schema::new(fields(stored))));
    Merger::new(Columns::Inferred { declared: fields(declared), stored }, false)
}

fn merged(mut merger: Merger, files: &[(&str, Vec<Column>)]) -> Result<Vec<FieldRef>> {
    for (path, columns) in files {
        merger.add(path, columns, Vec::new(), &directories(path))?;
    }
    Ok(merger.finish("source")?.0.fields().to_vec())
}

#[test]
fn names_match_but_for_case_and_directories_come_last() {
    let files = [
        ("year=2024/id=9/a", vec![text("id", "1"), text("amount", "5")]),
        ("year=2025/b", vec![text("Amount", "7"), text("id", "2"), text("ok", "true")]),
    ];
    let expected = fields(&[("id", Int64), ("amount", Int64), ("ok", Boolean), ("year", Int64)]);
    assert_eq!(merged(inferred(&[], &[]), &files).unwrap(), expected);
}

#[test]
fn a_column_is_required_only_if_every_file_has_it_and_says_so() {
    let a = vec![typed("always", Int32, false), typed("sometimes", Int64, false), typed("added", Int64, false)];
    let b = vec![typed("always", Int64, false), typed("sometimes", Int64, true)];
    let found = merged(inferred(&[], &[]), &[("a", a), ("b", b)]).unwrap();
    assert_eq!(found.iter().map(|field| field.is_nullable()).collect::<Vec<_>>(), [false, true, true]);
    assert_eq!(found[0].data_type(), &Int64);
}

#[test]
fn conflicts_and_ambiguities_name_their_place_unless_the_type_is_declared() {
    let conflict = [("one", vec![typed("v", Boolean, true)]), ("two", vec![typed("v", Date32, true)])];
    let ambiguous = [("one", vec![text("w", "1")]), ("two", vec![text("v", "01/02/2024")])];
    for (files, parts) in [(&conflict, &["`v`", "file one", "file two"][..]), (&ambiguous, &["`v`", "file two"])] {
        let error = merged(inferred(&[], &[]), files).unwrap_err();
        assert!(parts.iter().all(|part| error.message.contains(part)), "{error}");
        assert_eq!(merged(inferred(&[("V", Utf8)], &[]), files).unwrap().last(), fields(&[("v", Utf8)]).last());
    }
    let error = merged(inferred(&[("nope", Utf8)], &[]), &conflict).unwrap_err();
    assert!(error.message.contains("`nope`"), "{error}");
    let found = merged(inferred(&[], &[]), &[("day=01%2F02%2F2024/a", vec![text("id", "1")])]).unwrap();
    assert!(found[1].data_type().is_string());
}

#[test]
fn stored_columns_keep_position_spelling_and_a_type_that_holds_the_values() {
    let at = |unit| Timestamp(unit, None);
    let stored = [("At", at(TimeUnit::Nanosecond)), ("uuid", Binary), ("zip", Utf8View), ("n", Int32), ("x", Float64)];
    let file = vec![
        text("new", "1"),
        text("x", "2"),
        typed("n", Int64, true),
        text("zip", "12345"),
        typed("uuid", Utf8, true),
        typed("at", at(TimeUnit::Microsecond), true),
    ];
    let mut expected = stored.to_vec();
    expected[3].1 = Int64;
    expected.push(("new", Int64));
    assert_eq!(merged(inferred(&[], &stored), &[("a", file)]).unwrap(), fields(&expected));
}

#[test]
fn given_columns_are_those_that_the_files_have() {
    let wanted = [("year", Int32), ("id", Int64), ("absent", Utf8)];
    let given = |strict| Merger::new(Columns::copied(fields(&wanted), strict), false);
    let files = [
        ("year=2024/other=1/a", vec![typed("ID", Boolean, false)]),
        ("b", vec![typed("id", Date32, true), text("extra", "01/02/2024")]),
    ];
    assert_eq!(merged(given(false), &files).unwrap(), fields(&wanted[..2]));
    let error = merged(given(true), &files).unwrap_err();
    assert!(error.message.contains("file b has a column `extra`"), "{error}");
}

#[test]
fn an_empty_directory_value_makes_a_new_column_a_string() {
    let files = [("k=7/a", vec![text("id", "1")]), ("k=/b", vec![text("id", "2")])];
    let found = merged(inferred(&[], &[]), &files).unwrap();
    assert!(found[1].data_type().is_string(), "{found:?}");
    let stored = [("id", Int64), ("k", Int64)];
    assert_eq!(merged(inferred(&[], &stored), &files).unwrap(), fields(&stored));
}

#[test]
fn without_a_header_the_number_of_columns_must_match() {
    let columns = [text("column_1", "1"), text("column_2", "2"), text("column_3", "3")];
    let mut merger = Merger::new(Columns::copied(fields(&[("k", Int64), ("v", Int64)]), true), true);
    let hive = directories("k=7/a");
    let all = Placement { mapping: vec![Some(0), Some(1)], constants: Vec::new() };
    assert_eq!(merger.add("a", &columns[..2], Vec::new(), &hive).unwrap(), all);
    let rest = Placement { mapping: vec![None, Some(0)], constants: vec![(0, "7".into())] };
    assert_eq!(merger.add("a", &columns[..1], Vec::new(), &hive).unwrap(), rest);
    assert!(merger.add("a", &columns, Vec::new(), &[]).unwrap_err().message.contains("3 columns, and 2 are expected"));

    let merger = Merger::new(Columns::Inferred { declared: Vec::new(), stored: None }, true);
    let error = merged(merger, &[("a", columns.to_vec()), ("b", columns[..2].to_vec())]).unwrap_err();
    assert!(error.message.contains("file b has 2 columns and file a has 3"), "{error}");
}

#[test]
fn names_with_spaces_and_empty_names_match_and_are_kept() {
    let files = [("a", vec![text("column_1", "0"), text("b", "1")])];
    let table = [("", Int64), (" b", Int64)];
    assert_eq!(merged(inferred(&[], &table), &files).unwrap(), fields(&table));
    assert_eq!(merged(inferred(&table[1..], &[]), &files).unwrap()[1..], fields(&table)[1..]);
    let given = Merger::new(Columns::copied(fields(&table), true), false);
    assert_eq!(merged(given, &files).unwrap(), fields(&table));
}

#[test]
fn stored_types_of_text_columns_are_kept() {
    let at = |unit| Timestamp(unit, None);
    for (stored, value, kept) in [
        (Float64, "7", true),
        (Float64, "0.12345678901234567890123", true),
        (Float64, "9007199254740993", false),
        (at(TimeUnit::Second), "2024-01-01T10:00:00+02:00", true),
        (at(TimeUnit::Second), "2024-01-01 10:00:00.5", false),
        (at(TimeUnit::Millisecond), "2024-01-01T10:00:00.5Z", true),
        (at(TimeUnit::Nanosecond), "2024-01-01", true),
        (Utf8View, "1", true),
        (Utf8, "01/02/2024", true),
        (Utf8, "1,5", true),
    ] {
        let found = merged(inferred(&[], &[("v", stored.clone())]), &[("a", vec![text("v", value)])]).unwrap();
        assert_eq!(*found[0].data_type() == stored, kept, "{value} as {stored}");
    }
}

#[test]
fn unsupported_types_are_reported_unless_a_type_is_declared() {
    let duration = DataType::Duration(TimeUnit::Second);
    let values = Values::Typed { data_type: Int64, nullable: true, unsupported: Some(duration.clone()) };
    let columns = ["a", "b"].map(|name| Column { name: name.into(), values: values.clone() });
    let mut merger = inferred(&[("a", Int64)], &[("B", Utf8)]);
    merger.add("f", &columns, Vec::new(), &[]).unwrap();
    let (schema, order) = merger.finish("source").unwrap();
    assert_eq!(merger.unsupported(&schema, &order), HashMap::from([("B".to_owned(), duration)]));
}

#[test]
fn directory_values_with_a_fraction_that_ends_in_zero_are_strings() {
    for (path, is_string) in [("v=1.10/b", true), ("v=1.2/b", false), ("v=10/b", false)] {
        let files = ["v=1.1/a", path].map(|path| (path, vec![text("id", "1")]));
        assert_eq!(merged(inferred(&[], &[]), &files).unwrap()[1].data_type().is_string(), is_string, "{path}");
    }
}

/// The error of an import of this file into a table with the column `v`.
fn inexact(data_type: &DataType, path: &str, columns: &[Column]) -> Option<String> {
    let fields = fields(&[("v", data_type.clone())]);
    let given = Columns::Given { exact: Some(fields.clone()), fields, strict: false, is_copy: false };
    let mut merger = Merger::new(given, false);
    merger.add(path, columns, Vec::new(), &directories(path)).unwrap();
    merger.check_exact().err().map(|error| error.message)
}

#[test]
fn exact_columns_must_keep_the_values() {
    for (data_type, value, refused) in [
        (Int64, "7", None),
        (Int64, "007", Some("v=BIGINT")),
        (Int32, "007", Some("v=INT")),
        (DataType::Float32, "0.1", None),
        (DataType::Float32, "0.123456789", Some("v=FLOAT")),
        (Float64, "9007199254740992", None),
        (Float64, "9007199254740993", Some("v=DOUBLE")),
        (Float64, "12345678901234567.89", Some("v=DOUBLE")),
        (Timestamp(TimeUnit::Second, None), "2024-01-01 10:00:00.750", Some("v=TIMESTAMP(0)")),
    ] {
        let message = inexact(&data_type, &format!("v={value}/a"), &[typed("id", Int64, true)]);
        assert_eq!(message.as_deref().and_then(|message| message.rsplit('\'').nth(1)), refused, "{value}");
        assert_eq!(exact::surely_keeps(&data_type, &text("v", value).values), refused.is_none(), "{value}");
    }
    assert_eq!(inexact(&Int64, "v=007/a", &[text("v", "7")]), None);
}

#[test]
fn a_doubtful_point_keeps_a_stored_double_and_fails_an_import() {
    let mut guess = Guess::default();
    guess.observe("1.000", &TextRules::default());
    guess.doubt_points();
    let files = [("a", vec![Column { name: "v".into(), values: Values::Text(guess) }])];
    let stored = [("v", Float64)];
    assert_eq!(merged(inferred(&[], &stored), &files).unwrap(), fields(&stored));
    for stored in [&[][..], &[("v", Int64)]] {
        let error = merged(inferred(&[], stored), &files).unwrap_err();
        assert!(error.message.starts_with("file a, column `v`") && error.message.contains("csv_decimal_separator"));
    }
    assert!(inexact(&Float64, "a", &files[0].1).unwrap().contains("csv_decimal_separator"));
}
