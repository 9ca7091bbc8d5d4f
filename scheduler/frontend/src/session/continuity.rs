//! What keeps a session from being reset in silence when its client reconnects.
//!
//! Settings travel in the cookie. Temporary tables and advisory locks cannot, so the cookie names the session that has
//! them, and any other session fails one statement. A client that would not get the cookie is refused all three.
use ancho_core::error::{Condition, Error, Result};

use super::{Session, Settings, cookie::Cookie, state::State};

#[derive(Debug, Default)]
pub(super) struct Continuity {
    /// Why a change that the current call makes would not reach the client's cookie, and the remedy.
    obstacle: Option<&'static str>,
    /// The session has had temporary tables or advisory locks.
    holds: bool,
    /// The ID of another session that had those of the client, until the client is told.
    lost: Option<String>,
    transaction: Option<String>,
    /// The settings before the changes that may still be undone, and the number of those changes.
    committed: Option<(Settings, usize)>,
}

impl State {
    /// Takes over what a newer cookie says. `id` is that of the session.
    pub(super) fn restore(&mut self, id: &str, cookie: Cookie) {
        let is_unnamed = self.continuity.holds && cookie.holder.is_none();
        self.continuity.lost = cookie.holder.filter(|holder| holder != id);
        self.continuity.transaction = cookie.transaction;
        (self.version, self.settings) = (cookie.version, cookie.settings);
        if is_unnamed {
            self.note_change();
        }
    }

    /// A transaction does not outlast its scheduler, so neither must the settings that it has changed.
    pub(super) fn cookie(&self, session: &Session) -> Cookie {
        let Continuity { holds, lost, transaction, committed, .. } = &self.continuity;
        let settings = committed.as_ref().map_or(&self.settings, |(settings, _)| settings).clone();
        let holder = lost.clone().or_else(|| holds.then(|| session.id().to_owned()));
        Cookie { key: session.key(), version: self.version, settings, holder, transaction: transaction.clone() }
    }
}

impl Session {
    /// Notes why the client of the current call would not learn of a change, if so.
    pub(crate) fn set_obstacle(&self, obstacle: Option<&'static str>) {
        self.state().continuity.obstacle = obstacle;
    }

    /// Refuses a change that a reconnect would undo in silence.
    pub(super) fn check_lasts(&self, what: &str, is_change: impl FnOnce() -> Result<bool>) -> Result<()> {
        let obstacle = self.state().continuity.obstacle;
        match obstacle {
            Some(obstacle) if is_change()? => {
                let text = format!("{what} would be lost in silence if the client reconnects: {obstacle}");
                Err(Error::invalid(text).with(Condition::WrongState))
            }
            _ => Ok(()),
        }
    }

    /// To be called before the session gets a temporary table or an advisory lock, which `what` names.
    ///
    /// # Errors
    /// `Invalid` if its client would not notice their loss.
    pub fn hold(&self, what: &str) -> Result<()> {
        let holds = self.state().continuity.holds;
        if !holds {
            self.check_lasts(what, || Ok(true))?;
            let mut state = self.state();
            state.continuity.holds = true;
            state.note_change();
        }
        Ok(())
    }

    /// Fails if the client has lost its temporary tables or locks, until an error `is_reported` to it.
    pub(crate) fn check_whole(&self, is_reported: bool) -> Result<()> {
        let mut state = self.state();
        if state.continuity.lost.is_none() {
            return Ok(());
        }
        if is_reported {
            state.continuity.lost = None;
            state.note_change();
        }
        let text = "the statement was not run: the session has lost its temporary tables and advisory locks, since it \
                    expired, or its scheduler restarted or is another one; create them again. Its settings are kept";
        Err(Error::invalid(text).with(Condition::WrongState))
    }

    /// The transaction that the client's driver is in, if that is known: empty for autocommit.
    pub(crate) fn transaction(&self) -> Option<String> {
        self.state().continuity.transaction.clone()
    }

    pub(super) fn set_transaction(&self, id: &str) {
        let mut state = self.state();
        if state.continuity.transaction.as_deref() != Some(id) {
            state.continuity.transaction = Some(id.to_owned());
            state.note_change();
        }
    }
}

/// Keeps a change of settings out of the cookie while it may be undone.
#[derive(Debug)]
pub(super) struct Uncommitted(pub Session);

impl Uncommitted {
    pub(super) fn new(session: &Session, before: Settings) -> Self {
        session.state().continuity.committed.get_or_insert((before, 0)).1 += 1;
        Self(session.clone())
    }
}

impl Drop for Uncommitted {
    fn drop(&mut self) {
        let mut state = self.0.state();
        let last = state.continuity.committed.take_if(|(_, changes)| {
            *changes -= 1;
            *changes == 0
        });
        if last.is_some() {
            state.note_change();
        }
    }
}
