//! Delivers the pending writes of a dataset with write-back to its source. The leader runs this.
//!
//! A batch has the current rows of pending keys and is one source transaction, which also stores the batch's number and
//! receipt. The next batch waits until the stream has removed the entries of that receipt. So no entry is delivered twice,
//! and the number fences a former leader.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::{
    raft::submit::propose,
    sessions::wait_until,
    state::{ClusterState, Command, DeliveryReport, PositionUpdate, Table},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use ancho_sources::writes::{Delivery, SourceWriter};
use arrow::{
    array::{RecordBatch, UInt64Array},
    compute::{concat_batches, take_record_batch},
    util::display::array_value_to_string,
};
use futures::FutureExt;
use tokio::time::{Instant, sleep};

use super::{
    Streamed,
    checkpoint::Checkpoint,
    keyed::{Keys, failed, listed},
    metrics, pauses,
    pending::Outbox,
    remote_of,
    stage::LOOKUP_KEYS,
    subscription,
};
use crate::{
    context::StatementContext,
    datasets::apply::loadable,
    write::{expressions::nullable, outbox, transaction::StreamTransaction},
};

/// The most keys of a batch, and the size of its rows at which it takes no more.
const BATCH_KEYS: usize = 32_768;
const BATCH_BYTES: usize = 32 << 20;
/// The least time from one round to the next, and the longest while nothing changes.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// A rejected row is sent again after at most this time, or as soon as it is written again.
const REJECTED_PAUSE: Duration = Duration::from_secs(2);
/// What the cluster state keeps of rejected keys: how many, and how many bytes of each text.
const LISTED_KEYS: usize = 100;
const LISTED_BYTES: usize = 300;
const LOST: &str = "the row was lost with its partition; give the write up with DISCARD PENDING WRITES";

/// A key whose row is not delivered.
struct Rejection {
    cause: String,
    /// How many entries it had.
    entries: usize,
    retry_at: Instant,
}

/// A batch, the key of each of its rows, and the keys that have no row although they were not deleted.
struct Prepared {
    delivery: Delivery,
    keys: Vec<Vec<u8>>,
    lost: Vec<Vec<u8>>,
}

struct Deliverer {
    engine: Arc<StatementContext>,
    dataset: Arc<Streamed>,
    connection: Option<Box<dyn SourceWriter>>,
    /// The gauge has the keys of the present backlog.
    is_counted: bool,
    rejected: HashMap<Vec<u8>, Rejection>,
}

/// Delivers for as long as it is polled.
pub(super) async fn run(engine: Arc<StatementContext>, dataset: Arc<Streamed>) {
    let (node, table) = (engine.node().clone(), dataset.table);
    metrics::delivered(&dataset.spec.name, 0);
    let mut deliverer = Deliverer { engine, dataset, connection: None, is_counted: false, rejected: HashMap::new() };
    let mut backoff = pauses(ROUND_INTERVAL, LONGEST_PAUSE);
    let version = |state: &ClusterState| state.outbox(table).map(|outbox| outbox.version);
    loop {
        let (started, state) = (Instant::now(), node.state());
        let (before, position) = (version(&state), state.position(table).map(str::to_owned));
        drop(state);
        let outcome = deliverer.round().boxed().await;
        let (awaits_stream, error) = (matches!(outcome, Ok(true)), outcome.err());
        if let Err(error) = Box::pin(deliverer.report(error.as_ref())).await {
            tracing::debug!(dataset = deliverer.dataset.spec.name, %error, "the state of a delivery is not recorded");
        }
        if error.is_some() {
            metrics::delivery_failed(&deliverer.dataset.spec.name);
            sleep(backoff.next().unwrap_or(LONGEST_PAUSE)).await;
            continue;
        }
        backoff = pauses(ROUND_INTERVAL, LONGEST_PAUSE);
        // While a batch is unconfirmed, new writes are no reason to read the outbox again.
        let has_news = |state: &ClusterState| {
            version(state) != before && (!awaits_stream || state.position(table) != position.as_deref())
        };
        let _ = wait_until(node.watch(), has_news, Instant::now() + IDLE_INTERVAL).await;
        tokio::time::sleep_until(started + ROUND_INTERVAL).await;
    }
}

impl Deliverer {
    /// Delivers a batch if one is due. Returns whether the next one has to wait for the stream.
    async fn round(&mut self) -> Result<bool> {
        let (engine, id) = (Arc::clone(&self.engine), self.dataset.table);
        maintain_outbox(&engine, id).boxed().await?;
        let writes = engine.node().state().pending_writes(id);
        // An upper bound until they are counted, which a source or an executor that hangs would delay.
        if writes == 0 || !self.is_counted {
            metrics::pending_keys(&self.dataset.spec.name, writes);
        }
        if writes == 0 {
            self.rejected.clear();
            self.is_counted = false;
            return Ok(false);
        }
        // A connection is kept only after calls that all succeeded.
        let connecting = async {
            let source = match self.connection.take() {
                Some(source) => source,
                None => ancho_sources::writer(remote_of(&self.dataset.spec)?).await?,
            };
            let subscriber = subscription::name(&engine.node().state().cluster_id, id);
            let last = source.last_batch(&subscriber).await?;
            Ok::<_, Error>((source, subscriber, last))
        };
        let connected = Box::pin(connecting).await;
        // The outbox is read after the last batch, so its rows are at least as new as that batch's.
        let delivered: HashSet<i64> =
            connected.iter().flat_map(|(_, _, last)| &last.receipt.entries).copied().collect();
        let (delivered, is_connected, this) = (&delivered, connected.is_ok(), &*self);
        let read = engine.attempts(|state, attempt| async move {
            let table = loadable(&state, id)?;
            let outbox = Outbox::read(&attempt, (&state, &table), delivered).await?;
            metrics::pending_keys(&this.dataset.spec.name, outbox.keys() as u64);
            let due = if is_connected && !outbox.has_delivered() { this.due(&outbox) } else { Vec::new() };
            let prepared = Box::pin(prepare(&attempt, &table, &outbox, &due)).await?;
            Ok((Checkpoint::of(&state, id).is_none_or(|stored| stored.halt.is_some()), outbox, prepared))
        });
        let (is_halted, outbox, Prepared { delivery, keys, lost }) = Box::pin(read).await?;
        self.is_counted = true;
        let (source, subscriber, last) = connected?;
        self.rejected.retain(|key, _| outbox.pending.contains_key(key));
        for key in lost {
            self.reject(&outbox, key, LOST.to_owned());
        }
        if is_halted && outbox.has_delivered() {
            remove_delivered(&engine, id, delivered).boxed().await?;
        }
        let mut is_unconfirmed = outbox.has_delivered();
        if !keys.is_empty() {
            let outcome = source.deliver(&subscriber, last.number, &delivery).await?;
            let accepted: HashSet<i64> = outcome.receipt.entries.into_iter().collect();
            let is_accepted = |key: &Vec<u8>| {
                outbox
                    .pending
                    .get(key)
                    .is_some_and(|pending| pending.entries.iter().any(|entry| accepted.contains(entry)))
            };
            self.rejected.retain(|key, _| !is_accepted(key));
            for (row, cause) in outcome.rejected {
                self.reject(&outbox, keys[row].clone(), cause);
            }
            metrics::delivered(&self.dataset.spec.name, accepted.len() as u64);
            is_unconfirmed = !accepted.is_empty();
        }
        self.connection = Some(source);
        Ok(is_unconfirmed && !is_halted)
    }

    /// The keys of the next batch. Rejected ones come last, so that they hold up no other.
    fn due<'a>(&self, outbox: &'a Outbox) -> Vec<&'a [u8]> {
        // They are retried together, since rows that exchange unique values are accepted only in one batch.
        let now = Instant::now();
        let is_overdue =
            |(key, rejection): (&Vec<u8>, &Rejection)| rejection.retry_at <= now && outbox.pending.contains_key(key);
        let retries = self.rejected.iter().any(is_overdue);
        let mut due: Vec<(Option<Instant>, i64, &[u8])> = Vec::new();
        for (key, pending) in &outbox.pending {
            let rejection = self.rejected.get(key).filter(|rejection| rejection.entries == pending.entries.len());
            let retry_at = rejection.map(|rejection| rejection.retry_at);
            if retry_at.is_none() || retries {
                // Entries are random, so every key gets its turn.
                due.push((retry_at, pending.entries.first().copied().unwrap_or(0), key.as_slice()));
            }
        }
        due.sort_unstable();
        due.into_iter().take(BATCH_KEYS).map(|(_, _, key)| key).collect()
    }

    fn reject(&mut self, outbox: &Outbox, key: Vec<u8>, cause: String) {
        let entries = outbox.pending.get(&key).map_or(0, |pending| pending.entries.len());
        self.rejected.insert(key, Rejection { cause, entries, retry_at: Instant::now() + REJECTED_PAUSE });
    }

    /// Records for all schedulers what holds writes up.
    async fn report(&self, error: Option<&Error>) -> Result<()> {
        let (state, id) = (self.engine.node().state(), self.dataset.table);
        let (Some(table), Some(outbox)) = (state.tables.get(&id), state.outbox(id)) else { return Ok(()) };
        let mut keys: Vec<&[u8]> = self.rejected.keys().map(Vec::as_slice).collect();
        keys.sort_unstable();
        keys.truncate(LISTED_KEYS);
        let values = Keys::of(table)?.decode(&keys)?;
        let causes = keys.iter().filter_map(|key| self.rejected.get(*key)).map(|rejection| shortened(&rejection.cause));
        let report = DeliveryReport {
            error: error.map(|error| shortened(&error.message)),
            rejected_keys: self.rejected.len() as u64,
            rejected: (0..keys.len()).map(|row| shortened(&key_text(&values, row))).zip(causes).collect(),
        };
        let token = serde_json::to_string(&report).map_err(|e| Error::internal(e.to_string()))?;
        let expected = state.position(outbox.id).map(str::to_owned);
        if expected.as_ref().map_or_else(|| report == DeliveryReport::default(), |stored| *stored == token) {
            return Ok(());
        }
        if report != DeliveryReport::default() {
            let (dataset, rejected_keys) = (&self.dataset.spec.name, report.rejected_keys);
            tracing::warn!(dataset, error = report.error, rejected_keys, "pending writes are not delivered");
        }
        let positions = vec![PositionUpdate { table: outbox.id, expected, token }];
        propose(self.engine.node(), Command::SetPositions { positions }).await.map(drop)
    }
}

impl Drop for Deliverer {
    fn drop(&mut self) {
        metrics::pending_keys(&self.dataset.spec.name, 0);
    }
}

/// Reads the rows of the keys that are due, as far as they fit a batch.
async fn prepare(attempt: &Attempt, table: &Arc<Table>, outbox: &Outbox, due: &[&[u8]]) -> PlanResult<Prepared> {
    let (keys, own) = (Keys::of(table)?, table.schema.0.fields());
    // After a loss, a missing row does not show that a delete was its last write.
    let is_complete = table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some());
    let (mut rows, mut bytes) = (Vec::new(), 0);
    let (mut deleted, mut upserted, mut lost): (Vec<&[u8]>, Vec<Vec<u8>>, _) = (Vec::new(), Vec::new(), Vec::new());
    for due in due.chunks(LOOKUP_KEYS) {
        let stored = keys.look_up(attempt, table, due).await?;
        let stored_keys = keys.of_rows(&stored)?;
        let found: HashMap<&[u8], u64> = listed(&stored_keys).into_iter().zip(0..).collect();
        // The source may give up before the last row, so the order of the keys is kept.
        let mut places = Vec::new();
        for key in due.iter().copied() {
            if let Some(place) = found.get(key) {
                places.push(*place);
                upserted.push(key.to_vec());
            } else if is_complete && outbox.pending.get(key).is_some_and(|pending| pending.was_deleted) {
                deleted.push(key);
            } else {
                lost.push(key.to_vec());
            }
        }
        bytes += stored.get_array_memory_size();
        let stored = stored.project(&Vec::from_iter(0..own.len())).map_err(failed)?;
        rows.push(take_record_batch(&stored, &UInt64Array::from(places)).map_err(failed)?);
        if bytes >= BATCH_BYTES {
            break;
        }
    }
    let all: Vec<Vec<u8>> = deleted.iter().map(|key| key.to_vec()).chain(upserted).collect();
    let entries =
        all.iter().map(|key| outbox.pending.get(key).map(|pending| pending.entries.clone()).unwrap_or_default());
    let delivery = Delivery {
        key: table.primary_key.clone(),
        deletes: keys.decode(&deleted)?,
        upserts: concat_batches(&nullable(own), &rows).map_err(failed)?,
        entries: entries.collect(),
    };
    Ok(Prepared { delivery, keys: all, lost })
}

/// Creates the outbox, keeps it as durable as its dataset, and replaces an empty one whose owner is down.
async fn maintain_outbox(engine: &StatementContext, id: TableId) -> Result<()> {
    let state = engine.writer().provide_outbox(id).await?;
    let (Some(table), Some(outbox)) = (state.tables.get(&id), state.outbox(id)) else { return Ok(()) };
    let params = outbox::params(table);
    let is_served = outbox.partitions.values().all(|p| p.version == 0 || state.serving_owner(p).is_some());
    if !is_served && outbox.rows() == 0 {
        // It is refused if a write came first.
        let command = Command::DropTable { name: outbox.name.clone(), if_exists: true };
        return match propose(engine.node(), command).await {
            Err(error) if error.kind != ErrorKind::Invalid => Err(error),
            _ => Ok(()),
        };
    }
    if params != outbox.params {
        let command =
            Command::SetParams { table: outbox.id, schema_version: outbox.schema_version, params, definition: None };
        engine.define(command, &Caller::default()).boxed().await?;
    }
    Ok(())
}

/// Does what a stream that has ended no longer can. The new copy will have these rows.
async fn remove_delivered(engine: &StatementContext, id: TableId, delivered: &HashSet<i64>) -> Result<()> {
    let owned = StreamTransaction::new(engine.writer());
    let (transaction, inside) = (&owned, engine.inside(owned.transaction()));
    let staged = inside.attempts(|state, attempt| async move {
        let table = loadable(&state, id)?;
        let outbox = Outbox::read(&attempt, (&state, &table), delivered).await?;
        Ok(outbox.remove_delivered(transaction, (&state, &table)).await?)
    });
    Box::pin(staged).await?;
    Box::pin(owned.commit(Vec::new())).await
}

/// As `a = 1, b = x`.
fn key_text(keys: &RecordBatch, row: usize) -> String {
    let columns = keys.schema_ref().fields().iter().zip(keys.columns());
    let texts = columns.map(|(field, values)| {
        format!("{} = {}", field.name(), array_value_to_string(values, row).unwrap_or_default())
    });
    texts.collect::<Vec<_>>().join(", ")
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(LISTED_BYTES)].to_owned()
}
