//! The stored columns that the columns of a result show. Planning notes them in the metadata of the result's schema.
use arrow::datatypes::Schema;

/// A column in `pg_attribute`, or zeros for a computed value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Origin {
    /// `attrelid`.
    pub table: u32,
    /// `attnum`.
    pub column: i16,
}

impl Origin {
    /// The key in the metadata.
    pub const KEY: &str = "ancho.origins";

    /// The schema with one origin for each column.
    #[must_use]
    pub fn mark(mut schema: Schema, origins: impl Iterator<Item = Self>) -> Schema {
        let all: Vec<String> = origins.map(|origin| format!("{}.{}", origin.table, origin.column)).collect();
        schema.metadata.insert(Self::KEY.to_owned(), all.join(" "));
        schema
    }

    /// One for each column.
    pub fn of_columns(schema: &Schema) -> impl Iterator<Item = Self> {
        let mut noted = schema.metadata.get(Self::KEY).map_or("", String::as_str).split(' ');
        schema.fields().iter().map(move |_| noted.next().and_then(Self::parse).unwrap_or_default())
    }

    fn parse(text: &str) -> Option<Self> {
        let (table, column) = text.split_once('.')?;
        Some(Self { table: table.parse().ok()?, column: column.parse().ok()? })
    }
}
