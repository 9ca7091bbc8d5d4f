//! Statements over many rows. Each column is one parameter, an array of texts, so no value is ever part of the SQL.
use std::ops::Range;

use ancho_common::error::{Error, Result};
use arrow::array::RecordBatch;
use postgres_protocol::escape::escape_identifier;

use super::text::{Texts, texts};
use crate::postgres::{
    catalog::{Column, Description},
    types::PgType,
};

/// What a statement does with its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Locks the stored rows that equal them in all columns.
    LockEqual,
    Delete,
    Update,
    Insert,
    /// Skips the keys that exist.
    InsertNew,
    Upsert,
}

/// A statement and the values of all its rows.
#[derive(Debug)]
pub(super) struct Statement {
    pub(super) sql: String,
    columns: Vec<Texts>,
}

/// A column of the rows, in SQL.
struct Given {
    name: String,
    is_key: bool,
    /// The casts from text to its type.
    cast: String,
    /// Equal values can print differently.
    is_numeric: bool,
    value: String,
}

impl Statement {
    pub(super) fn new(table: &Description, action: Action, key: &[String], rows: &RecordBatch) -> Result<Self> {
        let (mut given, mut columns) = (Vec::new(), Vec::new());
        for (index, (field, values)) in rows.schema_ref().fields().iter().zip(rows.columns()).enumerate() {
            let name = field.name();
            let found = table.columns.iter().find(|column| column.name == *name);
            let Some((column, pg_type)) = found.and_then(|column| Some((column, column.pg_type.as_ref()?))) else {
                return Err(Error::invalid(format!("{} has no column `{name}` to write to", table.qualified_name())));
            };
            let cast = cast(column, pg_type);
            given.push(Given {
                name: escape_identifier(name),
                is_key: key.contains(name),
                is_numeric: matches!(element(pg_type).0, PgType::Numeric { .. }),
                value: format!("v.c{index}{cast}"),
                cast,
            });
            columns.push(texts(name, values, pg_type)?);
        }
        Ok(Self { sql: sql(&table.qualified_name(), action, &given), columns })
    }

    /// The parameters for some of the rows.
    pub(super) fn parameters(&self, rows: &Range<usize>) -> Vec<&[Option<String>]> {
        self.columns.iter().map(|column| &column[rows.clone()]).collect()
    }
}

fn sql(table: &str, action: Action, given: &[Given]) -> String {
    let list = |wanted: &dyn Fn(&Given) -> bool, text: &dyn Fn(&Given) -> String, between: &str| {
        given.iter().filter(|column| wanted(column)).map(text).collect::<Vec<_>>().join(between)
    };
    let numbered = |text: &dyn Fn(usize) -> String| (0..given.len()).map(text).collect::<Vec<_>>().join(", ");
    let arrays = numbered(&|index| format!("pg_catalog.unnest(${})", index + 1));
    let rows = format!("ROWS FROM ({arrays}) AS v ({})", numbered(&|index| format!("c{index}")));
    let same_key = list(&|c| c.is_key, &|c| format!("t.{} = {}", c.name, c.value), " AND ");
    let key = list(&|c| c.is_key, &|c| c.name.clone(), ", ");
    let insert = |overriding: &str| {
        let (names, values) = (list(&|_| true, &|c| c.name.clone(), ", "), list(&|_| true, &|c| c.value.clone(), ", "));
        format!("INSERT INTO {table} AS t ({names}){overriding} SELECT {values} FROM {rows}")
    };
    match action {
        Action::LockEqual => {
            // Not every type has an equality operator, and some operators ignore case or padding.
            let same = |c: &Given| {
                let text = if c.is_numeric { "" } else { "::text" };
                format!(" AND t.{}{}{text} IS NOT DISTINCT FROM {}{text}", c.name, c.cast, c.value)
            };
            let same_values = list(&|c| !c.is_key, &same, "");
            format!("SELECT FROM {table} AS t, {rows} WHERE {same_key}{same_values} FOR NO KEY UPDATE OF t")
        }
        Action::Delete => format!("DELETE FROM {table} AS t USING {rows} WHERE {same_key}"),
        Action::Update => {
            let set = list(&|c| !c.is_key, &|c| format!("{} = {}", c.name, c.value), ", ");
            format!("UPDATE {table} AS t SET {set} FROM {rows} WHERE {same_key}")
        }
        Action::Insert => insert(""),
        Action::InsertNew => format!("{} ON CONFLICT ({key}) DO NOTHING", insert("")),
        Action::Upsert => {
            // A row that is all key is updated too, since the stream must show it.
            let is_all_key = given.iter().all(|column| column.is_key);
            let set = list(&|c| is_all_key || !c.is_key, &|c| format!("{0} = EXCLUDED.{0}", c.name), ", ");
            format!("{} ON CONFLICT ({key}) DO UPDATE SET {set}", insert(" OVERRIDING SYSTEM VALUE"))
        }
    }
}

/// A cast to `varchar(n)`, `char(n)` or `bit(n)` would cut a long value short, where assigning it is an error.
fn cast(column: &Column, pg_type: &PgType) -> String {
    match element(pg_type) {
        (PgType::Text, array) => format!("::text{array}"),
        (PgType::Char, array) => format!("::bpchar{array}"),
        (PgType::Bits, array) => format!("::varbit{array}"),
        // The text form of money depends on the locale.
        (PgType::Money { .. }, array) => format!("::numeric{array}::money{array}"),
        // The server has quoted the name.
        _ => format!("::{}", column.type_name),
    }
}

/// The scalar type, and what follows its name.
fn element(pg_type: &PgType) -> (&PgType, &'static str) {
    match pg_type {
        PgType::Array(item) => (item.as_ref(), "[]"),
        scalar => (scalar, ""),
    }
}
