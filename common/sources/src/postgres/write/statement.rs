//! Statements over many rows. Each column is one parameter, an array of texts, so no value is ever part of the SQL.
use ancho_core::error::{Error, Result};
use arrow::{array::RecordBatch, datatypes::Schema};
use postgres_protocol::escape::escape_identifier;

use super::{
    text::{Texts, texts},
    unique::UniqueIndex,
};
use crate::postgres::{
    catalog::{Column, Description},
    types::PgType,
};

/// What a statement does with its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action<'a> {
    /// Locks the stored rows that equal them in all columns.
    LockEqual,
    Delete,
    Update,
    Insert,
    /// Skips the keys that exist.
    InsertNew,
    /// Updates the rows that exist and inserts the others. It skips a row that would change one of these columns.
    /// For each row that is not skipped it returns NULL, or the stored row as a binary record if that is equal and was
    /// not updated.
    Upsert {
        fixed: &'a [String],
    },
    /// Finds the stored rows with these keys that this transaction has not changed.
    FindUntouched,
    /// Pairs the position of each row, from 0, with those of the others whose stored rows have its value of the index.
    FindHolders(&'a UniqueIndex),
    SetNull {
        column: &'a str,
    },
    /// Only converts the values to the types of their columns.
    Convert,
}

/// A statement and the types of its columns.
#[derive(Debug)]
pub(super) struct Statement {
    pub(super) sql: String,
    types: Vec<PgType>,
}

/// A column of the rows, in SQL.
struct Given {
    name: String,
    is_key: bool,
    /// No `UPDATE` may set it.
    is_fixed: bool,
    /// The stored value, to compare with the given one.
    stored: String,
    /// The stored value as the stream has it, if it equals the given one.
    kept: String,
    /// Equal values can print differently.
    is_numeric: bool,
    /// The stored value has padding that the given one may lack.
    is_padded: bool,
    value: String,
}

impl Statement {
    pub(super) fn new(table: &Description, action: Action<'_>, key: &[String], columns: &Schema) -> Result<Self> {
        let (mut given, mut types) = (Vec::new(), Vec::new());
        for (index, field) in columns.fields().iter().enumerate() {
            let name = field.name();
            let found = table.columns.iter().find(|column| column.name == *name);
            let Some((column, pg_type)) = found.and_then(|column| Some((column, column.pg_type.as_ref()?))) else {
                return Err(Error::invalid(format!("{} has no column `{name}` to write to", table.qualified_name())));
            };
            let cast = cast(column, pg_type);
            let own = format!("t.{}", escape_identifier(name));
            let stored = match element(pg_type) {
                // The dataset has not seen the further places.
                (PgType::Rounded { scale, .. }, array) => format!("{own}::numeric(1000, {scale}){array}"),
                _ => format!("{own}{cast}"),
            };
            given.push(Given {
                name: escape_identifier(name),
                is_key: key.contains(name),
                is_fixed: matches!(action, Action::Upsert { fixed } if fixed.contains(name)),
                is_numeric: matches!(element(pg_type).0, PgType::Numeric { .. } | PgType::Rounded { .. }),
                is_padded: matches!(element(pg_type).0, PgType::Char | PgType::TrimmedChar),
                value: format!("v.c{index}{cast}"),
                stored,
                kept: if *pg_type == PgType::Printed { format!("v.c{index}") } else { own },
            });
            types.push(pg_type.clone());
        }
        Ok(Self { sql: sql(table, action, key, &given), types })
    }

    /// The parameters for rows that have its columns.
    pub(super) fn parameters(&self, rows: &RecordBatch) -> Result<Vec<Texts>> {
        let columns = rows.schema_ref().fields().iter().zip(rows.columns()).zip(&self.types);
        columns.map(|((field, values), pg_type)| texts(field.name(), values, pg_type)).collect()
    }
}

fn sql(described: &Description, action: Action<'_>, key: &[String], given: &[Given]) -> String {
    let table = described.qualified_name();
    let list = |wanted: &dyn Fn(&Given) -> bool, text: &dyn Fn(&Given) -> String, between: &str| {
        given.iter().filter(|column| wanted(column)).map(text).collect::<Vec<_>>().join(between)
    };
    let numbered = |text: &dyn Fn(usize) -> String| (0..given.len()).map(text).collect::<Vec<_>>().join(", ");
    let arrays = numbered(&|index| format!("pg_catalog.unnest(${})", index + 1));
    let aliases = numbered(&|index| format!("c{index}"));
    let rows = format!("ROWS FROM ({arrays}) WITH ORDINALITY AS v ({aliases}, n)");
    let same_key = list(&|c| c.is_key, &|c| format!("t.{} = {}", c.name, c.value), " AND ");
    // New rows may leave key columns to their defaults.
    let key = key.iter().map(|name| escape_identifier(name)).collect::<Vec<_>>().join(", ");
    let (names, values) = (list(&|_| true, &|c| c.name.clone(), ", "), list(&|_| true, &|c| c.value.clone(), ", "));
    let insert =
        |overriding: &str| format!("INSERT INTO {table} AS t ({names}){overriding} SELECT {values} FROM {rows}");
    match action {
        Action::LockEqual => {
            let same_values = list(&|c| !c.is_key, &|c| same_value(c, c.is_numeric || c.is_padded), "");
            format!("SELECT FROM {table} AS t, {rows} WHERE {same_key}{same_values} FOR NO KEY UPDATE OF t")
        }
        Action::Delete => format!("DELETE FROM {table} AS t USING {rows} WHERE {same_key}"),
        Action::Update => {
            let set = list(&|c| !c.is_key, &|c| format!("{} = {}", c.name, c.value), ", ");
            format!("UPDATE {table} AS t SET {set} FROM {rows} WHERE {same_key}")
        }
        Action::Insert => insert(""),
        Action::InsertNew => format!("{} ON CONFLICT ({key}) DO NOTHING", insert("")),
        Action::Upsert { .. } => {
            // A row that is all key is updated too, since the stream must show it.
            let is_all_key = given.iter().all(|c| c.is_key || c.is_fixed);
            let is_set = |c: &Given| !c.is_fixed && (is_all_key || !c.is_key);
            let assigned = |c: &Given| match (c.is_key, c.is_numeric) {
                (true, _) => format!("{0} = t.{0}", c.name),
                // An equal number keeps its decimal places.
                (_, true) => format!("{0} = CASE WHEN {2} = {1} THEN t.{0} ELSE {1} END", c.name, c.value, c.stored),
                _ => format!("{} = {}", c.name, c.value),
            };
            let (set, insert) = (list(&is_set, &assigned, ", "), insert(" OVERRIDING SYSTEM VALUE"));
            let is_kept = |c: &Given| c.is_fixed && !c.is_key;
            let kept = list(&is_kept, &|c| format!(" AND t.{} = {}", c.name, c.value), "");
            let kept_again = list(&is_kept, &|c| format!(" AND t.{0} = EXCLUDED.{0}", c.name), "");
            let set_again = list(&is_set, &|c| format!("{0} = EXCLUDED.{0}", c.name), ", ");
            let (update, on_conflict) = match set.is_empty() {
                true => ("SELECT 0 AS n WHERE false".to_owned(), "DO NOTHING".to_owned()),
                false => (
                    format!("UPDATE {table} AS t SET {set} FROM {rows} WHERE {same_key}{kept} RETURNING v.n"),
                    format!("DO UPDATE SET {set_again} WHERE true{kept_again}"),
                ),
            };
            let stored = list(&|_| true, &|c| c.kept.clone(), ", ");
            let same_values = list(&|c| !c.is_key, &|c| same_value(c, c.is_numeric || c.is_padded), "");
            // The INSERT alone would run insert triggers on the rows that exist, and check NOT NULL in the columns that
            // the dataset lacks. Its conflict clause is for a row that was inserted meanwhile. The limit keeps the
            // planner's estimate small enough for a hash table.
            let not_in = |part: &str| format!("v.n NOT IN (SELECT n FROM {part} LIMIT pg_catalog.cardinality($1))");
            let (not_updated, not_skipped) = (not_in("updated"), not_in("skipped"));
            format!(
                "WITH updated AS ({update}), \
                 skipped AS (SELECT v.n, CASE WHEN true{same_values} THEN pg_catalog.record_send(ROW({stored})) END AS r \
                 FROM {table} AS t, {rows} WHERE {not_updated} AND {same_key} FOR NO KEY UPDATE OF t), \
                 inserted AS ({insert} WHERE {not_updated} AND {not_skipped} \
                 ON CONFLICT ({key}) {on_conflict} RETURNING 1) \
                 SELECT NULL::bytea FROM updated UNION ALL SELECT r FROM skipped WHERE r IS NOT NULL \
                 UNION ALL SELECT NULL FROM inserted"
            )
        }
        Action::FindHolders(index) => {
            let column = |column: &Column| {
                let name = escape_identifier(&column.name);
                match given.iter().find(|c| c.name == name) {
                    Some(c) => format!("{} AS {name}", c.value),
                    None => format!("t.{name}"),
                }
            };
            let written = described.columns.iter().map(column).collect::<Vec<_>>().join(", ");
            let names = (0..index.expressions.len()).map(|number| format!("e{number}")).collect::<Vec<_>>().join(", ");
            let (expressions, predicate) = (index.expressions.join(", "), &index.predicate);
            // No column of a table can have the name `ctid`.
            let indexed = |columns: &str, join: &str| {
                format!(
                    "(SELECT ctid, {expressions} FROM (SELECT v.n - 1 AS ctid, {columns} FROM {rows} \
                     {join} {table} AS t ON {same_key}) AS r WHERE {predicate})"
                )
            };
            let (wanted, held) = (indexed(&written, "LEFT JOIN"), indexed("t.*", "JOIN"));
            format!(
                "SELECT w.n, h.n FROM {wanted} AS w (n, {names}) JOIN {held} AS h (n, {names}) USING ({names}) \
                 WHERE w.n <> h.n"
            )
        }
        Action::SetNull { column } => {
            format!("UPDATE {table} AS t SET {} = NULL FROM {rows} WHERE {same_key}", escape_identifier(column))
        }
        Action::FindUntouched => {
            format!("SELECT FROM {table} AS t, {rows} WHERE {same_key} AND pg_catalog.age(t.xmin) > 0")
        }
        Action::Convert => format!("SELECT {values} FROM {rows}"),
    }
}

/// A further condition: the stored value is the given one, by its type's operator or else by its text.
///
/// Not every type has an equality operator, and some operators ignore case or padding. A cast to text would keep the
/// declaration of an XML document, which the server does not send.
fn same_value(column: &Given, by_operator: bool) -> String {
    let Given { stored, value, .. } = column;
    match by_operator {
        true => format!(" AND {stored} IS NOT DISTINCT FROM {value}"),
        false => format!(" AND pg_catalog.format('%L', {stored}) = pg_catalog.format('%L', {value})"),
    }
}

/// A cast to `varchar(n)`, `char(n)` or `bit(n)` would cut a long value short, where assigning it is an error.
fn cast(column: &Column, pg_type: &PgType) -> String {
    match element(pg_type) {
        (PgType::Text, array) => format!("::text{array}"),
        (PgType::Char | PgType::TrimmedChar, array) => format!("::bpchar{array}"),
        (PgType::Bits, array) => format!("::varbit{array}"),
        (PgType::Printed, _) if column.type_name.starts_with("character varying(") => "::text[]".to_owned(),
        (PgType::Printed, _) if column.type_name.starts_with("character(") => "::bpchar[]".to_owned(),
        (PgType::Printed, _) if ["bit(", "bit varying("].iter().any(|name| column.type_name.starts_with(name)) => {
            "::varbit[]".to_owned()
        }
        (PgType::Vector, "") => format!("::float4[]::{}", column.type_name),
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
