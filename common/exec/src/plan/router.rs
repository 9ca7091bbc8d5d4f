//! The sending side of a write: splits rows by partition key, finds or asks for the owner of each key, and streams each
//! part to its owner. Names of rows to delete go to the owner of the partition that the row was read from. Every row
//! and every name is counted on both sides; a difference fails the write.
pub mod chunks;
pub(super) mod encoding;
mod updates;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    fmt::Debug,
    sync::Arc,
};

use ancho_core::{
    alter::uncommitted,
    compute::{refresh, task},
    error::{Error, Result},
    ids::{ExecutorId, PartitionId, TableId},
    partition::{PartitionKey, PartitionSpec, Partitioner, limit::MAX_PARTITIONS},
    row_ids, text_types,
    trace::TraceContext,
};
use ancho_macros::async_trait;
use ancho_proto::v1::{
    StageBatch, StageEnd, StageHeader, StageReply, StageRequest, executor_client::ExecutorClient, stage_request::Body,
};
use arrow::{
    array::{AsArray, RecordBatch, UInt32Array},
    compute::take_record_batch,
    datatypes::UInt64Type,
};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use http::HeaderMap;
use tokio::{sync::mpsc, task::JoinHandle};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, metadata::MetadataMap};

use self::encoding::{LARGEST_ROW, encode, is_on_other_host, own_texts};
use super::{
    changes::{UpdateForm, WriteForm, added_by_origin},
    channels::Channels,
    packed_row_ids::packed,
    round_robin::RoundRobin,
    write::WriteTarget,
};
use crate::operators::optional_memory;

use ancho_core::partition::route::Route;

/// Finds or creates the partitions that a write has no route for.
#[async_trait]
pub trait PartitionAssigner: Debug + Send + Sync {
    /// The routes of these keys, in their order; missing partitions are created and placed.
    async fn ensure(&self, table: TableId, keys: &[PartitionKey]) -> Result<Vec<Route>>;

    /// The same for a write. `StaleRoute` if its table has another layout by now.
    async fn ensure_for(&self, target: &WriteTarget, keys: &[PartitionKey]) -> Result<Vec<Route>> {
        self.ensure(target.table_id, keys).await
    }

    /// The route of a partition that rows were read from, if this assigner knows the table.
    async fn locate(&self, _table: TableId, _partition: PartitionId) -> Result<Option<Route>> {
        Ok(None)
    }
}

/// The encoded rows of a small write by owner, which go there with the seal.
pub type UnsentRows = BTreeMap<ExecutorId, Vec<StageBatch>>;

/// The assigner in a session, for write nodes that run there.
#[derive(Debug, Clone)]
pub struct AssignerExtension(pub Arc<dyn PartitionAssigner>);

/// Rows of one partition are sent when they are this many …
const FLUSH_ROWS: usize = 65_536;
/// … or this large (each queue on the way to a file holds a message or two that no pool knows of) …
const FLUSH_BYTES: usize = 1 << 20;
/// … or when everything held back is this large, or finds no room in the pool.
const HELD_BYTES: usize = 32 << 20;
/// Rows wait up to this size for their new partitions, so that too many of them are refused before one is made.
const DEFERRED_BYTES: usize = 8 << 20;
/// A write up to this size is not worth a stream.
const SMALL_WRITE_BYTES: usize = 1 << 20;
/// Batches in flight to one executor.
const IN_FLIGHT: usize = 2;

/// What a sender sent to one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentRows {
    /// Where to.
    pub route: Route,
    /// Rows to add.
    pub rows: u64,
    /// Names of rows to delete.
    pub deletes: u64,
    /// Those of the deleted rows that no new row takes the place of.
    pub removed: u64,
}

impl SentRows {
    /// Nothing so far.
    #[must_use]
    pub fn none(route: Route) -> Self {
        Self { route, rows: 0, deletes: 0, removed: 0 }
    }
}

/// What the rows of a batch are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Content {
    /// Rows to add.
    Rows,
    /// Names of rows to delete.
    Deletes,
    /// Names of rows with some new values. Each counts as a row and as a delete.
    Updates,
}

#[derive(Debug, Default)]
struct Held {
    batches: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
}

/// Batches that wait for routes, in their order.
#[derive(Debug, Default)]
struct Deferred {
    batches: Vec<RecordBatch>,
    bytes: usize,
    /// The keys without a route, as they came.
    keys: Vec<PartitionKey>,
    seen: HashSet<PartitionKey>,
}

struct Connection {
    sender: mpsc::Sender<StageRequest>,
    call: JoinHandle<Result<StageReply>>,
    /// Rows handed to it.
    rows: u64,
}

/// Sends the rows of one stream of a write.
pub struct RowRouter {
    target: Arc<WriteTarget>,
    partitioner: Arc<Partitioner>,
    /// Takes the partitioner's place for numbered partitions.
    round_robin: Option<RoundRobin>,
    /// Of an update of some columns.
    update: Option<UpdateForm>,
    assigner: Arc<dyn PartitionAssigner>,
    channels: Channels,
    /// What errors call this node: an executor's URL, which also tells its host, or a scheduler's name.
    caller: String,
    trace: TraceContext,
    sender_id: String,
    routes: HashMap<PartitionKey, Route>,
    /// Routes of the partitions that rows were read from.
    sources: HashMap<PartitionId, Route>,
    held: HashMap<(PartitionId, Content), Held>,
    held_bytes: usize,
    /// It has held more than a small write, so its owners give way to queries.
    is_large: bool,
    /// Its owners do not give way, although it is large.
    is_urgent: bool,
    deferred: Deferred,
    /// Takes the place of the connections.
    unsent: Option<UnsentRows>,
    memory: Option<MemoryReservation>,
    sent: BTreeMap<PartitionId, SentRows>,
    connections: HashMap<ExecutorId, Connection>,
}

impl RowRouter {
    /// A router for one stream.
    ///
    /// # Errors
    /// The partition expressions do not fit the schema.
    pub fn try_new(target: Arc<WriteTarget>, assigner: Arc<dyn PartitionAssigner>, channels: Channels) -> Result<Self> {
        let partitioner = Partitioner::try_new(Arc::clone(&target.schema), &target.partition_spec)?;
        Ok(Self::new(target, Arc::new(partitioner), assigner, channels))
    }

    /// The same with the table's partitioner, which takes longer to make than a small write.
    #[must_use]
    pub fn new(
        target: Arc<WriteTarget>,
        partitioner: Arc<Partitioner>,
        assigner: Arc<dyn PartitionAssigner>,
        channels: Channels,
    ) -> Self {
        let routes = target.routes.iter().map(|r| (r.key.clone(), r.clone())).collect();
        let sources = target.routes.iter().map(|r| (r.partition, r.clone())).collect();
        Self {
            partitioner,
            round_robin: RoundRobin::of(&target.partition_spec),
            update: UpdateForm::of(target.schema.fields()),
            assigner,
            channels,
            caller: "this node".to_owned(),
            trace: TraceContext::current(),
            sender_id: uuid::Uuid::now_v7().to_string(),
            routes,
            sources,
            held: HashMap::new(),
            held_bytes: 0,
            is_large: false,
            is_urgent: false,
            deferred: Deferred::default(),
            unsent: None,
            memory: None,
            sent: BTreeMap::new(),
            connections: HashMap::new(),
            target,
        }
    }

    /// The same, with the name of this node for transport errors.
    #[must_use]
    pub fn called_by(self, caller: String) -> Self {
        Self { caller, ..self }
    }

    /// The same for an urgent write that is no query's task, and so has no account to say so.
    #[must_use]
    pub fn urgent_if(self, is_urgent: bool) -> Self {
        Self { is_urgent, ..self }
    }

    /// The same, whose calls continue this trace.
    pub(super) fn traced_in(self, trace: TraceContext) -> Self {
        Self { trace, ..self }
    }

    /// The same, as one of several senders of its write.
    pub(super) fn numbered(mut self, sender: usize, senders: usize) -> Self {
        if let Some(round_robin) = &mut self.round_robin {
            round_robin.start_as(self.target.write_id, sender, senders);
        }
        self
    }

    /// Sends the next rows to the numbered partitions that the table has gained during the write.
    pub fn spread_over(&mut self, spec: &PartitionSpec) {
        self.round_robin = RoundRobin::of(spec);
    }

    /// The same, which holds back no more rows than this pool has room for.
    #[must_use]
    pub fn charged_to(self, pool: &Arc<dyn MemoryPool>) -> Self {
        Self { memory: Some(MemoryConsumer::new("rows waiting to be sent").register(pool)), ..self }
    }

    /// Takes the rows of a batch. Waits while owners are slower than the source.
    ///
    /// # Errors
    /// A value is not valid JSON or no UUID, a partition expression fails, a key has no owner, or an owner refuses rows.
    pub async fn push(&mut self, batch: &RecordBatch) -> Result<()> {
        let batch = text_types::normalized(&self.target.schema, batch)?;
        self.push_normalized(&batch).await
    }

    /// As [`push`](Self::push), for rows whose JSON and UUID values have been through [`text_types::normalized`].
    pub async fn push_normalized(&mut self, batch: &RecordBatch) -> Result<()> {
        let parts = match &mut self.round_robin {
            Some(round_robin) => round_robin.split(batch),
            None => self.partitioner.split(batch)?,
        };
        for (key, _) in &parts {
            if !self.routes.contains_key(key) && self.deferred.seen.insert(key.clone()) {
                self.deferred.keys.push(key.clone());
            }
        }
        if self.deferred.keys.is_empty() || self.partitioner.is_bucketed() {
            self.route_deferred().await?;
            self.hold_rows(parts).await?;
            return self.end_files().await;
        }
        self.deferred.bytes += batch.get_array_memory_size();
        self.deferred.batches.push(batch.clone());
        if self.deferred.bytes > DEFERRED_BYTES || self.deferred.keys.len() > MAX_PARTITIONS || self.is_full() {
            self.route_deferred().await?;
        }
        Ok(())
    }

    /// As [`push_normalized`](Self::push_normalized), for the rows that a batch of the write's `input` adds. An updated
    /// row stays in its numbered partition, or restoring one partition from a snapshot would duplicate or lose it.
    pub async fn push_added(&mut self, added: &RecordBatch, input: &RecordBatch) -> Result<()> {
        if let Some(update) = self.update {
            return self.push_updates(added, input, update).await;
        }
        if self.round_robin.is_none() || self.target.form != WriteForm::Changes {
            return self.push_normalized(added).await;
        }
        for (origin, positions) in added_by_origin(input)? {
            let is_split = positions.len() < added.num_rows();
            let rows = if is_split {
                take_record_batch(added, &UInt32Array::from(positions)).map_err(|e| Error::internal(e.to_string()))?
            } else {
                added.clone()
            };
            if let Some(partition) = origin {
                let route = self.source(partition).await?;
                self.hold(route, Content::Rows, own_texts(&rows, is_split)?).await?;
            } else {
                self.push_normalized(&rows).await?;
            }
        }
        self.relieve().await
    }

    /// The route of a partition that rows were read from.
    async fn source(&mut self, partition: PartitionId) -> Result<Route> {
        if !self.sources.contains_key(&partition) {
            let found = self.assigner.locate(self.target.table_id, partition).await?;
            self.sources.extend(found.map(|route| (partition, route)));
        }
        self.sources.get(&partition).cloned().ok_or_else(|| {
            Error::internal(format!(
                "table {}: a row to delete is of partition {partition}, which the write does not know",
                self.target.table
            ))
        })
    }

    /// Asks for all missing routes at once, and takes the rows that waited for them.
    async fn route_deferred(&mut self) -> Result<()> {
        if self.deferred.keys.is_empty() {
            return Ok(());
        }
        let Deferred { batches, keys, .. } = std::mem::take(&mut self.deferred);
        for route in self.assigner.ensure_for(&self.target, &keys).await? {
            self.routes.insert(route.key.clone(), route);
        }
        for batch in batches {
            let parts = self.partitioner.split(&batch)?;
            self.hold_rows(parts).await?;
        }
        Ok(())
    }

    async fn hold_rows(&mut self, parts: Vec<(PartitionKey, RecordBatch)>) -> Result<()> {
        let is_split = parts.len() > 1;
        for (key, rows) in parts {
            let Some(route) = self.routes.get(&key).cloned() else {
                return Err(Error::internal(format!("table {}: key {key} has no route", self.target.table)));
            };
            self.hold(route, Content::Rows, own_texts(&rows, is_split)?).await?;
        }
        self.relieve().await
    }

    /// Tells the owners of numbered partitions that get no more rows for now, by a batch without content.
    async fn end_files(&mut self) -> Result<()> {
        for key in self.round_robin.as_mut().map(RoundRobin::take_filled).unwrap_or_default() {
            let Some(route) = self.routes.get(&key).cloned() else { continue };
            self.flush(route.partition, Content::Rows).await?;
            let end = StageBatch { partition_id: route.partition.0, epoch: route.epoch, ..StageBatch::default() };
            self.send(&route, end, 0).await?;
        }
        Ok(())
    }

    /// Takes names of rows to delete, as [`row_ids`] has them. `replaced`: new rows take their place.
    ///
    /// # Errors
    /// A row is of a partition that the write does not know, or an owner refuses names.
    pub async fn delete(&mut self, names: &RecordBatch, replaced: bool) -> Result<()> {
        if replaced && self.update.is_some() {
            // They went with their values.
            return Ok(());
        }
        for (partition, names) in by_partition(names)? {
            let route = self.source(partition).await?;
            let sent = self.sent.entry(partition).or_insert_with(|| SentRows::none(route.clone()));
            if !replaced {
                sent.removed += names.num_rows() as u64;
            }
            self.hold(route, Content::Deletes, packed(&names)?).await?;
        }
        self.relieve().await
    }

    /// Deletes the stored rows that have the `key` columns of these rows. The target must have all routes of the table,
    /// and the write must add none of these keys.
    pub async fn delete_keys(&mut self, rows: &RecordBatch, key: &[usize]) -> Result<()> {
        for (partition, rows) in self.partitioner.split(rows)? {
            let Some(route) = self.routes.get(&partition).cloned() else { continue };
            let keys = rows.project(key).map_err(|e| Error::internal(e.to_string()))?;
            self.hold(route, Content::Deletes, own_texts(&keys, true)?).await?;
        }
        self.relieve().await
    }

    async fn hold(&mut self, route: Route, content: Content, rows: RecordBatch) -> Result<()> {
        let partition = route.partition;
        let bytes = rows.get_array_memory_size();
        let held = self.held.entry((partition, content)).or_default();
        held.rows += rows.num_rows();
        held.bytes += bytes;
        held.batches.push(rows);
        let full = held.rows >= FLUSH_ROWS || held.bytes >= FLUSH_BYTES;
        self.held_bytes += bytes;
        self.sent.entry(partition).or_insert_with(|| SentRows::none(route));
        if full { self.flush(partition, content).await } else { Ok(()) }
    }

    /// Sends the largest parts until what is held back is small enough.
    async fn relieve(&mut self) -> Result<()> {
        if !self.is_full() {
            return Ok(());
        }
        let mut parts: Vec<_> = self.held.iter().map(|(id, held)| (*id, held.bytes)).collect();
        parts.sort_unstable_by_key(|(_, bytes)| Reverse(*bytes));
        for ((partition, content), _) in parts {
            self.flush(partition, content).await?;
            if !self.is_full() {
                break;
            }
        }
        Ok(())
    }

    /// Charges the pool with what is held back, and says whether that is too much.
    fn is_full(&self) -> bool {
        let bytes = self.held_bytes + self.deferred.bytes;
        bytes > HELD_BYTES || self.memory.as_ref().is_some_and(|memory| !optional_memory::try_resize(memory, bytes))
    }

    async fn flush_all(&mut self) -> Result<()> {
        let mut waiting: Vec<(PartitionId, Content)> = self.held.keys().copied().collect();
        // The order in which owners create new partitions.
        waiting.sort_unstable_by_key(|(partition, _)| *partition);
        for (partition, content) in waiting {
            self.flush(partition, content).await?;
        }
        Ok(())
    }

    /// As [`finish`](Self::finish), but a small write is not sent: its rows are returned.
    ///
    /// # Errors
    /// As [`finish`](Self::finish).
    pub async fn finish_unless_small(mut self) -> Result<(Vec<SentRows>, UnsentRows)> {
        self.route_deferred().await?;
        if !self.connections.is_empty() || self.held_bytes > SMALL_WRITE_BYTES {
            return Ok((self.finish().await?, UnsentRows::new()));
        }
        self.unsent = Some(UnsentRows::new());
        self.flush_all().await?;
        Ok((std::mem::take(&mut self.sent).into_values().collect(), self.unsent.take().unwrap_or_default()))
    }

    /// What has been sent so far.
    pub(super) fn sent(&self) -> impl Iterator<Item = &SentRows> {
        self.sent.values()
    }

    /// Sends what is held back, ends all streams and checks that the owners received what was sent.
    ///
    /// # Errors
    /// An owner failed, or received another number of rows.
    pub async fn finish(mut self) -> Result<Vec<SentRows>> {
        self.route_deferred().await?;
        self.flush_all().await?;
        let mut calls = Vec::with_capacity(self.connections.len());
        for (executor, connection) in self.connections.drain() {
            let end = StageEnd { rows: connection.rows };
            // If the call has ended already, its answer says why.
            let _ = connection.sender.send(StageRequest { body: Some(Body::End(end)) }).await;
            calls.push((executor, connection.call));
        }
        for (executor, call) in calls {
            let reply = ended(call).await?;
            let received: HashMap<u64, (u64, u64)> =
                reply.partitions.iter().map(|p| (p.partition_id, (p.rows, p.deletes))).collect();
            for sent in self.sent.values().filter(|s| s.route.executor == executor) {
                let got = received.get(&sent.route.partition.0).copied().unwrap_or_default();
                if got != (sent.rows, sent.deletes) {
                    return Err(Error::internal(format!(
                        "table {}: executor {executor} received {} rows and {} deletes of the {} and {} sent to \
                         partition {}",
                        self.target.table, got.0, got.1, sent.rows, sent.deletes, sent.route.partition
                    )));
                }
            }
        }
        Ok(std::mem::take(&mut self.sent).into_values().collect())
    }

    async fn flush(&mut self, partition: PartitionId, content: Content) -> Result<()> {
        let Some(mut held) = self.held.remove(&(partition, content)) else { return Ok(()) };
        if let Some(first) = held.batches.first_mut().filter(|_| content != Content::Deletes) {
            uncommitted::mark_rows(first, &self.target.schema);
        }
        self.is_large |= self.held_bytes >= SMALL_WRITE_BYTES || held.rows >= FLUSH_ROWS;
        self.held_bytes = self.held_bytes.saturating_sub(held.bytes);
        let Some(sent) = self.sent.get_mut(&partition) else {
            return Err(Error::internal(format!("partition {partition} has rows but no route")));
        };
        let (adds, deletes) = (u64::from(content != Content::Deletes), u64::from(content != Content::Rows));
        sent.rows += adds * held.rows as u64;
        sent.deletes += deletes * held.rows as u64;
        let route = sent.route.clone();
        for (rows, ipc) in encode(&held.batches, is_on_other_host(&self.caller, &route.url))? {
            if rows == 1 && ipc.len() > LARGEST_ROW {
                return Err(Error::invalid(format!(
                    "table {}: a row has {} MiB, and one may have {} MiB; nothing was written: split its values",
                    self.target.table,
                    ipc.len().div_ceil(1 << 20),
                    LARGEST_ROW >> 20
                )));
            }
            let batch = StageBatch {
                partition_id: partition.0,
                epoch: route.epoch,
                ipc: ipc.into(),
                deletes: content == Content::Deletes,
            };
            self.send(&route, batch, (adds + deletes) * rows as u64).await?;
        }
        Ok(())
    }

    async fn send(&mut self, route: &Route, batch: StageBatch, rows: u64) -> Result<()> {
        if let Some(unsent) = &mut self.unsent {
            unsent.entry(route.executor.clone()).or_default().push(batch);
            return Ok(());
        }
        if !self.connections.contains_key(&route.executor) {
            let connection = self.open(route).await?;
            self.connections.insert(route.executor.clone(), connection);
        }
        let Some(connection) = self.connections.get_mut(&route.executor) else {
            return Err(Error::internal(format!("executor {} has no connection", route.url)));
        };
        connection.rows += rows;
        if connection.sender.send(StageRequest { body: Some(Body::Batch(batch)) }).await.is_err() {
            // The owner ended the call early; its answer says why.
            if let Some(connection) = self.connections.remove(&route.executor) {
                ended(connection.call).await?;
            }
            return Err(Error::unavailable(format!("executor {} stopped taking rows", route.url)));
        }
        Ok(())
    }

    async fn open(&self, route: &Route) -> Result<Connection> {
        let (sender, receiver) = mpsc::channel(IN_FLIGHT);
        let header = StageHeader {
            write_id: self.target.write_id.to_string(),
            sender_id: self.sender_id.clone(),
            table_id: self.target.table_id.0,
            overwrite: self.target.overwrite,
            key_rule: self.target.key_rule.number(),
            schema_version: self.target.schema_version,
        };
        let first = StageRequest { body: Some(Body::Header(header)) };
        sender.send(first).await.map_err(|_| Error::internal("a new channel is closed"))?;
        let (requests, mut headers) = (ReceiverStream::new(receiver), HeaderMap::new());
        let is_urgent = self.is_urgent || task::current().is_some_and(|account| account.workload().is_urgent);
        if self.is_large && !is_urgent {
            task::mark_large(&mut headers);
        } else {
            refresh::mark(&mut headers);
        }
        // A small write saves next to nothing, and keeps the span of its call.
        if let Some(own) = self.channels.own_stage(&route.url).filter(|_| self.is_large) {
            let call = tokio::spawn(task::as_own_call(&headers, own.call(Box::pin(requests))));
            return Ok(Connection { sender, call, rows: 0 });
        }
        let mut client = ExecutorClient::new(self.channels.get(&route.url)?)
            .max_encoding_message_size(usize::MAX)
            .max_decoding_message_size(usize::MAX);
        let (caller, url, mut request) = (self.caller.clone(), route.url.clone(), Request::new(requests));
        self.trace.write_to(&mut headers);
        *request.metadata_mut() = MetadataMap::from_headers(headers);
        let call = tokio::spawn(async move {
            let reply = client.stage(request).await;
            Ok(reply.map_err(|status| Error::of_call(&caller, &url, status))?.into_inner())
        });
        Ok(Connection { sender, call, rows: 0 })
    }
}

/// Names of rows by the partition that they are of.
fn by_partition(names: &RecordBatch) -> Result<Vec<(PartitionId, RecordBatch)>> {
    let malformed = || Error::internal("rows to delete come without the ids of their partitions");
    let column = names.column_by_name(row_ids::PARTITION_COLUMN).ok_or_else(malformed)?;
    let partitions = column.as_primitive_opt::<UInt64Type>().ok_or_else(malformed)?;
    let mut rows: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
    let mut start = 0;
    for run in partitions.values().chunk_by(|a, b| a == b) {
        let end = start + run.len() as u32;
        rows.entry(run[0]).or_default().extend(start..end);
        start = end;
    }
    let part = |(partition, rows): (u64, Vec<u32>)| {
        let part = if rows.len() == names.num_rows() {
            names.clone()
        } else {
            take_record_batch(names, &UInt32Array::from(rows)).map_err(|e| Error::internal(e.to_string()))?
        };
        Ok((PartitionId(partition), part))
    };
    rows.into_iter().map(part).collect()
}

async fn ended(call: JoinHandle<Result<StageReply>>) -> Result<StageReply> {
    call.await.map_err(|e| Error::internal(format!("a call that sends rows was aborted: {e}")))?
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{ArrayRef, Int64Array, StringViewArray, UInt64Array},
        datatypes::{DataType, Field, Schema},
    };

    use super::*;
    use crate::plan::changes::{KeyRule, WriteForm};

    /// Puts every key on one executor, and notes how many it was asked for in each call.
    #[derive(Debug, Default)]
    struct Counting(parking_lot::Mutex<Vec<usize>>);

    #[async_trait]
    impl PartitionAssigner for Counting {
        async fn ensure(&self, _: TableId, keys: &[PartitionKey]) -> Result<Vec<Route>> {
            self.0.lock().push(keys.len());
            let route = |(id, key): (u64, &PartitionKey)| Route {
                key: key.clone(),
                partition: PartitionId(id),
                epoch: 1,
                executor: ExecutorId("e".into()),
                url: String::new(),
            };
            Ok((0..).zip(keys).map(route).collect())
        }
    }

    #[tokio::test]
    async fn a_small_write_asks_once_for_all_its_keys_and_opens_no_stream() {
        let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
        let target = WriteTarget {
            write_id: ancho_core::ids::WriteId::new(),
            table_id: TableId(1),
            table: "t".into(),
            schema: Arc::clone(&schema),
            schema_version: 0,
            form: WriteForm::Rows,
            key_rule: KeyRule::LastArrival,
            partition_spec: PartitionSpec::new(vec!["k".into()]),
            overwrite: false,
            routes: Vec::new(),
        };
        let assigner = Arc::new(Counting::default());
        let shared = Arc::clone(&assigner);
        let mut router = RowRouter::try_new(Arc::new(target), shared, Channels::default()).unwrap();
        for first in 0..4 {
            let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(first..first + 2));
            router.push(&RecordBatch::try_new(Arc::clone(&schema), vec![keys]).unwrap()).await.unwrap();
        }
        let (sent, unsent) = router.finish_unless_small().await.unwrap();
        assert_eq!(*assigner.0.lock(), [5]);
        assert_eq!(sent.iter().map(|part| part.rows).collect::<Vec<_>>(), [1, 2, 2, 2, 1]);
        assert_eq!(unsent[&ExecutorId("e".into())].len(), 5);
    }

    #[test]
    fn names_of_rows_go_where_the_rows_were_read() {
        let schema = Schema::new(row_ids::fields().to_vec());
        let columns: Vec<ArrayRef> = vec![
            Arc::new(UInt64Array::from(vec![7, 3, 7, 3, 7])),
            Arc::new(StringViewArray::from(vec!["a", "b", "a", "c", "a"])),
            Arc::new(UInt64Array::from(vec![0, 0, 5, 1, 2])),
        ];
        let names = RecordBatch::try_new(Arc::new(schema), columns).unwrap();
        let parts = by_partition(&names).unwrap();
        let rows = |batch: &RecordBatch| batch.column(2).as_primitive::<UInt64Type>().values().to_vec();
        let found: Vec<_> = parts.iter().map(|(id, batch)| (id.0, rows(batch))).collect();
        assert_eq!(found, [(3, vec![0, 1]), (7, vec![0, 5, 2])]);
        let inside = parts[0].1.project(&[1, 2]).unwrap();
        assert!(by_partition(&inside).is_err());
    }
}
