//! How a statement takes a lock, and for how long.
//!
//! * `advisory` – `pg_advisory_lock` and its family
//! * `tables` – `LOCK TABLE`
//! * `implied` – the waits of other statements for it; `reached`: the tables that they use without naming them
pub(super) mod advisory;
mod implied;
mod reached;
pub(crate) mod tables;

use ancho_core::error::{Error, Result};
use ancho_frontend::session::Session;
use futures::FutureExt;

use crate::{
    context::StatementContext,
    locks::{Wait, Wanted},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Session,
    /// Outside a transaction, the statement.
    Transaction,
}

/// What became of a request for a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Taken {
    Now,
    Before,
    /// It would have had to wait.
    Not,
}

impl StatementContext {
    /// The session that owns the statement's locks.
    fn lock_owner(&self) -> Option<Session> {
        self.transaction()
            .and_then(|transaction| transaction.locking_session())
            .or_else(|| self.request.session.clone())
    }

    async fn take_lock(&self, wanted: Wanted, scope: Scope, waits: bool) -> Result<Taken> {
        let no_session = || Error::unsupported("locks need a session, and this statement has none");
        let session = self.lock_owner().ok_or_else(no_session)?;
        if matches!(scope, Scope::Session) {
            session.hold("an advisory lock")?;
        }
        let entry = self.registry.local.of_request(&self.request);
        let (grant, taken) = if let Some(grant) = self.locks.held(&session, wanted) {
            (grant, Taken::Before)
        } else {
            let _requesting = entry.as_ref().and_then(|entry| entry.requesting.try_read().ok());
            // The holder may need the slot to release the lock.
            let _aside = entry.as_ref().filter(|_| waits).and_then(|entry| entry.step_aside());
            let wait = if waits { Wait::For(self.request.settings.lock_timeout()) } else { Wait::Never };
            let acquired = self.caller().unless_gone(self.locks.acquire(&session, wanted, wait).boxed()).await?;
            let Some(grant) = acquired else { return Ok(Taken::Not) };
            (grant, Taken::Now)
        };
        match (scope, self.transaction(), entry) {
            (Scope::Session, ..) => self.locks.keep(grant),
            (Scope::Transaction, Some(transaction), _) => self.transactions.hold(transaction, &session, grant),
            (Scope::Transaction, None, Some(entry)) => entry.hold(grant),
            // The statement has ended.
            (Scope::Transaction, None, None) => {}
        }
        Ok(taken)
    }
}
