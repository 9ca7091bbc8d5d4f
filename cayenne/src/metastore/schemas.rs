//! The schemas that a table has had, and the next one.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use rusqlite::{Transaction, params};
use uuid::Uuid;

use super::{Metastore, signed};
use crate::error::{Error, Result};
use crate::format::ipc::decode_schema;
use crate::format::stats::encode_columns;
use crate::options::WriteMode;
use crate::schema::TableSchema;
use crate::state::records::Schemas;
use crate::stats::DataSummary;

impl Metastore {
    /// Every schema that the table ever had.
    pub(super) fn read_schemas(&self) -> Result<Schemas> {
        type Raw = (i64, Vec<u8>, Option<Vec<u8>>, Option<Vec<u8>>);
        let raw: Vec<Raw> = self
            .connection()?
            .prepare("SELECT schema_id, arrow_ipc, stored_ipc, defaults_ipc FROM schemas ORDER BY schema_id")
            .and_then(|mut statement| {
                statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?)))?.collect()
            })
            .map_err(self.failed("read schemas"))?;
        raw.into_iter()
            .map(|(id, logical, stored, defaults)| {
                let decode = |bytes: &[u8]| {
                    decode_schema(bytes).map_err(|detail| self.damaged(format!("schema {id} cannot be read: {detail}")))
                };
                let logical = decode(&logical)?;
                let stored = match stored {
                    Some(bytes) => decode(&bytes)?,
                    None => Arc::clone(&logical),
                };
                let defaults = match defaults {
                    Some(bytes) => decode_defaults(&bytes)
                        .map_err(|detail| self.damaged(format!("defaults of schema {id} cannot be read: {detail}")))?,
                    None => BTreeMap::new(),
                };
                Ok((id, Arc::new(TableSchema { id, logical, stored, defaults })))
            })
            .collect()
    }

    /// Every schema that the table ever had, by id.
    pub(crate) fn schemas(&self) -> &Schemas {
        &self.schemas
    }

    pub(super) fn schema(&self, id: i64) -> Result<&Arc<TableSchema>> {
        self.schemas.get(&id).ok_or_else(|| self.damaged(format!("there is no schema {id}")))
    }

    /// The schema itself, or the committed one that it extends.
    pub(crate) fn committed_schema(&self, schema: &TableSchema) -> Result<&Arc<TableSchema>> {
        self.schema(schema.committed_id())
    }

    /// Records an uncommitted schema, unless it is known. It becomes durable with the first write that has it.
    pub(crate) fn record_uncommitted(&mut self, mut schema: TableSchema) -> Result<Arc<TableSchema>> {
        let base = schema.committed_id();
        schema.id = schema.uncommitted_id() - 1;
        for known in self.schemas.values().filter(|known| known.is_uncommitted() && known.committed_id() == base) {
            if (&known.logical, &known.stored, &known.defaults) == (&schema.logical, &schema.stored, &schema.defaults) {
                return Ok(Arc::clone(known));
            }
            schema.id = schema.id.min(known.id - 1);
        }
        let (row, schema) = (SchemaRow::of(&schema)?, Arc::new(schema));
        self.commit("record uncommitted columns", |tx| row.insert(tx)).map(drop)?;
        self.schemas.insert(schema.id, Arc::clone(&schema));
        Ok(schema)
    }

    /// Records a schema, and a write that will make it the table's.
    pub(crate) fn seal_alter(
        &mut self,
        write_id: Uuid,
        schema: &Arc<TableSchema>,
        base_version: u64,
        now_ms: u64,
    ) -> Result<()> {
        let row = SchemaRow::of(schema)?;
        let stats = encode_columns(&DataSummary::empty(schema.columns()).columns, &schema.logical)?;
        self.commit_durably("record a change of columns", |tx| {
            row.insert(tx)?;
            tx.execute(
                "INSERT INTO writes
                    (write_id, mode, schema_id, rows, bytes, files, column_stats, sealed_ms, base_version, deleted_rows)
                 VALUES (?1, ?2, ?3, 0, 0, 0, ?4, ?5, ?6, 0)",
                params![
                    write_id.to_string(),
                    WriteMode::Alter.as_str(),
                    schema.id,
                    stats,
                    signed(now_ms),
                    signed(base_version)
                ],
            )?;
            Ok(())
        })?;
        self.schemas.insert(schema.id, Arc::clone(schema));
        Ok(())
    }
}

/// A row of the table `schemas`.
struct SchemaRow {
    id: i64,
    logical: Vec<u8>,
    stored: Option<Vec<u8>>,
    defaults: Option<Vec<u8>>,
}

impl SchemaRow {
    fn of(schema: &TableSchema) -> Result<Self> {
        Ok(Self {
            id: schema.id,
            logical: encode_schema(&schema.logical)?,
            stored: if schema.same_names() { None } else { Some(encode_schema(&schema.stored)?) },
            defaults: if schema.defaults.is_empty() { None } else { Some(encode_defaults(&schema.defaults)?) },
        })
    }

    fn insert(&self, tx: &Transaction<'_>) -> rusqlite::Result<()> {
        let sql = "INSERT INTO schemas (schema_id, arrow_ipc, stored_ipc, defaults_ipc) VALUES (?1, ?2, ?3, ?4)";
        tx.execute(sql, params![self.id, self.logical, self.stored, self.defaults]).map(drop)
    }
}

pub(super) fn encode_schema(schema: &Schema) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    StreamWriter::try_new(&mut bytes, schema)
        .and_then(|mut writer| writer.finish())
        .map_err(|source| Error::Arrow { action: "cannot encode the schema", source })?;
    Ok(bytes)
}

/// A batch of one row, so that every value keeps its exact type.
fn encode_defaults(defaults: &BTreeMap<String, ScalarValue>) -> Result<Vec<u8>> {
    let failed = |source| Error::Arrow { action: "cannot encode default values", source };
    let mut fields = Vec::new();
    let mut columns = Vec::new();
    for (name, value) in defaults {
        fields.push(Field::new(name, value.data_type(), true));
        columns.push(value.to_array()?);
    }
    let schema = Arc::new(Schema::new(fields));
    let batch = RecordBatch::try_new(Arc::clone(&schema), columns).map_err(failed)?;
    let mut bytes = Vec::new();
    let mut writer = StreamWriter::try_new(&mut bytes, &schema).map_err(failed)?;
    writer.write(&batch).and_then(|()| writer.finish()).map_err(failed)?;
    drop(writer);
    Ok(bytes)
}

pub(crate) fn decode_defaults(bytes: &[u8]) -> std::result::Result<BTreeMap<String, ScalarValue>, String> {
    let (_, batches) = crate::format::ipc::read(bytes)?;
    let batch = batches.first().filter(|batch| batch.num_rows() > 0).ok_or("there is no row")?;
    let mut defaults = BTreeMap::new();
    for (field, column) in batch.schema().fields().iter().zip(batch.columns()) {
        let value = ScalarValue::try_from_array(column, 0).map_err(|error| error.to_string())?;
        defaults.insert(field.name().clone(), value);
    }
    Ok(defaults)
}
