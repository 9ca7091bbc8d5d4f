//! The manifest of a staged write.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::partition::{ManifestFile, ManifestSchema, ManifestWrite, check_format};
use crate::error::{Error, Result};
use crate::format::encoding::{Blob, Checksum};
use crate::format::ipc::decode_schema;

/// In the metadata of uncommitted columns: the other schemas that files of the write have, as JSON.
pub(crate) const EARLIER_SCHEMAS: &str = "cayenne.earlier_schemas";

/// A staged write: everything but the bytes of its data files.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StagedManifest {
    /// As of a [`PartitionManifest`](crate::PartitionManifest).
    pub format: u32,
    /// Name of the table.
    pub table: String,
    /// The partition as shown to people.
    pub partition: String,
    /// Id of the partition.
    pub partition_id: u64,
    /// The version that the source is at.
    pub version: u64,
    /// The write that made it.
    pub version_write: Option<Uuid>,

    /// The schema of its rows.
    pub schema: ManifestSchema,
    /// The write.
    pub write: ManifestWrite,
    /// Keys that it deletes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_keys: Option<Blob>,
    /// Rows that it deletes, of stored files and of its own.
    pub deletes: Vec<StagedVector>,
    /// Its data files.
    pub files: Vec<ManifestFile>,
}

/// Rows of a file that a staged write deletes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedVector {
    /// The file.
    pub file: Uuid,
    /// Their positions, as a roaring bitmap.
    pub positions: Blob,
    /// SHA-256 over the name of the file and the positions.
    pub sha256: Checksum,
}

impl StagedManifest {
    /// Reads a manifest. It is checked when it is staged.
    ///
    /// # Errors
    /// [`Error::ManifestFormat`] and [`Error::ManifestDamaged`].
    pub fn decode(json: &[u8]) -> Result<Self> {
        let damaged = |detail: String| Error::ManifestDamaged { what: "a staged write".to_owned(), detail };
        check_format(json, damaged)?;
        serde_json::from_slice(json).map_err(|error| damaged(error.to_string()))
    }

    /// As JSON.
    ///
    /// # Errors
    /// [`Error::ManifestDamaged`], which does not happen: nothing in a manifest is without a form in JSON.
    pub fn encode(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(|error| self.damaged(error.to_string()))
    }

    /// The same write with all files to be fetched, for a copy that must not depend on the cold tier.
    #[must_use]
    pub fn without_cold_files(mut self) -> Self {
        self.files.iter_mut().for_each(|file| file.cold = None);
        Self { format: super::partition::FORMAT, ..self }
    }

    /// The schemas of the files that its transaction wrote before it changed columns again.
    pub(crate) fn earlier_schemas(&self) -> Result<Vec<ManifestSchema>> {
        if self.files.iter().all(|file| file.schema_id == self.schema.id) {
            return Ok(Vec::new());
        }
        let columns = decode_schema(&self.schema.columns.0).map_err(|detail| self.damaged(detail))?;
        let Some(text) = columns.metadata().get(EARLIER_SCHEMAS) else { return Ok(Vec::new()) };
        serde_json::from_str(text).map_err(|error| self.damaged(error.to_string()))
    }

    pub(crate) fn damaged(&self, detail: String) -> Error {
        let what = format!("table '{}', partition '{}', write {}", self.table, self.partition, self.write.id);
        Error::ManifestDamaged { what, detail }
    }
}
