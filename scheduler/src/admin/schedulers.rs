//! Adds and removes schedulers.
use ancho_control::raft::RaftNode;
use ancho_core::error::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use super::read;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Add {
    /// Of the scheduler's internal service.
    url: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Remove {
    node_id: u64,
}

/// `ancho.add_scheduler`; answers with the members.
pub(crate) async fn add(node: &RaftNode, body: &[u8]) -> Result<Value> {
    let Add { url } = read("ancho.add_scheduler", body)?;
    let members = node.add_scheduler(&url).await?;
    Ok(json!({ "schedulers": members }))
}

/// `ancho.remove_scheduler`; answers with the members.
pub(crate) async fn remove(node: &RaftNode, body: &[u8]) -> Result<Value> {
    let Remove { node_id } = read("ancho.remove_scheduler", body)?;
    let members = node.remove_scheduler(node_id).await?;
    Ok(json!({ "schedulers": members }))
}
