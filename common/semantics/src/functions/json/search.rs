//! The functions behind the operators `@>`, `?`, `?|`, `?&` and `#>`.
use std::{collections::HashSet, sync::Arc};

use arrow::{
    array::{ArrayRef, BooleanArray},
    datatypes::DataType::{Boolean, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    order,
    path::{self, Step},
    tree::Tree,
};
use crate::functions::{
    row::{Row, map_rows, map_to_texts},
    scalar::{
        Scalar,
        Takes::{Text, Texts},
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("jsonb_contains", &[Text, Text], Boolean, |a, n| {
            test(a, n, |row, outer| {
                Ok(match (outer, Tree::parse(row.text(1))?) {
                    (Tree::Array(_), inner @ Tree::Scalar(_)) => contains(outer, &Tree::Array(vec![inner])),
                    (_, inner) => contains(outer, &inner),
                })
            })
        }),
        Scalar::new("jsonb_exists", &[Text, Text], Boolean, |a, n| {
            test(a, n, |row, tree| Ok(keys(tree).contains(row.text(1))))
        }),
        Scalar::new("jsonb_exists_any", &[Text, Texts], Boolean, |a, n| {
            test(a, n, |row, tree| Ok(!wanted_keys(row).is_disjoint(&keys(tree))))
        }),
        Scalar::new("jsonb_exists_all", &[Text, Texts], Boolean, |a, n| {
            test(a, n, |row, tree| Ok(wanted_keys(row).is_subset(&keys(tree))))
        }),
        Scalar::new("ancho_json_at", &[Text, Texts], Utf8View, |a, n| map_to_texts(a, n, at_path)),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn test(arguments: &[ArrayRef], rows: usize, holds: fn(Row<'_>, &Tree<'_>) -> Result<bool>) -> Result<ArrayRef> {
    map_rows::<BooleanArray, bool>(arguments, rows, |row| holds(row, &Tree::parse(row.text(0))?).map(Some))
}

fn at_path(row: Row<'_>) -> Result<Option<String>> {
    let steps: Option<Vec<Step>> = row.texts(1).into_iter().map(|key| key.map(Step::key_or_index)).collect();
    let Some(steps) = steps else { return Ok(None) };
    Ok(path::find(row.text(0), &steps)?.map(|found| path::minified(found).into_owned()))
}

fn wanted_keys(row: Row<'_>) -> HashSet<String> {
    row.texts(1).into_iter().flatten().map(str::to_owned).collect()
}

/// Strings at the top level count as keys.
fn keys(tree: &Tree<'_>) -> HashSet<String> {
    match tree {
        Tree::Object(members) => members.keys().map(|(_, name)| name.to_string()).collect(),
        Tree::Array(elements) => elements.iter().filter_map(Tree::as_string).map(String::from).collect(),
        Tree::Scalar(_) => tree.as_string().into_iter().map(String::from).collect(),
    }
}

fn contains<'a>(outer: &Tree<'a>, inner: &Tree<'a>) -> bool {
    match (outer, inner) {
        (Tree::Object(outer), Tree::Object(inner)) => {
            inner.iter().all(|(key, wanted)| outer.get(key).is_some_and(|value| contains(value, wanted)))
        }
        (Tree::Array(outer), Tree::Array(inner)) => {
            let scalars: HashSet<String> = outer.iter().filter_map(canonical).collect();
            inner.iter().all(|wanted| match canonical(wanted) {
                Some(scalar) => scalars.contains(&scalar),
                None => outer.iter().any(|element| contains(element, wanted)),
            })
        }
        (Tree::Scalar(_), Tree::Scalar(_)) => canonical(outer) == canonical(inner),
        _ => false,
    }
}

/// One spelling for equal scalars, such as `1.0` and `1`.
fn canonical(tree: &Tree<'_>) -> Option<String> {
    matches!(tree, Tree::Scalar(_)).then(|| order::key(tree))
}
