//! The functions that take the SQL/JSON path language: PostgreSQL's `jsonb_path_…`, and Trino's `json_query` and `json_value`.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{convert::quoted, dialect::jsonb, limits::memory, text_types::TextType};
use arrow::{
    array::{ArrayRef, BooleanArray},
    datatypes::DataType::{self, Utf8View},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    evaluate::{Failure, Item, evaluate},
    read::{Convert, as_json, as_scalar_text},
    syntax::{self, Path},
};
use crate::functions::{
    row::{Row, map_rows, map_to_lists, map_to_texts},
    scalar::{
        Previous, Scalar,
        Takes::{self, Boolean, Text},
        bad_argument, list_of_texts,
    },
};

/// The document, the path, its variables, and whether to suppress a mismatch.
const JSONB: &[Takes] = &[Text, Text, Text, Boolean];

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_jsonb_path_items", JSONB, list_of_texts(), items).optional(2),
        Scalar::new("jsonb_path_query_first", JSONB, Utf8View, first).optional(2),
        Scalar::new("jsonb_path_query_array", JSONB, Utf8View, array).optional(2),
        Scalar::new("jsonb_path_exists", JSONB, DataType::Boolean, exists).optional(2),
        Scalar::new("jsonb_path_match", JSONB, DataType::Boolean, truth).optional(2),
        Scalar::new("json_query", &[Text, Text], Utf8View, |a, n| only_item(a, n, as_json)),
        Scalar::new("json_value", &[Text, Text], Utf8View, |a, n| only_item(a, n, as_scalar_text)),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// The arguments of a `jsonb_path_…` function in one row.
struct Query<'p> {
    path: &'p Path,
    document: String,
    variables: String,
    is_silent: bool,
}

impl<'p> Query<'p> {
    fn new<'a>(row: Row<'a>, arguments: usize, paths: &'p mut Previous<&'a str, Path>) -> Result<Self> {
        let path: &Path = paths.get(row.text(1), || Ok(syntax::standard(row.text(1))?))?;
        let variables = jsonb(if arguments > 2 { row.text(2) } else { "{}" })?;
        if !variables.starts_with('{') {
            return Err(bad_argument("the variables of a JSON path must be a JSON object".to_owned()));
        }
        Ok(Self { path, document: jsonb(row.text(0))?, variables, is_silent: row.boolean(3, false) })
    }

    /// The items, and whether no mismatch was suppressed. If `one_suffices`, none counts after the first item.
    fn run(&self, one_suffices: bool) -> Result<(Vec<Item<'_>>, bool)> {
        let mut found = Vec::new();
        match evaluate(self.path, &self.document, &self.variables, &mut found) {
            Ok(()) => Ok((found, true)),
            Err(Failure::Mismatch(_)) if one_suffices && !found.is_empty() => Ok((found, true)),
            Err(Failure::Mismatch(_)) if self.is_silent => Ok((found, false)),
            Err(Failure::Mismatch(error) | Failure::Fatal(error)) => Err(error.into()),
        }
    }
}

fn items(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut paths = Previous::new();
    map_to_lists(arguments, rows, |row, push| {
        let query = Query::new(row, arguments.len(), &mut paths)?;
        let (found, _) = query.run(false)?;
        found.iter().try_for_each(|item| push(Some(&**item)))
    })
}

fn first(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut paths = Previous::new();
    map_to_texts(arguments, rows, |row| {
        let query = Query::new(row, arguments.len(), &mut paths)?;
        let (found, _) = query.run(false)?;
        Ok(found.into_iter().next().map(Cow::into_owned))
    })
}

fn array(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut paths = Previous::new();
    map_to_texts(arguments, rows, |row| {
        let query = Query::new(row, arguments.len(), &mut paths)?;
        let (found, _) = query.run(false)?;
        memory::check("a JSON path", found.iter().map(|item| item.len() as u64 + 2).sum::<u64>(), 1)?;
        Ok(Some(format!("[{}]", found.join(", "))))
    })
}

fn exists(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut paths = Previous::new();
    map_rows::<BooleanArray, bool>(arguments, rows, |row| {
        let query = Query::new(row, arguments.len(), &mut paths)?;
        let (found, is_known) = query.run(query.path.is_strict != Some(true))?;
        Ok(is_known.then_some(!found.is_empty()))
    })
}

fn truth(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut paths = Previous::new();
    map_rows::<BooleanArray, bool>(arguments, rows, |row| {
        let query = Query::new(row, arguments.len(), &mut paths)?;
        let (found, _) = query.run(false)?;
        let only: &str = if found.len() == 1 { &found[0] } else { "" };
        if !query.is_silent && !matches!(only, "true" | "false" | "null") {
            return Err(bad_argument("the path of jsonb_path_match must give one boolean".to_owned()));
        }
        Ok(only.parse::<bool>().ok())
    })
}

/// NULL for invalid JSON, for a mismatch, and for none or several items.
fn only_item(arguments: &[ArrayRef], rows: usize, convert: Convert) -> Result<ArrayRef> {
    let mut paths = Previous::<&str, Path>::new();
    map_to_texts(arguments, rows, |row| {
        let path: &Path = paths.get(row.text(1), || with_mode(row.text(1)))?;
        if TextType::Json.parse(row.text(0)).is_err() {
            return Ok(None);
        }
        let mut found = Vec::new();
        match (evaluate(path, row.text(0).trim(), "{}", &mut found), found.as_slice()) {
            (Err(Failure::Fatal(error)), _) => Err(error.into()),
            (Ok(()), [item]) => Ok(convert(item)?.map(Cow::into_owned)),
            _ => Ok(None),
        }
    })
}

/// Trino demands the mode. Without it, engines disagree: DuckDB's `json_value` keeps the quotes of a string.
fn with_mode(text: &str) -> Result<Path> {
    let path = syntax::standard(text)?;
    if path.is_strict.is_none() {
        let message = format!("the path of json_query or json_value must start with lax or strict: {}", quoted(text));
        return Err(bad_argument(message));
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(json: &str, path: &str) -> std::result::Result<String, String> {
        let (path, mut found) = (syntax::standard(path).map_err(|error| error.message)?, Vec::new());
        match evaluate(&path, json, "{}", &mut found) {
            Ok(()) => Ok(found.join(" ")),
            Err(Failure::Mismatch(error) | Failure::Fatal(error)) => Err(error.message),
        }
    }

    #[test]
    fn limits_and_missing_features_are_named() {
        let deep = format!("{}1{}", "[".repeat(60), "]".repeat(60));
        for (path, cause) in [
            (format!("{}$", "(".repeat(10_000)), "32 levels"),
            (format!("{}1", "-".repeat(10_000)), "32 levels"),
            ("$[".repeat(10_000), "32 levels"),
            (format!("${}", ".a".repeat(10_000)), "200 accessors"),
            (format!("1{}", " + 1".repeat(10_000)), "200 accessors"),
            (format!("${}.a", ".**".repeat(10)), "steps in one document"),
            ("1e999 * 1e999".to_owned() + " * 10 * 10", "1000 digits"),
            ("$.datetime()".to_owned(), "datetime"),
            ("$ ? (@)".to_owned(), "a value stands for a condition"),
            ("$.é[".to_owned(), "expected a value"),
        ] {
            let message = found(&deep, &path).unwrap_err();
            assert!(message.contains(cause), "{message}");
        }
    }

    #[test]
    fn the_longest_path_fits_the_stack() {
        assert_eq!(found("7", &format!("${}", "[*]".repeat(200))).unwrap(), "7");
        assert_eq!(found("7", &format!("${}", " + 1".repeat(200))).unwrap(), "207");
    }
}
