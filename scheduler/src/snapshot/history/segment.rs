//! Superseded versions of a partition as an object: `<journal>/history/<table version>_<milliseconds>.json`.
//!
//! The name is the commit that superseded the last of them, so a listing tells which one to read, and which have expired.
//! Segments may overlap. They hold only keys relative to their location, so a store can be copied.
use std::sync::Arc;

use ancho_control::state::undo::{Run, Stamp};
use ancho_core::{
    error::{Error, Result},
    snapshot::{SnapshotStore, newer},
};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Document<T> {
    format: u32,
    runs: T,
}

/// The name of a segment. Older ones sort first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::snapshot) struct Segment {
    pub(in crate::snapshot) until: Stamp,
    pub(in crate::snapshot) key: String,
}

impl Segment {
    pub(super) fn new(folder: &str, runs: &[Arc<Run>]) -> Self {
        Self::at(folder, runs.last().map(|run| run.until()).unwrap_or_default())
    }

    pub(in crate::snapshot) fn at(folder: &str, until: Stamp) -> Self {
        Self { until, key: format!("{folder}/history/{:020}_{}.json", until.version, until.at_ms) }
    }

    /// The folder of the journal, and the segment.
    pub(in crate::snapshot) fn parse(key: &str) -> Option<(&str, Self)> {
        let (folder, name) = key.rsplit_once("/history/")?;
        let (version, at_ms) = name.strip_suffix(".json")?.split_once('_')?;
        let until = Stamp { version: version.parse().ok()?, at_ms: at_ms.parse().ok()? };
        Some((folder, Self { until, key: key.to_owned() }))
    }

    /// Those of a journal, oldest first.
    pub(in crate::snapshot) async fn list(store: &SnapshotStore, folder: &str) -> Result<Vec<Self>> {
        let listed = store.list(&format!("{folder}/history")).await?;
        let mut segments: Vec<Self> = listed.iter().filter_map(|object| Some(Self::parse(&object.key)?.1)).collect();
        segments.sort();
        Ok(segments)
    }

    pub(super) async fn write(&self, store: &SnapshotStore, runs: Vec<Arc<Run>>) -> Result<()> {
        let json =
            serde_json::to_vec(&Document { format: FORMAT, runs }).map_err(|e| Error::internal(e.to_string()))?;
        store.write(&self.key, json.into()).await
    }

    pub(in crate::snapshot) async fn read(&self, store: &SnapshotStore) -> Result<Vec<Arc<Run>>> {
        decode(&self.key, &store.read(&self.key).await?)
    }
}

pub(super) fn decode(key: &str, json: &[u8]) -> Result<Vec<Arc<Run>>> {
    let corrupt = |e: serde_json::Error| Error::corrupt(format!("{key} cannot be read: {e}"));
    let format = serde_json::from_slice::<Document<Option<serde::de::IgnoredAny>>>(json).map_err(corrupt)?.format;
    if format > FORMAT {
        return Err(newer::refusal(&format!("{key} has format {format}, and this release reads format {FORMAT}")));
    }
    Ok(serde_json::from_slice::<Document<Vec<Arc<Run>>>>(json).map_err(corrupt)?.runs)
}
