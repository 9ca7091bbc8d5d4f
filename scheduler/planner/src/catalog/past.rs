//! Former states of tables that only an object store has.
//!
//! A table function cannot wait for a store. It notes what it needs and fails; that is fetched, and planning starts again.
use std::sync::{Arc, OnceLock};

use ancho_control::state::{ClusterState, Partition, Table, TableName, undo::Point};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
    snapshot::SnapshotSet,
};
use datafusion::{catalog::Session, datasource::TableProvider, execution::SessionState};
use futures::future::BoxFuture;
use parking_lot::Mutex;

/// Most look-ups of one statement, which is planned again for each.
const MAX_LOOKUPS: usize = 64;

/// A table as it was.
#[derive(Debug, Clone)]
pub struct Past {
    /// Its rows.
    pub rows: Arc<dyn TableProvider>,
    /// Its version.
    pub version: u64,
    /// The same table now or when it was dropped, if the cluster still knows it.
    pub table: Option<Arc<Table>>,
    /// The snapshot, if it is one.
    pub snapshot: Option<Arc<SnapshotSet>>,
}

impl Past {
    /// The ID of its table, also if that is gone. `None` for a snapshot of another cluster.
    #[must_use]
    pub fn table_id(&self, state: &ClusterState) -> Option<TableId> {
        let set = self.snapshot.as_ref().filter(|set| set.cluster_id == state.cluster_id);
        self.table.as_ref().map(|table| table.id).or(set.map(|set| TableId(set.table_id)))
    }
}

/// What is looked up in a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lookup {
    /// In the history of a table's journals.
    History(TableId, Point),
    /// Among the snapshots of a name, by ID.
    Snapshot(TableName, String),
}

/// Reads from object stores. The scheduler implements it.
pub trait PastOpener: std::fmt::Debug + Send + Sync {
    /// # Errors
    /// `NotFound` if it is not kept; those of the store.
    fn open<'a>(&'a self, state: &'a ClusterState, lookup: &'a Lookup) -> BoxFuture<'a, Result<Past>>;
}

/// Owners have refused to read a former version in earlier attempts.
#[derive(Debug, Clone)]
pub struct Refusal {
    /// For longer than a move explains, so a version that the store lacks is gone.
    pub is_final: bool,
    /// The newest state, if the attempt reads a transaction's snapshot.
    pub newest: Option<Arc<ClusterState>>,
}

/// The look-ups of one attempt, as an extension of its session.
#[derive(Debug)]
pub struct PastTables {
    opener: Box<dyn PastOpener>,
    state: Arc<ClusterState>,
    refusal: OnceLock<Refusal>,
    wanted: Mutex<Option<Lookup>>,
    found: Mutex<Vec<(Lookup, Result<Past>)>>,
}

impl PastTables {
    /// With nothing looked up yet.
    #[must_use]
    pub fn new(opener: Box<dyn PastOpener>, state: Arc<ClusterState>) -> Self {
        Self { opener, state, refusal: OnceLock::new(), wanted: Mutex::default(), found: Mutex::default() }
    }

    /// Has a session read from the store also those former versions that executors should still have, by what the owners'
    /// refusals have shown.
    pub fn prefer_after(session: &SessionState, refusal: Refusal) {
        if let Some(tables) = session.config().get_extension::<Self>() {
            tables.refusal.get_or_init(|| refusal);
        }
    }

    /// What [`Self::prefer_after`] was given. A plan that was made without it would ask the same owners again.
    pub fn refusal(session: &dyn Session) -> Option<Refusal> {
        session.config().get_extension::<Self>()?.refusal.get().cloned()
    }

    /// The newest state, if owners have refused to read a transaction's snapshot.
    pub(super) fn newest(&self) -> Option<&ClusterState> {
        self.refusal.get()?.newest.as_deref()
    }

    /// The rows of exactly this version of a table, if its journals have it.
    pub(super) async fn rows_of(&self, newest: &ClusterState, table: &Table) -> Result<Option<Arc<dyn TableProvider>>> {
        let point = Point::Version(table.version);
        let is_kept = |now: &Arc<Table>| newest.keeps_history(now) && matches!(newest.layout_at(now, point), Ok(None));
        if !newest.tables.get(&table.id).is_some_and(is_kept) {
            return Ok(None);
        }
        let lookup = Lookup::History(table.id, point);
        match self.opener.open(newest, &lookup).await {
            Ok(past) => Ok(Some(past.rows)),
            Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// What was found. The first call fails, and has [`Self::fetch`] look it up.
    pub(super) fn get(session: &dyn Session, lookup: Lookup) -> Result<Past> {
        let unsupported = || Error::unsupported("reading a former state from the object store is not supported here");
        let tables = session.config().get_extension::<Self>().ok_or_else(unsupported)?;
        let found = tables.found.lock();
        if let Some((_, past)) = found.iter().find(|(known, _)| *known == lookup) {
            return past.clone();
        }
        if found.len() >= MAX_LOOKUPS {
            return Err(Error::invalid(format!(
                "a statement can read at most {MAX_LOOKUPS} snapshots and former versions from the object store"
            )));
        }
        *tables.wanted.lock() = Some(lookup);
        Err(unsupported())
    }

    /// Looks up what was last asked for. Returns whether there was anything.
    pub(super) async fn fetch(session: &SessionState) -> bool {
        let Some(tables) = session.config().get_extension::<Self>() else { return false };
        let wanted = tables.wanted.lock().take();
        let Some(lookup) = wanted else { return false };
        let past = tables.opener.open(&tables.state, &lookup).await;
        tables.found.lock().push((lookup, past));
        true
    }
}

/// Whether a version is older than the primary's copy. The primary then has it only if it owned the partition before.
pub(super) fn precedes_primary(partition: &Partition, version: u64) -> bool {
    let joined_at = partition.owners.first().and_then(|primary| partition.joined_at.get(primary));
    joined_at.is_some_and(|at| (1..*at).contains(&version))
}
