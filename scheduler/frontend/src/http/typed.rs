//! Rows as JSON with the names and types of their columns.
//!
//! Rows are arrays, so columns may share a name. Values are those of [`render`](super::render), except that integers of
//! 64 bits are strings, whatever their size: a column has one JSON type, and no reader rounds it.
use std::mem;

use ancho_core::{convert::type_name, error::Result, text_types::TextType};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, FieldRef, Schema},
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    cell::{BigIntegers, Cell},
    render::unrendered,
};

pub(super) const TYPED_JSON: &str = "application/vnd.ancho.typed+json";

/// Where a page ends in its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) total_rows: usize,
    /// `None` after the last page.
    pub(super) next_offset: Option<usize>,
}

pub(super) struct TypedRenderer {
    /// What precedes the first row, until it is out.
    head: Vec<u8>,
    rows: usize,
}

impl TypedRenderer {
    pub(super) fn new(schema: &Schema) -> Self {
        let columns: Value = schema.fields().iter().map(column).collect();
        Self { head: format!("{{\"columns\":{columns},\"rows\":[").into_bytes(), rows: 0 }
    }

    pub(super) fn rows(&mut self, batch: &RecordBatch) -> Result<Bytes> {
        let columns = batch.columns().iter().map(|column| Cell::new(column.as_ref(), BigIntegers::Strings));
        let columns = columns.collect::<Result<Vec<_>, _>>().map_err(unrendered)?;
        let mut out = mem::take(&mut self.head);
        for row in 0..batch.num_rows() {
            out.extend_from_slice(if self.rows == 0 { "[" } else { ",\n[" }.as_bytes());
            for (index, column) in columns.iter().enumerate() {
                if index > 0 {
                    out.push(b',');
                }
                column.json(row, &mut out).map_err(unrendered)?;
            }
            out.push(b']');
            self.rows += 1;
        }
        Ok(out.into())
    }

    pub(super) fn end(&mut self, position: Option<Position>) -> Bytes {
        let page = position.map_or_else(String::new, |Position { total_rows, next_offset }| {
            format!(",\"total_rows\":{total_rows},\"next_offset\":{}", json!(next_offset))
        });
        let mut out = mem::take(&mut self.head);
        out.extend_from_slice(format!("],\"row_count\":{}{page}}}\n", self.rows).as_bytes());
        out.into()
    }
}

fn column(field: &FieldRef) -> Value {
    let arrow_type = field.data_type().to_string();
    json!({ "name": field.name(), "type": sql_type(field), "arrow_type": arrow_type, "nullable": field.is_nullable() })
}

fn sql_type(field: &Field) -> String {
    if let Some(text_type) = TextType::of(field) {
        return text_type.name().to_owned();
    }
    match field.data_type() {
        DataType::Null => "NULL".to_owned(),
        DataType::Float16 => "FLOAT".to_owned(),
        DataType::FixedSizeBinary(_) => "BYTEA".to_owned(),
        DataType::Interval(_) | DataType::Duration(_) => "INTERVAL".to_owned(),
        DataType::Map(..) => "MAP".to_owned(),
        DataType::Union(..) => "UNION".to_owned(),
        DataType::List(item) | DataType::LargeList(item) => format!("{}[]", sql_type(item)),
        other => type_name(other),
    }
}
