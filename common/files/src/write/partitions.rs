//! Assigns rows to Hive directories.
use std::sync::Arc;

use ancho_core::{
    calendar::infinity,
    error::{Error, Result},
    export::with_distinct_names,
};
use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    compute::partition,
    datatypes::{DataType, Schema, SchemaRef},
    util::display::FormatOptions,
};

use crate::hive::directory_name;

/// Which columns name the directories, and which go into the files.
#[derive(Debug)]
pub struct HiveLayout {
    schema: SchemaRef,
    keys: Vec<usize>,
    others: Vec<usize>,
}

impl HiveLayout {
    /// Fails with `Invalid` unless these columns can name directories.
    pub fn new(schema: &Schema, names: &[String]) -> Result<Self> {
        let (schema, mut keys) = (with_distinct_names(schema), Vec::new());
        for name in names {
            let why = match schema.column_with_name(name) {
                None => "is not among the copied columns",
                Some((index, _)) if keys.contains(&index) => "is named twice",
                Some(_) if name.starts_with(['_', '.']) => "would name directories that readers skip; give it an alias",
                Some((_, field)) if !has_text(field.data_type()) => {
                    "is nested or binary, so it cannot name a directory"
                }
                Some((index, _)) => {
                    keys.push(index);
                    continue;
                }
            };
            return Err(Error::invalid(format!("partition_by: column {name:?} {why}")));
        }
        let others: Vec<usize> = (0..schema.fields().len()).filter(|index| !keys.contains(index)).collect();
        if others.is_empty() {
            return Err(Error::invalid("partition_by names all columns; leave at least one for the files"));
        }
        Ok(Self { schema, keys, others })
    }

    /// The positions of the columns that name directories.
    #[must_use]
    pub fn keys(&self) -> &[usize] {
        &self.keys
    }

    pub fn file_schema(&self) -> Result<SchemaRef> {
        Ok(Arc::new(self.schema.project(&self.others)?))
    }

    /// Each run of rows with equal keys: its directory, and its other columns.
    pub fn split(&self, batch: &RecordBatch) -> Result<Vec<(String, RecordBatch)>> {
        let mut keys: Vec<ArrayRef> = Vec::new();
        for &index in &self.keys {
            keys.push(infinity::cast(batch.column(index), self.schema.field(index).data_type())?);
        }
        let (others, mut runs) = (batch.project(&self.others)?, Vec::new());
        for run in partition(&keys)?.ranges() {
            let mut directory = String::new();
            for (values, &index) in keys.iter().zip(&self.keys) {
                let value = text_of(values.slice(run.start, 1).as_ref())?;
                directory.push_str(&directory_name(self.schema.field(index).name(), value.as_deref()));
            }
            runs.push((directory, others.slice(run.start, run.len())));
        }
        Ok(runs)
    }
}

fn has_text(data_type: &DataType) -> bool {
    use DataType::{Binary, BinaryView, FixedSizeBinary, LargeBinary};
    !data_type.is_nested() && !matches!(data_type, Binary | BinaryView | FixedSizeBinary(_) | LargeBinary)
}

fn text_of(value: &dyn Array) -> Result<Option<String>> {
    if value.logical_null_count() > 0 {
        return Ok(None);
    }
    Ok(Some(infinity::formatter(value, &FormatOptions::default())?.value(0).try_to_string()?))
}
