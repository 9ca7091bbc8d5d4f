//! A set: one snapshot of a table, as the list of its partitions' manifests. Written once.
use std::collections::BTreeMap;

use ancho_proto::v1 as proto;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::newer;
use crate::{
    runtime::{
        error::{Error, Result},
        ids::PartitionId,
    },
    table::partition::{PartitionKey, PartitionSpec},
};

const WHAT: &str = "set of a snapshot";

/// An object and what it must be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredObject {
    /// Below the location.
    pub key: String,
    /// Its length.
    pub bytes: u64,
    /// SHA-256 of its bytes, in hexadecimal digits.
    pub sha256: String,
}

impl StoredObject {
    /// Of bytes under a key.
    #[must_use]
    pub fn of(key: String, bytes: &[u8]) -> Self {
        Self { key, bytes: bytes.len() as u64, sha256: sha256_hex(bytes) }
    }

    /// Whether these are the bytes.
    ///
    /// # Errors
    /// `Corrupt` where length or digest are others.
    pub fn check(&self, bytes: &[u8]) -> Result<()> {
        if bytes.len() as u64 != self.bytes {
            return Err(Error::corrupt(format!("{} has {} bytes instead of {}", self.key, bytes.len(), self.bytes)));
        }
        let found = sha256_hex(bytes);
        if found != self.sha256 {
            return Err(Error::corrupt(format!("the SHA-256 of {} is {found} instead of {}", self.key, self.sha256)));
        }
        Ok(())
    }
}

impl From<&proto::StoredObject> for StoredObject {
    fn from(message: &proto::StoredObject) -> Self {
        Self { key: message.key.clone(), bytes: message.bytes, sha256: message.sha256.clone() }
    }
}

impl From<&StoredObject> for proto::StoredObject {
    fn from(object: &StoredObject) -> Self {
        Self { key: object.key.clone(), bytes: object.bytes, sha256: object.sha256.clone() }
    }
}

/// SHA-256 in hexadecimal digits.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// The document.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SnapshotSet {
    /// See [`FORMAT`](super::FORMAT).
    pub format: u32,
    /// The snapshot's id.
    pub id: Uuid,
    /// Name of the table.
    pub dataset: String,
    /// URL of its source, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The last change that it has, if that source is a log of changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<i64>,
    /// The cluster that made it.
    pub cluster_id: String,
    /// The table's id there.
    pub table_id: u64,
    /// The version of the table.
    pub table_version: u64,
    /// The epoch that it was made under.
    pub epoch: u64,
    /// What wrote its data files.
    pub engine: String,
    /// Release that made it.
    pub release: String,
    /// The table's columns: an Arrow IPC message in hexadecimal digits.
    pub schema: String,
    /// SHA-256 of that message.
    pub schema_fingerprint: String,
    /// How rows are spread.
    pub partition_spec: PartitionSpec,
    /// Columns of the primary key.
    pub primary_key: Vec<String>,
    /// The table's parameters, those of snapshots aside.
    pub params: BTreeMap<String, String>,
    /// Rows of all partitions.
    pub rows: u64,
    /// Bytes of all data files.
    pub bytes: u64,
    /// The partitions that ever held rows.
    pub partitions: Vec<SetPartition>,
}

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetPartition {
    /// Its id in the cluster that made it.
    pub partition: PartitionId,
    /// Its key.
    pub key: PartitionKey,
    /// Its version.
    pub version: u64,
    /// Its manifest.
    pub manifest: StoredObject,
    /// Rows.
    pub rows: u64,
    /// Bytes of its data files.
    pub bytes: u64,
    /// Its data files.
    pub files: Vec<Uuid>,
}

/// A set as it is stored. Older mirrors skip the layout, whereas they would reject it in `partition_spec`.
#[derive(Serialize)]
struct SetWithLayout<'a> {
    #[serde(flatten)]
    set: &'a SnapshotSet,
    /// The expression of the table's automatic layout.
    #[serde(skip_serializing_if = "Option::is_none")]
    automatic_layout: Option<String>,
}

fn automatic_layout(bytes: &[u8]) -> Result<Option<String>> {
    #[derive(Deserialize)]
    struct Layout {
        automatic_layout: Option<String>,
    }
    let layout: Layout = serde_json::from_slice(bytes).map_err(|e| Error::corrupt(format!("it is no {WHAT}: {e}")))?;
    Ok(layout.automatic_layout)
}

impl SnapshotSet {
    /// Reads a set and checks that its parts fit its sums.
    ///
    /// # Errors
    /// `Unsupported` for a newer format; `Corrupt` with what is wrong.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        newer::check_format(WHAT, bytes)?;
        let set: Self = serde_json::from_slice(bytes).map_err(|e| Error::corrupt(format!("it is no {WHAT}: {e}")))?;
        let sum = |of: fn(&SetPartition) -> u64| set.partitions.iter().try_fold(0_u64, |sum, p| sum.checked_add(of(p)));
        if sum(|p| p.rows) != Some(set.rows) || sum(|p| p.bytes) != Some(set.bytes) {
            return Err(Error::corrupt("its partitions do not have the rows and bytes that it names"));
        }
        Ok(set)
    }

    /// As [`decode`](Self::decode), for a caller that removes what it does not name.
    ///
    /// # Errors
    /// Also `Unsupported` for a field of a newer release.
    pub fn decode_complete(bytes: &[u8]) -> Result<Self> {
        let decoded = Self::decode(bytes)?;
        let known = SetWithLayout { set: &decoded, automatic_layout: automatic_layout(bytes)? };
        newer::check_complete(WHAT, bytes, &known)?;
        Ok(decoded)
    }

    /// How the rows of the set that was decoded from `bytes` are partitioned. `None` for an automatic layout that it does not
    /// state, or that this release does not know.
    ///
    /// # Errors
    /// `Corrupt` if the bytes are no set.
    pub fn layout(&self, bytes: &[u8]) -> Result<Option<PartitionSpec>> {
        let mut spec = self.partition_spec.clone();
        if let Some(expression) = automatic_layout(bytes)? {
            spec.expressions.push(expression);
            if spec.auto_layout().is_none() {
                return Ok(None);
            }
        }
        let fits = self.partitions.iter().all(|partition| spec.allows(&partition.key));
        Ok(fits.then_some(spec))
    }

    /// As bytes, with the table's `layout` if that is automatic.
    ///
    /// # Errors
    /// Never with a set; the library's signature allows it.
    pub fn encode(&self, layout: &PartitionSpec) -> Result<Vec<u8>> {
        let automatic_layout = layout.auto_layout().and_then(|_| layout.expressions.first().cloned());
        serde_json::to_vec(&SetWithLayout { set: self, automatic_layout })
            .map_err(|e| Error::internal(format!("writing the set of a snapshot: {e}")))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::FORMAT, *};

    #[test]
    fn an_automatic_layout_is_stored_beside_the_declared_one() {
        let stored = include_str!("../../../../../integration/fixtures/snapshot_set_4/set.json").trim_end().as_bytes();
        let set = SnapshotSet::decode_complete(stored).unwrap();
        let layout = set.layout(stored).unwrap().unwrap();
        assert_eq!(layout.expressions, [r#"auto_bucket(16, "k")"#]);
        assert!(set.partition_spec.expressions.is_empty());
        assert_eq!(set.encode(&layout).unwrap(), stored);

        let older = set.encode(&set.partition_spec).unwrap();
        assert_eq!(set.layout(&older).unwrap(), None);
        let newer = String::from_utf8_lossy(stored).replace("auto_bucket", "auto_range");
        assert_eq!(set.layout(newer.as_bytes()).unwrap(), None);
    }

    #[test]
    fn a_set_whose_parts_do_not_fit_is_refused() {
        let partition = SetPartition {
            partition: PartitionId(1),
            key: PartitionKey(vec![Some("1".to_owned())]),
            version: 3,
            manifest: StoredObject::of("m".to_owned(), b"x"),
            rows: 5,
            bytes: 7,
            files: vec![Uuid::from_u128(3)],
        };
        let mut set = SnapshotSet {
            source: None,
            position: None,
            format: FORMAT,
            id: Uuid::from_u128(1),
            dataset: "t".to_owned(),
            cluster_id: "c".to_owned(),
            table_id: 1,
            table_version: 3,
            epoch: 1,
            engine: "cayenne".to_owned(),
            release: "0".to_owned(),
            schema: String::new(),
            schema_fingerprint: String::new(),
            partition_spec: PartitionSpec::new(vec!["k".to_owned()]),
            primary_key: vec![],
            params: BTreeMap::new(),
            rows: 5,
            bytes: 7,
            partitions: vec![partition],
        };
        assert_eq!(SnapshotSet::decode(&set.encode(&set.partition_spec).unwrap()).unwrap(), set);
        set.rows = 6;
        assert!(SnapshotSet::decode(&set.encode(&set.partition_spec).unwrap()).is_err());
        let object = StoredObject::of("k".to_owned(), b"abc");
        assert!(object.check(b"abc").is_ok() && object.check(b"abd").is_err() && object.check(b"ab").is_err());
    }
}
