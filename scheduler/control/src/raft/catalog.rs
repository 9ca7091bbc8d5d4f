//! Keeps the catalog in the object store up to date, and keeps a state that is older than it from doing harm.
//!
//! The log alone knows which staged writes were committed. So a write to an `object_store` table is acknowledged only
//! once a catalog that includes its commit is in the store. Concurrent commits share one upload.
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_core::{
    durability::Durability,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    snapshot::{SnapshotLocation, SnapshotStore},
};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{node::RaftNode, submit::statement_stop};
use crate::{
    archive::{self, Writer},
    state::{
        ClusterState, Command, Table, WrittenRecord,
        relayout::{RelayoutChange, RelayoutStep},
        streams::StreamChange,
    },
};

/// How often the leader saves changes that no statement waits for.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// Its pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// How often it removes old objects.
const PRUNE_EVERY: Duration = Duration::from_secs(10 * 60);
/// How long a statement that can do without the store waits for it.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long a scheduler that stops waits for the store.
const STOP_PATIENCE: Duration = Duration::from_secs(2);

/// A scheduler's part in keeping the catalog.
#[derive(Debug, Default)]
pub(super) struct Archive {
    /// The store that was last found to hold no newer catalog.
    checked: Mutex<Option<(Scope, SnapshotStore)>>,
    writer: tokio::sync::Mutex<(Option<Scope>, Writer)>,
    /// The store did not answer the last time, so statements that can do without it do not wait for an upload.
    failing: AtomicBool,
}

/// What a check and a chain are valid for.
#[derive(Debug, Clone, PartialEq)]
struct Scope {
    location: SnapshotLocation,
    restored_at: u64,
}

impl Scope {
    /// `None` if the cluster keeps no catalog. A blank one keeps none, so that a restore does not find it.
    fn of(state: &ClusterState) -> Option<Self> {
        let location = state.snapshots.location.as_ref().filter(|_| !state.is_blank())?.clone();
        Some(Self { location, restored_at: state.history().restored_at })
    }
}

/// How much a command depends on the catalog being saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// It is saved in the background.
    None,
    /// The command waits for it while the store answers.
    BestEffort,
    /// The command is not acknowledged without it.
    Required,
    /// As `Required`, if this table is still there afterwards and has a journal.
    IfKept(TableId),
}

impl Need {
    pub(super) fn of(state: &ClusterState, command: &Command) -> Self {
        // A table that this scheduler does not know yet may be journaled.
        let journaled = |id: &TableId| state.tables.get(id).is_none_or(|table| has_journal(table));
        let loading = |id: &TableId| state.tables.get(id).is_some_and(|table| table.load.is_some());
        match command {
            Command::Named { command, .. }
            | Command::WithPositions { command, .. }
            | Command::WithReads { command, .. }
            | Command::Owned { command, .. }
            | Command::WithOutbox { command, .. }
            | Command::WithLocks { command, .. }
            | Command::CommitGroup { command, .. }
            | Command::InRefresh { command, .. } => Self::of(state, command),
            Command::Streams(change) => match &**change {
                StreamChange::WithCopies { command, copies } => match Self::of(state, command) {
                    Self::None if !copies.shown.is_empty() => Self::BestEffort,
                    need => need,
                },
                StreamChange::Alter { .. } => Self::BestEffort,
                StreamChange::Report { .. } => Self::None,
            },
            Command::CommitWrite { table, .. } if journaled(table) => Self::Required,
            Command::CommitTransaction { parts, .. } if parts.iter().any(|p| journaled(&p.table)) => Self::Required,
            Command::CommitDefinitions { definitions, parts, .. } => {
                let mut tables = definitions.created().chain(parts.iter().map(|part| part.table));
                if tables.any(|table| journaled(&table)) { Self::Required } else { Self::BestEffort }
            }
            Command::CommitWrite { table, .. } if loading(table) => Self::BestEffort,
            // A load whose commit had an unknown outcome is acknowledged if it cannot be taken back.
            Command::AbandonLoad { table, .. } => Self::IfKept(*table),
            Command::Relayout(change)
                if matches!(
                    **change,
                    RelayoutChange::Advance { step: RelayoutStep::Swap { .. }, .. } | RelayoutChange::Grow { .. }
                ) =>
            {
                Self::BestEffort
            }
            Command::SourceCatalog(change) => match **change {
                crate::state::source_catalogs::SourceCatalogChange::Report { .. } => Self::None,
                _ => Self::BestEffort,
            },
            Command::Counter(change) if change.needs_catalog(state) => Self::BestEffort,
            Command::CreateTable(_)
            | Command::ChangeObjects(_)
            | Command::DropTable { .. }
            | Command::Undo(_)
            | Command::RenameTable { .. }
            | Command::AlterColumns { .. }
            | Command::AlterConstraints(_)
            | Command::AlterGeneration(_)
            | Command::SetParams { .. }
            | Command::AwaitDataset { .. }
            | Command::Subscribe { .. }
            | Command::DiscardPending { .. }
            | Command::Users(_)
            | Command::Grants(_)
            | Command::GrantReadFiles { .. }
            | Command::Access(_)
            | Command::Enums(_)
            | Command::Functions(_)
            | Command::Policies(_)
            | Command::Sequences(_)
            | Command::WorkloadClasses(_)
            | Command::ExpireSnapshots { .. }
            | Command::AcceptLoss { .. }
            | Command::DropEmptyPartitions { .. }
            | Command::TakeSnapshotLease { .. }
            | Command::RecordSnapshot { .. } => Self::BestEffort,
            _ => Self::None,
        }
    }
}

impl RaftNode {
    /// Makes sure that the store has a catalog with everything in the local state, if the cluster keeps one.
    ///
    /// # Errors
    /// `Conflict` if the store has a newer catalog; those of the store.
    pub async fn save_catalog(&self) -> Result<()> {
        self.save_revision(self.state().revision).await
    }

    /// Transfers leadership before a stop, then saves what was committed until then. A follower leaves that to its leader.
    pub async fn step_down(&self) {
        let follows = || self.leadership().borrow().leader_id.is_some_and(|id| id != self.node_id());
        let followed = follows();
        self.transfer_leadership().await;
        if followed && follows() {
            return;
        }
        let outcome = timeout(STOP_PATIENCE, Box::pin(self.save_without_majority())).await;
        let late = |_| Err(Error::unavailable(format!("no answer within {STOP_PATIENCE:?}")));
        if let Err(error) = outcome.unwrap_or_else(late) {
            tracing::warn!(%error, "the catalog in the object store may lack the last changes");
        }
    }

    /// The other schedulers may have stopped already, so the store is compared with the local state.
    async fn save_without_majority(&self) -> Result<()> {
        let state = self.state();
        let Some(scope) = Scope::of(&state) else { return Ok(()) };
        let is_checked = self.inner.archive.checked.lock().as_ref().is_some_and(|(known, _)| *known == scope);
        if !is_checked {
            let store = scope.location.open()?;
            let newest = archive::newest(&store, &state.cluster_id).await?;
            if newest.is_some_and(|newest| !newest.is_known_to(&state)) {
                return Ok(());
            }
            *self.inner.archive.checked.lock() = Some((scope, store));
        }
        self.save_catalog().await
    }

    /// Waits for the catalog before a repeated request is acknowledged: the first attempt may not have saved it.
    ///
    /// # Errors
    /// `Unknown` if it cannot be saved.
    pub async fn confirm_repeated(&self, record: &WrittenRecord) -> Result<()> {
        let state = self.state();
        let own = record.table.and_then(|id| state.tables.get(&id));
        // The record of a transaction has the ID of one table and the names of all.
        let several = record.write_id.is_some() && own.is_none_or(|table| table.name.to_string() != record.table_name);
        let journaled = state.tables.values().any(|t| (several || Some(t.id) == record.table) && has_journal(t));
        let need = if journaled { Need::Required } else { Need::None };
        Box::pin(self.after_proposal(need, state.revision)).await
    }

    /// Checks, before anything is removed from the store, that no newer state is known anywhere and that the saved
    /// catalog names nothing that the current state does not.
    ///
    /// # Errors
    /// `Conflict` if an executor or the store knows a newer state; those of the store.
    pub async fn check_before_cleanup(&self) -> Result<()> {
        if self.linearizable().await?.is_behind_an_executor() {
            return Err(Error::conflict("an executor has seen a newer cluster state; run `ancho cluster restore`"));
        }
        self.check_store().await?;
        self.save_catalog().await
    }

    /// The leader's duty: saves changes, and finds out when a failing store is back.
    pub(crate) async fn keep_catalog(self) {
        let mut pruned = Instant::now();
        loop {
            sleep(SAVE_EVERY).await;
            let mut outcome = self.save_catalog().await;
            if outcome.is_ok() && pruned.elapsed() >= PRUNE_EVERY {
                pruned = Instant::now();
                outcome = self.prune_catalog().await;
            }
            self.inner.archive.failing.store(outcome.as_ref().is_err_and(|e| !is_stale(e)), Ordering::Relaxed);
            if let Err(error) = outcome {
                tracing::error!(%error, "the catalog in the object store is not up to date");
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Refuses a command if the state is older than the saved catalog, or if it needs a store that does not answer.
    pub(super) async fn before_proposal(&self, need: Need) -> Result<()> {
        let check = async { self.checked_store().await.map(drop) };
        let check = match need {
            Need::None | Need::IfKept(_) => return Ok(()),
            Need::BestEffort => self.best_effort(check).boxed(),
            Need::Required => check.boxed(),
        };
        let stop = statement_stop();
        // A statement that is stopped already proposes only to clean up.
        if stop.is_cancelled() {
            return check.await;
        }
        let stopped = "stopped while it waited for the catalog in the object store; the change was not made";
        stop.run_until_cancelled(check).await.unwrap_or_else(|| Err(Error::new(ErrorKind::Cancelled, stopped)))
    }

    /// Saves the revision that a command made.
    pub(super) async fn after_proposal(&self, need: Need, revision: u64) -> Result<()> {
        // Only the leader finds out in the background when the store is back.
        let is_down = self.leadership().borrow().is_leader && self.inner.archive.failing.load(Ordering::Relaxed);
        let saved = match need {
            Need::None => Ok(()),
            Need::BestEffort if is_down => Ok(()),
            // The leader saves it in the background anyway.
            Need::BestEffort => {
                let (stop, saving) = (statement_stop(), self.best_effort(self.save_revision(revision)).boxed());
                stop.run_until_cancelled(saving).await.unwrap_or(Ok(()))
            }
            Need::IfKept(id) if self.state().tables.get(&id).is_none_or(|table| !has_journal(table)) => Ok(()),
            Need::Required | Need::IfKept(_) => self.save_revision(revision).await,
        };
        saved.map_err(|error| {
            Error::unknown(format!(
                "it was committed, but would not survive the loss of all schedulers, since the catalog could not be \
                 saved: {}",
                error.message
            ))
        })
    }

    /// Fails only for a stale state.
    async fn best_effort(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let outcome = timeout(PATIENCE, work).await;
        match outcome.unwrap_or_else(|_| Err(Error::unavailable(format!("no answer within {PATIENCE:?}")))) {
            Err(error) if !is_stale(&error) => {
                tracing::warn!(%error, "a change is acknowledged before the catalog in the object store has it");
                self.inner.archive.failing.store(true, Ordering::Relaxed);
                Ok(())
            }
            outcome => outcome,
        }
    }

    async fn save_revision(&self, revision: u64) -> Result<()> {
        if self.state().revision < revision {
            self.linearizable().await?;
        }
        loop {
            let Some((scope, store)) = self.checked_store().await? else { return Ok(()) };
            let mut guard = self.inner.archive.writer.lock().await;
            let (written_to, writer) = &mut *guard;
            let state = self.state();
            if Scope::of(&state).as_ref() != Some(&scope) {
                continue;
            }
            if written_to.as_ref() != Some(&scope) {
                (*written_to, *writer) = (Some(scope), Writer::default());
            }
            if !writer.has_saved(revision) {
                writer.save(&store, &state).await?;
            }
            return Ok(());
        }
    }

    /// The store of the catalog, once it is known to hold no newer one.
    async fn checked_store(&self) -> Result<Option<(Scope, SnapshotStore)>> {
        let checked = self.inner.archive.checked.lock().clone();
        match checked.filter(|(known, _)| Scope::of(&self.state()).as_ref() == Some(known)) {
            None => self.check_store().await,
            checked => Ok(checked),
        }
    }

    /// Lists the store. Meanwhile writes rely on the former check, so that not each of them lists it too.
    async fn check_store(&self) -> Result<Option<(Scope, SnapshotStore)>> {
        let state = self.state();
        let Some(scope) = Scope::of(&state) else { return Ok(None) };
        let store = scope.location.open()?;
        // The state is read after the listing, so it has whatever other schedulers have saved.
        if let Some(newest) = archive::newest(&store, &state.cluster_id).await?
            && !newest.is_known_to(&*self.linearizable().await?)
        {
            *self.inner.archive.checked.lock() = None;
            return Err(Error::conflict(format!(
                "the catalog in {} is newer than the state of these schedulers; if they were restored from a backup, \
                 run `ancho cluster restore`, and if other schedulers have replaced them, stop them",
                scope.location
            )));
        }
        *self.inner.archive.checked.lock() = Some((scope.clone(), store.clone()));
        Ok(Some((scope, store)))
    }

    async fn prune_catalog(&self) -> Result<()> {
        match self.check_store().await? {
            Some((_, store)) => archive::prune(&store, &self.state().cluster_id).await,
            None => Ok(()),
        }
    }
}

fn has_journal(table: &Table) -> bool {
    table.durability() == Durability::ObjectStore
}

fn is_stale(error: &Error) -> bool {
    error.kind == ErrorKind::Conflict
}
