//! Comparisons that PostgreSQL evaluates as Ancho does, or that keep more rows.
use ancho_exec::plan::source_scan::provider::Output;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::{
    catalog::{Column, Description},
    types::PgType,
};
use crate::sql::{Comparison, Condition, Dialect, Value};

pub(super) struct PostgresDialect<'a> {
    pub(super) table: &'a Description,
    /// Unsupported values are read as NULL.
    pub(super) sets_null: bool,
}

impl PostgresDialect<'_> {
    fn find(&self, name: &str) -> Option<(&Column, &PgType)> {
        let column = self.table.columns.iter().find(|column| column.name == name)?;
        Some((column, column.pg_type.as_ref()?))
    }

    /// Whether Ancho may have NULL where the server has a value.
    fn has_more_nulls(&self, pg_type: &PgType) -> bool {
        self.sets_null && pg_type.has_unsupported_values()
    }

    /// An expression that the server groups or aggregates as Ancho does the column, and the format of its values.
    pub(super) fn operand(&self, output: &Output) -> Option<(String, PgType)> {
        let name = output.column()?;
        let (_, pg_type) = self.find(name).filter(|(_, pg_type)| !self.has_more_nulls(pg_type))?;
        let value = stored(name, pg_type);
        match pg_type {
            _ if matches!(output, Output::Count(_)) => {}
            PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Numeric { .. } | PgType::Rounded { .. } => {}
            PgType::Date | PgType::Time | PgType::Timestamp | PgType::TimestampTz => {}
            PgType::Bool | PgType::Uuid if matches!(output, Output::Key(_)) => {}
            PgType::Text | PgType::TrimmedChar | PgType::Label if self.table.utf8 => {
                return Some((format!("{value}::text COLLATE \"C\""), PgType::Text));
            }
            _ => return None,
        }
        Some((value, pg_type.clone()))
    }
}

/// The column with the values that Ancho has.
fn stored(name: &str, pg_type: &PgType) -> String {
    match pg_type {
        PgType::Rounded { scale, .. } => format!("pg_catalog.round({}, {scale})", escape_identifier(name)),
        _ => pg_type.select(&escape_identifier(name)),
    }
}

impl Dialect for PostgresDialect<'_> {
    fn column(&self, name: &str) -> Option<String> {
        let (_, pg_type) = self.find(name)?;
        (!self.has_more_nulls(pg_type)).then(|| pg_type.select(&escape_identifier(name)))
    }

    fn compare(&self, name: &str, comparison: Comparison, values: &[Value<'_>]) -> Option<Condition> {
        let (column, pg_type) = self.find(name)?;
        let literals: Vec<String> =
            values.iter().map(|value| literal(pg_type, value, self.table.utf8)).collect::<Option<_>>()?;
        let (bare, name) = (escape_identifier(name), stored(name, pg_type));
        let compared = |left: &str| comparison.sql(left, &literals);
        Some(match pg_type {
            // Without `COLLATE`, an index can be used.
            PgType::Text if column.deterministic && !comparison.is_ordering() => Condition::exact(compared(&name)),
            PgType::Text | PgType::Label => Condition::exact(compared(&format!("{name}::text COLLATE \"C\""))),
            // The server ignores trailing spaces.
            PgType::Char | PgType::TrimmedChar if comparison == Comparison::Eq => Condition::superset(compared(&name)),
            PgType::Char | PgType::TrimmedChar => return None,
            // The server has one NaN, above all numbers; in Arrow its sign decides.
            PgType::Float4 | PgType::Float8 => Condition::superset(format!("({} OR {name} = 'NaN')", compared(&name))),
            _ if self.has_more_nulls(pg_type) => Condition::superset(compared(&name)),
            PgType::Rounded { scale, .. } => {
                // The bounds on the bare column change no result, and can use an index.
                let bound = |literal: &String| match comparison {
                    Comparison::Eq => format!("{bare} BETWEEN {literal} - 1e-{scale} AND {literal} + 1e-{scale}"),
                    Comparison::Lt | Comparison::LtEq => format!("{bare} <= {literal} + 1e-{scale}"),
                    Comparison::Gt | Comparison::GtEq => format!("{bare} >= {literal} - 1e-{scale}"),
                    Comparison::NotEq => "true".to_owned(),
                };
                match literals.as_slice() {
                    [literal] => Condition::exact(format!("({} AND {})", compared(&name), bound(literal))),
                    _ => Condition::exact(compared(&name)),
                }
            }
            _ => Condition::exact(compared(&name)),
        })
    }
}

fn literal(pg_type: &PgType, value: &Value<'_>, utf8: bool) -> Option<String> {
    Some(match (pg_type, value) {
        (PgType::Bool, Value::Bool(value)) => value.to_string(),
        (
            PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Numeric { .. } | PgType::Rounded { .. },
            Value::Number(digits),
        ) => digits.clone(),
        // The server does not tell 0 from -0.
        (PgType::Float4 | PgType::Float8, Value::Float(value)) if value.is_normal() => format!("'{value:e}'::float8"),
        // Another encoding may lack a character, or order it differently.
        (PgType::Text | PgType::Char | PgType::TrimmedChar | PgType::Label, Value::Text(text))
            if !text.contains('\0') && (utf8 || text.is_ascii()) =>
        {
            escape_literal(text)
        }
        (PgType::Uuid, Value::Text(text)) if is_canonical_uuid(text) => format!("'{text}'::uuid"),
        (PgType::Date, Value::Date(date)) => format!("DATE '{date}'"),
        (PgType::Date | PgType::Timestamp, Value::Timestamp(time)) => format!("TIMESTAMP '{time}'"),
        (PgType::TimestampTz, Value::Timestamp(time)) => format!("TIMESTAMPTZ '{time}+00'"),
        _ => return None,
    })
}

/// Whether it is written as the server prints UUIDs. Such texts compare as their UUIDs do.
fn is_canonical_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| matches!(byte, b'-' | b'0'..=b'9' | b'a'..=b'f'))
}
