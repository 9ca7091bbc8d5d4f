//! Inference and rows together.
use ancho_core::error::ErrorKind;
use arrow::{array::AsArray, datatypes::DataType};

use super::*;

fn document(value: Value) -> Document {
    vec![("a".to_owned(), value)]
}

#[test]
fn the_inferred_type_holds_every_value() {
    for (values, expected) in [
        ([Value::Int(1), Value::Null], DataType::Int64),
        ([Value::Int(1), Value::Float(f64::NAN)], DataType::Float64),
        ([Value::Int(i64::MAX), Value::Float(0.5)], DataType::Decimal128(38, 6)),
        ([Value::number("-1.5E-9"), Value::number("1E+27")], DataType::Decimal128(38, 10)),
        ([Value::number("1E-9"), Value::number("1E+30")], DataType::Utf8),
        ([Value::number("NaN"), Value::Int(0)], DataType::Utf8),
        ([Value::Bool(true), Value::Timestamp(0)], DataType::Utf8),
    ] {
        let (documents, mut inference) = (values.map(document), Inference::default());
        documents.iter().for_each(|document| inference.add(document));
        let mut rows = Rows::new(inference.schema(&[]), &[]);
        documents.iter().for_each(|document| rows.append(document).unwrap());
        assert_eq!(rows.finish().unwrap().schema().field(0).data_type(), &expected, "{documents:?}");
    }
}

#[test]
fn doubles_in_a_key_get_an_exact_type() {
    for (double, expected) in [
        (2_147_483_648.0, DataType::Int64),
        (1e19, DataType::Decimal128(38, 6)),
        (0.123_456_7, DataType::Decimal128(38, 7)),
        (1e300, DataType::Utf8),
        (f64::NAN, DataType::Utf8),
    ] {
        let mut inference = Inference::default();
        inference.add(&document(Value::Int(1)));
        inference.add(&document(Value::Float(double)));
        assert_eq!(inference.key_type("a"), expected, "{double}");
        assert!(super::convert::convert(&Value::Float(double), &expected).is_some(), "{double}");
    }
}

#[test]
fn nothing_is_lost_silently() {
    let mut inference = Inference::default();
    inference.add(&document(Value::Int(1)));
    let later =
        flatten(vec![("a".to_owned(), Value::Float(1.5)), ("b".to_owned(), Value::Object(document(Value::Int(2))))], 1);
    let mut rows = Rows::new(inference.schema(&[]), &[]);
    assert_eq!(rows.append(&later).unwrap_err().kind, ErrorKind::OutOfRange);
    let mut rows = rows.misfits_as_null(true, vec!["a".to_owned()]);
    assert_eq!(rows.append(&later).unwrap_err().kind, ErrorKind::OutOfRange);
    let mut rows = rows.misfits_as_null(true, Vec::new());
    rows.append(&later).unwrap();
    assert_eq!(rows.finish().unwrap().column(1).as_string::<i32>().value(0), r#"{"a":1.5,"b.a":2}"#);
}
