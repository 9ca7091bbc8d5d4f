//! What an executor is told to hold.
use std::collections::BTreeMap;

use ancho_core::{
    compute_group::PartitionSource,
    error::{Error, Result},
    ids::{ExecutorId, PartitionId, TableId},
    schema::to_ipc,
    spec::{CHANGES_MODE, SNAPSHOT_MODE},
    table_options::{INDEXES, STREAMING_COMPACTION, index_list},
};
use ancho_proto::v1;
use bytes::Bytes;

use super::stored::stored;
use crate::state::{ClusterState, CommitRecord, Move, MovePhase, Partition, Table};

/// How often the files of a table are looked at although nothing was written.
const COMPACTION_INTERVAL: &str = "cayenne_compaction_background_interval_ms";
/// How old a file may get before it is compacted.
const COMPACTION_AGE: &str = "cayenne_compaction_trigger_snapshot_age_ms";

/// All that an executor is to hold in this state. The messages of its session add up to it.
#[must_use]
pub fn assignments(state: &ClusterState, executor: &ExecutorId) -> v1::Assignments {
    let mut tables: BTreeMap<TableId, v1::AssignedTable> = BTreeMap::new();
    let partitions = duties(state, executor)
        .map(|(table, partition, duty)| {
            let shared = tables.entry(table.id).or_insert_with(|| assigned_table(state, table)).clone();
            v1::Assignment {
                table: shared.table,
                schema: shared.schema,
                params: shared.params,
                primary_key: shared.primary_key,
                schema_version: shared.schema_version,
                ..assigned_partition(state, executor, (table, partition), &duty, duty.commits(partition))
            }
        })
        .collect();
    v1::Assignments { state_index: state.revision, partitions }
}

/// Where a member of a compute group gets a partition.
///
/// # Errors
/// `StaleRoute` if it does not exist, `Unavailable` if no owner serves it.
pub fn partition_source(state: &ClusterState, id: PartitionId) -> Result<PartitionSource> {
    let gone = || Error::stale_route(format!("partition id {id} does not exist; read the routes again"));
    let (table, partition) = state.find_partition(id).ok_or_else(gone)?;
    let serving = partition.owners.iter().filter_map(|owner| state.serving(owner, partition));
    let owners: Vec<String> = serving.map(|owner| owner.url.clone()).collect();
    if owners.is_empty() {
        return Err(super::wait::unserved(state, table, partition));
    }
    let journal = stored(state, table, partition, false).filter(|stored| stored.journaled);
    let journal = journal.map(|journal| (journal.location, journal.folder));
    Ok(PartitionSource {
        table: table.id,
        params: params_json(table, &state.indexes_of(table)),
        epoch: partition.epoch,
        owners,
        journal,
    })
}

/// What is the same in the assignments of all partitions of a table.
pub(super) fn assigned_table(state: &ClusterState, table: &Table) -> v1::AssignedTable {
    // A partition keeps the name that it is created with, also after the swap.
    let owner = table.layout_owner().filter(|_| table.is_relayout_copy()).and_then(|id| state.tables.get(&id));
    let name = owner.map_or(&table.name, |owner| &owner.name);
    v1::AssignedTable {
        table_id: table.id.0,
        table: name.shown(),
        schema: Bytes::from(to_ipc(&table.schema.0)),
        params: params_json(table, &state.indexes_of(table)),
        primary_key: table.primary_key.clone(),
        schema_version: table.schema_version,
    }
}

/// Whether [`assigned_table`] differs, without building it.
pub(super) fn is_redefined((former, before): (&ClusterState, &Table), (state, after): (&ClusterState, &Table)) -> bool {
    (before.schema_version, before.params_version) != (after.schema_version, after.params_version)
        || Writes::of(before) != Writes::of(after)
        || before.dataset.is_some() != after.dataset.is_some()
        || before.name != after.name
        || before.primary_key != after.primary_key
        || before.params != after.params
        || before.schema != after.schema
        || state.view_indexes.differ(&former.view_indexes, after.id)
}

/// An assignment with these commits, and without what [`assigned_table`] has.
pub(super) fn assigned_partition(
    state: &ClusterState,
    executor: &ExecutorId,
    (table, partition): (&Table, &Partition),
    duty: &Duty,
    commits: &[CommitRecord],
) -> v1::Assignment {
    let (epoch, version) = duty.tenure(partition);
    v1::Assignment {
        partition_id: partition.id.0,
        table_id: table.id.0,
        partition: partition.key.display(),
        epoch,
        version,
        commits: commits.iter().map(|record| commit(table, record)).collect(),
        snapshot: stored(state, table, partition, replays(state, executor, partition)),
        duty: duty.to_proto().into(),
        source: duty.source(),
        primary_url: match duty {
            Duty::Hold { primary: Some(url), .. } => url.clone(),
            _ => String::new(),
        },
        replicated: partition.owners.len() > 1,
        ..v1::Assignment::default()
    }
}

/// Whether an executor may have to replay the journal of a partition.
pub(crate) fn replays(state: &ClusterState, executor: &ExecutorId, partition: &Partition) -> bool {
    partition.journal.is_some() && state.serving(executor, partition).is_none()
}

/// What an executor has to do with a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Duty {
    /// It owns it; the former owner, at this URL, still has it as it was under an epoch and at a version.
    /// It follows the primary at the other URL, unless it is that one itself.
    Hold { former: Option<(String, u64, u64)>, primary: Option<String> },
    /// It copies it from the owner at this URL, the sooner the better if commits wait for it. It is urgent if that owner stops.
    Copy { from: String, epoch: u64, closing: bool, urgent: bool },
    /// It was the owner under this epoch, up to this version.
    Leave { epoch: u64, version: u64 },
}

impl Duty {
    pub(super) fn of(state: &ClusterState, executor: &ExecutorId, partition: &Partition) -> Option<Self> {
        let moving: Option<&Move> = state.moves.get(&partition.id);
        let url = |id: &ExecutorId| state.executors.get(id).map(|e| e.url.clone());
        if partition.owners.contains(executor) {
            let former = moving
                .filter(|m| m.phase == MovePhase::Leaving && m.to == *executor)
                .and_then(|m| Some((url(&m.from)?, m.epoch.saturating_sub(1), m.version)));
            let primary = partition.owners.first().filter(|first| *first != executor).and_then(url);
            return Some(Self::Hold { former, primary });
        }
        if partition.eligible.contains(executor) && moving.is_none_or(|m| m.to != *executor) {
            return Some(Self::Leave { epoch: partition.epoch.saturating_sub(1), version: partition.version });
        }
        let moving = moving?;
        match moving.phase {
            MovePhase::Copying | MovePhase::Closing if moving.to == *executor => Some(Self::Copy {
                from: url(&moving.from)?,
                epoch: moving.epoch,
                closing: moving.phase == MovePhase::Closing,
                urgent: state.is_stopping(&moving.from),
            }),
            MovePhase::Leaving if moving.from == *executor => {
                Some(Self::Leave { epoch: moving.epoch.saturating_sub(1), version: moving.version })
            }
            _ => None,
        }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        matches!(self, Self::Leave { .. })
    }

    /// Epoch and version that the executor has to do with.
    fn tenure(&self, partition: &Partition) -> (u64, u64) {
        match self {
            Self::Leave { epoch, version } => (*epoch, *version),
            Self::Hold { .. } | Self::Copy { .. } => (partition.epoch, partition.version),
        }
    }

    /// The commits that the executor has to do with, oldest first.
    pub(super) fn commits<'a>(&self, partition: &'a Partition) -> &'a [CommitRecord] {
        let (_, version) = self.tenure(partition);
        &partition.commits[..partition.commits.partition_point(|record| record.version <= version)]
    }

    fn source(&self) -> Option<v1::CopySource> {
        match self {
            Self::Hold { former, .. } => {
                former.clone().map(|(url, epoch, version)| v1::CopySource { url, epoch, version })
            }
            Self::Copy { from, epoch, urgent, .. } => {
                Some(v1::CopySource { url: from.clone(), epoch: *epoch, version: u64::from(*urgent) })
            }
            Self::Leave { .. } => None,
        }
    }

    fn to_proto(&self) -> v1::Duty {
        match self {
            Self::Hold { .. } => v1::Duty::Hold,
            Self::Copy { .. } => v1::Duty::Copy,
            Self::Leave { .. } => v1::Duty::Leave,
        }
    }
}

/// All that an executor has to do, by table and partition.
pub(crate) fn duties<'a>(
    state: &'a ClusterState,
    executor: &'a ExecutorId,
) -> impl Iterator<Item = (&'a Table, &'a Partition, Duty)> {
    let mut found: BTreeMap<_, (&Table, &Partition)> = BTreeMap::new();
    for table in state.tables.values() {
        let former = table.partitions.with_eligible().filter(|partition| partition.eligible.contains(executor));
        for partition in table.partitions.owned_by(executor).chain(former) {
            found.insert((table.id, partition.id), (&**table, partition));
        }
    }
    let moving = state.moves.iter().filter(|(_, known)| known.from == *executor || known.to == *executor);
    for (table, partition) in moving.filter_map(|(id, _)| state.find_partition(*id)) {
        found.insert((table.id, partition.id), (&**table, partition));
    }
    found
        .into_values()
        .filter_map(move |(table, partition)| Some((table, partition, Duty::of(state, executor, partition)?)))
}

fn commit(table: &Table, commit: &CommitRecord) -> v1::Commit {
    let change = table.alteration(commit.write_id).map(|alteration| {
        // A change of columns has no part that JSON cannot hold.
        serde_json::to_string(&alteration.change).unwrap_or_default()
    });
    v1::Commit {
        version: commit.version,
        write_id: commit.write_id.to_string(),
        column_change: change.unwrap_or_default(),
    }
}

const DELETION_MODE: &str = "cayenne_deletion_mode";

/// How a table gets its rows, which decides the defaults of compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writes {
    Replace,
    Add,
    Stream,
}

impl Writes {
    fn of(table: &Table) -> Self {
        match table.dataset.as_ref().map(|dataset| dataset.refresh_mode.as_str()) {
            Some("full" | SNAPSHOT_MODE) => Self::Replace,
            Some(CHANGES_MODE) => Self::Stream,
            _ => Self::Add,
        }
    }
}

fn params_json(table: &Table, indexes: &[Vec<String>]) -> String {
    let mut params: serde_json::Map<String, serde_json::Value> =
        table.params.iter().map(|(name, value)| (name.clone(), value.clone().into())).collect();
    params.remove(crate::state::CONSTRAINTS);
    // It grows with the topic, and an executor would copy and parse it for each of its partitions.
    params.remove(crate::state::FIRST_POSITION);
    if indexes != table.declared_indexes() {
        params.insert(INDEXES.to_owned(), index_list(indexes).into());
    }
    let defaults: &[(&str, &str)] = match Writes::of(table) {
        // Nothing piles up between two loads. An age that is asked for needs the interval, though.
        Writes::Replace if !params.contains_key(COMPACTION_AGE) => &[(COMPACTION_INTERVAL, "0")],
        Writes::Stream => &STREAMING_COMPACTION,
        Writes::Replace | Writes::Add => &[],
    };
    for (name, value) in defaults {
        params.entry(*name).or_insert_with(|| (*value).into());
    }
    if table.deletes_by_key() && params.get(DELETION_MODE).is_none_or(|mode| mode == "auto") {
        params.insert(DELETION_MODE.to_owned(), "key".into());
    }
    serde_json::Value::Object(params).to_string()
}

#[cfg(test)]
mod tests {
    use ancho_core::{
        ids::{RequestId, WriteId},
        schema::from_ipc,
    };

    use super::*;
    use crate::state::{
        Command, Request, StagedPart,
        testing::{id, new_table, register, schema},
    };

    #[test]
    fn an_executor_is_told_of_its_own_partitions_and_of_what_became_of_writes() {
        let mut state = ClusterState::default();
        let mut apply = |command: Command| {
            let request = Request { id: RequestId::new(), now_ms: 0, command };
            state.apply(request).outcome.unwrap();
            state.clone()
        };
        for name in ["a", "b"] {
            apply(register(name, "1"));
        }
        let before = apply(Command::CreateTable(Box::new(new_table("t", 3, &["a", "b"]))));
        let table = *before.tables.keys().next().unwrap();
        let partition = before.tables[&table].partitions.values().nth(2).unwrap().id;
        let write_id = WriteId::new();
        let part = StagedPart {
            protection: Default::default(),
            partition,
            epoch: 1,
            executor: id("a"),
            incarnation: "1".into(),
            rows: 5,
            bytes: 50,
            columns: vec![],
            deleted: 0,
            base: None,
        };
        let parts = vec![part];
        let after = apply(Command::CommitWrite {
            table,
            write_id,
            overwrite: false,
            parts,
            refreshed: None,
            based_on: None,
            request: None,
            schema_version: 0,
        });

        assert_eq!(assignments(&before, &id("b")).partitions, assignments(&after, &id("b")).partitions);
        let told = assignments(&after, &id("a"));
        assert_eq!(told.state_index, after.revision);
        assert_eq!(told.partitions.iter().map(|p| p.partition.as_str()).collect::<Vec<_>>(), ["0", "2"]);
        let last = &told.partitions[1];
        assert_eq!((last.partition_id, last.epoch, last.version, last.table.as_str()), (partition.0, 1, 1, "t"));
        assert_eq!(
            last.commits,
            [v1::Commit { version: 1, write_id: write_id.to_string(), column_change: String::new() }]
        );
        assert_eq!(from_ipc(&last.schema).unwrap(), schema().0);
        assert_eq!(last.params, r#"{"cayenne_compression":"on"}"#);
        assert!(assignments(&after, &id("c")).partitions.is_empty());

        let mut keyed =
            Table { primary_key: vec!["k".into()], ..after.tables.values().next().unwrap().as_ref().clone() };
        let by_key = |table: &Table| params_json(table, &[]).contains(r#""cayenne_deletion_mode":"key""#);
        assert!(by_key(&keyed), "it is partitioned");
        keyed.partition_spec.expressions.clear();
        assert!(!by_key(&keyed), "the engine decides by its size");
        keyed.params.insert("in_memory".into(), "true".into());
        assert!(by_key(&keyed));
        keyed.params.insert(DELETION_MODE.into(), "position".into());
        assert!(!by_key(&keyed));

        keyed.params.insert(crate::state::FIRST_POSITION.into(), "{}".into());
        assert!(!params_json(&keyed, &[]).contains(crate::state::FIRST_POSITION));

        keyed.params.clear();
        for (mode, interval) in [("full", Some("0")), ("append", None), ("changes", Some("10000"))] {
            let dataset = serde_json::json!({"definition": "", "from": "", "refresh_mode": mode});
            keyed.dataset = Some(serde_json::from_value(dataset).unwrap());
            let params: serde_json::Value = serde_json::from_str(&params_json(&keyed, &[])).unwrap();
            assert_eq!(params[COMPACTION_INTERVAL].as_str(), interval, "{mode}");
            assert_eq!(by_key(&keyed), mode == "changes", "{mode}");
            for trigger in ["cayenne_compaction_trigger_files", "cayenne_compaction_trigger_protected_snapshots"] {
                assert_eq!(params[trigger].as_str(), (mode == "changes").then_some("4"), "{mode}");
            }
        }
    }
}
