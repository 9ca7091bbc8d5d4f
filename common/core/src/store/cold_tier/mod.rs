//! The cold tier as schedulers and executors both see it: its settings, the keys of its objects, and the call by which the
//! leader finds out which objects are in use.
//!
//! ```text
//! <location>/v1/cold/<cluster ID>/<table ID>/<partition ID>/<UUID>.vortex   a data file
//!                                                           <UUID>.meta     its checksums, key filter and statistics
//! <location>/v1/cold/<cluster ID>/claims/<table ID>/<timeline>.json         a leader uses the table's objects
//! ```
//!
//! * `settings` – the table options, read together
//! * `location` – the bucket, and how it is reached
//! * `express` – the regions of S3 Express zones
mod express;
mod location;
mod settings;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub(crate) use self::settings::{problems, unused};
pub use self::{location::ColdLocation, settings::ColdSettings};
use crate::{
    runtime::ids::{PartitionId, TableId},
    store::snapshot::names::escaped,
};

/// The node call that takes a list of [`folder`]s and answers with a [`ColdUsage`].
pub const USAGE_CALL: &str = "ColdUsage";

/// The cold files that an executor may still read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdUsage {
    /// Their keys, without extensions.
    pub keys: BTreeSet<String>,
    /// Partitions that it has on disk but not open, so that they may need any of their objects.
    pub unknown: BTreeSet<PartitionId>,
}

/// Where a store is tried out. Objects stay there only for a moment.
pub const PROBES_FOLDER: &str = "v1/cold/probes";

/// The folder of the claims of all clusters with this ID, with a subfolder for each table.
#[must_use]
pub fn claims_folder(cluster_id: &str) -> String {
    format!("v1/cold/{}/claims", escaped(cluster_id))
}

/// The folder of a table's objects. Only a restored or copied cluster has the same, so others can share a location.
#[must_use]
pub fn folder(cluster_id: &str, table: TableId) -> String {
    format!("v1/cold/{}/{table}", escaped(cluster_id))
}

/// The partition of an object in `folder`, and its key without the extension. `None` if Ancho did not write it.
#[must_use]
pub fn parse_key<'a>(folder: &str, key: &'a str) -> Option<(PartitionId, &'a str)> {
    let stem = key.strip_suffix(".vortex").or_else(|| key.strip_suffix(".meta"))?;
    let (partition, name) = stem.strip_prefix(folder)?.strip_prefix('/')?.split_once('/')?;
    uuid::Uuid::try_parse(name).ok()?;
    Some((PartitionId(partition.parse().ok()?), stem))
}
