//! One commit of a topic's messages, together with the position after them.
use std::sync::Arc;

use ancho_control::state::{ClusterState, PositionUpdate, Table};
use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    source::remote::kafka::{
        ReadOptions, is_paused,
        position::{Range, TopicPosition},
    },
    spec::DatasetSpec,
};
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, catalog::loads::LoadProgress, refusal::PlanResult};
use ancho_sources::topic::{self, Scan};
use arrow::{
    array::AsArray,
    compute::{filter_record_batch, not},
};
use futures::{FutureExt, TryStreamExt};

use super::{ordering::Search, plan, recovery, remote_of};
use crate::{
    context::StatementContext,
    datasets::{apply::loadable, streams::keyed::failed},
    write::{WriteKind, transaction::StreamTransaction},
};

/// The most offsets of a commit, so that a backlog becomes visible in steps and a failure repeats little.
const MAX_OFFSETS: u64 = 4_000_000;
/// The same for the first load, which also chooses the table's layout.
pub(super) const MAX_FIRST_OFFSETS: u64 = 50_000_000;
/// The same with a primary key. Such a batch is sorted, and its keys are looked up.
const MAX_KEYED_OFFSETS: u64 = 500_000;
/// A batch of up to about so many stored bytes keeps its priority. At a lower one, a late batch would make the next larger
/// and later still.
const URGENT_BYTES: u64 = 16 << 20;
/// Rows that compress well still take time to receive.
const MIN_ROW_BYTES: u64 = 100;
const SLOW_MS: u64 = 1000;

/// What a commit did.
#[derive(Debug, Default)]
pub(super) struct Loaded {
    pub(super) rows: u64,
    /// The offsets that it read, and those that are left.
    pub(super) offsets: u64,
    pub(super) left: u64,
    /// It ended before this message.
    pub(super) bad_message: Option<Error>,
}

/// Loads the next messages of a table that exists. It proposes nothing if the topic has not changed.
///
/// # Errors
/// `Conflict` if another load came first; `Invalid` for lost messages.
pub(super) async fn next(engine: &StatementContext, id: TableId) -> Result<Loaded> {
    // The state comes first: a position that is newer than the topic's ends would look like a loss.
    let state = engine.node().linearizable().await?;
    let table = loadable(&state, id)?;
    let spec = &state.effective_spec(&table)?;
    let (remote, expected) = (remote_of(spec)?, state.position(id).map(str::to_owned));
    if is_paused(remote) {
        return Ok(Loaded::default());
    }
    let (topic, options) = (topic::open(remote)?, ReadOptions::of(remote)?);
    let extent = topic.extent().await?;
    let stored = expected.as_deref().and_then(TopicPosition::parse);
    let mut position = match stored.clone() {
        Some(position) => position,
        None => recovery::position(engine, (topic.as_ref(), &extent), &options, &table).boxed().await?,
    };
    let context = |error: Error| error.context(&format!("loading {}", remote.from));
    if let Some(lost) = position.update(&extent, options.skips_lost).map_err(context)? {
        tracing::warn!(dataset = spec.name, lost, "messages of the topic are skipped");
    }
    let Some(stored) = stored.filter(|_| recovery::is_complete(&table)) else {
        position.rewind(&extent);
        recovery::commit(engine, &table, PositionUpdate { table: id, expected, token: position.token() }).await?;
        return Ok(Loaded { left: position.lag(), ..Loaded::default() });
    };
    let is_unchanged = (&stored.topic_id, &stored.partitions) == (&position.topic_id, &position.partitions);
    if is_unchanged && position.lag() == 0 {
        return Ok(Loaded::default());
    }
    let row_bytes = table.bytes().checked_div(table.rows()).unwrap_or(0).max(MIN_ROW_BYTES);
    let engine = &engine.urgent_if(row_bytes.saturating_mul(position.lag()) <= URGENT_BYTES);
    let batch = Batch { engine, spec, table: id, position, seen_ms: extent.seen_ms, mode: Mode::Next { expected } };
    batch.run().boxed().await
}

/// Which commit of a table it is.
pub(super) enum Mode<'a> {
    /// It ends the load of a new table.
    First(WriteKind<'a>, LoadProgress),
    Next {
        expected: Option<String>,
    },
}

/// See the module.
pub(super) struct Batch<'a> {
    pub(super) engine: &'a StatementContext,
    /// With the `refresh_sql` that is in effect.
    pub(super) spec: &'a DatasetSpec,
    pub(super) table: TableId,
    /// Before the batch, with the ends that the topic had at `seen_ms`.
    pub(super) position: TopicPosition,
    pub(super) seen_ms: u64,
    pub(super) mode: Mode<'a>,
}

impl Batch<'_> {
    pub(super) async fn run(&self) -> Result<Loaded> {
        let ranges = match self.mode {
            _ if !self.spec.acceleration.primary_key.is_empty() => self.oldest().boxed().await?,
            Mode::First(..) => self.position.ranges(MAX_FIRST_OFFSETS),
            Mode::Next { .. } => self.position.ranges(MAX_OFFSETS),
        };
        let error = match self.commit(&ranges).boxed().await {
            Err(error) if error.kind == ErrorKind::Invalid => error,
            outcome => return outcome,
        };
        // An executor's error has only a text, so this scheduler looks for the message itself.
        let table = loadable(&self.engine.node().state(), self.table)?;
        let scan = self.scan(&table, &ranges);
        let topic = topic::open(remote_of(self.spec)?)?;
        let Some((good, error)) = topic.before_bad_message(&scan).await? else { return Err(error) };
        Ok(Loaded { bad_message: Some(error), ..self.commit(&good).boxed().await? })
    }

    /// The ranges of a batch with a primary key.
    async fn oldest(&self) -> Result<Vec<Range>> {
        let ends: Vec<i64> = self.position.partitions.iter().map(|own| own.end).collect();
        let topic = topic::open(remote_of(self.spec)?)?;
        let mut search = Search::new(&self.position, MAX_KEYED_OFFSETS, self.seen_ms);
        while let Some(time_ms) = search.next_time() {
            search.found(time_ms, &topic.offsets_at(&ends, time_ms).await?);
        }
        Ok(search.ranges())
    }

    fn scan(&self, table: &Table, ranges: &[Range]) -> Scan {
        Scan::new(&table.schema.0, &table.primary_key, self.position.topic_id.clone(), ranges.to_vec())
    }

    async fn commit(&self, ranges: &[Range]) -> Result<Loaded> {
        let mut after = self.position.clone();
        after.advance(ranges, self.seen_ms);
        let (after, token) = (&after, &after.token());
        let written = self.engine.attempts(|state, attempt| async move {
            let table = loadable(&state, self.table)?;
            let update = |expected, token| vec![PositionUpdate { table: self.table, expected, token }];
            match &self.mode {
                Mode::First(kind, progress) => {
                    progress.loading(None);
                    let attempt = attempt.reporting_to(progress);
                    let rows = plan::first_rows(attempt.session(), self.spec, &table, self.scan(&table, ranges))?;
                    let writer = self.engine.writer().with_positions(update(None, token.clone())).filling_in_turn();
                    let caller = Caller::default();
                    writer.write(&attempt, &state, &table, rows, *kind, &caller).boxed().await
                }
                Mode::Next { expected } if expected.as_ref() == Some(token) => Ok(0),
                Mode::Next { expected } => {
                    let transaction = StreamTransaction::new(self.engine.writer());
                    let rows = self.stage(&transaction, &attempt, (&state, &table), ranges).boxed().await?;
                    let token = self.with_new_ends(after.clone()).boxed().await.token();
                    transaction.commit(update(expected.clone(), token)).boxed().await?;
                    Ok(rows)
                }
            }
        });
        let (rows, offsets) = (written.await?, ranges.iter().map(|range| range.offsets()).sum());
        Ok(Loaded { rows, offsets, left: after.lag(), bad_message: None })
    }

    /// After a slow batch, the position shows what has arrived meanwhile as lag.
    async fn with_new_ends(&self, mut position: TopicPosition) -> TopicPosition {
        if now_ms().saturating_sub(self.seen_ms) > SLOW_MS
            && let Ok(topic) = remote_of(self.spec).and_then(topic::open)
            && let Ok(ends) = topic.ends(position.partitions.len()).await
        {
            for (own, end) in position.partitions.iter_mut().zip(ends) {
                own.end = own.end.max(end);
            }
        }
        position
    }

    async fn stage(
        &self,
        transaction: &StreamTransaction,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Arc<Table>),
        ranges: &[Range],
    ) -> PlanResult<u64> {
        if ranges.is_empty() {
            return Ok(0);
        }
        let scan = self.scan(table, ranges);
        if table.primary_key.is_empty() {
            let rows = plan::new_rows(attempt.session(), self.spec, table, scan, &self.position.repeated(ranges))?;
            return transaction.append(attempt, (state, table), rows).boxed().await;
        }
        // The changes pass through this scheduler, so that the owners delete by key and no query reads the table.
        let changes = plan::changes(attempt.session(), self.spec, table, scan)?.build()?;
        let (mut write, mut rows) = (transaction.write(state, table)?.urgent_if(self.engine.workload().is_urgent), 0);
        let mut batches = attempt.stream(changes).boxed().await?;
        while let Some(mut batch) = batches.try_next().await? {
            rows += batch.num_rows() as u64;
            let is_deleted = batch.remove_column(batch.num_columns() - 1);
            let is_deleted = is_deleted.as_boolean();
            write.upsert(&filter_record_batch(&batch, &not(is_deleted).map_err(failed)?).map_err(failed)?).await?;
            write.delete_keys(&filter_record_batch(&batch, is_deleted).map_err(failed)?).await?;
        }
        write.finish().await?;
        Ok(rows)
    }
}
