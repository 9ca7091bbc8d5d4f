//! Values that must reach their columns whole.
use ancho_core::convert::EpochUnit;
use ancho_files::jsonl::messages as objects;
use arrow::{
    datatypes::{DataType, Field, Fields},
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

/// A field of the type `own` in an inferred column of the type `to`.
fn stored(own: Value, datum: &[u8], to: DataType) -> Result<String, String> {
    let found = read(&parsed(&record("R", "x", own)), &[datum], &column("x", to), &[], EpochUnit::Auto)?;
    Ok(array_value_to_string(&found.columns[0], 0).unwrap())
}

#[test]
fn an_inferred_float_takes_only_the_numbers_that_it_keeps() {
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
        float(json!(["float", "double"]), &items[..9]),
        stored(json!({"type": "array", "items": "double"}), &items, list),
        stored(record("Inner", "y", json!("double")), &wide, DataType::Struct(column("y", DataType::Float32))),
    ] {
        let cause = refused.unwrap_err();
        assert!(cause.contains("does not keep"), "{cause}");
    }
}

#[test]
fn a_declared_float_rounds() {
    let (schema, fields) = (parsed(&record("R", "x", json!("double"))), column("x", DataType::Float32));
    let wide = 16_777_217_f64.to_le_bytes();
    for found in [
        read(&schema, &[&wide[..]], &fields, &["X".to_owned()], EpochUnit::Auto),
        objects::read(&[r#"{"x": 16777217}"#], &fields, EpochUnit::Auto),
    ] {
        assert_eq!(array_value_to_string(&found.unwrap().columns[0], 0).unwrap(), "16777216.0");
    }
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

    let found = read(&events, &[&[4_u8, 10][..]], &column("account", DataType::Int64), &[], EpochUnit::Auto).unwrap();
    assert_eq!(array_value_to_string(&found.columns[0], 0).unwrap(), "5");
    assert_eq!(array_value_to_string(&found.rest, 0).unwrap(), r#"{"@type":"Closed"}"#);
}
