//! A commit waits while `LOCK TABLE` excludes the writers of one of its tables, and names the locks of its own session.
use std::sync::Arc;

use ancho_control::{
    raft::submit::propose,
    state::{
        ClusterState, Command, Outcome, WriteRequest,
        locks::{Lock, LockChange},
    },
};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use futures::{FutureExt, TryFutureExt, future::BoxFuture};

use super::Writer;
use crate::locks::{self, Locks};

impl Writer {
    /// The same, able to write for sessions.
    pub(crate) fn with_locks(self, locks: Arc<Locks>) -> Self {
        Self { locks: Some(locks), ..self }
    }

    /// Proposes the caller's commit or DDL, which is refused if its session has lost a lock.
    pub(crate) fn propose_for<'a>(&'a self, caller: &'a Caller, command: Command) -> BoxFuture<'a, Result<Outcome>> {
        match self.locks.as_ref().zip(caller.context().session.as_ref()) {
            Some((locks, session)) => locks.propose_for(session, command).boxed(),
            None => propose(&self.node, command),
        }
    }

    /// Waits for the locks of other sessions, and lets the commit pass those of the caller's.
    pub(super) async fn pass_locks(
        &self,
        written: impl FnOnce() -> Vec<TableId>,
        request: Option<&WriteRequest>,
        caller: &Caller,
    ) -> Result<()> {
        if self.node.state().locks().is_empty() {
            return Ok(());
        }
        let tables = self.node.state().with_replaced(written());
        self.wait_for_locks(&tables, request.map(|request| request.id.as_str()), caller).boxed().await
    }

    async fn wait_for_locks(&self, tables: &[TableId], request: Option<&str>, caller: &Caller) -> Result<()> {
        let (context, mut states) = (caller.context(), self.node.watch());
        let session = context.session.as_ref().map(locks::owner);
        let is_own = |lock: &Lock| Some(lock.request.session) == session;
        let is_free =
            |state: &ClusterState| state.locks().against_commit(tables, request).all(|(_, lock)| is_own(lock));
        if !is_free(&self.node.state()) {
            let _aside = caller.step_aside();
            let released = async {
                let released = states.wait_for(|state| is_free(state)).await.map(drop);
                released.map_err(|_| Error::unavailable("the scheduler is stopping"))
            };
            let limited = async {
                let Some(limit) = context.settings.lock_timeout() else { return released.await };
                tokio::time::timeout(limit, released).await.unwrap_or_else(|_| Err(locks::timed_out(limit)))
            };
            caller.unless_gone(limited).await?;
        }
        let has_own = self.node.state().locks().against_commit(tables, request).any(|(_, lock)| is_own(lock));
        if let (true, Some(session), Some(request)) = (has_own, session, request) {
            let allow = LockChange::AllowCommit { session, request: request.to_owned() };
            // Nothing is committed yet, whatever has become of this.
            let allowed = locks::propose(&self.node, allow).map_err(|error| Error::unavailable(error.message));
            caller.unless_gone(allowed).await?;
        }
        Ok(())
    }
}
