//! One attempt at a relayout. After any error its copy is dropped, so no step has to be repeatable.
use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ancho_control::state::{
    ClusterState, Outcome, SnapshotPart, Table,
    relayout::{MAX_HOLD, Relayout, RelayoutChange, RelayoutPhase, RelayoutStep},
};
use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, TableId},
    table_options::TableOptions,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{
    loads::{LoadProgress, RunningLoads},
    table::AnchoTable,
};
use datafusion::{datasource::provider_as_source, logical_expr::LogicalPlanBuilder};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    change, changes, check, dropped, next,
    replay::{replay, sample},
    search::index_column,
};
use crate::{
    context::StatementContext,
    write::{WriteKind, load::created, open_work::OpenWork, optimize::optimize},
};

const REPORT_EVERY: Duration = Duration::from_millis(500);
const FREEZE_EVERY: Duration = Duration::from_secs(5);
/// Between rounds, while something keeps the table from being swapped.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// After a hold that was in vain, writes go on for at least this long.
const HOLD_PAUSE: Duration = Duration::from_secs(2);
/// The longest wait for transactions and ingests, and for a round that is short enough.
const MAX_WAIT: Duration = Duration::from_secs(480);
/// After that, the swap still waits so long for a gap between short transactions, whatever long ones are open.
const GAP_WAIT: Duration = Duration::from_secs(70);
const SHORT_TRANSACTION: Duration = Duration::from_secs(5);
/// An automatic relayout that has waited so long makes way for that of a statement.
const MAKE_WAY_AFTER: Duration = Duration::from_secs(10);
/// A copy without a key gets an index once so many rounds have scanned it. Most swaps come sooner.
const SCANS_BEFORE_INDEX: u64 = 4;
/// Rows a second for which the swap waits longer if the copy is being indexed.
const MIN_INDEX_RATE: u64 = 1 << 20;
/// Younger statements do not delay a swap once it has waited as long: they run again, and a busy table always has some.
const SHORT_WORK: Duration = Duration::from_secs(1);
/// Bytes a second below which an object store counts as down.
const MIN_UPLOAD_RATE: u64 = 1 << 20;
/// For tests: `phase:milliseconds`, separated by commas.
const PAUSE_VARIABLE: &str = "ANCHO_RELAYOUT_PAUSE";

struct Job<'a> {
    engine: &'a StatementContext,
    table: TableId,
    copy: TableId,
    automatic: bool,
    /// The table at the version whose rows the copy has.
    copied: Mutex<Arc<Table>>,
    /// Rounds that have searched the copy for removed rows.
    scans: AtomicU64,
    /// The column of the copy's own index, once one has been looked for.
    index: OnceLock<Option<usize>>,
}

pub(super) async fn attempt(engine: Arc<StatementContext>, id: TableId, job: Relayout) -> Result<()> {
    let state = engine.node().linearizable().await?;
    let table = Arc::clone(state.tables.get(&id).ok_or_else(dropped)?);
    let partitions = check::first_partitions(&state, &table, &job.spec, job.automatic)?;
    let begin = RelayoutChange::Begin { table: id, job: job.id, schema_version: table.schema_version, partitions };
    let (copy, _) = created(&change(engine.node(), begin).await?)?;
    tracing::info!(table = %table.name, to = job.spec.expressions.join(", "), "repartitioning a table");

    let job = Job {
        engine: &engine,
        table: id,
        copy,
        automatic: job.automatic,
        copied: Mutex::new(table),
        scans: AtomicU64::new(0),
        index: OnceLock::new(),
    };
    let work = async {
        job.fill().boxed().await?;
        job.sort().boxed().await?;
        job.catch_up().boxed().await
    };
    tokio::select! {
        outcome = work => outcome,
        never = job.keep_frozen() => never,
    }
}

impl Job<'_> {
    fn copied(&self) -> Arc<Table> {
        Arc::clone(&self.copied.lock())
    }

    /// The table and its copy.
    fn tables(&self, state: &ClusterState) -> Result<(Arc<Table>, Arc<Table>)> {
        let (table, copy) = state.tables.get(&self.table).zip(state.tables.get(&self.copy)).ok_or_else(dropped)?;
        if !table.is_defined_as(copy) {
            return Err(Error::conflict(format!("table {} was altered while it was copied", table.name)));
        }
        Ok((Arc::clone(table), Arc::clone(copy)))
    }

    async fn advance(&self, step: RelayoutStep) -> Result<Outcome> {
        change(self.engine.node(), RelayoutChange::Advance { copy: self.copy, step }).await
    }

    async fn keep_frozen(&self) -> Result<()> {
        loop {
            changes::freeze(self.engine, &self.copied()).boxed().await;
            sleep(FREEZE_EVERY).await;
        }
    }

    /// Copies the current version by an ordinary write.
    async fn fill(&self) -> Result<()> {
        let progress = &RunningLoads::default().begin(String::new());
        let written = self.engine.attempts(|state, attempt| async move {
            let (table, copy) = self.tables(&state)?;
            *self.copied.lock() = Arc::clone(&table);
            pause(RelayoutPhase::Copying).await;
            let rows = LogicalPlanBuilder::scan("stored", provider_as_source(Arc::new(AnchoTable::new(table))), None)?
                .build()?;
            let attempt = attempt.reporting_to(progress);
            self.engine.writer().write(&attempt, &state, &copy, rows, WriteKind::Replace, &Caller::default()).await
        });
        tokio::select! {
            written = written => written.map(drop),
            failed = self.report(progress) => failed,
        }
    }

    /// The copy mixes the rows of all files, and a table that is never written is never compacted.
    async fn sort(&self) -> Result<()> {
        let options = TableOptions::parse(&self.copied().params);
        if options.sort_columns.is_empty() && options.cluster_by.is_empty() {
            return Ok(());
        }
        let sorted = self.engine.attempts(|state, _| async move {
            let (_, copy) = self.tables(&state)?;
            Ok(optimize(self.engine.writer(), &state, &copy).await?)
        });
        sorted.await
    }

    async fn report(&self, progress: &LoadProgress) -> Result<()> {
        loop {
            sleep(REPORT_EVERY).await;
            self.tables(&self.engine.node().state())?;
            self.advance(RelayoutStep::Copied { rows: progress.rows() }).await?;
        }
    }

    /// Runs rounds until one ends with the swap.
    async fn catch_up(&self) -> Result<()> {
        let (mut rounds, mut uploaded) = (0, BTreeMap::new());
        self.advance(RelayoutStep::CatchUp { rounds }).await?;
        pause(RelayoutPhase::CatchingUp).await;
        // The first round and the first upload take as long as the table's size demands.
        rounds += u64::from(self.round().await?);
        let state = self.engine.node().linearizable().await?;
        let filled = self.tables(&state)?.1.version;
        self.engine.publisher().upload_copy(&state, self.table, self.copy, &mut uploaded).boxed().await?;

        let upload_deadline =
            Instant::now() + MAX_WAIT + Duration::from_secs(self.tables(&state)?.1.bytes() / MIN_UPLOAD_RATE);
        let (mut began, mut next_hold) = (Instant::now(), Instant::now());
        let mut limit = MAX_WAIT + GAP_WAIT + 5 * HOLD_PAUSE;
        loop {
            limit += self.index_if_due().boxed().await?;
            let started = Instant::now();
            if self.round().await? {
                rounds += 1;
                self.advance(RelayoutStep::CatchUp { rounds }).await?;
            }
            let is_short = started.elapsed() < MAX_HOLD;
            let state = self.engine.node().linearizable().await?;
            if lacks_backup(&state, &self.tables(&state)?.1, filled) {
                if Instant::now() > upload_deadline {
                    return Err(Error::new(
                        ErrorKind::Deadline,
                        "the copy did not reach its journal; check the object store",
                    ));
                }
                began = Instant::now();
                sleep(ROUND_PAUSE).await;
                continue;
            }
            let obstacle = self.obstacle(&state, began.elapsed()).await;
            if obstacle.is_none() && is_short && Instant::now() >= next_hold {
                self.engine.publisher().upload_copy(&state, self.table, self.copy, &mut uploaded).boxed().await?;
                if self.try_swap(&uploaded, began.elapsed()).await? {
                    return Ok(());
                }
                self.advance(RelayoutStep::CatchUp { rounds }).await?;
                next_hold = Instant::now() + HOLD_PAUSE;
            }
            // That statement may even be part of a transaction that this one waits for.
            if self.automatic
                && obstacle.is_some()
                && began.elapsed() > MAKE_WAY_AFTER
                && next(&state).is_some_and(|(_, job)| !job.automatic)
            {
                return Err(Error::conflict("it made way for an ALTER TABLE while it waited to swap"));
            }
            if began.elapsed() > limit {
                let why = obstacle.unwrap_or("writes came faster than they could be copied");
                return Err(Error::new(ErrorKind::Deadline, format!("for {} minutes, {why}", limit.as_secs() / 60)));
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Makes the time of a round independent of the table's size. Returns how long the owners may take to build the index.
    async fn index_if_due(&self) -> Result<Duration> {
        let table = self.copied();
        let gains = table.primary_key.is_empty() && !table.is_in_memory();
        if !gains || self.scans.load(Ordering::Relaxed) < SCANS_BEFORE_INDEX || self.index.get().is_some() {
            return Ok(Duration::ZERO);
        }
        let rows = sample(self.engine, self.copy).boxed().await?;
        let chosen = index_column(&rows)?;
        let Some(position) = *self.index.get_or_init(|| chosen) else { return Ok(Duration::ZERO) };
        let column = rows.schema_ref().field(position).name().clone();
        self.advance(RelayoutStep::Index { column }).await?;
        Ok(Duration::from_secs(table.rows() / MIN_INDEX_RATE))
    }

    /// Brings the copy to the current version. Returns whether it was behind.
    async fn round(&self) -> Result<bool> {
        let state = self.engine.node().linearizable().await?;
        let (before, (after, _)) = (self.copied(), self.tables(&state)?);
        if before.version == after.version {
            return Ok(false);
        }
        let pages = changes::between(self.engine, &state, &before, &after)?;
        let removed =
            replay(self.engine, &before, self.copy, self.index.get().copied().flatten(), pages).boxed().await?;
        self.scans.fetch_add(u64::from(removed > 0), Ordering::Relaxed);
        *self.copied.lock() = after;
        Ok(true)
    }

    /// What a swap would break now.
    async fn obstacle(&self, state: &ClusterState, waited: Duration) -> Option<&'static str> {
        let open = OpenWork::gather(self.engine.writer(), self.table).boxed().await;
        let is_long = open.oldest.is_some_and(|age| age >= SHORT_WORK || waited < SHORT_WORK);
        if open.ingests > 0 {
            Some("an ingest was always running")
        } else if open.is_incomplete {
            Some("a scheduler did not answer")
        } else if state.is_publishing(self.table, now_ms()) {
            Some("a snapshot was being made")
        } else {
            let spares_write = self.automatic && is_long && waited < MAX_WAIT;
            (spares_write || self.spares_transaction(&open, waited)).then_some("a transaction was open")
        }
    }

    /// Nobody asked for an automatic swap, so a client may not be prepared to retry.
    fn spares_transaction(&self, open: &OpenWork, waited: Duration) -> bool {
        self.automatic && waited < longest_wait(open.youngest_transaction)
    }

    async fn try_swap(&self, uploaded: &BTreeMap<PartitionId, SnapshotPart>, waited: Duration) -> Result<bool> {
        self.advance(RelayoutStep::Close).await?;
        pause(RelayoutPhase::Closing).await;
        // An ingest or transaction that this misses has seen the hold, and waits.
        let open = OpenWork::gather(self.engine.writer(), self.table).boxed().await;
        if open.ingests > 0 || open.is_incomplete || self.spares_transaction(&open, waited) {
            return Ok(false);
        }
        self.round().await?;
        let swap = RelayoutStep::Swap { version: self.copied().version, uploaded: uploaded.clone() };
        Ok(self.advance(swap).await? == Outcome::Done)
    }
}

/// For open transactions, by the age of the youngest.
fn longest_wait(youngest: Option<Duration>) -> Duration {
    match youngest {
        None => Duration::ZERO,
        Some(age) if age < SHORT_TRANSACTION => MAX_WAIT + GAP_WAIT,
        Some(_) => MAX_WAIT,
    }
}

/// Whether the asynchronous journal of a copy has not yet reached a version.
fn lacks_backup(state: &ClusterState, copy: &Table, version: u64) -> bool {
    state.journals_async(copy) && state.backup(copy.id).map_or(0, |backup| backup.version) < version
}

async fn pause(phase: RelayoutPhase) {
    let list = std::env::var(PAUSE_VARIABLE).unwrap_or_default();
    let wanted = list.split(',').find_map(|entry| entry.strip_prefix(phase.as_str())?.strip_prefix(':')?.parse().ok());
    if let Some(millis) = wanted {
        sleep(Duration::from_millis(millis)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_swap_waits_eight_minutes_for_long_transactions_and_then_for_short_ones() {
        let waits = [None, Some(300), Some(1)].map(|age| longest_wait(age.map(Duration::from_secs)).as_secs());
        assert_eq!(waits, [0, 480, 550]);
    }
}
