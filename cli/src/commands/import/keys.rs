//! Counts the rows that a primary key would replace, for `--dry-run`.
use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use ancho_common::{error::Result, text_types::normalized};
use arrow::{
    array::RecordBatch,
    compute::cast,
    datatypes::{DataType, Field, Schema, SchemaRef},
    row::{RowConverter, SortField},
};

/// Of files and table together. Each takes 16 bytes.
pub(super) const MAX_KEYS: u64 = 50_000_000;

/// A hash of each row's key.
pub(super) struct Keys {
    columns: SchemaRef,
    converter: RowConverter,
    hashers: [RandomState; 2],
    hashes: Vec<[u64; 2]>,
    rows: u64,
}

impl Keys {
    /// `None` without a key, or if the table fills a column of it.
    pub(super) fn new(key: &[String], table: &Schema, loaded: &Schema) -> Option<Self> {
        let stored = |name: &String| {
            let field = loaded.index_of(name).and_then(|_| table.field_with_name(name)).ok()?.clone();
            Some(if field.data_type().is_string() { field.with_data_type(DataType::Utf8View) } else { field })
        };
        let fields = key.iter().map(stored).collect::<Option<Vec<Field>>>().filter(|fields| !fields.is_empty())?;
        let converter = RowConverter::new(fields.iter().map(|it| SortField::new(it.data_type().clone())).collect());
        Some(Self {
            columns: Arc::new(Schema::new(fields)),
            converter: converter.ok()?,
            hashers: Default::default(),
            hashes: Vec::new(),
            rows: 0,
        })
    }

    pub(super) fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        self.rows += batch.num_rows() as u64;
        if self.rows > MAX_KEYS {
            self.hashes = Vec::new();
            return Ok(());
        }
        let mut columns = Vec::new();
        for field in self.columns.fields() {
            columns.push(cast(batch.column(batch.schema_ref().index_of(field.name())?), field.data_type())?);
        }
        let keys = RecordBatch::try_new(Arc::clone(&self.columns), columns)?;
        // A UUID has several spellings.
        let keys = self.converter.convert_columns(normalized(&self.columns, &keys)?.columns())?;
        self.hashes.extend(keys.iter().map(|key| self.hashers.each_ref().map(|hasher| hasher.hash_one(key))));
        Ok(())
    }

    pub(super) fn rows(&self) -> u64 {
        self.rows
    }

    /// `None` beyond the limit.
    pub(super) fn distinct(mut self) -> Option<u64> {
        self.hashes.sort_unstable();
        self.hashes.dedup();
        (self.rows <= MAX_KEYS).then_some(self.hashes.len() as u64)
    }
}
