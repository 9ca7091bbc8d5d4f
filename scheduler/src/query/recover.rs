//! The operator's way out of a lost partition: an empty one takes its place, and gets what the newest snapshot has of it.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    ids::{PartitionId, TableId},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    apply::loadable, assigner::propose, engine::QueryEngine, members::read, snapshot_sql::fitted, write::WriteKind,
};
use crate::{
    frontend::caller::Caller,
    sessions::unserved,
    snapshots::{contents::Contents, verify::damaged},
    state::{ClusterState, Command, Outcome, Table},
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

/// Gives up a partition that nobody can serve.
///
/// # Errors
/// `NotFound`; `Invalid` when the loss is not accepted; `Conflict` when the partition can be served; those of reading the snapshot,
/// which say whether the partition was given up by then.
pub(super) async fn recover(engine: &QueryEngine, body: &[u8]) -> Result<Value> {
    let wanted: Recover = read("recover", body)?;
    let id = PartitionId(wanted.partition);
    let state = engine.node().linearizable().await?;
    let (table, partition) = state.find_partition(id).ok_or_else(|| {
        Error::not_found(format!("partition {id} does not exist; SELECT * FROM system.partitions lists them"))
    })?;
    if !wanted.accept_loss {
        return Err(Error::invalid(format!(
            "partition {id} of table {} has {} rows that would be given up for good; say accept_loss if that is meant",
            table.name, partition.rows
        )));
    }
    let older = if wanted.empty { Ok(None) } else { older_rows(engine, &state, table, id).await };
    let older =
        older.map_err(|e| e.context("nothing was given up, as its snapshot cannot be used (--empty does without)"))?;
    let why = unserved(&state, table, partition).message;
    let command = Command::AcceptLoss { partition: id, epoch: partition.epoch, owners: Vec::new() };
    let Outcome::Partitions { partitions } = propose(engine.node(), command).await? else {
        return Err(Error::internal("the answer to a loss that was accepted is of another kind"));
    };
    tracing::warn!(table = %table.name, partition = %id, rows = partition.rows, why, "rows were given up");
    let restored = match &older {
        Some(contents) => Box::pin(refill(engine, table.id, contents)).await?,
        None => 0,
    };
    Ok(json!({
        "table": table.name.to_string(), "key": partition.key.display(), "partition": id, "rows": partition.rows,
        "new_partition": partitions.first().map(|p| p.partition),
        "snapshot_id": older.map(|contents| contents.set.id), "restored_rows": restored,
    }))
}

/// What the newest snapshot has of a partition, read once to see that it is sound and fits the table.
async fn older_rows(
    engine: &QueryEngine,
    state: &ClusterState,
    table: &Table,
    id: PartitionId,
) -> Result<Option<Contents>> {
    let Some((snapshot, part)) = state.snapshots.part_of(table, id) else { return Ok(None) };
    let all = engine.publisher().contents(state, table, snapshot.id).await?;
    if let Some(key) = damaged(&snapshot.location.open()?, &snapshot.folder, &part.manifest).await?.first() {
        return Err(Error::corrupt(format!("{key} is gone or changed")));
    }
    let contents = Contents { rows: Arc::new(all.rows.only(id)), ..all };
    fitted(&contents, table).map(|_| Some(contents))
}

async fn refill(engine: &QueryEngine, table: TableId, contents: &Contents) -> Result<u64> {
    let written = engine.write_attempts(|state, attempt| async move {
        let table = loadable(&state, table)?;
        engine
            .writer()
            .write(&attempt, &state, &table, fitted(contents, &table)?, WriteKind::Refill, &Caller::default())
            .await
    });
    written.await.map_err(|e| {
        e.context(&format!("the partition was given up, and lacks the rows of snapshot {}", contents.set.id))
    })
}
