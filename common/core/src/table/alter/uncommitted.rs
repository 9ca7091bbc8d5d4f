//! Columns that a transaction has added, widened or made nullable, and writes before its commit.
//!
//! The schema of its scans and writes is marked with the change that leads there from the committed columns. The change only
//! adds and widens, so owners can show all stored rows in these columns. No result and no stored table has the mark.
use std::sync::Arc;

use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};

use super::ColumnChange;
use crate::runtime::error::{Error, Result};

const MARK: &str = "ancho.uncommitted_change";

/// The columns after a change, with the mark.
pub fn apply(change: &ColumnChange, committed: &Schema) -> Result<SchemaRef> {
    let text = serde_json::to_string(change).map_err(|error| Error::internal(error.to_string()))?;
    let mut schema = Arc::unwrap_or_clone(change.apply(committed)?);
    schema.metadata.insert(MARK.to_owned(), text);
    Ok(Arc::new(schema))
}

/// The change that a schema is marked with.
pub fn change(schema: &Schema) -> Result<Option<ColumnChange>> {
    let change = schema.metadata.get(MARK).map(|text| serde_json::from_str(text)).transpose();
    change.map_err(|error| Error::invalid(format!("the uncommitted columns cannot be read: {error}")))
}

/// That change as text. A transaction's later schemas have a longer one.
#[must_use]
pub fn mark(schema: &Schema) -> Option<&String> {
    schema.metadata.get(MARK)
}

#[must_use]
pub fn is_marked(schema: &Schema) -> bool {
    schema.metadata.contains_key(MARK)
}

/// `schema` with the mark of `table`, if that has one.
#[must_use]
pub fn marked_like(mut schema: SchemaRef, table: &Schema) -> SchemaRef {
    if let Some(text) = table.metadata.get(MARK) {
        Arc::make_mut(&mut schema).metadata.insert(MARK.to_owned(), text.clone());
    }
    schema
}

#[must_use]
pub fn unmarked(mut schema: SchemaRef) -> SchemaRef {
    if is_marked(&schema) {
        Arc::make_mut(&mut schema).metadata.remove(MARK);
    }
    schema
}

/// As [`marked_like`], for rows on their way to an owner.
pub fn mark_rows(rows: &mut RecordBatch, table: &Schema) {
    if let Some(text) = table.metadata.get(MARK) {
        rows.schema_metadata_mut().insert(MARK.to_owned(), text.clone());
    }
}

pub fn unmark_rows(rows: &mut RecordBatch) {
    if is_marked(rows.schema_ref()) {
        rows.schema_metadata_mut().remove(MARK);
    }
}
