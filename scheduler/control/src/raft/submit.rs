//! Proposes a command and waits for its outcome.
use ancho_core::{
    error::{Error, Result},
    ids::RequestId,
};
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{
    raft::{RaftNode, catalog::Need},
    state::{Command, Outcome, Request, undo::UndoChange},
};

tokio::task_local! {
    /// The dataset and the attempt of the refresh that this task runs, and what its proposals wait for.
    static REFRESH: (String, Uuid, Option<CancellationToken>);
    /// Cancelled once the statement that this task runs is to end.
    static STOP: CancellationToken;
}

/// Runs the work of a statement. Once `stop` is cancelled, what it commits no longer waits for a catalog that it can do
/// without.
pub fn in_statement<T: 'static>(stop: CancellationToken, work: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    Box::pin(STOP.scope(stop, work))
}

/// The token of [`in_statement`], or outside it one that is never cancelled.
pub(super) fn statement_stop() -> CancellationToken {
    STOP.try_with(Clone::clone).unwrap_or_default()
}

/// Runs the work of a refresh. What it proposes to change tables is refused once the attempt is no longer current, so a
/// cancelled refresh cannot commit, however late its scheduler learns of that. Tasks that it spawns are not covered.
pub async fn in_refresh<T>(dataset: String, id: Uuid, work: impl Future<Output = T>) -> T {
    REFRESH.scope((dataset, id, None), work).await
}

/// As [`in_refresh`] for an attempt that is about to begin. It proposes nothing until `begun` is cancelled.
pub fn in_early_refresh<'a, T: 'a>(
    dataset: String,
    id: Uuid,
    begun: CancellationToken,
    work: BoxFuture<'a, T>,
) -> BoxFuture<'a, T> {
    Box::pin(REFRESH.scope((dataset, id, Some(begun)), work))
}

/// `work` as a part of the refresh that this task runs, if any, so that another task can run it.
pub fn in_current_refresh<T: 'static>(work: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    match REFRESH.try_with(Clone::clone) {
        Ok(refresh) => Box::pin(REFRESH.scope(refresh, work)),
        Err(_) => work,
    }
}

fn fenced(command: Command) -> Command {
    if let Command::WithLocks { locks, command } = command {
        return Command::WithLocks { locks, command: Box::new(fenced(*command)) };
    }
    let is_fenced = matches!(
        command,
        Command::CreateTable(_)
            | Command::SetParams { .. }
            | Command::CommitWrite { .. }
            | Command::WithPositions { .. }
            | Command::WithReads { .. }
            | Command::Access(_)
            | Command::Counter(_)
            | Command::Departures(_)
            | Command::Enums(_)
            | Command::ExpireSnapshots { .. }
            | Command::Functions(_)
            | Command::Locks(_)
            | Command::Policies(_)
            | Command::RecordCheckpoints { .. }
            | Command::Sequences(_)
            | Command::SetInputIndexes { .. }
            | Command::WorkloadClasses(_)
    );
    match REFRESH.try_with(Clone::clone) {
        Ok((dataset, id, _)) if is_fenced => Command::InRefresh { dataset, id, command: Box::new(command) },
        _ => command,
    }
}

fn is_ddl(command: &Command) -> bool {
    match command {
        Command::Named { command, .. } | Command::Owned { command, .. } | Command::WithLocks { command, .. } => {
            is_ddl(command)
        }
        Command::CreateTable(_)
        | Command::ChangeObjects(_)
        | Command::DropTable { .. }
        | Command::RenameTable { .. }
        | Command::AlterColumns { .. }
        | Command::AlterConstraints(_)
        | Command::SetParams { .. }
        | Command::Undo(UndoChange::Undrop { .. })
        | Command::Users(_)
        | Command::Grants(_)
        | Command::Access(_)
        | Command::Enums(_)
        | Command::Functions(_)
        | Command::Policies(_)
        | Command::Sequences(_)
        | Command::WorkloadClasses(_)
        | Command::GrantReadFiles { .. } => true,
        _ => false,
    }
}

/// Applies a command once and returns what it did. Boxed, so that no other crate compiles its body again.
///
/// # Errors
/// Refusals of the state machine; `Unavailable` or `Unknown` where the log, or the catalog in the object store,
/// could not be reached; `Conflict` where that catalog is newer than the state.
pub fn propose(node: &RaftNode, command: Command) -> BoxFuture<'_, Result<Outcome>> {
    Box::pin(submit(node, command))
}

async fn submit(node: &RaftNode, command: Command) -> Result<Outcome> {
    if let Ok(Some(begun)) = REFRESH.try_with(|(.., begun)| begun.clone()) {
        begun.cancelled().await;
    }
    super::reserve::check(node.node_id(), node.inner.db.disk(), &command)?;
    let need = Need::of(&node.state(), &command);
    Box::pin(node.before_proposal(need)).await?;
    let ddl = is_ddl(&command).then(|| Box::new(command.clone()));
    let request = Request { id: RequestId::new(), now_ms: 0, command: fenced(command) };
    let id = request.id;
    let response = node.propose(request).await.map_err(|e| e.context(&format!("request {id}")))?;
    let outcome = response.outcome.map_err(|refusal| match ddl {
        Some(command) => node.state().explain_refusal(*command, refusal),
        None => Error::from(refusal),
    })?;
    if !matches!(outcome, Outcome::Outdated { .. } | Outcome::Closing { .. } | Outcome::Overlaps { .. }) {
        Box::pin(node.after_proposal(need, response.revision)).await?;
    }
    Ok(outcome)
}
