//! Proposes a command and waits for its outcome.
use ancho_core::{
    error::{Error, Result},
    ids::RequestId,
};

use crate::{
    raft::RaftNode,
    state::{Command, Outcome, Request},
};

/// Applies a command once and returns what it did.
///
/// # Errors
/// Refusals of the state machine; `Unavailable` or `Unknown` where the log could not be reached.
pub async fn propose(node: &RaftNode, command: Command) -> Result<Outcome> {
    let request = Request { id: RequestId::new(), now_ms: 0, command };
    let id = request.id;
    let response = node.propose(request).await.map_err(|e| e.context(&format!("request {id}")))?;
    response.outcome.map_err(Error::from)
}
