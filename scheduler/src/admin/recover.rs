//! The operator's way out of a lost partition: its newest valid rows in the store are loaded into a table of their own, and take
//! its place by one entry of the log. Whatever fails before that gives nothing up.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::{
    raft::submit::propose,
    sessions::{stored::replayed, unserved},
    state::{ClusterState, Command, NewPartition, NewTable, Outcome, Partition, PublishedSnapshot, Table},
};
use ancho_core::{
    durability::DURABILITY,
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, TableId},
    partition::{PartitionKey, PartitionSpec},
    snapshot::{names, policy::OPTIONS},
    table_options::SPREAD,
};
use ancho_exec::plan::{
    changes::KeyRule,
    snapshot_scan::{SnapshotPart, SnapshotSource},
};
use ancho_frontend::caller::Caller;
use ancho_planner::{
    catalog::{definition::new_table, published::PublishedTable},
    options::PlanOptions,
};
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::read;
use crate::{
    context::StatementContext,
    datasets::apply::loadable,
    statements::undo::columns::{Drops, changes_since, fitted},
    write::WriteKind,
};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Recover {
    partition: u64,
    /// The rows are given up.
    #[serde(default)]
    accept_loss: bool,
    /// Nothing is taken from a snapshot.
    #[serde(default)]
    empty: bool,
    /// All partitions of its table go back, also those that are served.
    #[serde(default)]
    whole_table: bool,
}

/// What is read or replaced.
#[derive(Debug, Clone, Copy)]
enum Scope<'a> {
    Table,
    Partition(&'a Partition),
}

impl Scope<'_> {
    fn is_table(self) -> bool {
        matches!(self, Self::Table)
    }

    fn covers(self, key: &PartitionKey) -> bool {
        !matches!(self, Self::Partition(partition) if partition.key != *key)
    }
}

/// The ID and version of each partition in a source.
type Versions = BTreeMap<PartitionKey, (PartitionId, u64)>;

/// Rows of a snapshot or a journal that are ready to take a partition's place.
#[derive(Debug, Clone, Copy)]
struct Substitute {
    table: TableId,
    snapshot: Option<Uuid>,
    rows: u64,
}

/// Where the store has rows of a table.
#[derive(Debug, Clone, Copy)]
enum Source<'a> {
    Backup(&'a Table),
    Snapshot(Uuid),
    /// What a relayout uploaded beside this snapshot.
    Upload(&'a PublishedSnapshot),
}

/// A source that may replace a lost partition.
#[derive(Debug, Clone, Copy)]
struct Candidate<'a> {
    source: Source<'a>,
    /// Of the table.
    version: u64,
    /// The version of the partition, if it was stored as part of a relayout's copy.
    copied: Option<u64>,
}

/// Gives up a partition that nobody can serve.
///
/// # Errors
/// `NotFound`; `Invalid` when the loss is not accepted; `Conflict` when the partition can be served; those of reading the snapshot.
pub(super) async fn recover(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let wanted: Recover = read("recover", body)?;
    let id = PartitionId(wanted.partition);
    let state = engine.node().linearizable().await?;
    let (table, partition) = state.find_partition(id).ok_or_else(|| {
        Error::not_found(format!("partition {id} does not exist; SELECT * FROM system.partitions lists them"))
    })?;
    if let Some(waiting) = partition.owners.iter().find_map(|owner| state.waiting().get(owner)) {
        return Err(Error::conflict(format!(
            "partition {id} is not lost: executor {} has seen a cluster state that these schedulers do not have; run \
             `ancho cluster restore`",
            waiting.url
        )));
    }
    if !wanted.accept_loss {
        return Err(Error::invalid(format!(
            "partition {id} of table {} has {} rows that would be given up for good; say accept_loss if that is meant",
            table.name, partition.rows
        )));
    }
    let scope = if wanted.whole_table { Scope::Table } else { Scope::Partition(partition) };
    if scope.is_table() && (wanted.empty || !table.partition_spec.is_numbered()) {
        return Err(Error::invalid(
            "--whole-table needs an automatically partitioned table without a primary key, and excludes --empty",
        ));
    }
    // Left to the command, this would empty a partition whose owner fails in between.
    if partition.version > 0 {
        state.check_lost(table, partition)?;
    }
    let older = if wanted.empty || partition.version == 0 {
        Ok(None)
    } else {
        Box::pin(substitute(engine, &state, table, partition, scope)).await
    };
    let older =
        older.map_err(|e| e.context("nothing was discarded, as its snapshot cannot be used (--empty does without)"))?;
    let rows = if scope.is_table() { table.rows() } else { partition.rows };
    let why = unserved(&state, table, partition).message;
    let command = Command::AcceptLoss {
        partition: id,
        epoch: partition.epoch,
        owners: Vec::new(),
        substitute: older.map(|older| older.table),
    };
    let accepted = propose(engine.node(), command).await;
    // It is left over after a refusal, or of an attempt whose scheduler died.
    let name = table.name.recovered();
    if engine.node().state().table(&name).is_some() {
        propose(engine.node(), Command::DropTable { name, if_exists: true }).await?;
    }
    let Outcome::Partitions { partitions } = accepted? else {
        return Err(Error::internal("the answer to a loss that was accepted is of another kind"));
    };
    tracing::warn!(table = %table.name, partition = %id, rows, why, "rows were discarded");

    Ok(json!({
        "table": table.name.to_string(), "key": partition.key.display(), "partition": id, "rows": rows,
        "new_partition": partitions.first().map(|p| p.partition),
        "snapshot_id": older.and_then(|older| older.snapshot), "restored_rows": older.map_or(0, |older| older.rows),
    }))
}

/// From the newest snapshot or backup that is not corrupt; `None` if there is none, or the partition came after the newest.
async fn substitute(
    engine: &StatementContext,
    state: &ClusterState,
    table: &Table,
    lost: &Partition,
    scope: Scope<'_>,
) -> Result<Option<Substitute>> {
    let replaces_served =
        scope.is_table() && table.partitions.values().any(|p| p.rows > 0 && state.serving_owner(p).is_some());
    let mut damage = None;
    for candidate in candidates(state, table, lost).into_iter().rev() {
        let Candidate { source, version, copied } = candidate;
        // Its keys then mean other rows, so all are loaded, and the new partition is found among them.
        let has_former_layout = version < state.layout_since(table.id);
        let read = if has_former_layout { Scope::Table } else { scope };
        let is_newest = damage.is_none();
        let loaded = async {
            let (rows, stored, snapshot) = open(engine, state, table, source, read).await?;
            let Some(rows) = rows else { return Ok(None) };
            if table.partition_spec.is_numbered()
                && !scope.is_table()
                && (has_former_layout || may_duplicate_rows(state, table, lost, &stored, is_newest))
            {
                return Err(Error::unsupported(format!(
                    "table {} has no primary key, and rows may have moved between its partitions since it was stored, \
                     so they could appear twice; --whole-table takes all partitions back from version {} to {version}",
                    table.name, table.version
                )));
            }
            Box::pin(load(engine, table, scope, rows, version, snapshot)).await.map(Some)
        };
        match loaded.await {
            Ok(None) => break,
            // Surviving rows must not go back further than the operator was told.
            Err(error) if replaces_served => return Err(error),
            Err(error)
                if error.kind == ErrorKind::Corrupt || (error.kind == ErrorKind::NotFound && copied.is_some()) =>
            {
                damage.get_or_insert(error);
            }
            // It has left the list.
            Err(error) if error.kind == ErrorKind::NotFound && damage.is_some() => {}
            loaded => return loaded,
        }
    }
    let nothing =
        scope.is_table().then(|| Error::not_found(format!("no snapshot or journal has rows of table {}", table.name)));
    damage.or(nothing).map_or(Ok(None), Err)
}

/// The rows of a source, or of only one partition; its versions; and its ID if it is a snapshot.
async fn open(
    engine: &StatementContext,
    state: &ClusterState,
    table: &Table,
    source: Source<'_>,
    scope: Scope<'_>,
) -> Result<(Option<Arc<PublishedTable>>, Versions, Option<Uuid>)> {
    match source {
        Source::Backup(backup) => {
            let stored = backup.partitions.values().map(|p| (p.key.clone(), (p.id, p.version))).collect();
            Ok((backed_up(state, table, backup, scope).map(Arc::new), stored, None))
        }
        Source::Upload(beside) => {
            let rows = uploaded(table, scope, beside, state.layout_since(table.id)).await?;
            let stored = |p: &Partition| Some((p.key.clone(), (p.id, beside.partitions.get(&p.id)?.version)));
            Ok((Some(Arc::new(rows)), table.partitions.values().filter_map(stored).collect(), None))
        }
        Source::Snapshot(id) => {
            let all = engine.publisher().contents(state, table, id).await?;
            let stored: Versions =
                all.set.partitions.iter().map(|p| (p.key.clone(), (p.partition, p.version))).collect();
            let rows = match scope {
                Scope::Partition(lost) => {
                    stored.get(&lost.key).map(|(partition, _)| Arc::new(all.rows.only(*partition)))
                }
                Scope::Table => Some(all.rows),
            };
            Ok((rows, stored, Some(id)))
        }
    }
}

/// Oldest first.
fn candidates<'a>(state: &'a ClusterState, table: &Table, lost: &Partition) -> Vec<Candidate<'a>> {
    let (swap, mut all) = (state.layout_since(table.id), Vec::new());
    if let Some(backup) = state.backup(table.id) {
        all.push(Candidate { source: Source::Backup(backup), version: backup.version, copied: None });
    }
    for snapshot in state.snapshots.published.get(&table.id).into_iter().flatten() {
        let version = snapshot.table_version;
        all.push(Candidate { source: Source::Snapshot(snapshot.id), version, copied: None });
        if let Some(part) = snapshot.partitions.get(&lost.id).filter(|_| version < swap) {
            all.push(Candidate { source: Source::Upload(snapshot), version: swap, copied: Some(part.version) });
        }
    }
    if let Some(backup) = state.backup_of_copy(table.id)
        && let Some(part) = backup.partitions.get(&lost.id)
    {
        all.push(Candidate { source: Source::Backup(backup), version: swap, copied: Some(part.version) });
    }
    all.sort_by_key(|candidate| (candidate.version, candidate.copied.unwrap_or(u64::MAX)));
    all
}

/// Asks for all lost partitions, so that the refusal comes before any of them is discarded.
fn may_duplicate_rows(
    state: &ClusterState,
    table: &Table,
    lost: &Partition,
    stored: &Versions,
    is_newest: bool,
) -> bool {
    let is_lost = |p: &&Partition| {
        p.id == lost.id
            || (stored.get(&p.key).is_some_and(|(id, _)| *id == p.id)
                && state.serving_owner(p).is_none()
                && !state.is_restorable(table, p))
    };
    table.partitions.values().filter(is_lost).any(|p| state.may_duplicate_rows(table, p, stored, is_newest))
}

/// The rows that were uploaded for a swap, or those of only one partition. No set describes them.
async fn uploaded(table: &Table, scope: Scope<'_>, beside: &PublishedSnapshot, swap: u64) -> Result<PublishedTable> {
    #[derive(Deserialize)]
    struct Manifest {
        rows: u64,
    }
    if scope.is_table() && beside.damaged && beside.partitions.len() < table.partitions.len() {
        return Err(Error::not_found("some partitions that were uploaded for the repartitioning are no longer known"));
    }
    let (store, mut parts) = (beside.location.open()?, Vec::new());
    for (id, part) in &beside.partitions {
        if matches!(scope, Scope::Partition(lost) if lost.id != *id) {
            continue;
        }
        let manifest = part.manifest.clone();
        let json = store.read_checked(&manifest).await?;
        let Manifest { rows } =
            serde_json::from_slice::<Manifest>(&json).map_err(|e| Error::corrupt(format!("{}: {e}", manifest.key)))?;
        parts.push(SnapshotPart { partition: *id, version: part.version, rows, manifest });
    }
    let altered = table.alterations.iter().find(|alteration| alteration.version > swap);
    Ok(PublishedTable::new(SnapshotSource {
        table: table.name.to_string(),
        location: serde_json::to_string(&beside.location).map_err(|e| Error::internal(e.to_string()))?,
        folder: beside.folder.clone(),
        schema: Arc::clone(&altered.map_or(&table.schema, |alteration| &alteration.before).0),
        parts,
    }))
}

/// The rows that the asynchronous journals have of a table, or of only one partition.
fn backed_up(state: &ClusterState, table: &Table, backup: &Table, scope: Scope<'_>) -> Option<PublishedTable> {
    let (mut parts, mut replays) = (Vec::new(), BTreeMap::new());
    for stored in backup.partitions.values().filter(|stored| scope.covers(&stored.key)) {
        let Some(journal) = &stored.journal else { continue };
        replays.insert(stored.id, replayed(journal, &names::journal(&state.cluster_id, stored.id)));
        let manifest = journal.checkpoint.manifest.clone();
        parts.push(SnapshotPart { partition: stored.id, version: stored.version, rows: stored.rows, manifest });
    }
    let first = replays.values().next()?;
    let source = SnapshotSource {
        table: table.name.to_string(),
        location: first.location.clone(),
        folder: first.folder.clone(),
        schema: Arc::clone(&backup.schema.0),
        parts,
    };
    Some(PublishedTable::of_journals(source, Arc::new(replays)))
}

/// Loads the rows that a table had at a version, for all its partitions or only one.
async fn load(
    engine: &StatementContext,
    table: &Table,
    scope: Scope<'_>,
    rows: Arc<PublishedTable>,
    version: u64,
    snapshot: Option<Uuid>,
) -> Result<Substitute> {
    let changes = changes_since(table, version);
    let planning = engine.attempt(&engine.node().state(), PlanOptions::default())?;
    let plan = &Box::pin(fitted(planning.session(), rows, table, &changes, Drops::Discard)).await?;
    let mut params = table.params.clone();
    params.retain(|name, _| !OPTIONS.contains(&name.as_str()));
    // Rows that predate a constraint are better than none.
    params.remove(ancho_control::state::CONSTRAINTS);
    params.insert(DURABILITY.to_owned(), table.durability().as_str().to_owned());
    params.insert(SPREAD.to_owned(), "off".to_owned());
    let alike =
        new_table(table.name.recovered(), Arc::clone(&table.schema.0), Vec::new(), table.primary_key.clone(), params)?;
    let is_wanted = |partition: &&Partition| scope.covers(&partition.key);
    let new = |old: &Partition| NewPartition { key: old.key.clone(), owners: Vec::new() };
    let partitions = table.partitions.values().filter(is_wanted).map(new).collect();
    let partition_spec = match scope {
        Scope::Table => table.partition_spec.clone(),
        Scope::Partition(lost) => substitute_spec(table, lost),
    };
    let load = engine.begin_load(NewTable { partition_spec, partitions, or_replace: true, ..alike }).await?;
    let id = load.id();
    let written = engine.attempts(|state, attempt| async move {
        let table = loadable(&state, id)?;
        let writer = engine.writer().with_key_rule(KeyRule::LastArrival);
        writer.write(&attempt, &state, &table, plan.clone(), WriteKind::Fill, &Caller::default()).await
    });
    load.run(written).await?;
    let state = engine.node().linearizable().await?;
    let rows = loadable(&state, id)?.partitions.values().filter(is_wanted).map(|partition| partition.rows).sum();
    Ok(Substitute { table: id, snapshot, rows })
}

/// A partitioning that gives the rows of a lost partition its key.
fn substitute_spec(table: &Table, lost: &Partition) -> PartitionSpec {
    if !table.partition_spec.is_numbered() {
        return table.partition_spec.clone();
    }
    if lost.key.0.is_empty() {
        return PartitionSpec::default();
    }
    // A partition expression has to read a column.
    let (column, number) = (table.schema.0.field(0).name().replace('"', "\"\""), &lost.key);
    PartitionSpec::new(vec![format!("CASE WHEN \"{column}\" IS NULL THEN {number} ELSE {number} END")])
}
