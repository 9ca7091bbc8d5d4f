//! Plain paths with wildcards, which give a list of all matches in DuckDB's order.
use std::sync::Arc;

use ancho_core::{error::Result, text_types::TextType};
use arrow::array::ArrayRef;
use datafusion::{common::Result as DfResult, logical_expr::ScalarUDF};

use super::{
    read::{Convert, as_json, as_text},
    syntax::{self, Accessor},
    walk::{Walk, check_items},
};
use crate::functions::{
    row::map_to_lists,
    scalar::{Previous, Scalar, Takes::Text, list_of_texts},
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_json_matches", &[Text, Text], list_of_texts(), |a, n| lists(a, n, as_json)),
        Scalar::new("ancho_json_match_texts", &[Text, Text], list_of_texts(), |a, n| lists(a, n, as_text)),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn lists(arguments: &[ArrayRef], rows: usize, convert: Convert) -> DfResult<ArrayRef> {
    let mut previous = Previous::<&str, Vec<Accessor>>::new();
    map_to_lists(arguments, rows, |row, push| {
        let accessors = previous.get(row.text(1), || Ok(syntax::plain(row.text(1))?))?;
        for found in find_all(row.text(0), accessors)? {
            push(convert(found)?.as_deref())?;
        }
        Ok(())
    })
}

fn find_all<'a>(json: &'a str, accessors: &[Accessor]) -> Result<Vec<&'a str>> {
    TextType::Json.parse(json)?;
    let (mut walk, mut found) = (Walk::new(json.len()), vec![json.trim()]);
    for (at, accessor) in accessors.iter().enumerate() {
        for value in std::mem::take(&mut found) {
            let (start, children) = (found.len(), walk.children(value)?);
            match (accessor, value.bytes().next()) {
                (Accessor::Key(key), Some(b'{')) => found.extend(walk.member(value, key)?),
                (Accessor::Index(index), Some(b'[')) => {
                    let index = if *index < 0 { *index + children.len() as i64 } else { *index };
                    found.extend(usize::try_from(index).ok().and_then(|at| children.get(at)).map(|child| child.1));
                }
                (Accessor::AnyKey, Some(b'{')) | (Accessor::AnyElement, Some(b'[')) => {
                    found.extend(children.iter().map(|child| child.1));
                }
                (Accessor::Descendants(..), _) => {
                    // Level by level. The value itself counts only for a later accessor.
                    found.extend((at + 1 < accessors.len()).then_some(value));
                    let mut next = found.len();
                    found.extend(children.iter().map(|child| child.1));
                    while let Some(parent) = found.get(next).copied() {
                        found.extend(walk.children(parent)?.iter().map(|child| child.1));
                        next += 1;
                    }
                }
                _ => {}
            }
            walk.spend(1 + found.len() - start)?;
            check_items(found.len())?;
        }
    }
    Ok(found)
}
