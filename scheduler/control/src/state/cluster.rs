//! What the schedulers agree on: tables, partitions, executors, and what was committed.
use std::{collections::BTreeMap, fmt, sync::Arc};

use ancho_core::{
    durability::Durability,
    ids::{ExecutorId, PartitionId, TableId, WriteId},
    partition::{PartitionKey, PartitionSpec},
    release::ClusterVersion,
    snapshot::Served,
    spec::{CHANGES_MODE, SNAPSHOT_MODE},
    sql_text::quoted_identifier,
    table_options::{IN_MEMORY, TableOptions},
};
use arrow::datatypes::SchemaRef;
use serde::{Deserialize, Serialize};

use super::{
    alter::Alteration, answered::Answered, journal::Journal, moves::Move, partitions::Partitions,
    shared_map::SharedMap, snapshots::Snapshots, statistics::empty_columns, written::Written,
};

/// The whole replicated state. A clone shares the tables, executors and remembered requests.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterState {
    /// Identity of the cluster, set by the first command.
    pub cluster_id: String,
    /// Number of commands applied. Not the log index: blank and membership entries do not count.
    pub revision: u64,
    #[serde(default, skip_serializing_if = "super::version::is_v1")]
    pub(crate) cluster_version: ClusterVersion,
    pub(crate) next_table: u64,
    pub(crate) next_partition: u64,
    /// Tables by id.
    pub tables: BTreeMap<TableId, Arc<Table>>,
    /// Every executor that ever registered and was not removed.
    pub executors: SharedMap<ExecutorId, Executor>,
    /// Partitions on their way to another executor. A partition has one move at most.
    #[serde(default)]
    pub moves: BTreeMap<PartitionId, Move>,
    /// Answers of the latest requests, so that a repeated request is answered and not applied again.
    pub(crate) answered: Answered,
    /// What became of the latest writes.
    #[serde(default)]
    pub written: Written,
    /// Snapshots in object stores.
    #[serde(default)]
    pub snapshots: Snapshots,
    /// Datasets that wait for what they mirror, by name.
    #[serde(default)]
    pub awaited: BTreeMap<String, Awaited>,
    /// Why the latest load of a dataset failed, by its name.
    #[serde(default)]
    pub troubles: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "super::recovery::Recovery::is_empty")]
    pub(crate) recovery: super::recovery::Recovery,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) positions: BTreeMap<TableId, String>,
    #[serde(default, skip_serializing_if = "super::generation::Counters::is_empty")]
    pub(crate) sequence_counters: super::generation::Counters,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) subscriptions: BTreeMap<String, super::positions::Subscription>,
    #[serde(default, skip_serializing_if = "super::refreshes::Refreshes::is_empty")]
    pub(crate) refreshes: super::refreshes::Refreshes,
    #[serde(default, skip_serializing_if = "super::schemas::Objects::is_empty")]
    pub(crate) objects: Arc<super::schemas::Objects>,
    #[serde(default, skip_serializing_if = "super::users::Accounts::is_empty")]
    pub(crate) accounts: super::users::Accounts,
    #[serde(default, skip_serializing_if = "super::users::Tokens::is_empty")]
    pub(crate) tokens: super::users::Tokens,
    #[serde(default, skip_serializing_if = "super::grants::Grants::is_empty")]
    pub(crate) grants: super::grants::Grants,
    #[serde(default, skip_serializing_if = "super::policies::Policies::is_empty")]
    pub(crate) policies: Arc<super::policies::Policies>,
    #[serde(default, skip_serializing_if = "super::commit_log::CommitLog::is_empty")]
    pub(crate) commit_log: super::commit_log::CommitLog,
    #[serde(default, skip_serializing_if = "super::undo::Undo::is_empty")]
    pub(crate) undo: super::undo::Undo,
    #[serde(default, skip_serializing_if = "super::backups::Backups::is_empty")]
    pub(crate) backups: super::backups::Backups,
    /// The bytes that placement may still give to each executor that is short of disk space.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) rooms: BTreeMap<ExecutorId, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) executor_names: BTreeMap<ExecutorId, String>,
    #[serde(default, skip_serializing_if = "super::departures::Departures::is_empty")]
    pub(crate) departures: Arc<super::departures::Departures>,
    /// The scheduler of each change stream, by the name of its dataset, which outlasts a new copy.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) stream_schedulers: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "super::streams::StreamReports::is_empty")]
    pub(crate) stream_reports: Arc<super::streams::StreamReports>,
    /// Tables whose other writers are asked to wait.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) reservations: BTreeMap<TableId, super::reads::Reservation>,
    #[serde(default, skip_serializing_if = "super::locks::Locks::is_empty")]
    pub(crate) locks: Arc<super::locks::Locks>,
    #[serde(default, skip_serializing_if = "super::aborted::AbortedWrites::is_empty")]
    pub(crate) aborted: Arc<super::aborted::AbortedWrites>,
    /// The latest relayout of each table.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub(crate) relayouts: SharedMap<TableId, super::relayout::Relayout>,
    /// Of numbered partitions. The stored catalog leaves them out.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub(crate) last_changes: SharedMap<PartitionId, super::numbered::LastChanges>,
    /// The cold tier's options of dropped tables, until their objects are deleted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) dropped_cold_tiers: BTreeMap<TableId, BTreeMap<String, String>>,
    #[serde(default, skip_serializing_if = "super::view_indexes::ViewIndexes::is_empty")]
    pub(crate) view_indexes: super::view_indexes::ViewIndexes,
    /// Only in the states that a transaction sees.
    #[serde(skip)]
    pub(crate) drafts: BTreeMap<TableId, Arc<super::drafts::Draft>>,
}

/// A table's full name. Names are compared as written; SQL folds unquoted ones to lower case before they get here.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TableName {
    /// Schema, `public` by default.
    pub schema: String,
    /// Name in the schema.
    pub table: String,
}

impl TableName {
    /// A table of the schema `public`.
    pub fn public(table: impl Into<String>) -> Self {
        Self { schema: "public".into(), table: table.into() }
    }

    /// As SQL, with its schema.
    #[must_use]
    pub fn quoted(&self) -> String {
        format!("{}.{}", quoted_identifier(&self.schema), quoted_identifier(&self.table))
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.schema == "public" { write!(f, "{}", self.table) } else { write!(f, "{}.{}", self.schema, self.table) }
    }
}

/// An Arrow schema that serialises as an IPC message: the one stable form Arrow has.
#[derive(Debug, Clone, PartialEq)]
pub struct Schema(pub SchemaRef);

impl Serialize for Schema {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = ancho_core::schema::to_ipc(&self.0);
        serializer.serialize_str(&ancho_core::schema::to_hex(&bytes))
    }
}

impl<'de> Deserialize<'de> for Schema {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        ancho_core::schema::from_hex(&text)
            .and_then(|bytes| ancho_core::schema::from_ipc(&bytes))
            .map(Self)
            .map_err(serde::de::Error::custom)
    }
}

/// A named dataset with a schema, a partition spec and a policy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Table {
    /// Never reused.
    pub id: TableId,
    /// Full name; unique among the tables that are listed.
    pub name: TableName,
    /// Columns.
    pub schema: Schema,
    /// How rows are spread.
    pub partition_spec: PartitionSpec,
    /// Columns of the declared primary key; empty without one.
    pub primary_key: Vec<String>,
    /// Engine parameters (`cayenne_*` and others), as given.
    pub params: BTreeMap<String, String>,
    /// Where the rows come from, if the table mirrors a source.
    pub dataset: Option<Dataset>,
    /// Its first rows are still on their way: until they are committed it cannot be read, since it would look empty.
    #[serde(default)]
    pub load: Option<Load>,
    /// Grows with every commit to the table.
    pub version: u64,
    /// Grows with every change of its columns or layout, and when conflict detection ends: writes of before cannot be committed.
    #[serde(default)]
    pub schema_version: u64,
    /// Grows with every change of its parameters that is not one of its columns.
    #[serde(default)]
    pub params_version: u64,
    /// The latest changes of its columns, oldest first.
    #[serde(default)]
    pub alterations: Vec<Alteration>,
    /// Partitions by id.
    pub partitions: Partitions,
    /// Statistics over all partitions, one per column of the schema.
    pub columns: Vec<ColumnSummary>,
}

impl Table {
    /// It mirrors what another cluster publishes, so nothing else is written to it.
    pub fn is_published_elsewhere(&self) -> bool {
        self.dataset.as_ref().is_some_and(|dataset| dataset.refresh_mode == SNAPSHOT_MODE)
    }

    /// It is a dataset with `mode: memory`.
    pub fn is_in_memory(&self) -> bool {
        self.params.contains_key(IN_MEMORY)
    }

    /// What a plain insert or a load does with a primary key that exists: whether it replaces the row, or fails. `None`
    /// if no key is enforced.
    pub fn replaces_rows(&self, version: ClusterVersion) -> Option<bool> {
        let options = (!self.primary_key.is_empty()).then(|| TableOptions::parse(&self.params))?;
        let replaces = options.replaces_rows || self.dataset.is_some() || version < ClusterVersion::V5;
        options.detects_conflicts.then_some(replaces)
    }

    /// Deletion mode `auto` means `key` however small a partition is. The engine, which sees one partition, cannot know.
    pub fn deletes_by_key(&self) -> bool {
        !self.primary_key.is_empty()
            && (!self.partition_spec.expressions.is_empty()
                || self.is_in_memory()
                || self.durability() == Durability::ObjectStore
                || self.dataset.as_ref().is_some_and(|dataset| dataset.refresh_mode == CHANGES_MODE))
    }

    /// It waits, unseen, to take the place of another table, was dropped, or holds another layout of one.
    pub fn is_hidden(&self) -> bool {
        self.load.as_ref().is_some_and(|load| load.replaces.is_some())
            || self.is_dropped()
            || super::definitions::is_pending_schema(&self.name.schema)
            || self.layout_owner().is_some()
    }

    /// Rows of all partitions at their committed versions.
    pub fn rows(&self) -> u64 {
        self.partitions.rows()
    }

    /// Stored bytes of all partitions at their committed versions (one copy).
    pub fn bytes(&self) -> u64 {
        self.partitions.bytes()
    }

    /// The partition with this key.
    pub fn partition(&self, key: &PartitionKey) -> Option<&Partition> {
        self.partitions.with_key(key)
    }
}

/// The load that brings a table its first rows; it ends with their commit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Grows while somebody carries the load out. One that stands still for long was broken off.
    pub renewals: u64,
    /// The table whose place it takes, under the same name. Until then it is not found by its name.
    pub replaces: Option<TableId>,
}

/// The source of a table that mirrors one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Dataset {
    /// The definition as applied, canonical JSON: compared to tell whether anything changed.
    pub definition: String,
    /// URL of the source.
    pub from: String,
    /// `full`, `append`, `changes`, or `snapshot` for one that mirrors what another cluster publishes.
    pub refresh_mode: String,
    /// When the last refresh was committed, milliseconds since the epoch.
    pub refreshed_at_ms: Option<u64>,
    /// The version of the table that this refresh made: a later one has what the source has not.
    #[serde(default)]
    pub loaded_version: u64,
    /// The snapshot whose rows the table has, of one that mirrors such or began with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served: Option<Served>,
    /// The last change that the table has, of one whose source is a log of changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<i64>,
}

/// A dataset whose table is made when something is published that it can mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Awaited {
    /// Its definition, canonical JSON.
    pub definition: String,
    /// URL of the place where that is awaited.
    pub from: String,
}

/// The unit of placement and recovery.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Partition {
    /// Never reused.
    pub id: PartitionId,
    /// Values of the table's partition expressions.
    pub key: PartitionKey,
    /// Grows with every change of owners.
    pub epoch: u64,
    /// Its in-sync replicas: the primary, which takes writes, then its followers.
    pub owners: Vec<ExecutorId>,
    /// Former owners that were down and have missed no write since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub eligible: Vec<ExecutorId>,
    /// Owners that came when it had rows, with its version then: they have no older one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub joined_at: BTreeMap<ExecutorId, u64>,
    /// What the object store has of it, if that is everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<Arc<Journal>>,
    /// Grows with every commit; 0 is empty.
    pub version: u64,
    /// Rows at `version`.
    pub rows: u64,
    /// Stored bytes at `version`.
    pub bytes: u64,
    /// What became of the latest writes, oldest first. An owner that crashed between commit and publish
    /// learns from it which staged write is which version.
    pub commits: Vec<CommitRecord>,
    /// Statistics at `version`, one per column.
    pub columns: Vec<ColumnSummary>,
}

impl Partition {
    /// A partition that never held rows, in its first epoch.
    pub(super) fn empty(id: PartitionId, key: PartitionKey, owners: Vec<ExecutorId>, schema: &Schema) -> Self {
        Self {
            id,
            key,
            epoch: 1,
            owners,
            eligible: Vec::new(),
            joined_at: BTreeMap::new(),
            journal: None,
            version: 0,
            rows: 0,
            bytes: 0,
            commits: Vec::new(),
            columns: empty_columns(&schema.0),
        }
    }
}

/// A write that was committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitRecord {
    /// Version it made.
    pub version: u64,
    /// The staged write that became that version.
    pub write_id: WriteId,
    /// The version of the table that it made; 0 where an earlier release did not note it.
    #[serde(default)]
    pub table_version: u64,
    /// When, in milliseconds since the epoch; 0 where an earlier release did not note it.
    #[serde(default)]
    pub at_ms: u64,
}

/// Statistics of one column. Bounds are text in the partition key's canonical form; every value lies between them, and
/// they are values of the column unless rows were deleted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnSummary {
    /// Number of NULLs, if known.
    pub nulls: Option<u64>,
    /// Smallest value.
    pub min: Option<String>,
    /// Largest value.
    pub max: Option<String>,
}

/// A process that holds partitions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Executor {
    /// Stable over restarts.
    pub id: ExecutorId,
    /// New for each start of the process.
    pub incarnation: String,
    /// Where it is reached.
    pub url: String,
    #[serde(rename = "version")]
    pub release: ancho_core::release::ExecutorRelease,
    /// Plans are exchanged only between processes with the same one.
    pub plan_key: String,
    /// Streams per task that it wants (its cores).
    pub streams: u32,
    /// What it fails together with; empty if it does not say.
    #[serde(default)]
    pub zone: String,
    /// Whether its session is held.
    pub liveness: Liveness,
    /// What it can serve: partition and epoch.
    pub loaded: BTreeMap<PartitionId, u64>,
    /// What it owns and says it cannot serve, and why.
    #[serde(default)]
    pub hindered: BTreeMap<PartitionId, String>,
    /// It is to be emptied, and takes nothing new.
    #[serde(default)]
    pub draining: bool,
    /// It is down because it was stopped in order, and so is likely to be back soon.
    #[serde(default)]
    pub stopped: bool,
}

impl Executor {
    /// The compute group that it is a member of. A member owns nothing.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.release.group.as_deref()
    }

    /// Whether partitions may be given to it.
    #[must_use]
    pub fn may_take(&self) -> bool {
        self.liveness == Liveness::Up && !self.draining && self.group().is_none()
    }
}

/// Whether an executor's session is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Liveness {
    /// It holds a session.
    Up,
    /// Its session lapsed or was ended.
    Down,
}

impl ClusterState {
    /// The table of this name.
    pub fn table(&self, name: &TableName) -> Option<&Arc<Table>> {
        self.listed().find(|t| t.name == *name)
    }

    /// The tables that have their names: all but those that wait to replace another one.
    pub fn listed(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.values().filter(|t| !t.is_hidden())
    }

    /// The owner that can serve a partition now, primary first: it is up and has loaded the current epoch.
    pub fn serving_owner(&self, partition: &Partition) -> Option<&Executor> {
        partition.owners.iter().find_map(|id| self.serving(id, partition))
    }

    /// Executors with a session.
    pub fn live_executors(&self) -> impl Iterator<Item = &Executor> {
        self.executors.values().filter(|e| e.liveness == Liveness::Up)
    }

    /// Those of them that are in no compute group.
    pub fn live_owners(&self) -> impl Iterator<Item = &Executor> {
        self.live_executors().filter(|e| e.group().is_none())
    }
}
