//! Comparisons that PostgreSQL evaluates as Ancho does, or that keep more rows.
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::{catalog::Description, types::PgType};
use crate::sql::{Comparison, Condition, Dialect, Value};

impl Dialect for Description {
    fn column(&self, name: &str) -> Option<String> {
        Some(escape_identifier(name))
    }

    fn compare(&self, name: &str, comparison: Comparison, values: &[Value<'_>]) -> Option<Condition> {
        let column = self.columns.iter().find(|column| column.name == name)?;
        let pg_type = column.pg_type.as_ref()?;
        let literals: Vec<String> =
            values.iter().map(|value| literal(pg_type, value, self.utf8)).collect::<Option<_>>()?;
        let name = escape_identifier(name);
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
            _ => Condition::exact(compared(&name)),
        })
    }
}

fn literal(pg_type: &PgType, value: &Value<'_>, utf8: bool) -> Option<String> {
    Some(match (pg_type, value) {
        (PgType::Bool, Value::Bool(value)) => value.to_string(),
        (PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Numeric { .. }, Value::Number(digits)) => digits.clone(),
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
