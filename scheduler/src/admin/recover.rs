//! The operator's way out of a lost partition: what the newest sound snapshot has of it is loaded into a table of its own, and takes
//! its place by one entry of the log. Whatever fails before that gives nothing up.
use std::sync::Arc;

use ancho_common::{
    durability::DURABILITY,
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, TableId},
    snapshot::policy::OPTIONS,
};
use ancho_control::{
    raft::submit::propose,
    sessions::unserved,
    state::{ClusterState, Command, NewPartition, NewTable, Outcome, Partition, Table},
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::definition::new_table;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::read;
use crate::{
    context::QueryEngine, datasets::apply::loadable, snapshot::contents::Contents, statements::snapshot_sql::fitted,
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

/// Rows of a snapshot that are ready to take a partition's place.
#[derive(Debug, Clone, Copy)]
struct Substitute {
    table: TableId,
    snapshot: Uuid,
    rows: u64,
}

/// Gives up a partition that nobody can serve.
///
/// # Errors
/// `NotFound`; `Invalid` when the loss is not accepted; `Conflict` when the partition can be served; those of reading the snapshot.
pub(super) async fn recover(engine: &QueryEngine, body: &[u8]) -> Result<Value> {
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
        "snapshot_id": older.map(|older| older.snapshot), "restored_rows": older.map_or(0, |older| older.rows),
    }))
}

/// From the newest snapshot that is not damaged; `None` if there is no snapshot, or the partition came after the newest.
async fn substitute(
    engine: &QueryEngine,
    state: &ClusterState,
    table: &Table,
    lost: &Partition,
) -> Result<Option<Substitute>> {
    let mut damage = None;
    for snapshot in state.snapshots.published.get(&table.id).into_iter().flatten().rev() {
        let loaded = async {
            let all = engine.publisher().contents(state, table, snapshot.id).await?;
            let Some(part) = all.set.partitions.iter().find(|part| part.key == lost.key) else { return Ok(None) };
            load(engine, table, lost, &Contents { rows: Arc::new(all.rows.only(part.partition)), ..all })
                .await
                .map(Some)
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

async fn load(engine: &QueryEngine, table: &Table, lost: &Partition, contents: &Contents) -> Result<Substitute> {
    let since = table.alterations.iter().filter(|alteration| alteration.version > contents.set.table_version);
    let plan = &fitted(contents, table, &since.map(|alteration| &alteration.change).collect::<Vec<_>>())?;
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
    Ok(Substitute { table: id, snapshot: contents.set.id, rows: load.run(written).await? })
}
