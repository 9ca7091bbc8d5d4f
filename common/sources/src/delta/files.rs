//! The data files of one table version, and their deletion vectors.
use std::{collections::HashMap, sync::Arc};

use ancho_core::error::{Error, Result};
use arrow::{array::RecordBatch, json::ArrayWriter};
use delta_kernel::{
    Engine, Predicate, SnapshotRef, actions::deletion_vector::DeletionVectorDescriptor,
    engine::arrow_data::ArrowEngineData,
};
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use super::engine::{kernel_error, location_of, with_engine};
use crate::lake::{split::check_count, storage::Storage};

/// A row of the kernel's scan metadata. Its own visitor hides the deletion vector, which executors need.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DataFile {
    /// A URL, perhaps relative to the table's.
    pub path: String,
    pub size: u64,
    pub deletion_vector: Option<DeletionVector>,
    #[serde(default)]
    pub file_constant_values: Constants,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Constants {
    /// By physical name, without NULLs.
    pub partition_values: HashMap<String, String>,
}

/// Where the positions of a file's deleted rows are.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DeletionVector {
    storage_type: String,
    path_or_inline_dv: String,
    offset: Option<i32>,
    size_in_bytes: i32,
    cardinality: i64,
}

/// The files that may match, ordered by path.
pub(super) fn list(engine: &dyn Engine, snapshot: SnapshotRef, predicate: Option<Predicate>) -> Result<Vec<DataFile>> {
    let builder = snapshot.scan_builder().with_predicate(predicate.map(Arc::new)).without_row_transforms();
    let scan = builder.build().map_err(kernel_error)?;
    let mut files = Vec::new();
    for metadata in scan.scan_metadata(engine).map_err(kernel_error)? {
        let selected = metadata.and_then(|metadata| metadata.scan_files.apply_selection_vector());
        let data = selected.and_then(ArrowEngineData::try_from_engine_data).map_err(kernel_error)?;
        files.extend(decode(data.record_batch())?);
        check_count(files.len())?;
    }
    files.sort_unstable_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

fn decode(batch: &RecordBatch) -> Result<Vec<DataFile>> {
    if batch.num_rows() == 0 {
        return Ok(Vec::new());
    }
    let mut wanted = Vec::new();
    for name in ["path", "size", "deletionVector", "fileConstantValues"] {
        wanted.push(batch.schema_ref().index_of(name)?);
    }
    let mut writer = ArrayWriter::new(Vec::<u8>::new());
    writer.write(&batch.project(&wanted)?)?;
    writer.finish()?;
    serde_json::from_slice(&writer.into_inner())
        .map_err(|error| Error::invalid(format!("the Delta log has an invalid `add` action: {error}")))
}

impl DeletionVector {
    /// `table` is the table's URL.
    pub(super) async fn read(self, storage: &Storage, table: &str) -> Result<RoaringTreemap> {
        let table = url::Url::parse(table).map_err(|error| Error::internal(format!("a split's table: {error}")))?;
        let Self { storage_type, path_or_inline_dv: path, offset, size_in_bytes, cardinality } = self;
        let kind = storage_type.parse().map_err(kernel_error)?;
        let descriptor =
            DeletionVectorDescriptor::try_new(kind, path, offset, size_in_bytes, cardinality).map_err(kernel_error)?;
        if let Some(url) = descriptor.absolute_path(&table).map_err(kernel_error)? {
            storage.key(&location_of(&url)?)?;
        }
        let positions: RoaringTreemap = with_engine(storage, move |engine| {
            // The kernel has another version of the bitmap library.
            Ok(descriptor.read(engine.storage_handler(), &table).map_err(kernel_error)?.iter().collect())
        })
        .await?;
        if i64::try_from(positions.len()) != Ok(cardinality) {
            return Err(Error::invalid(format!("it has {} rows, but the log says {cardinality}", positions.len())));
        }
        Ok(positions)
    }
}
