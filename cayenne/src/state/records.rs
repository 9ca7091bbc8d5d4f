//! The records of the metastore from which the state is built.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use uuid::Uuid;

use super::VectorHistory;
use crate::file::record::FileRecord;
use crate::format::deletion_vector::DeletionVector;
use crate::keys::store::KeyStore;
use crate::keys::write_keys::KeyRule;
use crate::lookup_index::record::RunRecord;
use crate::options::WriteMode;
use crate::schema::TableSchema;
use crate::stats::WriteSummary;

/// The rows of one file that a staged write deletes.
#[derive(Debug)]
pub(crate) struct StagedDelete {
    pub(crate) write_id: Uuid,
    pub(crate) file: String,
    pub(crate) vector: DeletionVector,
}

/// A version as the metastore knows it.
#[derive(Debug, Clone)]
pub(crate) struct VersionRecord {
    pub(crate) version: u64,
    pub(crate) schema_id: i64,
    pub(crate) generation: u64,
    /// Rows that it shows.
    pub(crate) rows: u64,
    pub(crate) published_ms: u64,
    pub(crate) superseded_ms: Option<u64>,
}

/// A sealed write as the metastore knows it.
#[derive(Debug, Clone)]
pub(crate) struct WriteRecord {
    pub(crate) write_id: Uuid,
    pub(crate) mode: WriteMode,
    /// The schema of its rows, or the one that it gives the table.
    pub(crate) schema_id: i64,
    pub(crate) base_version: u64,
    pub(crate) summary: WriteSummary,
    pub(crate) sealed_ms: u64,
    pub(crate) version: Option<u64>,
    /// In tables that keep one row per key.
    pub(crate) key_rule: Option<KeyRule>,
    /// Keys that it deletes, encoded.
    pub(crate) deleted_keys: Option<Vec<u8>>,
}

/// Everything that is read when a partition is opened.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) schemas: Schemas,
    pub(crate) versions: Vec<VersionRecord>,
    pub(crate) files: Vec<FileRecord>,
    /// By data file.
    pub(crate) vectors: HashMap<String, VectorHistory>,
    pub(crate) staged: Vec<WriteRecord>,
    pub(crate) staged_deletes: Vec<StagedDelete>,
    /// Keys that staged writes delete.
    pub(crate) deleted_keys: HashMap<Uuid, KeyStore>,
    /// Runs of indexes, by data file.
    pub(crate) runs: Vec<(String, RunRecord)>,
}

/// Every schema that the table ever had, by id.
pub(crate) type Schemas = BTreeMap<i64, Arc<TableSchema>>;
