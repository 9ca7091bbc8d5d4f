//! The messages of the `Lookup` service, for the scheduler that asks ([`Shape`]) and the owner that answers ([`Wanted`]).
//!
//! Both know the table's columns, so no schema travels: only positions, and a digest that shows that they agree.
//! The positions after the table's columns are those of the [row ID](row_ids).
mod rows;

use std::{fmt::Write, sync::Arc};

use ancho_proto::v1::{GetLookup, GetResult};
use ancho_types::is_key_type;
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{Schema, SchemaRef},
    error::ArrowError,
};
use bytes::Bytes;
use uuid::Uuid;
use xxhash_rust::xxh64::xxh64;

use crate::{
    runtime::{
        error::{Error, ErrorKind, Result},
        ids::{PartitionId, WriteId},
    },
    values::row_ids,
};

/// Most look-ups of one request. Those beyond are declined.
pub const MAX_LOOKUPS: usize = 256;
/// A look-up of more keys is declined.
pub const MAX_KEYS: usize = 1024;
/// A look-up that finds more rows is declined.
pub const MAX_ROWS: usize = 4096;
/// In place of both, for a look-up of row IDs.
pub const MAX_ROW_IDS: usize = 16_384;
/// A look-up whose rows take more bytes is declined.
pub const MAX_BYTES: usize = 1 << 20;
/// Most bytes of rows in one reply, which stays below gRPC's default limit.
pub const MAX_REPLY_BYTES: usize = 3 << 20;

/// A partition at the version that a look-up reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    /// Which.
    pub partition: PartitionId,
    /// Epoch of the owner that is asked.
    pub epoch: u64,
    /// The committed version.
    pub version: u64,
    /// The write that made it, so that an owner that has it staged can publish it first.
    pub write_id: Option<WriteId>,
}

impl Target {
    /// The one that a message names.
    ///
    /// # Errors
    /// `Internal` if its write ID is no UUID.
    pub fn of(lookup: &GetLookup) -> Result<Self> {
        let write_id = (!lookup.write_id.is_empty()).then(|| Uuid::from_slice(&lookup.write_id)).transpose();
        let write_id = write_id.map_err(|e| Error::internal(format!("the write ID of a look-up: {e}")))?.map(WriteId);
        Ok(Self { partition: PartitionId(lookup.partition_id), epoch: lookup.epoch, version: lookup.version, write_id })
    }
}

/// By which columns of a table rows are looked up, and which are returned.
#[derive(Debug, Clone)]
pub struct Shape {
    key_columns: Vec<u32>,
    columns: Vec<u32>,
    digest: u64,
    keys: SchemaRef,
    rows: SchemaRef,
    max_rows: usize,
}

impl Shape {
    /// `key_columns` are all columns of the primary key or of one secondary index, in any order. `None` if the table lacks
    /// a position, or a key column has a type whose equality is not that of its bytes.
    #[must_use]
    pub fn new(table: &Schema, key_columns: &[usize], columns: &[usize]) -> Option<Self> {
        let narrow = |all: &[usize]| all.iter().map(|at| u32::try_from(*at).ok()).collect::<Option<Vec<u32>>>();
        let keys = table.project(key_columns).ok()?;
        if key_columns.is_empty() || !keys.fields().iter().all(|field| is_key_type(field.data_type())) {
            return None;
        }
        Some(Self {
            key_columns: narrow(key_columns)?,
            columns: narrow(columns)?,
            digest: digest(table, key_columns, columns)?,
            keys: Arc::new(keys),
            rows: Arc::new(table.project(columns).ok()?),
            max_rows: if has_row_ids(columns, row_ids::own_columns(table)) { MAX_ROW_IDS } else { MAX_ROWS },
        })
    }

    /// Of the rows that are returned.
    #[must_use]
    pub fn schema(&self) -> &SchemaRef {
        &self.rows
    }

    /// Asks for the rows that have one of the keys: one array for each key column, of its type.
    ///
    /// # Errors
    /// `Internal` for other types, or arrays of different lengths.
    pub fn request(&self, at: Target, keys: &[ArrayRef]) -> Result<GetLookup> {
        let count = keys.first().map_or(0, |values| values.len());
        let fields = self.keys.fields();
        let fit = keys.len() == fields.len()
            && keys.iter().zip(fields).all(|(key, field)| key.len() == count && key.data_type() == field.data_type());
        let encoded = if fit { rows::encode(count, &[keys], usize::MAX).map_err(unreadable)? } else { None };
        Ok(GetLookup {
            partition_id: at.partition.0,
            epoch: at.epoch,
            version: at.version,
            write_id: at.write_id.map(|id| Bytes::copy_from_slice(id.0.as_bytes())).unwrap_or_default(),
            key_columns: self.key_columns.clone(),
            columns: self.columns.clone(),
            digest: self.digest,
            keys: encoded.ok_or_else(|| Error::internal("the keys of a look-up do not fit its columns"))?,
        })
    }

    /// The rows of an answer, in no particular order; `None` if the owner declined.
    ///
    /// # Errors
    /// The owner's.
    pub fn rows(&self, result: &GetResult) -> Result<Option<RecordBatch>> {
        match (&result.rows, &result.error) {
            (_, Some(error)) => Err(Error::from_text(error, ErrorKind::Internal)),
            (Some(bytes), None) => rows::decode_batch(bytes, &self.rows, self.max_rows).map_err(unreadable),
            (None, None) => Ok(None),
        }
    }
}

/// A look-up as its owner reads it.
#[derive(Debug)]
pub struct Wanted {
    /// Positions in the table.
    pub key_columns: Vec<usize>,
    /// One array for each of them.
    pub keys: Vec<ArrayRef>,
    /// Positions of the columns to return.
    pub columns: Vec<usize>,
}

impl Wanted {
    /// `None` if it was made for other columns than those of `table`, or has too many keys.
    ///
    /// # Errors
    /// `Internal` if the keys cannot be read.
    pub fn decode(lookup: &GetLookup, table: &Schema) -> Result<Option<Self>> {
        let widen = |all: &[u32]| all.iter().map(|at| *at as usize).collect::<Vec<usize>>();
        let (key_columns, columns) = (widen(&lookup.key_columns), widen(&lookup.columns));
        let extended = has_row_ids(&columns, table.fields().len()).then(|| row_ids::with_row_ids(table));
        let (table, max_keys) = extended.as_deref().map_or((table, MAX_KEYS), |extended| (extended, MAX_ROW_IDS));
        if digest(table, &key_columns, &columns) != Some(lookup.digest) {
            return Ok(None);
        }
        let types = key_columns.iter().map(|at| table.field(*at).data_type());
        let keys = rows::decode(&lookup.keys, types, max_keys).map_err(unreadable)?;
        Ok(keys.map(|(_, keys)| Self { key_columns, keys, columns }))
    }

    /// The columns before the row ID, if that is wanted of a table with `width` columns.
    #[must_use]
    pub fn before_row_ids(&self, width: usize) -> Option<&[usize]> {
        has_row_ids(&self.columns, width).then(|| &self.columns[..self.columns.len() - row_ids::COLUMNS])
    }
}

fn has_row_ids(columns: &[usize], width: usize) -> bool {
    columns.ends_with(&std::array::from_fn::<usize, { row_ids::COLUMNS }, _>(|index| width + index))
}

/// The rows of an answer, from batches of one schema; `None` if they take more than [`MAX_BYTES`].
///
/// # Errors
/// `Internal` if Arrow cannot write a value.
pub fn encode_rows(batches: &[RecordBatch]) -> Result<Option<Bytes>> {
    let parts: Vec<&[ArrayRef]> = batches.iter().map(RecordBatch::columns).collect();
    rows::encode(batches.iter().map(RecordBatch::num_rows).sum(), &parts, MAX_BYTES).map_err(unreadable)
}

/// `None` if the table lacks a position.
fn digest(table: &Schema, key_columns: &[usize], columns: &[usize]) -> Option<u64> {
    let mut text = String::with_capacity(256);
    for at in key_columns.iter().chain(columns) {
        let field = table.fields().get(*at)?;
        write!(text, "{}\0{}\0", field.name(), field.data_type()).ok()?;
    }
    Some(xxh64(text.as_bytes(), 0))
}

fn unreadable(error: ArrowError) -> Error {
    Error::internal(format!("the values of a look-up: {error}"))
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{Int32Array, Int64Array},
        datatypes::{DataType, Field},
    };

    use super::*;

    fn table(second: &str, data_type: DataType) -> Schema {
        Schema::new(vec![Field::new("k", DataType::Int64, false), Field::new(second, data_type, true)])
    }

    fn keys(count: usize) -> Vec<ArrayRef> {
        vec![Arc::new(Int64Array::from(vec![7; count]))]
    }

    #[test]
    fn an_owner_reads_a_look_up_only_if_it_has_the_same_columns() {
        let at = Target { partition: PartitionId(3), epoch: 2, version: 9, write_id: Some(WriteId::new()) };
        let own = table("v", DataType::Float64);
        let shape = Shape::new(&own, &[0], &[1, 1]).unwrap();
        let lookup = shape.request(at, &keys(1)).unwrap();
        assert_eq!((Target::of(&lookup).unwrap(), lookup.keys.len()), (at, 16));
        let wanted = Wanted::decode(&lookup, &own).unwrap().unwrap();
        assert_eq!((wanted.key_columns, wanted.keys, wanted.columns), (vec![0], keys(1), vec![1, 1]));
        for other in [table("w", DataType::Float64), table("v", DataType::Int64), Schema::empty()] {
            assert!(Wanted::decode(&lookup, &other).unwrap().is_none());
        }
        assert!(Wanted::decode(&shape.request(at, &keys(MAX_KEYS + 1)).unwrap(), &own).unwrap().is_none());
        assert!(shape.request(at, &[Arc::new(Int32Array::from(vec![7]))]).is_err());
        assert!(Shape::new(&own, &[1], &[0]).is_none() && Shape::new(&own, &[0], &[2]).is_none());
    }

    #[test]
    fn row_ids_follow_the_columns_and_allow_more_keys() {
        let at = Target { partition: PartitionId(3), epoch: 2, version: 9, write_id: None };
        let own = table("v", DataType::Int64);
        let shape = Shape::new(&row_ids::with_row_ids(&own), &[0], &[1, 2, 3, 4]).unwrap();
        let decoded = |count, table: &Schema| Wanted::decode(&shape.request(at, &keys(count)).unwrap(), table).unwrap();
        assert_eq!(decoded(MAX_ROW_IDS, &own).unwrap().before_row_ids(2), Some([1].as_slice()));
        assert!(decoded(MAX_ROW_IDS + 1, &own).is_none() && decoded(1, &own.project(&[0]).unwrap()).is_none());
    }

    #[test]
    fn a_result_is_rows_or_an_error_or_declined() {
        let shape = Shape::new(&table("v", DataType::Utf8), &[0], &[0]).unwrap();
        assert_eq!(shape.rows(&GetResult::default()).unwrap(), None);
        let none = GetResult { rows: encode_rows(&[]).unwrap(), error: None };
        assert_eq!(shape.rows(&none).unwrap(), Some(RecordBatch::new_empty(Arc::clone(shape.schema()))));
        let moved = Error::stale_route("moved");
        assert_eq!(shape.rows(&GetResult { rows: None, error: Some(moved.to_string()) }).unwrap_err(), moved);
    }
}
