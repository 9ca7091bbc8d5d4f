//! Turns equality deletes into the positions of the rows that they delete.
//!
//! The deleted keys are collected up to a limit of memory, and the data file's key columns are read once for each such set.
use std::{collections::HashSet, sync::Arc};

use ancho_core::error::{Error, Result};
use arrow::{
    array::{ArrayRef, AsArray, RecordBatch},
    compute::{is_null, nullif},
    datatypes::{DataType, Field, Schema, SchemaRef},
    row::{RowConverter, Rows, SortField},
};
use futures::{StreamExt, TryStreamExt, stream};
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use super::{
    columns::{path_to, primitive_type, set_partition},
    manifest::Entry,
    metadata::Metadata,
};
use crate::lake::{
    mapping::Mapping,
    reader::{self, Opened},
    split::FilePart,
    storage::Storage,
};

/// For the deleted keys of one split.
const MEMORY_BYTES: usize = 32 << 20;
/// What the set and the allocator add to a key.
const KEY_OVERHEAD: usize = 56;
const BATCH_ROWS: usize = 8192;
/// Delete files that are opened at once.
const READ_AHEAD: usize = 8;

/// The delete files that apply to a data file and compare the same columns.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct EqualityDeletes {
    /// Each leads to one primitive field.
    columns: Vec<Mapping>,
    /// The Iceberg types of these fields.
    types: Vec<String>,
    files: Vec<String>,
}

impl EqualityDeletes {
    pub(super) fn new(metadata: &Metadata, data_file: &Entry, ids: &[i64], files: Vec<String>) -> Result<Self> {
        let (mut columns, mut types) = (Vec::new(), Vec::new());
        for id in ids {
            let (primitive, mut mapping) = path_to(metadata, *id).ok_or_else(|| {
                Error::unsupported(format!(
                    "equality deletes compare the field {id}, which is unknown or not supported"
                ))
            })?;
            let spec = metadata.spec(data_file.spec)?;
            set_partition(std::slice::from_mut(&mut mapping), spec, &data_file.partition, &|_| primitive == "uuid");
            columns.push(mapping);
            types.push(primitive);
        }
        Ok(Self { columns, types, files })
    }

    /// The positions of the deleted rows of `part`. NULL equals NULL.
    pub(super) async fn positions(self, storage: &Storage, part: &FilePart) -> Result<RoaringTreemap> {
        let keys = Keys::new(storage, &self, part)?;
        let mut files =
            stream::iter(self.files).map(|location| keys.open_deletes(location)).buffered(READ_AHEAD).boxed();
        let (mut deleted, mut set, mut bytes) = (RoaringTreemap::new(), HashSet::<Box<[u8]>>::new(), 0);
        while let Some(mut file) = files.try_next().await? {
            while let Some(batch) = file.batches.try_next().await? {
                for key in &keys.encode(&batch)? {
                    if set.insert(key.data().into()) {
                        bytes += key.data().len() + KEY_OVERHEAD;
                    }
                }
                if bytes >= MEMORY_BYTES {
                    deleted |= keys.find(&set).await?;
                    set.clear();
                    bytes = 0;
                }
            }
        }
        if !set.is_empty() {
            deleted |= keys.find(&set).await?;
        }
        Ok(deleted)
    }
}

/// Reads the compared columns of data files and delete files in one encoding.
struct Keys {
    storage: Storage,
    data: FilePart,
    schema: SchemaRef,
    converter: RowConverter,
}

impl Keys {
    fn new(storage: &Storage, deletes: &EqualityDeletes, part: &FilePart) -> Result<Self> {
        let (mut fields, mut leaves) = (Vec::new(), Vec::new());
        for (mapping, primitive) in deletes.columns.iter().zip(&deletes.types) {
            let leaf = primitive_type(primitive).ok_or_else(|| Error::internal("a split has an unknown type"))?;
            fields.push(field(mapping, &leaf));
            leaves.push(SortField::new(leaf));
        }
        Ok(Self {
            storage: storage.clone(),
            data: FilePart { columns: deletes.columns.clone(), condition: None, ..part.clone() },
            schema: Arc::new(Schema::new(fields)),
            converter: RowConverter::new(leaves)?,
        })
    }

    async fn open(&self, part: FilePart) -> Result<Opened> {
        Box::pin(reader::open(&self.storage, part, RoaringTreemap::new(), Arc::clone(&self.schema), BATCH_ROWS)).await
    }

    async fn open_deletes(&self, location: String) -> Result<Opened> {
        let file = self.open(FilePart { location: location.clone(), bytes: 0..u64::MAX, ..self.data.clone() }).await?;
        if !file.has_all_columns {
            return Err(Error::invalid(format!("the delete file {location} lacks a column that it compares")));
        }
        Ok(file)
    }

    /// The positions in the data file that have one of these keys.
    async fn find(&self, keys: &HashSet<Box<[u8]>>) -> Result<RoaringTreemap> {
        let Opened { mut batches, mut position, .. } = self.open(self.data.clone()).await?;
        let mut found = RoaringTreemap::new();
        while let Some(batch) = batches.try_next().await? {
            let rows = self.encode(&batch)?;
            found.extend((position..).zip(&rows).filter(|(_, key)| keys.contains(key.data())).map(|(at, _)| at));
            position += batch.num_rows() as u64;
        }
        Ok(found)
    }

    fn encode(&self, batch: &RecordBatch) -> Result<Rows> {
        Ok(self.converter.convert_columns(&batch.columns().iter().map(leaf).collect::<Result<Vec<_>>>()?)?)
    }
}

fn field(mapping: &Mapping, leaf: &DataType) -> Field {
    let data_type = match mapping.children.first() {
        Some(member) => DataType::Struct(vec![field(member, leaf)].into()),
        None => leaf.clone(),
    };
    Field::new(format!("field {}", mapping.id.unwrap_or_default()), data_type, true)
}

/// The members of a NULL struct are NULL.
fn leaf(array: &ArrayRef) -> Result<ArrayRef> {
    match array.as_struct_opt() {
        Some(parent) => Ok(nullif(&leaf(parent.column(0))?, &is_null(parent)?)?),
        None => Ok(Arc::clone(array)),
    }
}
