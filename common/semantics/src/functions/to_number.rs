//! `to_number(text, template)`.
use std::sync::Arc;

use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::logical_expr::ScalarUDF;

use super::{
    row::map_to_texts,
    scalar::{Previous, Scalar, Takes::Text, strict_cast},
};
use crate::dialect::number_template::Template;

/// The type of `NUMERIC`.
const NUMERIC: DataType = DataType::Decimal128(38, 10);

pub(super) fn function() -> Arc<ScalarUDF> {
    let run = |arguments: &[ArrayRef], rows: usize| {
        let mut previous = Previous::new();
        let numbers = map_to_texts(arguments, rows, |row| {
            let template = previous.get(row.text(1), || Template::parse(row.text(1)))?;
            (!row.text(1).is_empty()).then(|| template.read(row.text(0))).transpose()
        })?;
        strict_cast(&numbers, &NUMERIC)
    };
    Scalar::new("to_number", &[Text, Text], NUMERIC, run).function()
}
