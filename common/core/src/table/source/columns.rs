//! The column types that a dataset declares: `columns: [{name: zip, type: VARCHAR}]`.
use std::collections::HashSet;

use serde_norway::Value;

use crate::table::fields::{Fields, Problems, kind};

/// Keys of a column that the format knows and Ancho does not support.
const NOT_YET: &[&str] = &["description", "embeddings", "full_text_search", "metadata", "nullable"];

/// Each column's name, and its SQL type as written.
pub(super) fn read_columns(dataset: &mut Fields<'_>, problems: &mut Problems) -> Vec<(String, String)> {
    let mut columns = Vec::new();
    let Some((path, value)) = dataset.get("columns") else { return columns };
    let Value::Sequence(entries) = value else {
        problems.add(&path, format!("a list such as [{{name: zip, type: VARCHAR}}] is needed, not {}", kind(value)));
        return columns;
    };
    let mut names = HashSet::new();
    for (index, entry) in entries.iter().enumerate() {
        let Some(mut column) = Fields::open(path.index(index), entry, "a column", problems) else { continue };
        for key in ["name", "type"] {
            if column.get(key).is_none() {
                problems.add(&column.path(key), "missing: a column has a `name` and a `type`");
            }
        }
        let (name, data_type) = (column.text("name", problems), column.text("type", problems));
        column.finish(NOT_YET, problems);
        let (Some((path, name)), Some((_, data_type))) = (name, data_type) else { continue };
        if names.insert(name) {
            columns.push((name.to_owned(), data_type.trim().to_owned()));
        } else {
            problems.add(&path, format!("the column `{name}` is declared twice"));
        }
    }
    columns
}
