//! PostgreSQL's functions that change a `jsonb` value.
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use ancho_core::{convert::quoted, dialect::jsonb, limits::memory};
use arrow::{
    array::{Array, ArrayRef},
    datatypes::DataType::{Int64, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use serde_json::Value;

use super::tree::{Tree, check_depth, key};
use crate::functions::{
    row::{Row, map_to_texts},
    scalar::{
        Scalar,
        Takes::{Boolean, Integer, Text, TextOrInteger, Texts},
        bad_argument, text_at, text_column, texts,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_jsonb", &[Text], Utf8View, |a, n| edit(a, n, |_, _| Ok(()))),
        Scalar::new("jsonb_set", &[Text, Texts, Text, Boolean], Utf8View, |a, n| {
            edit(a, n, |row, tree| {
                at_path(row, tree, Change::Set { value: Tree::parse(row.text(2))?, creates: row.boolean(3, true) })
            })
        })
        .optional(1),
        Scalar::new("jsonb_set_lax", &[Text, Texts, Text, Boolean, Text], Utf8View, set_lax).optional(2),
        Scalar::new("jsonb_insert", &[Text, Texts, Text, Boolean], Utf8View, |a, n| {
            edit(a, n, |row, tree| {
                at_path(row, tree, Change::Insert { value: Tree::parse(row.text(2))?, after: row.boolean(3, false) })
            })
        })
        .optional(1),
        Scalar::new("jsonb_delete_path", &[Text, Texts], Utf8View, |a, n| {
            edit(a, n, |row, tree| at_path(row, tree, Change::Delete))
        }),
        Scalar::new("jsonb_delete", &[Text, Text], Utf8View, |a, n| {
            edit(a, n, |row, tree| delete(tree, &HashSet::from([row.text(1)])))
        }),
        Scalar::new("ancho_jsonb_delete_keys", &[Text, Texts], Utf8View, |a, n| {
            edit(a, n, |row, tree| delete(tree, &row.texts(1).into_iter().flatten().collect()))
        }),
        Scalar::new("ancho_jsonb_delete_index", &[Text, Integer], Utf8View, |a, n| edit(a, n, delete_index)),
        Scalar::new("ancho_jsonb_assign", &[Text, TextOrInteger, TextOrInteger], Utf8View, assign).variadic(),
        Scalar::new("jsonb_pretty", &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| {
                let (document, mut out) = (jsonb(row.text(0))?, String::new());
                indented(&Tree::parse(&document)?, 0, &mut out)?;
                Ok(Some(out))
            })
        }),
        Scalar::new("jsonb_strip_nulls", &[Text], Utf8View, without_nulls),
        Scalar::new("ancho_json_strip_nulls", &[Text], Utf8View, without_nulls),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn edit<'a>(
    arguments: &'a [ArrayRef],
    rows: usize,
    change: fn(Row<'a>, &mut Tree<'a>) -> Result<()>,
) -> Result<ArrayRef> {
    map_to_texts(arguments, rows, |row| {
        let mut tree = Tree::parse(row.text(0))?;
        change(row, &mut tree)?;
        Ok(Some(tree.to_string()))
    })
}

enum Change<'a> {
    Set { value: Tree<'a>, creates: bool },
    Insert { value: Tree<'a>, after: bool },
    Delete,
}

fn at_path<'a>(row: Row<'a>, tree: &mut Tree<'a>, change: Change<'a>) -> Result<()> {
    if matches!(tree, Tree::Scalar(_)) {
        return Err(bad_argument("a JSON scalar has no path to change".to_owned()));
    }
    // The path is not even checked.
    if matches!(tree, Tree::Array(elements) if elements.is_empty())
        && matches!(change, Change::Delete | Change::Set { creates: false, .. })
    {
        return Ok(());
    }
    apply(tree, &row.texts(1), change)
}

/// `jsonb_set` with a last argument that says what a NULL value does.
fn set_lax(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (values, treatments) = (texts(&arguments[2])?, arguments.get(4).map(texts).transpose()?);
    let strict = Vec::from_iter(arguments[..2].iter().chain(arguments.get(3)).cloned());
    map_to_texts(&strict, rows, |row| {
        let (mut tree, value) = (Tree::parse(row.text(0))?, text_at(values, row.index));
        let treatment = treatments.map_or(Some("use_json_null"), |own| text_at(own, row.index));
        match (value, treatment) {
            (Some(_), Some(_)) | (None, Some("use_json_null")) => {
                let value = Tree::parse(value.unwrap_or("null"))?;
                at_path(row, &mut tree, Change::Set { value, creates: row.boolean(2, true) })?;
            }
            (None, Some("delete_key")) => at_path(row, &mut tree, Change::Delete)?,
            (None, Some("return_target")) => {}
            (None, Some("raise_exception")) => return Err(bad_argument("the JSON value must not be NULL".to_owned())),
            _ => {
                let known = "use_json_null, delete_key, return_target or raise_exception";
                return Err(bad_argument(format!("null_value_treatment must be {known}")));
            }
        }
        Ok(Some(tree.to_string()))
    })
}

/// The position of an element, or the end of the array that the index lies beyond.
fn position(index: i64, length: usize) -> Result<usize, usize> {
    match usize::try_from(if index < 0 { index + length as i64 } else { index }) {
        Ok(at) if at < length => Ok(at),
        Ok(_) => Err(length),
        Err(_) => Err(0),
    }
}

fn apply<'a>(tree: &mut Tree<'a>, path: &[Option<&'a str>], change: Change<'a>) -> Result<()> {
    let Some((step, rest)) = path.split_first() else { return Ok(()) };
    let step = step.ok_or_else(|| bad_argument("an element of a JSON path must not be NULL".to_owned()))?;
    match tree {
        Tree::Scalar(_) => {}
        Tree::Object(members) => match (members.get_mut(&key(step)), change) {
            (Some(inner), change) if !rest.is_empty() => apply(inner, rest, change)?,
            (Some(old), Change::Set { value, .. }) => *old = value,
            (Some(_), Change::Delete) => _ = members.remove(&key(step)),
            (Some(_), Change::Insert { .. }) => {
                return Err(bad_argument(format!("the key {} exists; replace it with jsonb_set", quoted(step))));
            }
            (None, Change::Set { value, creates: true } | Change::Insert { value, .. }) if rest.is_empty() => {
                members.insert(key(step), value);
            }
            (None, _) => {}
        },
        Tree::Array(elements) => {
            let index = step.parse().map_err(|_| bad_argument(format!("{} is not an array index", quoted(step))))?;
            match (position(index, elements.len()), change) {
                (Ok(at), change) if !rest.is_empty() => apply(&mut elements[at], rest, change)?,
                (Ok(at), Change::Set { value, .. }) => elements[at] = value,
                (Ok(at), Change::Delete) => _ = elements.remove(at),
                (Ok(at), Change::Insert { value, after }) => elements.insert(at + usize::from(after), value),
                (Err(end), Change::Set { value, creates: true } | Change::Insert { value, .. }) if rest.is_empty() => {
                    elements.insert(end, value);
                }
                (Err(_), _) => {}
            }
        }
    }
    Ok(())
}

/// Of a document, its subscripts, and a value.
fn assign(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let last = arguments.len() - 1;
    let (documents, subscripts, values) = (texts(&arguments[0])?, &arguments[1..last], texts(&arguments[last])?);
    check_depth(subscripts.len())?;
    text_column(rows, &mut |index| {
        let row = Row::new(subscripts, index)
            .ok_or_else(|| bad_argument("a subscript in an assignment must not be NULL".to_owned()))?;
        let is_integer = |at: usize| *subscripts[at].data_type() == Int64;
        let step = |at: usize| if is_integer(at) { row.integer(at, 0).to_string() } else { row.text(at).to_owned() };
        let path = Vec::from_iter((0..subscripts.len()).map(step));
        let mut tree = Tree::parse(text_at(documents, index).unwrap_or(if is_integer(0) { "[]" } else { "{}" }))?;
        put(&mut tree, &path, Tree::parse(text_at(values, index).unwrap_or("null"))?)?;
        Ok(Some(Cow::Owned(tree.to_string())))
    })
}

/// Unlike `jsonb_set`, it creates the whole path, and pads an array with nulls.
fn put<'a>(tree: &mut Tree<'a>, path: &'a [String], value: Tree<'a>) -> Result<()> {
    let Some((step, rest)) = path.split_first() else {
        *tree = value;
        return Ok(());
    };
    let is_index = rest.first().is_some_and(|next| next.parse::<i32>().is_ok());
    let empty = if is_index { Tree::Array(Vec::new()) } else { Tree::Object(BTreeMap::new()) };
    let inner = match tree {
        Tree::Scalar(_) => return Err(bad_argument(format!("a JSON scalar has no {} to assign to", quoted(step)))),
        Tree::Object(members) => members.entry(key(step)).or_insert(empty),
        Tree::Array(elements) => {
            let index = step.parse::<i32>().map(i64::from).ok();
            let at =
                index.and_then(|own| usize::try_from(if own < 0 { own + elements.len() as i64 } else { own }).ok());
            let at = at.ok_or_else(|| bad_argument(format!("{} is not an index of this array", quoted(step))))?;
            if at >= elements.len() {
                memory::check("a JSON subscript", (at * path.len() * size_of::<Tree<'_>>()) as u64, 1)?;
                elements.resize_with(at, || Tree::Scalar("null"));
                elements.push(empty);
            }
            &mut elements[at]
        }
    };
    put(inner, rest, value)
}

fn indented(tree: &Tree<'_>, depth: usize, out: &mut String) -> Result<()> {
    let (open, close, parts): (_, _, Vec<(String, &Tree<'_>)>) = match tree {
        Tree::Scalar(text) => {
            out.push_str(text);
            return Ok(());
        }
        Tree::Array(elements) => ('[', "]", elements.iter().map(|element| (String::new(), element)).collect()),
        Tree::Object(members) => (
            '{',
            "}",
            members.iter().map(|((_, name), value)| (format!("{}: ", Value::from(&**name)), value)).collect(),
        ),
    };
    let margin = "    ".repeat(depth);
    out.push(open);
    for (at, (label, part)) in parts.into_iter().enumerate() {
        out.extend([if at > 0 { ",\n    " } else { "\n    " }, margin.as_str(), label.as_str()]);
        memory::check("jsonb_pretty", out.len() as u64, 1)?;
        indented(part, depth + 1, out)?;
    }
    out.extend(["\n", margin.as_str(), close]);
    Ok(())
}

fn delete(tree: &mut Tree<'_>, keys: &HashSet<&str>) -> Result<()> {
    match tree {
        Tree::Scalar(_) => return Err(bad_argument("a JSON scalar has no key to delete".to_owned())),
        Tree::Object(members) => members.retain(|(_, name), _| !keys.contains(&**name)),
        Tree::Array(elements) => elements.retain(|element| element.as_string().is_none_or(|s| !keys.contains(&*s))),
    }
    Ok(())
}

fn delete_index(row: Row<'_>, tree: &mut Tree<'_>) -> Result<()> {
    let Tree::Array(elements) = tree else {
        return Err(bad_argument("only a JSON array has an index to delete".to_owned()));
    };
    if let Ok(at) = position(row.integer(1, 0), elements.len()) {
        elements.remove(at);
    }
    Ok(())
}

fn without_nulls(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    edit(arguments, rows, |_, tree| {
        strip_nulls(tree);
        Ok(())
    })
}

fn strip_nulls(tree: &mut Tree<'_>) {
    match tree {
        Tree::Scalar(_) => {}
        Tree::Array(elements) => elements.iter_mut().for_each(strip_nulls),
        Tree::Object(members) => {
            members.retain(|_, value| !matches!(value, Tree::Scalar("null")));
            members.values_mut().for_each(strip_nulls);
        }
    }
}
