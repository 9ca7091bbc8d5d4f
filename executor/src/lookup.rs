//! Serves look-ups: rows by key from a pinned version, without a plan.
//!
//! What is in memory is answered on the network thread that took the call. Only reads of files go to the compute runtime.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use ancho_core::{
    compute::{self, Compute},
    error::{Error, Result},
    ids::PartitionId,
    lookup::{MAX_LOOKUPS, MAX_REPLY_BYTES, MAX_ROW_IDS, MAX_ROWS, Target, Wanted, encode_rows},
    row_ids::PARTITION_COLUMN,
};
use ancho_exec::plan::host::{ScanHost, ScanPartition};
use ancho_macros::async_trait;
use ancho_proto::v1::{
    GetLookup, GetReply, GetRequest, GetResult,
    lookup_server::{Lookup, LookupServer},
    lookup_stream_server::{LookupStream, LookupStreamServer},
};
use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use bytes::Bytes;
use cayenne::{GetOutcome, PinnedVersion};
use futures::{StreamExt, future::join_all, stream::BoxStream};
use metrics::{Counter, counter};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    host::PartitionHost,
    metric,
    storage::{failure, from_storage},
};

/// Look-ups that read files at once: the blocks that they decode are charged to no memory pool.
const MAX_READS: usize = 8;

/// See the module.
pub(crate) struct LookupService {
    host: Arc<PartitionHost>,
    compute: Compute,
    reads: Semaphore,
    from_memory: Counter,
    after_read: Counter,
    declined: Counter,
    failed: Counter,
}

impl LookupService {
    /// The servers of single calls and of streams, for the partitions of `host`. The streams end at `stop`.
    pub(crate) fn servers(
        host: Arc<PartitionHost>,
        compute: Compute,
        stop: CancellationToken,
    ) -> (LookupServer<Self>, LookupStreamServer<LookupStreamService>) {
        let counted = |outcome: &'static str| counter!(metric::LOOKUPS, "outcome" => outcome);
        let lookups = Arc::new(Self {
            host,
            compute,
            reads: Semaphore::new(MAX_READS),
            from_memory: counted("memory"),
            after_read: counted("read"),
            declined: counted("declined"),
            failed: counted("failed"),
        });
        (LookupServer::from_arc(Arc::clone(&lookups)), LookupStreamServer::new(LookupStreamService { lookups, stop }))
    }

    async fn reply(&self, request: GetRequest) -> Result<GetReply, Status> {
        let GetRequest { executor_id, mut lookups } = request;
        let own = self.host.executor_id();
        if executor_id != own {
            let message = format!("a look-up meant for executor {executor_id} reached executor {own}");
            return Err(Error::stale_route(message).into());
        }
        compute::expect_short_calls();
        let (count, room) = (lookups.len(), AtomicUsize::new(MAX_REPLY_BYTES));
        lookups.truncate(MAX_LOOKUPS);
        let mut answers = Vec::with_capacity(lookups.len());
        for lookup in lookups {
            answers.push(self.answer(lookup, &room));
        }
        let mut results = join_all(answers).await;
        results.resize(count, GetResult::default());
        Ok(GetReply { results })
    }

    /// `room` is what the reply has left, in bytes.
    async fn answer(&self, lookup: GetLookup, room: &AtomicUsize) -> GetResult {
        let take = |bytes: usize| room.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes));
        let (result, outcome) = match self.find(&lookup).await {
            Ok(Some((rows, outcome))) if take(rows.len()).is_ok() => {
                (GetResult { rows: Some(rows), error: None }, outcome)
            }
            Ok(_) => (GetResult::default(), &self.declined),
            Err(error) => (GetResult { rows: None, error: Some(self.host.excuse(error).to_string()) }, &self.failed),
        };
        outcome.increment(1);
        result
    }

    /// The encoded rows, and the counter of how they were found. The host checks lease, epoch and version as for a scan.
    async fn find(&self, lookup: &GetLookup) -> Result<Option<(Bytes, &Counter)>> {
        let Target { partition, epoch, version, write_id } = Target::of(lookup)?;
        let pin = self.host.pin(&ScanPartition { partition, epoch, version, write_id, staged: None }).await?;
        let Some(wanted) = Wanted::decode(lookup, &pin.schema())? else { return Ok(None) };
        let cached = get(&pin, partition, &wanted, false).await?;
        match cached {
            GetOutcome::Rows(rows) => Ok(encode_rows(&rows)?.map(|rows| (rows, &self.from_memory))),
            GetOutcome::Declined => Ok(None),
            GetOutcome::NeedsRead => {
                let _turn = self.reads.acquire().await;
                Ok(self.compute.run(read(pin, partition, wanted)).await?.map(|rows| (rows, &self.after_read)))
            }
        }
    }
}

async fn read(pin: PinnedVersion, partition: PartitionId, wanted: Wanted) -> Result<Option<Bytes>> {
    match get(&pin, partition, &wanted, true).await? {
        GetOutcome::Rows(rows) => encode_rows(&rows),
        GetOutcome::NeedsRead | GetOutcome::Declined => Ok(None),
    }
}

async fn get(pin: &PinnedVersion, partition: PartitionId, wanted: &Wanted, may_read: bool) -> Result<GetOutcome> {
    let Wanted { key_columns, keys, columns } = wanted;
    let request = cayenne::GetRequest { key_columns, keys, columns, max_rows: MAX_ROWS };
    let own = wanted.before_row_ids(pin.schema().fields().len());
    let found = match own {
        Some(columns) => {
            let request = cayenne::GetRequest { columns, max_rows: MAX_ROW_IDS, ..request };
            Box::pin(pin.get_with_row_ids(request, may_read)).await
        }
        None if may_read => {
            Box::pin(pin.get(request)).await.map(|rows| rows.map_or(GetOutcome::Declined, GetOutcome::Rows))
        }
        None => pin.get_cached(request).await,
    };
    match (found.map_err(|error| unreadable(pin, error))?, own) {
        (GetOutcome::Rows(batches), Some(own)) => {
            let batches = batches.iter().map(|rows| with_partition(rows, own.len(), partition));
            batches.collect::<Result<_>>().map(GetOutcome::Rows)
        }
        (other, _) => Ok(other),
    }
}

/// Completes the row IDs, which begin at column `at`: the storage engine does not know its partition's ID.
fn with_partition(rows: &RecordBatch, at: usize, partition: PartitionId) -> Result<RecordBatch> {
    let names = rows.schema_ref().fields().iter().map(|field| field.name().as_str());
    let mut columns: Vec<(&str, ArrayRef)> = names.zip(rows.columns().iter().cloned()).collect();
    columns.insert(at, (PARTITION_COLUMN, Arc::new(UInt64Array::from_value(partition.0, rows.num_rows()))));
    RecordBatch::try_from_iter(columns).map_err(|error| Error::internal(format!("the row IDs of a look-up: {error}")))
}

fn unreadable(pin: &PinnedVersion, error: cayenne::Error) -> Error {
    let table = pin.partition().identity().table.clone();
    match error {
        cayenne::Error::DataFusion(error) => failure(&table, error).into(),
        other => from_storage(&format!("reading table {table}"), other),
    }
}

#[async_trait]
impl Lookup for LookupService {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetReply>, Status> {
        self.reply(request.into_inner()).await.map(Response::new)
    }
}

/// Serves the same requests on streams that stay open.
pub(crate) struct LookupStreamService {
    lookups: Arc<LookupService>,
    stop: CancellationToken,
}

#[async_trait]
impl LookupStream for LookupStreamService {
    type GetStream = BoxStream<'static, Result<GetReply, Status>>;

    async fn get(&self, request: Request<Streaming<GetRequest>>) -> Result<Response<Self::GetStream>, Status> {
        Ok(Response::new(self.replies(request.into_inner())))
    }
}

impl LookupStreamService {
    fn replies(&self, requests: Streaming<GetRequest>) -> BoxStream<'static, Result<GetReply, Status>> {
        let lookups = Arc::clone(&self.lookups);
        // A server that stops waits for its streams. A request that has been read is still answered.
        let requests = requests.take_until(self.stop.clone().cancelled_owned());
        Box::pin(requests.then(move |request| {
            let lookups = Arc::clone(&lookups);
            async move { lookups.reply(request?).await }
        }))
    }
}
