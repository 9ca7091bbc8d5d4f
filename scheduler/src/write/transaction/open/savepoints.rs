//! The savepoints of a transaction. Reads stay recorded after a rollback to one, since the client has seen them.
use std::{sync::Arc, time::Instant};

use ancho_control::state::definitions::Displaced;
use ancho_core::{
    error::{Condition, Error, Result},
    limits::too_large,
};

use super::{Inner, OwnWrites, Transaction, Transactions};
use crate::write::rewind::WriteLog;

const MAX_SAVEPOINTS: usize = 1000;

#[derive(Debug, Clone)]
pub(super) struct Savepoint {
    name: String,
    pub(super) own: OwnWrites,
    rows: u64,
    read_only: Option<bool>,
    displaced: Displaced,
    deferral: super::foreign_keys::Deferral,
    /// Positions in the DDL steps, the log of writes and the log of settings.
    pub(super) steps: usize,
    writes: usize,
    settings: usize,
    /// How many locks the transaction had.
    pub(super) locks: usize,
}

impl Inner {
    /// A name means its newest savepoint.
    fn savepoint(&self, name: &str) -> Result<usize> {
        let found = self.savepoints.iter().rposition(|savepoint| savepoint.name == name);
        found
            .ok_or_else(|| Error::invalid(format!("savepoint {name} does not exist")).with(Condition::UnknownSavepoint))
    }

    fn keep_savepoints(&mut self, count: usize) {
        self.savepoints.truncate(count);
        if let Some(log) = &self.log {
            log.savepoints.lock().truncate(count);
        }
    }
}

impl Transaction {
    pub(crate) fn log(&self) -> Option<Arc<WriteLog>> {
        self.inner.lock().log.clone()
    }

    pub(crate) fn save(&self, name: String) -> Result<()> {
        let mut inner = self.inner.lock();
        if inner.savepoints.len() >= MAX_SAVEPOINTS {
            return Err(too_large(format!("a transaction may have {MAX_SAVEPOINTS} savepoints; RELEASE some")));
        }
        let own = inner.own.clone();
        let log = inner.log.get_or_insert_with(|| {
            let log = WriteLog::default();
            own.iter().for_each(|write| log.push(write.target.write_id, &write.sent));
            Arc::new(log)
        });
        log.savepoints.lock().push(own.staged());
        let writes = log.position();
        let savepoint = Savepoint {
            name,
            own,
            rows: inner.rows,
            read_only: inner.read_only,
            displaced: inner.definitions.displaced.clone(),
            deferral: inner.deferral.clone(),
            steps: inner.definitions.steps.len(),
            writes,
            settings: inner.settings.position(),
            locks: inner.locks.grants.len(),
        };
        inner.savepoints.push(savepoint);
        Ok(())
    }

    /// Forgets a savepoint and the later ones.
    pub(crate) fn release(&self, name: &str) -> Result<()> {
        let mut inner = self.inner.lock();
        let at = inner.savepoint(name)?;
        inner.keep_savepoints(at);
        Ok(())
    }
}

impl Transactions {
    /// Undoes what a transaction did after a savepoint, including a failure.
    pub(crate) async fn roll_back_to(&self, transaction: &Transaction, name: &str) -> Result<()> {
        let _turn = transaction.turn.lock().await;
        self.get(&transaction.id)?;
        let saved = {
            let mut inner = transaction.inner.lock();
            // Until the writes are back, nothing may be committed.
            inner.failed.get_or_insert_with(|| Error::invalid(format!("ROLLBACK TO {name} did not succeed")));
            let at = inner.savepoint(name)?;
            inner.keep_savepoints(at + 1);
            let saved = inner.savepoints[at].clone();
            inner.definitions.steps.truncate(saved.steps);
            inner.redefined = None;
            inner.definitions.displaced.clone_from(&saved.displaced);
            inner.deferral.clone_from(&saved.deferral);
            inner.settings.roll_back_to(saved.settings);
            inner.locks.grants.truncate(saved.locks);
            (inner.rows, inner.read_only, inner.touched) = (saved.rows, saved.read_only, Instant::now());
            saved
        };
        let newest = self.writer.node.state();
        let state = if saved.own.is_empty() { newest } else { transaction.sees(&newest) };
        let own = self.writer.with_log(transaction.log()).rewind(&state, &saved.own, saved.writes).await?;
        let mut inner = transaction.inner.lock();
        (inner.own, inner.failed) = (own, None);
        Ok(())
    }

    /// Discards the writes that came back for savepoints when the last ones were discarded.
    pub(super) async fn discard_saved(&self, transaction: &Transaction) {
        if let Some(log) = transaction.log() {
            self.writer.discard_since(&log, 0).await;
        }
    }
}
