//! `ancho snapshot` and its HTTP form: the snapshots of a table, a new one, which one readers are given, and the way back to one.
use std::sync::Arc;

use ancho_control::state::{ClusterState, PublishedSnapshot, Table, TableName, lookup::existing};
use ancho_core::{
    error::{Error, Result},
    snapshot::{Head, HeadEntry},
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::table_name;
use datafusion::common::TableReference;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    context::StatementContext,
    datasets::pinning,
    snapshot::{filed, past::snapshot_id},
    statements::undo::restore::{Source, restore},
};

/// What is asked for: the list, or one of the others.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    table: String,
    #[serde(default)]
    create: bool,
    /// The id of a snapshot.
    pin: Option<String>,
    #[serde(default)]
    unpin: bool,
    /// The id of a snapshot.
    restore: Option<String>,
    #[serde(default)]
    verify: bool,
    #[serde(default)]
    take_over: bool,
}

/// Lists the snapshots of a table, newest last, or does one of the other things with them.
///
/// # Errors
/// `NotFound` for a table or snapshot that does not exist; as the methods of [`Publisher`](crate::snapshot::Publisher).
pub async fn snapshots(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let wanted: Wanted = serde_json::from_slice(body)
        .map_err(|e| Error::invalid(format!("what to do with snapshots cannot be read: {e}")))?;
    let name = table_name(&TableReference::from(wanted.table.as_str()))?;
    let publisher = engine.publisher();
    let asked =
        [wanted.create, wanted.pin.is_some(), wanted.unpin, wanted.restore.is_some(), wanted.verify, wanted.take_over];
    if asked.iter().filter(|asked| **asked).count() > 1 {
        return Err(Error::invalid("of what can be done with snapshots one is possible at a time"));
    }
    let answer = match &wanted {
        Wanted { create: true, .. } => {
            let made = publisher.snapshot(&name).await?;
            json!({ "new": made.new, "snapshot": described(&made.snapshot) })
        }
        Wanted { pin: Some(id), .. } => chosen(&pinning::choose(engine, &name, Some(snapshot_id(id)?)).await?),
        Wanted { unpin: true, .. } => chosen(&pinning::choose(engine, &name, None).await?),
        Wanted { restore: Some(id), .. } => {
            let rows = restore(engine, &name, &Source::Snapshot(snapshot_id(id)?), None, &Caller::default()).await?;
            json!({ "snapshot_id": id, "rows": rows })
        }
        Wanted { verify: true, .. } => {
            let (id, damaged) = publisher.verify(&name).await?;
            json!({ "snapshot_id": id, "damaged": damaged })
        }
        Wanted { take_over: true, .. } => {
            // A pin that it inherits holds for its own queries from now on.
            let pinned = publisher.take_over(&name).await?.pinned;
            chosen(&pinning::choose(engine, &name, pinned).await?)
        }
        _ => return list(engine, &name).await,
    };
    let Value::Object(mut answer) = answer else { return Err(Error::internal("an answer that is no object")) };
    answer.insert("table".to_owned(), json!(name.to_string()));
    Ok(Value::Object(answer))
}

/// What the head lists; what the schedulers remember where the store does not answer.
async fn list(engine: &StatementContext, name: &TableName) -> Result<Value> {
    let state = engine.node().linearizable().await?;
    let access = engine.access(&state)?;
    let is_shown =
        |head: Option<&Head>, entry: &HeadEntry| filed::check_entry((&state, &access), name, head, entry).is_ok();
    if !state.has_relation(name) {
        let mut entries = entries_in(&filed::folders(&state, name)).await?;
        entries.retain(|entry| is_shown(None, entry));
        let dropped = state.dropped_as(name).pop().map(|dropped| &dropped.table);
        let dropped = dropped.filter(|table| state.check_former_table(&access, name, Some(table.id)).is_ok());
        let dropped = dropped.map(|table| table.version);
        if let Some(version) = dropped.or(entries.last().map(|entry| entry.table_version)) {
            let snapshots: Value = entries.iter().map(|entry| listed(&state, None, None, entry)).collect();
            return Ok(
                json!({ "table": name.to_string(), "version": version, "current": null, "snapshots": snapshots }),
            );
        }
    }
    let table = existing(&state, name)?;
    let known: Vec<&Arc<PublishedSnapshot>> = state.snapshots.published.get(&table.id).into_iter().flatten().collect();
    let mut answer = json!({ "table": name.to_string(), "version": table.version, "current": null });
    if let Some(served) =
        state.pinned_copy(&table).unwrap_or(&table).dataset.as_ref().and_then(|dataset| dataset.served.as_ref())
    {
        answer["served_snapshot_id"] = json!(served.id);
    }
    // Where nothing was published and no place is known there is nothing to be read.
    let head = match engine.publisher().listed(&state, &table).await {
        Err(error) if error.kind == ancho_core::error::ErrorKind::Invalid && known.is_empty() => Ok(None),
        head => head,
    };
    match head {
        Ok(head) => {
            let mut others = filed::folders(&state, name);
            // The first is the head's, and a mirror shows only that.
            let own = if table.is_published_elsewhere() { others.len() } else { usize::from(head.is_some()) };
            others.drain(..own.min(others.len()));
            let mut entries = entries_in(&others).await.unwrap_or_else(|error| {
                answer["store_error"] = json!(error.message);
                Vec::new()
            });
            if let Some(head) = &head {
                entries.retain(|entry| head.entry(entry.id).is_none());
                entries.extend_from_slice(&head.snapshots);
            }
            entries.retain(|entry| is_shown(head.as_ref(), entry));
            let is_listed = |id: &Uuid| entries.iter().any(|entry| entry.id == *id);
            answer["snapshots"] =
                entries.iter().map(|entry| listed(&state, Some(&*table), head.as_ref(), entry)).collect();
            if let Some(head) = &head {
                answer["current"] = json!(head.current.filter(is_listed));
                match engine.publisher().incomplete(&state, &table, head).await {
                    Ok(mut incomplete) => {
                        incomplete.retain(|id, _| is_listed(id));
                        answer["incomplete"] = json!(incomplete);
                    }
                    Err(error) => answer["store_error"] = json!(error.message),
                }
                if let Some(pinned) = head.pinned.filter(is_listed) {
                    answer["pinned_snapshot_id"] = json!(pinned);
                }
            }
        }
        Err(error) => {
            answer["snapshots"] = known.into_iter().map(|snapshot| described(snapshot)).collect();
            answer["store_error"] = json!(error.message);
        }
    }
    Ok(answer)
}

/// Oldest first.
async fn entries_in(folders: &[filed::Folder]) -> Result<Vec<HeadEntry>> {
    let mut entries = Vec::new();
    for folder in folders {
        entries.extend(folder.entries().await?);
    }
    entries.sort_by_key(|entry| (entry.published_ms, entry.id));
    entries.dedup_by_key(|entry| entry.id);
    Ok(entries)
}

fn listed(state: &ClusterState, table: Option<&Table>, head: Option<&Head>, entry: &HeadEntry) -> Value {
    let published = table.and_then(|table| state.snapshots.published.get(&table.id));
    let known = published.into_iter().flatten().find(|snapshot| snapshot.id == entry.id);
    let is = |chosen: Option<Uuid>| chosen == Some(entry.id);
    // Ids and versions of another cluster's tables say nothing of this one.
    let foreign = head.is_some_and(|head| head.cluster_id != state.cluster_id)
        && !table.is_some_and(Table::is_published_elsewhere);
    json!({
        "snapshot_id": entry.id, "version": entry.table_version, "rows": entry.rows, "bytes": entry.bytes,
        "uploaded_bytes": known.map(|known| known.uploaded_bytes), "epoch": entry.epoch,
        "published_ms": entry.published_ms,
        "location": known.map(|known| format!("{}/{}", known.location, known.folder)),
        "current": is(head.and_then(|head| head.current)), "pinned": is(head.and_then(|head| head.pinned)),
        // Of another table of this name.
        "former": foreign || table.is_none_or(|table| entry.table_id != table.id.0),
    })
}

/// What readers are given now.
fn chosen(head: &Head) -> Value {
    let current = head.current.and_then(|id| head.entry(id));
    json!({
        "current": head.current, "pinned_snapshot_id": head.pinned, "rows": current.map(|entry| entry.rows),
        "version": current.map(|entry| entry.table_version), "published_ms": current.map(|entry| entry.published_ms),
    })
}

fn described(snapshot: &PublishedSnapshot) -> Value {
    json!({
        "snapshot_id": snapshot.id.to_string(), "version": snapshot.table_version, "rows": snapshot.rows,
        "bytes": snapshot.bytes, "uploaded_bytes": snapshot.uploaded_bytes, "epoch": snapshot.epoch,
        "published_ms": snapshot.published_ms, "location": format!("{}/{}", snapshot.location, snapshot.folder),
    })
}
