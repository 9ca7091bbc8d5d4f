//! The status of datasets, and requests about their refreshes.
use ancho_control::state::{TableName, lookup::awaited};
use ancho_core::error::Result;
use ancho_planner::catalog::guard::shown_cause;
use serde::Deserialize;
use serde_json::{Value, json};

use super::read;
use crate::{
    context::StatementContext,
    datasets::{
        refresher::{requests, status},
        standing,
    },
};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Refresh {
    table: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SetRefreshSql {
    table: String,
    refresh_sql: String,
}

/// Every table, and every dataset that is none yet: whether it is `ready` for queries, how fresh it is, and what is wrong.
pub(super) async fn list(engine: &StatementContext) -> Result<Value> {
    let state = engine.node().linearizable().await?;
    let access = engine.access(&state)?;
    let state = engine.visible(state)?;
    let waiting = state.awaited.keys().map(|name| TableName::of_dataset(name)).filter_map(|name| {
        let dataset = state.awaited(&name)?;
        let why = state.troubles.get(&name.to_string()).cloned().unwrap_or_else(|| awaited(&name, dataset).message);
        let mut entry = json!({
            "name": name.to_string(), "from": dataset.from, "ready": false, "status": "Error",
            "error_message": format!("Not served: {}", shown_cause((&state, &access), &name, &why)),
        });
        if status::has_empty_topic(&state, &name.to_string()) {
            entry["status"] = "Initializing".into();
            entry["error_message"] = Value::Null;
        }
        if name.schema != "public" {
            entry["schema"] = name.schema.into();
        }
        Some(entry)
    });
    let tables = state
        .listed()
        .filter(|table| !table.name.is_pinned_copy() && table.name.outbox_owner().is_none())
        .map(|table| {
            let mut entry = standing(&state, table);
            if let Value::String(cause) = &mut entry["error_message"] {
                *cause = shown_cause((&state, &access), &table.name, cause).to_owned();
            }
            if table.name != TableName::public(&table.name.table) {
                entry["schema"] = table.name.schema.as_str().into();
            }
            entry
        });
    let mut all: Vec<Value> = tables.chain(waiting).collect();
    let mut fields = status::fields(engine, &state);
    for entry in &mut all {
        let more = entry["name"].as_str().and_then(|name| fields.remove(name));
        if let (Value::Object(entry), Some(Value::Object(more))) = (entry, more) {
            entry.extend(more);
        }
    }
    Ok(all.into())
}

/// Refreshes a dataset, and answers when that is done.
pub(super) async fn refresh(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let Refresh { table } = read("refresh", body)?;
    let mut done = requests::refresh(engine, &table).await?;
    done["message"] = format!("dataset {table} is refreshed").into();
    Ok(done)
}

/// Cancels the running or pending refresh of a dataset.
pub(super) async fn cancel_refresh(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let Refresh { table } = read("cancel refresh", body)?;
    let cancelled = requests::cancel(engine, &table).await?;
    let message = match cancelled {
        Some(requests::Cancelled::Running) => format!("cancelled the refresh of dataset {table}"),
        Some(requests::Cancelled::Pending) => format!("cancelled the pending refresh of dataset {table}"),
        None => format!("no refresh of dataset {table} is running"),
    };
    Ok(json!({ "table": table, "cancelled": cancelled.is_some(), "message": message }))
}

/// Overrides the `refresh_sql` of a dataset.
pub(super) async fn set_refresh_sql(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let SetRefreshSql { table, refresh_sql } = read("set refresh_sql", body)?;
    requests::override_sql(engine, &table, refresh_sql).await?;
    Ok(
        json!({ "table": table, "message": format!("refresh_sql of dataset {table} is changed, and a refresh is queued") }),
    )
}
