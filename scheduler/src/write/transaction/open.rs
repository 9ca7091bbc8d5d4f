//! The transactions that this scheduler has begun.
mod definitions;
mod foreign_keys;
mod locks;
mod savepoints;

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use ancho_control::state::{ClusterState, definitions::Definitions};
use ancho_core::error::{Condition, Error, ErrorKind, Result};
use ancho_frontend::{
    caller::Caller,
    session::{Isolation, undo::SettingsLog},
};
use ancho_planner::{distribute::topology::StagedWrites, reads::ReadSet};
use parking_lot::Mutex;
use tokio::sync::MutexGuard;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

pub(crate) use self::definitions::LostRun;
use super::{
    ctids::Ctids,
    own::{OwnWrite, OwnWrites},
    retries::Retries,
};
use crate::write::{
    Writer, asked_by,
    claims::{Claim, Purpose},
    rewind::WriteLog,
    serializable::{MAX_LOST_WORK, Reads, Reserved},
};

/// Transactions that may be open at a time.
const MAX_OPEN: usize = 10_000;
/// A transaction lasts no longer after its first statement: executors keep versions for ten minutes.
const MAX_AGE: Duration = Duration::from_secs(480);
/// Drivers begin a transaction with the connection, and the next one with the end of the last; it waits so long to be used.
const MAX_UNUSED: Duration = Duration::from_secs(24 * 3600);
/// Pauses of the task that looks after a transaction.
const LEAST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// Transactions whose end is remembered.
const REMEMBERED: usize = 1000;
/// Drivers begin transactions implicitly, so their users may not know that they have one.
const DRIVER_ADVICE: &str = "with a driver, call rollback(), or connect with autocommit on";

/// One transaction.
#[derive(Debug)]
pub struct Transaction {
    pub(crate) id: String,
    /// The `Principal::owner` that began it.
    owner: String,
    /// Held by the statement that runs: they come one after the other.
    turn: tokio::sync::Mutex<()>,
    /// Its statements and its commit wait here for each other before admission, so that they hold no slots meanwhile.
    pub(crate) queue: tokio::sync::Mutex<()>,
    reads: Arc<ReadSet>,
    /// What it has read to verify a constraint or to copy a table.
    premises: Arc<ReadSet>,
    pub(crate) ctids: Mutex<Ctids>,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    touched: Instant,
    /// What it reads, and since when: the newest state at its first statement.
    snapshot: Option<(Arc<ClusterState>, Instant)>,
    /// Keeps automatic swaps away, from just before the snapshot is taken.
    claim: Option<Claim>,
    own: OwnWrites,
    /// Rows that its statements were told.
    rows: u64,
    /// Why nothing of it will be applied.
    failed: Option<Error>,
    /// A commit has begun, and decides how it ends.
    is_committing: bool,
    /// The level that `SET TRANSACTION` chose.
    chosen: Option<Isolation>,
    /// The session's level when it first read or wrote.
    inherited: Isolation,
    /// It has asked for row locks, so its reads are validated at any level.
    locks_rows: bool,
    /// It had only read when its time ran out, and has let go of its snapshot.
    is_suspended: bool,
    /// What it had read changed before it got a new snapshot.
    is_outdated: bool,
    /// What a retry of it is recognized by.
    retry_key: Option<u64>,
    /// The time of its updates.
    work: Duration,
    /// The same for its earlier tries.
    lost: Duration,
    reserved: Option<Reserved>,
    /// The mode that `SET TRANSACTION` chose.
    read_only: Option<bool>,
    settings: SettingsLog,
    locks: locks::HeldLocks,
    savepoints: Vec<savepoints::Savepoint>,
    /// From its first savepoint on.
    log: Option<Arc<WriteLog>>,
    definitions: Definitions,
    /// From its first deferred DDL on. Cancelling it drops the tables that are still pending.
    defining: Option<CancellationToken>,
    /// Why its DDL could not be applied to the last state that it read.
    lost_definitions: Option<Error>,
    redefined: Option<definitions::Redefined>,
    deferral: foreign_keys::Deferral,
}

impl Inner {
    fn is_unchanged(&self) -> bool {
        self.own.is_empty() && self.defining.is_none()
    }

    fn finish(&mut self, is_committed: bool) {
        if is_committed {
            self.settings.commit();
        } else {
            self.settings.roll_back_to(0);
        }
        self.savepoints.clear();
        self.locks = locks::HeldLocks::default();
        if let Some(defining) = &self.defining {
            defining.cancel();
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.finish(false);
    }
}

impl Transaction {
    pub(super) fn new() -> Self {
        let inner = Inner {
            touched: Instant::now(),
            snapshot: None,
            claim: None,
            own: OwnWrites::default(),
            rows: 0,
            failed: None,
            is_committing: false,
            chosen: None,
            inherited: Isolation::Snapshot,
            locks_rows: false,
            is_suspended: false,
            is_outdated: false,
            retry_key: None,
            work: Duration::ZERO,
            lost: Duration::ZERO,
            reserved: None,
            read_only: None,
            settings: SettingsLog::default(),
            locks: locks::HeldLocks::default(),
            savepoints: Vec::new(),
            log: None,
            definitions: Definitions::default(),
            defining: None,
            lost_definitions: None,
            redefined: None,
            deferral: foreign_keys::Deferral::default(),
        };
        let id = Uuid::now_v7().to_string();
        Self {
            id,
            owner: String::new(),
            turn: tokio::sync::Mutex::default(),
            queue: tokio::sync::Mutex::default(),
            reads: Arc::default(),
            premises: Arc::default(),
            ctids: Mutex::default(),
            inner: Mutex::new(inner),
        }
    }

    /// What its statements have read.
    pub(crate) fn reads(&self) -> &Arc<ReadSet> {
        &self.reads
    }

    /// Its level. Drivers begin a transaction early, so it follows the session's `default` until it reads or writes.
    pub(crate) fn isolation(&self, default: Isolation) -> Isolation {
        let mut inner = self.inner.lock();
        if inner.own.is_empty() && self.reads.is_empty() {
            inner.inherited = default;
        }
        inner.chosen.unwrap_or(inner.inherited)
    }

    /// Runs `SET TRANSACTION`; without a level, the session's applies.
    pub(crate) fn choose_isolation(&self, level: Option<Isolation>) -> Result<()> {
        let mut inner = self.inner.lock();
        let changes = level.unwrap_or(inner.inherited) != inner.chosen.unwrap_or(inner.inherited);
        if changes && !(inner.own.is_empty() && self.reads.is_empty()) {
            return Err(Error::invalid("the isolation level must be set before the transaction reads or writes"));
        }
        inner.chosen = level;
        Ok(())
    }

    /// Stands in for the locks of `FOR UPDATE`: the commit fails if another one has changed what this has read.
    pub(crate) fn lock_rows(&self) {
        self.inner.lock().locks_rows = true;
    }

    /// Whether it has reserved its tables.
    pub(crate) fn is_reserved(&self) -> bool {
        self.inner.lock().reserved.is_some()
    }

    pub(crate) fn read_only(&self) -> Option<bool> {
        self.inner.lock().read_only
    }

    /// Runs `SET TRANSACTION READ ONLY` or `READ WRITE`. `was` is the mode in force.
    pub(crate) fn choose_read_only(&self, was: bool, wanted: bool) -> Result<()> {
        let mut inner = self.inner.lock();
        if was && !wanted && !(self.reads.is_empty() && inner.savepoints.is_empty()) {
            let text = "READ WRITE must be set before the transaction reads or has a savepoint";
            return Err(Error::invalid(text).with(Condition::ActiveTransaction));
        }
        inner.read_only = Some(wanted);
        Ok(())
    }

    /// Whether it has changed neither rows nor definitions.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.inner.lock().is_unchanged()
    }

    pub(crate) fn change_settings(&self, change: impl FnOnce(&mut SettingsLog) -> Result<()>) -> Result<()> {
        change(&mut self.inner.lock().settings)
    }

    /// Refuses all but the user who began it.
    pub(crate) fn check_owner(&self, owner: &str) -> Result<()> {
        match self.owner == owner {
            true => Ok(()),
            false => Err(Error::permission_denied("permission denied: the transaction belongs to another user")),
        }
    }

    /// The state that it reads, in the hands of those who hold the partitions in `newest`.
    #[must_use]
    pub fn sees(&self, newest: &Arc<ClusterState>) -> Arc<ClusterState> {
        let mut inner = self.inner.lock();
        inner.renew_after_lock(&self.reads, newest);
        if let Some(claim) = &inner.claim {
            claim.narrow_to(newest);
        }
        if std::mem::take(&mut inner.is_suspended) {
            inner.is_outdated |= !self.reads.is_current_in(newest);
        }
        let snapshot = Arc::clone(&inner.snapshot.get_or_insert_with(|| (Arc::clone(newest), Instant::now())).0);
        let seen = inner.redefined(newest, &self.id).unwrap_or_else(|| {
            if Arc::ptr_eq(&snapshot, newest) { snapshot } else { Arc::new(newest.as_of(&snapshot)) }
        });
        inner.own.with_infinite_bounds(seen)
    }

    /// A suspended transaction goes on only if its new snapshot would have given all its earlier answers.
    pub(crate) fn check_resumed(&self) -> Result<()> {
        let inner = self.inner.lock();
        if inner.is_outdated {
            return Err(over("was idle or open for too long, and a table that it read has changed"));
        }
        inner.lost_definitions.clone().map_or(Ok(()), Err)
    }

    /// Refuses to go on once a partition with staged rows was removed: statements would not see them, and the commit fails.
    pub(crate) fn check_partitions(&self, newest: &ClusterState) -> Result<()> {
        let inner = self.inner.lock();
        for write in inner.own.iter() {
            if let Some(table) = newest.tables.get(&write.target.table_id)
                && write.sent.keys().any(|partition| !table.partitions.contains_key(partition))
            {
                return Err(Error::conflict(format!(
                    "a partition of table {} that the transaction wrote to was removed; nothing was changed, run it again",
                    table.name
                )));
            }
        }
        Ok(())
    }

    /// What it reads from now on is the newest state.
    fn renew(&self) {
        let mut inner = self.inner.lock();
        (inner.snapshot, inner.claim, inner.redefined) = (None, None, None);
    }

    /// What it has staged in which partition.
    #[must_use]
    pub fn staged(&self) -> Arc<StagedWrites> {
        Arc::new(self.inner.lock().own.staged())
    }

    /// Begins a statement, when the one before has ended.
    ///
    /// # Errors
    /// A statement has failed before.
    pub(crate) async fn begin_statement(&self) -> Result<MutexGuard<'_, ()>> {
        let turn = self.turn.lock().await;
        let mut inner = self.inner.lock();
        inner.touched = Instant::now();
        inner.locks.begin_statement();
        // Statements without a pause between them leave `suspend` no turn.
        if inner.is_unchanged() && inner.snapshot.take_if(|(_, since)| since.elapsed() >= MAX_AGE).is_some() {
            (inner.claim, inner.is_suspended) = (None, true);
        }
        inner.failed.as_ref().map_or(Ok(turn), |failed| Err(after_failure(failed)))
    }

    /// Goes on with what a statement has staged; how many rows of its table that concerned.
    pub(crate) fn staged_more(&self, new: OwnWrite) -> u64 {
        let rows = new.sent.values().map(|sent| sent.rows + sent.removed).sum();
        let mut inner = self.inner.lock();
        inner.own.push(new);
        inner.rows += rows;
        inner.touched = Instant::now();
        rows
    }

    /// Whether it has not read a table, and at most added new keys to it.
    pub(crate) fn only_inserts(&self, table: ancho_core::ids::TableId) -> bool {
        !self.reads.table_ids().contains(&table) && self.inner.lock().own.only_inserts(table)
    }

    /// Hands over what it has staged, to be committed or discarded.
    pub(super) fn take_writes(&self) -> OwnWrites {
        std::mem::take(&mut self.inner.lock().own)
    }

    /// A statement failed: nothing of the transaction will be applied.
    pub(crate) fn fail(&self, error: &Error) {
        let mut inner = self.inner.lock();
        inner.failed.get_or_insert_with(|| error.clone());
        (inner.reserved, inner.claim) = (None, None);
        inner.release_after_failure();
    }

    /// As [`fail`](Self::fail), unless a commit has begun. Returns whether it has failed.
    pub(crate) fn fail_unless_committing(&self, error: &Error) -> bool {
        let mut inner = self.inner.lock();
        if !inner.is_committing {
            inner.failed.get_or_insert_with(|| error.clone());
        }
        !inner.is_committing
    }

    /// Whether it has run a statement and can still be committed. Every end sets `failed`.
    fn is_in_use(&self) -> bool {
        let inner = self.inner.lock();
        inner.snapshot.is_some() && inner.failed.is_none()
    }

    /// Lets go of the snapshot of one that has only read, unless a statement runs. Returns whether it stays open.
    fn suspend(&self) -> bool {
        let turn = self.turn.try_lock();
        let mut inner = self.inner.lock();
        let stays = inner.snapshot.is_some() && inner.is_unchanged() && inner.failed.is_none();
        if stays && turn.is_ok() {
            (inner.snapshot, inner.claim, inner.is_suspended) = (None, None, true);
        }
        stays
    }

    /// Why it is to be ended, or else after what time to ask again.
    fn expiry(&self, idle: Duration) -> Result<&'static str, Duration> {
        let running = self.turn.try_lock().is_err();
        let inner = self.inner.lock();
        let untouched = inner.touched.elapsed();
        let left = match &inner.snapshot {
            None => MAX_UNUSED.saturating_sub(untouched),
            Some((_, since)) if since.elapsed() >= MAX_AGE => {
                return Ok("lasted longer than eight minutes and was rolled back");
            }
            Some((_, since)) => idle.saturating_sub(untouched).min(MAX_AGE.saturating_sub(since.elapsed())),
        };
        if left.is_zero() && !running {
            return Ok("was rolled back because nobody went on with it");
        }
        Err(left.max(LEAST_PAUSE))
    }
}

fn after_failure(failed: &Error) -> Error {
    let text = format!("a statement of the transaction failed before ({}); roll it back", failed.message);
    Error::invalid(text).with(Condition::FailedTransaction)
}

/// All of them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Transactions {
    writer: Writer,
    idle: Duration,
    known: Arc<Mutex<Known>>,
    retries: Arc<Retries>,
}

#[derive(Debug, Default)]
struct Known {
    open: HashMap<String, Arc<Transaction>>,
    /// How those ended that are not open any more.
    ended: HashMap<String, Ended>,
    order: VecDeque<String>,
}

/// How a transaction ended.
#[derive(Debug, Clone)]
enum Ended {
    Committed,
    /// Nothing was applied, for this reason.
    RolledBack(&'static str),
    /// Nobody knows.
    Unknown(Error),
}

impl Ended {
    /// What is told who goes on with it.
    fn error(&self) -> Error {
        match self {
            Self::Committed => over("was committed"),
            Self::RolledBack(why) => over(why),
            Self::Unknown(error) => error.clone(),
        }
    }
}

impl Known {
    fn find(&self, id: &str) -> Result<Arc<Transaction>, Option<&Ended>> {
        self.open.get(id).cloned().ok_or_else(|| self.ended.get(id))
    }

    /// Ends the transaction that has been suspended longest. Its client may be gone.
    fn evict_suspended(&mut self) {
        let suspended = self.open.values().filter(|open| open.inner.lock().is_suspended);
        let Some(oldest) = suspended.min_by_key(|open| open.inner.lock().touched).cloned() else { return };
        let ended = Ended::RolledBack("was idle and was rolled back to make room for another");
        oldest.fail(&ended.error());
        self.end(&oldest.id, ended);
    }

    fn end(&mut self, id: &str, how: Ended) {
        let Some(transaction) = self.open.remove(id) else { return };
        transaction.inner.lock().finish(matches!(how, Ended::Committed));
        self.ended.insert(id.to_owned(), how);
        self.order.push_back(id.to_owned());
        if self.order.len() > REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.ended.remove(&oldest);
        }
    }
}

impl Transactions {
    /// None yet. One that nobody goes on with for `idle` is rolled back.
    #[must_use]
    pub fn new(writer: Writer, idle: Duration) -> Self {
        Self { writer, idle, known: Arc::default(), retries: Arc::default() }
    }

    /// Begins one for a `Principal::owner`; its id. It reads the state at its first statement.
    ///
    /// # Errors
    /// `Exhausted` when too many are open.
    pub fn begin(&self, owner: &str) -> Result<String> {
        let transaction = Arc::new(Transaction { owner: owner.to_owned(), ..Transaction::new() });
        let id = transaction.id.clone();
        let mut known = self.known.lock();
        if known.open.len() >= MAX_OPEN {
            known.evict_suspended();
        }
        if known.open.len() >= MAX_OPEN {
            let text =
                format!("{MAX_OPEN} transactions are open at this scheduler; end some of them, or try again later");
            return Err(Error::new(ErrorKind::Exhausted, text));
        }
        known.open.insert(id.clone(), Arc::clone(&transaction));
        drop(known);
        tokio::spawn(watch(self.clone(), Arc::downgrade(&transaction)));
        Ok(id)
    }

    /// Reserves the tables of a transaction that `sql` shows to be a retry. To be called in the statement's turn.
    pub(crate) async fn reserve_for_retry(&self, transaction: &Transaction, sql: &str) {
        let is_first = transaction.reads.is_empty() && transaction.inner.lock().is_unchanged();
        if !is_first {
            return;
        }
        let key = self.retries.key(&transaction.owner, sql);
        transaction.inner.lock().retry_key = Some(key);
        let Some(loss) = self.retries.take(key) else { return };
        transaction.inner.lock().lost = loss.total;
        if loss.total < MAX_LOST_WORK {
            return;
        }
        let reserved = Box::pin(Reserved::take(&self.writer.node, loss.tables, loss.work)).await;
        transaction.inner.lock().reserved = reserved;
        // Preparing the statement may have taken a snapshot.
        transaction.renew();
    }

    /// Notes how an update or the commit ended.
    pub(crate) fn note_outcome(&self, transaction: &Transaction, took: Duration, error: Option<&Error>) {
        let mut inner = transaction.inner.lock();
        inner.work += took;
        if error.is_some_and(|error| error.kind == ErrorKind::Conflict)
            && let Some(key) = inner.retry_key.take()
        {
            let mut tables = transaction.reads.table_ids_in(&self.writer.node.state());
            tables.extend(transaction.premises.table_ids());
            self.retries.add(key, tables, inner.work, inner.lost);
        }
    }

    /// An open transaction.
    ///
    /// # Errors
    /// `Conflict` if it is not open here.
    pub fn get(&self, id: &str) -> Result<Arc<Transaction>> {
        self.known.lock().find(id).map_err(|ended| ended.map_or_else(unknown_here, Ended::error))
    }

    /// Applies all that a transaction did. It is over, whatever comes of it; to commit it again is fine, and answers
    /// the same.
    ///
    /// # Errors
    /// `Conflict` if another write came first, or a partition changed hands: nothing was applied. `Unknown` names the
    /// request that tells the outcome.
    pub async fn commit(&self, id: &str, caller: &Caller) -> Result<()> {
        let found = self.known.lock().find(id).map_err(Option::<&Ended>::cloned);
        let transaction = match found {
            Ok(transaction) => transaction,
            Err(Some(Ended::Committed)) => return Ok(()),
            Err(ended) => return Err(ended.as_ref().map_or_else(unknown_here, Ended::error)),
        };
        // Statements that run or are queued come before its end; so does another call that ends it.
        let turn = || async { (transaction.queue.lock().await, transaction.turn.lock().await) };
        let _turn = match caller.unless_gone(async { Ok::<_, Error>(turn().await) }).await {
            Ok(turn) => turn,
            Err(error) if self.end_later(&transaction, &error, "could not be committed") => return Err(error),
            // The other commit may succeed, so its outcome is awaited.
            Err(_) => turn().await,
        };
        if let Err(ended) = self.known.lock().find(id) {
            return match ended {
                Some(Ended::Committed) => Ok(()),
                other => Err(other.map_or_else(unknown_here, Ended::error)),
            };
        }
        let outcome = self.apply(&transaction, caller).await;
        self.note_outcome(&transaction, Duration::ZERO, outcome.as_ref().err());
        let is_in_doubt = outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::Internal);
        let ended = match &outcome {
            Ok(()) => Ended::Committed,
            Err(error) if error.kind == ErrorKind::Unknown => Ended::Unknown(error.clone()),
            Err(_) => Ended::RolledBack("could not be committed"),
        };
        transaction.fail(&ended.error());
        let is_discarded = matches!(ended, Ended::RolledBack(_)) && !is_in_doubt;
        self.known.lock().end(id, ended);
        if is_discarded {
            self.discard_saved(&transaction).await;
        }
        outcome
    }

    async fn apply(&self, transaction: &Transaction, caller: &Caller) -> Result<()> {
        let has_failed = transaction.inner.lock().failed.is_some();
        if !has_failed && let Err(error) = Box::pin(self.check_deferred(transaction, caller)).await {
            self.writer.discard_transaction(&mut transaction.take_writes()).await;
            return Err(super::given_up(error));
        }
        let (mut own, rows, failed, isolation) = {
            let mut inner = transaction.inner.lock();
            inner.is_committing = true;
            (std::mem::take(&mut inner.own), inner.rows, inner.failed.clone(), inner.chosen.unwrap_or(inner.inherited))
        };
        if let Some(failed) = failed {
            self.writer.discard_transaction(&mut own).await;
            let text = format!("nothing was committed: a statement of the transaction had failed ({})", failed.message);
            return Err(Error::new(failed.kind, text));
        }
        let definitions = transaction.inner.lock().all_definitions(&self.writer.node.state(), &transaction.id);
        if own.is_empty() && definitions.is_none() {
            return Ok(());
        }
        let is_serializable = isolation == Isolation::Serializable || transaction.inner.lock().locks_rows;
        // Nobody can have read a new table, so its load alone is serialized at the snapshot. So is a view's refresh.
        let steps = definitions.as_ref().map(|definitions| definitions.steps.as_slice()).unwrap_or_default();
        let is_refresh = |write: &OwnWrite| steps.iter().any(|step| step.refreshed() == Some(write.target.table_id));
        let validated = transaction.validated_reads(is_serializable && !own.iter().all(is_refresh));
        let is_reserved = transaction.is_reserved();
        let reads = Some(Arc::new(Reads::new(validated, is_reserved)));
        let writer = Writer { definitions, ..self.writer.with_reads(reads) };
        let written: Vec<_> = own.iter().map(|write| write.target.table_id).collect();
        let Err(mut error) = writer.commit_transaction(&mut own, Some(asked_by(caller, rows)), caller).await else {
            if let Some(definitions) = &writer.definitions {
                Box::pin(self.begin_journals(&definitions.steps, caller)).await;
            }
            return Ok(());
        };
        let Some((snapshot, _)) = transaction.inner.lock().snapshot.clone() else { return Err(error) };
        for id in written {
            if let Some(table) = snapshot.tables.get(&id) {
                error = Box::pin(writer.unless_replaced(error, table)).await;
            }
        }
        Err(error)
    }

    /// Claims the layouts of all tables for a transaction that is about to take its snapshot.
    pub(crate) async fn keep_layouts(&self, transaction: &Transaction) -> Result<()> {
        let has_snapshot = transaction.inner.lock().snapshot.is_some();
        // Those of change streams are not listed, and run again by themselves.
        if has_snapshot || self.get(&transaction.id).is_err() {
            return Ok(());
        }
        let claim = self.writer.keep_layout(Purpose::Transaction).await?;
        let mut inner = transaction.inner.lock();
        if inner.snapshot.is_none() && inner.failed.is_none() {
            inner.claim = Some(claim);
        }
        Ok(())
    }

    /// Waits until the transactions that are open now have ended. Drivers keep unused ones open, which do not count.
    pub(crate) async fn drain(&self) {
        let open: Vec<Arc<Transaction>> = self.known.lock().open.values().cloned().collect();
        while open.iter().any(|transaction| transaction.is_in_use()) {
            tokio::time::sleep(LEAST_PAUSE).await;
        }
    }

    /// Ends a transaction without effect. Fine if it is not open any more.
    pub async fn roll_back(&self, id: &str) {
        self.end(id, "was rolled back").await;
    }

    /// Fails a transaction now, and ends it after the statement that runs. Returns false if a commit has begun.
    pub(crate) fn end_later(&self, transaction: &Transaction, error: &Error, why: &'static str) -> bool {
        let has_failed = transaction.fail_unless_committing(error);
        if has_failed {
            let (transactions, id) = (self.clone(), transaction.id.clone());
            tokio::spawn(async move { transactions.end(&id, why).await });
        }
        has_failed
    }

    async fn end(&self, id: &str, why: &'static str) {
        let Ok(transaction) = self.get(id) else { return };
        let _turn = transaction.turn.lock().await;
        // A commit may have been the turn before.
        if self.get(id).is_err() {
            return;
        }
        let ended = Ended::RolledBack(why);
        transaction.fail(&ended.error());
        self.known.lock().end(id, ended);
        let mut own = std::mem::take(&mut transaction.inner.lock().own);
        self.writer.discard_transaction(&mut own).await;
        self.discard_saved(&transaction).await;
    }
}

fn over(how: &str) -> Error {
    Error::conflict(format!(
        "the transaction {how}; nothing more of it can be applied, begin a new one ({DRIVER_ADVICE})"
    ))
}

fn unknown_here() -> Error {
    Error::conflict(format!(
        "the transaction is not open at this scheduler: it was begun at another one, or this one was started anew; begin a new \
         one (if its COMMIT was sent before, system.writes tells whether it was applied); {DRIVER_ADVICE}"
    ))
}

/// Rolls a transaction back when nobody goes on with it, or when it lasts too long.
async fn watch(transactions: Transactions, transaction: Weak<Transaction>) {
    while let Some(open) = transaction.upgrade() {
        if !transactions.known.lock().open.contains_key(&open.id) {
            return;
        }
        match open.expiry(transactions.idle) {
            Ok(_) if open.suspend() => tokio::time::sleep(LEAST_PAUSE).await,
            Ok(how) => return transactions.end(&open.id, how).await,
            Err(pause) => {
                drop(open);
                // It may end long before; then nothing but this task is left of it.
                tokio::time::sleep(pause.min(transactions.idle).min(LONGEST_PAUSE)).await;
            }
        }
    }
}
