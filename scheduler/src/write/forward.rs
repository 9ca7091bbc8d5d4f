//! Deals the rows of a large ingestion to the executors, in chunks, which they convert, check and route.
//!
//! Several chunks are encoded and sent at once. With a primary key they are sent one after the other, so its last row wins.
//! A chunk that an executor could not encode is routed from here, which also gives a bad value its row number.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
};
use ancho_exec::plan::{
    forward::{ForwardedChunk, request},
    router::{SentRows, chunks::EncodedChunk},
    row_checks::RowChecks,
    session::plan_key,
    write::WriteTarget,
};
use ancho_frontend::split::encoded_bytes;
use arrow::{array::RecordBatch, datatypes::Schema};
use datafusion::{execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter};
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    future::{BoxFuture, try_join},
    stream,
};
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    WriteKind, Writer,
    constraints::Guard,
    fitting::Fitting,
    scheduler_name,
    send::{Delivery, add_report},
};

/// Forwarding costs one more copy of the rows, and fewer executors do not outrun a scheduler.
const MIN_EXECUTORS: usize = 4;
const CHUNK_BYTES: usize = 8 << 20;
/// The least that a column of a batch counts as, since tiny batches are mostly overhead.
const COLUMN_BYTES: usize = 256;
/// The rows of a slow client wait no longer for their chunk to fill, so that it hears of errors soon.
const CHUNK_WAIT: Duration = Duration::from_secs(1);
/// Chunks that wait for their turn.
const AHEAD: usize = 3;
/// Chunks on their way to the owners, if their order does not matter.
const SENT_AT_ONCE: usize = 3;

/// Consecutive batches of the client.
#[derive(Default)]
pub(super) struct Chunk {
    batches: Vec<RecordBatch>,
    bytes: usize,
    pub(super) is_last: bool,
}

impl Chunk {
    pub(super) async fn read(rows: &mut SendableRecordBatchStream) -> Result<Self> {
        let mut chunk = Self::default();
        let mut next = rows.try_next().await?;
        let deadline = Instant::now() + CHUNK_WAIT;
        while let Some(batch) = next {
            chunk.bytes += encoded_bytes(&batch).max(COLUMN_BYTES * batch.num_columns().max(1));
            chunk.batches.push(batch);
            if chunk.bytes >= CHUNK_BYTES {
                return Ok(chunk);
            }
            let Ok(read) = timeout_at(deadline, rows.try_next()).await else { return Ok(chunk) };
            next = read?;
        }
        Ok(Self { is_last: true, ..chunk })
    }

    pub(super) fn into_stream(self, schema: Arc<Schema>) -> SendableRecordBatchStream {
        Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(self.batches).map(Ok)))
    }
}

/// The URLs of the executors that can take chunks.
fn executors(state: &ClusterState) -> Vec<String> {
    let key = plan_key();
    state.live_owners().filter(|e| !e.draining && e.plan_key == key).map(|e| e.url.clone()).collect()
}

/// Whether executors can take over the work on these rows, and that is more than forwarding them.
pub(super) fn pays_off(
    state: &ClusterState,
    (table, kind): (&Table, WriteKind<'_>),
    (fitting, given): (&Fitting, &Schema),
    guard: Option<&Guard>,
) -> bool {
    let splits_batches = !table.partition_spec.expressions.is_empty() && !table.partition_spec.is_numbered();
    matches!(kind, WriteKind::Append | WriteKind::Fill)
        && executors(state).len() >= MIN_EXECUTORS
        && (splits_batches || guard.is_some() || fitting.parses_strings(given))
        && guard.is_none_or(|guard| guard.can_delegate(&table.schema.0))
}

/// A chunk, and the call to its executor if it has one.
type Dealt = (Chunk, Option<(String, AbortOnDropHandle<Result<ForwardedChunk>>)>);

/// A chunk on its way to the owners.
type Sending = BoxFuture<'static, Result<Vec<SentRows>>>;

/// One ingestion.
pub(super) struct Forwarding<'a> {
    pub(super) writer: &'a Writer,
    pub(super) table: &'a Table,
    pub(super) target: &'a Arc<WriteTarget>,
    pub(super) fitting: &'a Fitting,
    pub(super) checks: RowChecks,
    pub(super) delivery: Delivery,
}

#[derive(Default)]
struct Progress {
    sent: BTreeMap<PartitionId, SentRows>,
    /// The executors that a call did not reach. They get no more chunks.
    unreachable: BTreeSet<String>,
}

impl Forwarding<'_> {
    /// Stages all rows, and says what went where.
    pub(super) async fn run(
        &self,
        first: Chunk,
        rest: SendableRecordBatchStream,
    ) -> Result<BTreeMap<PartitionId, SentRows>> {
        let ((queue, dealt), progress) = (mpsc::channel(AHEAD), Mutex::default());
        try_join(self.deal(first, rest, queue, &progress), self.send(dealt, &progress)).await?;
        Ok(progress.into_inner().sent)
    }

    async fn deal(
        &self,
        mut chunk: Chunk,
        mut rest: SendableRecordBatchStream,
        queue: mpsc::Sender<Dealt>,
        progress: &Mutex<Progress>,
    ) -> Result<()> {
        // The end of a write's ID is random, so that short ingestions do not all begin with one executor.
        let mut turn = usize::from(self.target.write_id.0.as_bytes()[15]);
        while !chunk.batches.is_empty() {
            let is_last = chunk.is_last;
            let dealt = self.hand_out(chunk, turn, &progress.lock());
            queue.send(dealt).await.map_err(|_| Error::internal("forwarded rows have lost their sender"))?;
            if is_last {
                break;
            }
            (chunk, turn) = (Chunk::read(&mut rest).await?, turn + 1);
        }
        Ok(())
    }

    fn hand_out(&self, chunk: Chunk, turn: usize, progress: &Progress) -> Dealt {
        let mut urls = executors(&self.writer.node.state());
        let avoided = self.writer.sessions.as_ref().map(|sessions| sessions.suspects().problems()).unwrap_or_default();
        urls.retain(|url| !progress.unreachable.contains(url) && !avoided.contains_key(url));
        if urls.is_empty() {
            return (chunk, None);
        }
        let url = urls.swap_remove(turn % urls.len());
        let (channels, caller, to) = (self.writer.channels.clone(), scheduler_name(&self.writer.node), url.clone());
        let (target, checks, batches) = (self.routed(progress), self.checks.clone(), chunk.batches.clone());
        let call = tokio::spawn(async move {
            let request = request(&target, &checks, &batches, (caller.as_str(), to.as_str()))?;
            ForwardedChunk::new(channels, caller, to, request).await
        });
        (chunk, Some((url, AbortOnDropHandle::new(call))))
    }

    /// The target with the routes that earlier chunks took.
    fn routed(&self, progress: &Progress) -> WriteTarget {
        WriteTarget {
            partition_spec: self.writer.grown().unwrap_or(&self.target.partition_spec).clone(),
            routes: progress.sent.values().map(|sent| sent.route.clone()).collect(),
            ..WriteTarget::clone(self.target)
        }
    }

    async fn send(&self, mut dealt: mpsc::Receiver<Dealt>, progress: &Mutex<Progress>) -> Result<()> {
        let mut owners = self.writer.router(self.table, self.target, self.delivery)?;
        let at_once = if self.table.primary_key.is_empty() { SENT_AT_ONCE } else { 1 };
        let mut reports = stream::poll_fn(move |context| dealt.poll_recv(context))
            .then(|next| self.start(next, progress))
            .try_buffered(at_once)
            .boxed();
        while let Some(report) = reports.try_next().await? {
            for sent in &report {
                owners.keep_open(&sent.route).await?;
            }
            add_report(&mut progress.lock().sent, report)?;
        }
        owners.finish().await.map(drop)
    }

    /// Chunks start in the client's order, by which errors number rows.
    async fn start(&self, (chunk, call): Dealt, progress: &Mutex<Progress>) -> Result<Sending> {
        if let Some((url, call)) = call
            && let Some(answer) = self.writer.unless_suspected(&url, call).await
        {
            match answer.map_err(|e| Error::internal(format!("forwarding rows ended abnormally: {e}")))? {
                Ok(mut forwarded) => {
                    if forwarded.start().await {
                        let rows: usize = chunk.batches.iter().map(RecordBatch::num_rows).sum();
                        self.fitting.skip(rows);
                        return Ok(all_sent(forwarded, url, rows).boxed());
                    }
                }
                Err(error) => {
                    tracing::debug!(url, kind = ?error.kind, "an executor did not take a chunk of rows");
                    progress.lock().unreachable.extend(error.failed_call().is_some().then_some(url));
                }
            }
        }
        let target = Arc::new(self.routed(&progress.lock()));
        let router = self.writer.router(self.table, &target, self.delivery)?;
        Ok(EncodedChunk::new(router, self.fitting, &self.checks, chunk.batches).await?.send().boxed())
    }
}

async fn all_sent(chunk: ForwardedChunk, url: String, rows: usize) -> Result<Vec<SentRows>> {
    let report = chunk.finish().await?;
    if report.iter().map(|sent| sent.rows).sum::<u64>() != rows as u64 {
        return Err(Error::unavailable(format!("executor {url} did not route all rows; nothing was written")));
    }
    Ok(report)
}
