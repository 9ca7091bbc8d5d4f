//! Proposes a command and waits for its outcome.
use ancho_core::{
    error::{Error, Result},
    ids::RequestId,
};

use crate::{
    raft::{RaftNode, catalog::Need},
    state::{Command, Outcome, Request},
};

/// Applies a command once and returns what it did.
///
/// # Errors
/// Refusals of the state machine; `Unavailable` or `Unknown` where the log, or the catalog in the object store,
/// could not be reached; `Conflict` where that catalog is newer than the state.
pub async fn propose(node: &RaftNode, command: Command) -> Result<Outcome> {
    let need = Need::of(&node.state(), &command);
    Box::pin(node.before_proposal(need)).await?;
    let request = Request { id: RequestId::new(), now_ms: 0, command };
    let id = request.id;
    let response = node.propose(request).await.map_err(|e| e.context(&format!("request {id}")))?;
    let outcome = response.outcome.map_err(Error::from)?;
    if !matches!(outcome, Outcome::Outdated { .. } | Outcome::Closing { .. }) {
        Box::pin(node.after_proposal(need, response.revision)).await?;
    }
    Ok(outcome)
}
