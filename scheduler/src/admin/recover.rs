//! The operator's way out of a lost partition: its newest valid rows in the store are loaded into a table of their own, and take
//! its place by one entry of the log. Whatever fails before that gives nothing up.
use std::{collections::BTreeMap, sync::Arc};

use ancho_common::{
    durability::DURABILITY,
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, TableId},
    plan::snapshot_scan::{SnapshotPart, SnapshotSource},
    snapshot::{names, policy::OPTIONS},
};
use ancho_control::{
    raft::submit::propose,
    sessions::{stored::replayed, unserved},
    state::{ClusterState, Command, NewPartition, NewTable, Outcome, Partition, Table},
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
    statements::undo::restore::{changes_since, fitted},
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
}

/// Rows of a snapshot or a journal that are ready to take a partition's place.
#[derive(Debug, Clone, Copy)]
struct Substitute {
    table: TableId,
    snapshot: Option<Uuid>,
    rows: u64,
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
    let needless = wanted.empty || state.serving_owner(partition).is_some();
    let older = if needless { Ok(None) } else { Box::pin(substitute(engine, &state, table, partition)).await };
    let older =
        older.map_err(|e| e.context("nothing was given up, as its snapshot cannot be used (--empty does without)"))?;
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
    tracing::warn!(table = %table.name, partition = %id, rows = partition.rows, why, "rows were given up");

    Ok(json!({
        "table": table.name.to_string(), "key": partition.key.display(), "partition": id, "rows": partition.rows,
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
) -> Result<Option<Substitute>> {
    let mut damage = None;
    let mut versions: Vec<(u64, Option<Uuid>)> = Vec::new();
    versions.extend(state.backup(table.id).map(|backup| (backup.version, None)));
    versions
        .extend(state.snapshots.published.get(&table.id).into_iter().flatten().map(|s| (s.table_version, Some(s.id))));
    versions.sort_by_key(|(version, _)| *version);
    for (version, snapshot) in versions.into_iter().rev() {
        let loaded = async {
            let Some(id) = snapshot else {
                let Some(rows) = backed_up(state, table, lost) else { return Ok(None) };
                return Box::pin(load(engine, table, lost, rows, version, None)).await.map(Some);
            };
            let all = engine.publisher().contents(state, table, id).await?;
            let Some(part) = all.set.partitions.iter().find(|part| part.key == lost.key) else { return Ok(None) };
            load(engine, table, lost, all.rows.only(part.partition), version, snapshot).await.map(Some)
        };
        match loaded.await {
            Ok(None) => break,
            Err(error) if error.kind == ErrorKind::Corrupt => {
                damage.get_or_insert(error);
            }
            // It has left the list.
            Err(error) if error.kind == ErrorKind::NotFound && damage.is_some() => {}
            loaded => return loaded,
        }
    }
    damage.map_or(Ok(None), Err)
}

/// The rows that the asynchronous journal has of a partition.
fn backed_up(state: &ClusterState, table: &Table, lost: &Partition) -> Option<PublishedTable> {
    let backup = state.backup(table.id)?;
    let stored = backup.partition(&lost.key)?;
    let journal = stored.journal.as_ref()?;
    let replay = replayed(journal, &names::journal(&state.cluster_id, stored.id));
    let manifest = journal.checkpoint.manifest.clone();
    let source = SnapshotSource {
        table: table.name.to_string(),
        location: replay.location.clone(),
        folder: replay.folder.clone(),
        schema: Arc::clone(&backup.schema.0),
        parts: vec![SnapshotPart { partition: stored.id, version: stored.version, rows: stored.rows, manifest }],
    };
    Some(PublishedTable::of_journals(source, Arc::new(BTreeMap::from([(stored.id, replay)]))))
}

/// Loads the rows that a partition had at a version of its table.
async fn load(
    engine: &StatementContext,
    table: &Table,
    lost: &Partition,
    rows: PublishedTable,
    version: u64,
    snapshot: Option<Uuid>,
) -> Result<Substitute> {
    let (rows, changes) = (Arc::new(rows), changes_since(table, version));
    let planning = engine.attempt(&engine.node().state(), PlanOptions::default())?;
    let plan = &Box::pin(fitted(planning.session(), rows, table, &changes)).await?;
    let mut params = table.params.clone();
    params.retain(|name, _| !OPTIONS.contains(&name.as_str()));
    // Rows that predate a constraint are better than none.
    params.remove(ancho_control::state::CONSTRAINTS);
    params.insert(DURABILITY.to_owned(), table.durability().as_str().to_owned());
    let alike = new_table(
        table.name.recovered(),
        Arc::clone(&table.schema.0),
        table.partition_spec.expressions.clone(),
        table.primary_key.clone(),
        params,
    )?;
    let partitions = vec![NewPartition { key: lost.key.clone(), owners: Vec::new() }];
    let load = engine.begin_load(NewTable { partitions, or_replace: true, ..alike }).await?;
    let id = load.id();
    let written = engine.attempts(|state, attempt| async move {
        let table = loadable(&state, id)?;
        engine.writer().write(&attempt, &state, &table, plan.clone(), WriteKind::Fill, &Caller::default()).await
    });
    Ok(Substitute { table: id, snapshot, rows: load.run(written).await? })
}
