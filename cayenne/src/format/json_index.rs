//! The hidden columns that a data file has for a `JSON` column (design/json.md).
//!
//! They follow the table's columns: one for each frequent path, and one whose last row holds the [`Directory`]. Readers find
//! columns by name, so a release that knows nothing of these reads the file too.

use ancho_kernels::json_paths::shred::{self, Kind};
use arrow::datatypes::{DataType, Field};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "__ancho_json:";
/// A directory of another format would have another name.
const DIRECTORY: &str = "paths";

/// Of the `JSON` column with this stored name.
pub(crate) fn directory_field(document: &str) -> Field {
    Field::new(format!("{PREFIX}{DIRECTORY}:{document}"), DataType::Utf8View, true)
}

/// The same for a path column.
pub(crate) fn path_field(document: &str, number: usize, values: Stored) -> Field {
    let data_type = match values {
        Stored::Integer => DataType::Int64,
        Stored::Double { .. } => DataType::Float64,
        Stored::Text => DataType::Utf8View,
    };
    Field::new(format!("{PREFIX}{number}:{document}"), data_type, true)
}

/// The stored name of the `JSON` column that a hidden column belongs to.
pub(crate) fn document_of(name: &str) -> Option<&str> {
    Some(name.strip_prefix(PREFIX)?.split_once(':')?.1)
}

pub(crate) fn is_directory(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with(DIRECTORY))
}

/// [`Kind`] as it is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stored {
    Integer,
    Double { padding: u32 },
    Text,
}

impl From<Kind> for Stored {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Integer => Self::Integer,
            Kind::Double { padding } => Self::Double { padding },
            Kind::Text => Self::Text,
        }
    }
}

/// [`shred::Column`] as it is stored.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct StoredColumn {
    pub(crate) number: usize,
    pub(crate) values: Stored,
    pub(crate) largest: u64,
    pub(crate) fraction_digits: u32,
}

/// [`shred::Path`] as it is stored.
#[derive(Debug, Serialize, Deserialize)]
struct Path {
    parent: usize,
    key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    column: Option<StoredColumn>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    list: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unlisted_from: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unknown_keys_from: Option<u32>,
}

/// All paths of a file's documents. It is stored as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Directory(Vec<Path>);

/// Where a file has the values of one path.
#[derive(Debug)]
pub(crate) struct Located<'a> {
    pub(crate) column: Option<StoredColumn>,
    /// Ascending rows that the column lacks, each with its value unless the document must be parsed.
    pub(crate) listed: Vec<(u32, Option<&'a str>)>,
    /// From this row on, a value that neither has may still be in the document.
    pub(crate) parsed_from: Option<u32>,
}

impl Located<'_> {
    /// In a file without a directory.
    pub(crate) const IN_TEXT: Self = Self { column: None, listed: Vec::new(), parsed_from: Some(0) };
}

impl Directory {
    pub(crate) fn new(paths: Vec<shred::Path>) -> Self {
        let column = |shred::Column { number, kind, largest, fraction_digits }| StoredColumn {
            number,
            values: kind.into(),
            largest,
            fraction_digits,
        };
        let stored = |path: shred::Path| Path {
            parent: path.parent,
            key: path.key,
            column: path.column.map(column),
            list: path.list,
            unlisted_from: path.unlisted_from,
            unknown_keys_from: path.unknown_keys_from,
        };
        Self(paths.into_iter().map(stored).collect())
    }

    /// About its memory.
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(|path| size_of::<Path>() + path.key.len() + path.list.len()).sum()
    }

    /// `None` if the directory is corrupt.
    pub(crate) fn locate(&self, keys: &[String]) -> Option<Located<'_>> {
        let root = self.0.first()?;
        let earlier = |row: Option<u32>| row.into_iter().chain(root.unlisted_from).min();
        let (mut listed, mut at) = (shred::listed(&root.list)?, 0);
        for key in keys {
            let Some(child) = self.0[1..].iter().position(|path| path.parent == at && path.key == *key) else {
                return Some(Located { column: None, listed, parsed_from: earlier(self.0[at].unknown_keys_from) });
            };
            at = child + 1;
        }
        let path = &self.0[at];
        listed.extend(shred::listed(&path.list)?);
        listed.sort_by_key(|(row, _)| *row);
        Some(Located { column: path.column, listed, parsed_from: earlier(path.unlisted_from) })
    }
}
