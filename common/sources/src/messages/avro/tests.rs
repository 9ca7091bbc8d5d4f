//! Values that must reach their columns whole.
use ancho_core::convert::EpochUnit;
use ancho_files::jsonl::messages as objects;
use arrow::{
    array::AsArray,
    datatypes::{DataType, Field, Fields, Float32Type},
    util::display::array_value_to_string,
};
use serde_json::{Value, json};

use super::{Schema, read, to_json};

fn record(name: &str, field: &str, own: Value) -> Value {
    json!({"type": "record", "name": name, "fields": [{"name": field, "type": own}]})
}

fn parsed(schema: &Value) -> Schema {
    Schema::parse(&[schema.to_string()]).unwrap()
}

fn column(name: &str, to: DataType) -> Fields {
    vec![Field::new(name, to, true)].into()
}

/// A field of the type `own` in a column of the type `to`.
fn stored(own: Value, datum: &[u8], to: DataType) -> Result<String, String> {
    let found = read(&parsed(&record("R", "x", own)), &[datum], &column("x", to), EpochUnit::Auto)?;
    Ok(array_value_to_string(&found.columns[0], 0).unwrap())
}

#[test]
fn a_float_column_takes_only_the_numbers_that_it_keeps() {
    let float = |own: Value, datum: &[u8]| stored(own, datum, DataType::Float32);
    assert_eq!(float(json!("float"), &0.1_f32.to_le_bytes()).unwrap(), "0.1");
    for (kept, text) in [(0.1, "0.1"), (f64::from(0.1_f32), "0.1"), (16_777_216.0, "16777216.0"), (f64::NAN, "NaN")] {
        assert_eq!(float(json!("double"), &f64::to_le_bytes(kept)).unwrap(), text);
    }
    let wide = 16_777_217_f64.to_le_bytes();
    assert_eq!(stored(json!("double"), &wide, DataType::Float64).unwrap(), "16777217.0");
    let (list, items) = (DataType::new_list(DataType::Float32, true), [&[2_u8][..], &wide[..], &[0_u8][..]].concat());
    for refused in [
        float(json!("double"), &wide),
        float(json!("double"), &1e-60_f64.to_le_bytes()),
        float(json!("string"), b"\x1016777217"),
        float(json!({"type": "bytes", "logicalType": "decimal", "precision": 9}), &[8, 1, 0, 0, 1]),
        stored(json!({"type": "array", "items": "double"}), &items, list),
        stored(record("Inner", "y", json!("double")), &wide, DataType::Struct(column("y", DataType::Float32))),
    ] {
        let cause = refused.unwrap_err();
        assert!(cause.contains("does not keep"), "{cause}");
    }
}

#[test]
fn json_is_not_rounded_to_a_float_either() {
    let fields = column("x", DataType::Float32);
    let kept = objects::read(&[r#"{"x": 1E10}"#, r#"{"x": -0.0}"#, r#"{"x": 0.3}"#], &fields, EpochUnit::Auto).unwrap();
    assert_eq!(kept.columns[0].as_primitive::<Float32Type>().values().to_vec(), [1e10_f32, 0.0, 0.3]);
    assert!(objects::read(&[r#"{"x": 16777217}"#], &fields, EpochUnit::Auto).is_err());
}

#[test]
fn a_record_among_several_keeps_its_name() {
    let (opened, closed) = (record("bank.Opened", "account", json!("int")), record("Closed", "account", json!("int")));
    let events = parsed(&json!(["null", opened, closed, {"type": "record", "name": "Ping", "fields": []}]));
    assert_eq!(to_json(&events, &[0]).unwrap(), "null");
    assert_eq!(to_json(&events, &[2, 10]).unwrap(), r#"{"account":5,"@type":"bank.Opened"}"#);
    assert_eq!(to_json(&events, &[4, 10]).unwrap(), r#"{"account":5,"@type":"Closed"}"#);
    assert_eq!(to_json(&events, &[6]).unwrap(), r#"{"@type":"Ping"}"#);
    assert_eq!(to_json(&parsed(&json!(["null", "int", closed])), &[4, 10]).unwrap(), r#"{"account":5}"#);
    let inner = parsed(&record("R", "x", json!([closed, {"type": "map", "values": "int"}])));
    assert_eq!(to_json(&inner, &[0, 10]).unwrap(), r#"{"x":{"account":5,"@type":"Closed"}}"#);

    let found = read(&events, &[&[4_u8, 10][..]], &column("account", DataType::Int64), EpochUnit::Auto).unwrap();
    assert_eq!(array_value_to_string(&found.columns[0], 0).unwrap(), "5");
    assert_eq!(array_value_to_string(&found.rest, 0).unwrap(), r#"{"@type":"Closed"}"#);
}
