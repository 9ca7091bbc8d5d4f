//! Joins on `LIKE` and on prefixes: the strings that can match lie in one range.
use std::sync::Arc;

use ancho_kernels::like::literal_length;
use ancho_semantics::functions::like::NAME as LIKE;
use arrow::{
    array::{ArrayRef, AsArray, LargeBinaryBuilder},
    compute::cast,
    datatypes::DataType,
};
use datafusion::{common::ScalarValue, error::Result, logical_expr::Operator};

use super::{
    conditions::{Expr, Reader, binary, call, literal},
    derived::Function,
};

/// A range that follows from `expr` being true.
pub(super) fn implied(reader: Reader<'_>, expr: &Expr) -> Option<Expr> {
    match call(expr)? {
        (LIKE, [text, pattern]) => range(reader, text, pattern, true),
        ("starts_with", [text, start]) => range(reader, text, start, false),
        _ => None,
    }
}

/// A range that follows from `part = start`, as in `left(a.s, length(b.s)) = b.s`.
pub(super) fn implied_by_equality(reader: Reader<'_>, part: &Expr, start: &Expr) -> Option<Expr> {
    let is_one = |from: &Expr| literal(from) == Some(&ScalarValue::Int64(Some(1)));
    match call(part)? {
        ("left", [text, _]) => range(reader, text, start, false),
        ("substr", [text, from, _]) if is_one(from) => range(reader, text, start, false),
        _ => None,
    }
}

fn range(reader: Reader<'_>, text: &Expr, start: &Expr, is_pattern: bool) -> Option<Expr> {
    let are_strings = reader.data_type(text)?.is_string() && reader.data_type(start)?.is_string();
    let edge = |of: &Expr, is_pattern, is_end| Function::Edge { is_pattern, is_end }.of(vec![Arc::clone(of)]);
    let bytes = edge(text, false, false);
    let from = binary(&bytes, Operator::GtEq, &edge(start, is_pattern, false));
    let until = binary(&bytes, Operator::Lt, &edge(start, is_pattern, true));
    (are_strings && reader.side(text)? != reader.side(start)?).then(|| binary(&from, Operator::And, &until))
}

/// Computes [`Function::Edge`].
pub(super) fn edges(values: &ArrayRef, is_pattern: bool, is_end: bool) -> Result<ArrayRef> {
    let (values, mut edges, mut edge) = (cast(values, &DataType::Utf8View)?, LargeBinaryBuilder::new(), Vec::new());
    for value in values.as_string_view() {
        let Some(value) = value else {
            edges.append_null();
            continue;
        };
        let length = if is_pattern { literal_length(value) } else { value.len() };
        edge.clear();
        edge.extend_from_slice(&value.as_bytes()[..length]);
        if is_end {
            // UTF-8 has no byte 255.
            edge.push(if is_pattern && length == value.len() { 0 } else { u8::MAX });
        }
        edges.append_value(&edge);
    }
    Ok(Arc::new(edges.finish()))
}

#[cfg(test)]
mod tests {
    use ancho_kernels::like::is_match;
    use arrow::{array::StringArray, compute::kernels::comparison};

    use super::*;

    #[test]
    fn patterns_match_as_in_arrow_and_only_between_their_edges() {
        let texts = ["", "a", "ä", "aä", "aaä", "äaäa", "a%", "a_ä", "a\\", "a\nä", "a\0", "ö"];
        for pattern in r"|a|%|%%|_|__|a%|%ä|%aä%|a%ä|%a_|_%a%|a\%|a\_%|a\|a\\|\ä%|%ä%a|%_ä|ä%%".split('|') {
            let one: ArrayRef = Arc::new(StringArray::from(vec![pattern]));
            let [from, until] = [false, true].map(|is_end| edges(&one, true, is_end).unwrap());
            let range = from.as_binary::<i64>().value(0)..until.as_binary::<i64>().value(0);
            let all = comparison::like(&StringArray::from(texts.to_vec()), &StringArray::new_scalar(pattern)).unwrap();
            for (text, expected) in texts.into_iter().zip(all.values()) {
                assert_eq!(is_match(text, pattern), expected, "{text} LIKE {pattern}");
                assert!(!expected || range.contains(&text.as_bytes()), "{text} LIKE {pattern}");
            }
        }
    }
}
