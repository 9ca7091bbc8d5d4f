//! Strings that compare as PostgreSQL compares `jsonb` values.
use std::sync::Arc;

use ancho_core::dialect::Numeral;
use arrow::datatypes::DataType;
use datafusion::logical_expr::ScalarUDF;

use super::tree::Tree;
use crate::functions::{
    row::map_to_texts,
    scalar::{Scalar, Takes},
};

pub(super) fn function() -> Arc<ScalarUDF> {
    let function = Scalar::new("ancho_pg_jsonb_order", &[Takes::Text], DataType::Utf8View, |arguments, rows| {
        map_to_texts(arguments, rows, |row| {
            Ok(Some(match Tree::parse(row.text(0))? {
                // At the top it is less than any scalar.
                Tree::Array(elements) if elements.is_empty() => String::new(),
                tree => key(&tree),
            }))
        })
    });
    function.function()
}

/// Equal for equal values, such as `1.0` and `1`. Its first character orders the types.
pub(super) fn key(tree: &Tree<'_>) -> String {
    match (tree, tree.as_string()) {
        (_, Some(string)) => format!("1{string}\0"),
        (Tree::Scalar("null"), _) => "0".to_owned(),
        (Tree::Scalar(word @ ("false" | "true")), _) => format!("5{word}"),
        (Tree::Scalar(text), _) => number(text).unwrap_or_else(|| format!("4~{text}")),
        (Tree::Array(elements), _) => {
            format!("6{:010}{}", elements.len(), elements.iter().map(key).collect::<String>())
        }
        (Tree::Object(members), _) => {
            let pairs = Vec::from_iter(members.iter().map(|((_, name), value)| format!("{name}\0{}", key(value))));
            format!("7{:010}{}", pairs.len(), pairs.concat())
        }
    }
}

fn number(text: &str) -> Option<String> {
    let Numeral { sign, whole, fraction, exponent } = Numeral::parse(text)?;
    let digits = [whole, fraction].concat();
    let digits = digits.trim_start_matches('0');
    let magnitude = i64::from(exponent) + digits.len() as i64 - fraction.len() as i64;
    // The bias gives all magnitudes one length.
    let size = format!("{}{}", magnitude + 50_000_000_000, digits.trim_end_matches('0'));
    Some(if digits.is_empty() {
        "3".to_owned()
    } else if sign == "-" {
        format!("2{}~", size.bytes().map(|digit| char::from(b'0' + b'9' - digit)).collect::<String>())
    } else {
        format!("4{size} ")
    })
}
