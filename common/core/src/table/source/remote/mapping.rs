//! The parameters that say how the types and values of a remote source map to columns.
//!
//! A connector sees only its [`Remote`], so `columns` and `unsupported_type_action` are recorded in `params` too, under
//! keys that a spec cannot write.
use arrow::datatypes::{DataType, Field};

use super::{Problem, Remote};
use crate::{
    runtime::error::{Error, Result},
    table::source::Secret,
    values::text_types::TextType,
};

pub const VALUE_ACTION: &str = "unsupported_value_action";
const TYPE_ACTION: &str = "unsupported_type_action";
/// With a column's position and name: its type as the spec writes it, until `apply` has resolved that.
const WRITTEN_TYPE: &str = "written_type.";
/// With a column's position and name: its Arrow type.
const COLUMN_TYPE: &str = "column_type.";
/// With a column's name: `JSON` or `UUID`, which its Arrow type does not tell. Only topics have it.
const TEXT_TYPE: &str = "text_type.";
/// With a column's name: its numbers have outgrown their default type.
const WIDE_COLUMN: &str = "wide_column.";

/// A parameter that is on for a new dataset, and that an existing dataset keeps as it was loaded.
#[derive(Debug, Clone, Copy)]
pub struct Switch {
    pub key: &'static str,
    pub on: &'static str,
    pub off: &'static str,
}

pub const CHAR_PADDING: Switch = Switch { key: "pg_char_padding", on: "trim", off: "keep" };
pub const TYPES: Switch = Switch { key: "pg_types", on: "native", off: "legacy" };
pub const POSTGRES_SWITCHES: [Switch; 2] = [CHAR_PADDING, TYPES];

impl Switch {
    /// `None` if it is not stated, which in a stored definition means off.
    #[must_use]
    pub fn get(self, remote: &Remote) -> Option<bool> {
        remote.params.get(self.key).map(|value| *value == Secret::new(self.on))
    }

    /// Sets it in the form that definitions store.
    pub fn set(self, remote: &mut Remote, is_on: bool) {
        match is_on {
            true => remote.params.insert(self.key.to_owned(), Secret::new(self.on)),
            false => remote.params.remove(self.key),
        };
    }

    pub(super) fn check(self, value: &Secret) -> Result<(), String> {
        let Self { on, off, .. } = self;
        if [on, off].map(Secret::new).contains(value) { Ok(()) } else { Err(format!("expected {on} or {off}")) }
    }
}

impl Remote {
    /// The parameters of its connector, without those that all sources have.
    pub fn own_params(&self) -> impl Iterator<Item = (&String, &Secret)> {
        self.params.iter().filter(|(key, _)| !is_shared(key))
    }
}

fn is_shared(key: &str) -> bool {
    [VALUE_ACTION, TYPE_ACTION].contains(&key)
        || [WRITTEN_TYPE, COLUMN_TYPE, TEXT_TYPE, WIDE_COLUMN].iter().any(|prefix| key.starts_with(prefix))
}

/// What is wrong with the shared parameters that a spec has written.
pub(super) fn problems(remote: &Remote) -> impl Iterator<Item = Problem> {
    remote.params.iter().filter(|(key, _)| is_shared(key)).filter_map(|(key, value)| {
        let message = match key.as_str() {
            VALUE_ACTION if ["error", "set_null"].map(Secret::new).contains(value) => return None,
            VALUE_ACTION => "expected error or set_null",
            TYPE_ACTION => "it is a key of the dataset: move it out of `params`",
            _ => "unknown key; declare types in `columns`",
        };
        Some(Problem { param: Some(key.clone()), message: message.to_owned() })
    })
}

/// Whether a PostgreSQL source has intervals, infinite times, vectors and `numeric` in 38 digits.
#[must_use]
pub fn has_native_types(remote: &Remote) -> bool {
    TYPES.get(remote) == Some(true)
}

/// Whether a value that its column cannot hold is read as NULL.
#[must_use]
pub fn sets_null(remote: &Remote) -> bool {
    remote.params.get(VALUE_ACTION) == Some(&Secret::new("set_null"))
}

/// Whether columns of unsupported types are read as their text.
#[must_use]
pub fn reads_unsupported_as_text(remote: &Remote) -> bool {
    remote.params.contains_key(TYPE_ACTION)
}

pub fn read_unsupported_as_text(remote: &mut Remote) {
    remote.params.insert(TYPE_ACTION.to_owned(), Secret::new("string"));
}

/// The `numeric` columns without a precision that are read in 76 digits.
pub fn wide_columns(remote: &Remote) -> impl Iterator<Item = &str> {
    remote.params.keys().filter_map(|key| key.strip_prefix(WIDE_COLUMN))
}

pub fn widen(remote: &mut Remote, name: &str) {
    remote.params.insert(format!("{WIDE_COLUMN}{name}"), Secret::new("true"));
}

/// The keys sort by position.
fn column_key(prefix: &str, position: usize, name: &str) -> String {
    format!("{prefix}{position:05}.{name}")
}

fn columns<'a>(remote: &'a Remote, prefix: &'static str) -> impl Iterator<Item = (&'a str, &'a Secret)> {
    remote.params.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?.split_once('.')?.1, value)))
}

pub(crate) fn set_written_types(remote: &mut Remote, columns: Vec<(String, String)>) {
    for (position, (name, sql)) in columns.into_iter().enumerate() {
        remote.params.insert(column_key(WRITTEN_TYPE, position, &name), Secret::new(sql));
    }
}

/// Whether the dataset has `columns`.
#[must_use]
pub fn has_columns(remote: &Remote) -> bool {
    columns(remote, WRITTEN_TYPE).chain(columns(remote, COLUMN_TYPE)).next().is_some()
}

/// The entries of `columns` that are still to be [declared](declare): each name with its type as written.
pub fn written_types(remote: &Remote) -> Result<Vec<(String, String)>> {
    let written = |(name, value): (&str, &Secret)| match value.resolve_with(|_| None) {
        Ok(sql) => Ok((name.to_owned(), sql)),
        Err(_) => Err(Error::invalid(format!("column {name}: a declared type cannot contain `${{`"))),
    };
    columns(remote, WRITTEN_TYPE).map(written).collect()
}

/// Records the type of the next column.
pub fn declare(remote: &mut Remote, name: &str, data_type: &DataType) -> Result<()> {
    let (position, stored) = (columns(remote, COLUMN_TYPE).count(), Secret::new(data_type.to_string()));
    if parse(&stored).as_ref() != Some(data_type) {
        return Err(Error::unsupported(format!("column {name}: {data_type} cannot be declared for a remote source")));
    }
    remote.params.remove(&column_key(WRITTEN_TYPE, position, name));
    remote.params.insert(column_key(COLUMN_TYPE, position, name), stored);
    Ok(())
}

/// As [`declare`], for a `JSON` or `UUID` column.
pub fn declare_text(remote: &mut Remote, name: &str, text_type: TextType) -> Result<()> {
    remote.params.insert(format!("{TEXT_TYPE}{name}"), Secret::new(text_type.name()));
    declare(remote, name, &DataType::Utf8View)
}

/// As [`declared_types`], with the marks of `JSON` and `UUID`.
#[must_use]
pub fn declared_fields(remote: &Remote) -> Vec<Field> {
    let field = |(name, data_type): (String, DataType)| {
        let stored = remote.params.get(&format!("{TEXT_TYPE}{name}"));
        let field = Field::new(name, data_type, true);
        match [TextType::Json, TextType::Uuid].into_iter().find(|own| stored == Some(&Secret::new(own.name()))) {
            Some(text_type) => text_type.mark(field),
            None => field,
        }
    };
    declared_types(remote).into_iter().map(field).collect()
}

fn parse(stored: &Secret) -> Option<DataType> {
    stored.resolve_with(|_| None).ok()?.parse().ok()
}

/// The type that `columns` gives a column.
#[must_use]
pub fn declared_type(remote: &Remote, name: &str) -> Option<DataType> {
    parse(columns(remote, COLUMN_TYPE).find(|(column, _)| *column == name)?.1)
}

/// The names in `columns`, also after [`without_types`].
#[must_use]
pub fn declared_names(remote: &Remote) -> Vec<String> {
    columns(remote, COLUMN_TYPE).map(|(name, _)| name.to_owned()).collect()
}

/// The source with its connector's parameters, and only the names of `columns`.
#[must_use]
pub fn without_types(remote: &Remote) -> Remote {
    let own = remote.own_params().map(|(key, value)| (key.clone(), value.clone()));
    let names = remote.params.keys().filter(|key| key.starts_with(COLUMN_TYPE));
    let params = own.chain(names.map(|key| (key.clone(), Secret::new("")))).collect();
    Remote { kind: remote.kind, from: remote.from.clone(), params }
}

/// All of `columns`, in their order.
#[must_use]
pub fn declared_types(remote: &Remote) -> Vec<(String, DataType)> {
    columns(remote, COLUMN_TYPE).filter_map(|(name, stored)| Some((name.to_owned(), parse(stored)?))).collect()
}
