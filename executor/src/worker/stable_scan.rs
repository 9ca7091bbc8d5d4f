//! Serves the stable scan protocol: rows for readers with another plan key, and for caches of small tables.
use std::sync::Arc;

use ancho_core::{
    compute::task,
    error::{Error, Result},
};
use ancho_exec::plan::{
    budget,
    host::ScanHost,
    pacing::pace,
    session::apply_safe_defaults,
    stable_scan::wire::{self, MAX_MESSAGE, Wanted},
};
use ancho_macros::async_trait;
use ancho_proto::v1::{
    StableScanReply, StableScanRequest,
    stable_scan_server::{StableScan, StableScanServer},
};
use datafusion::{
    common::runtime::SpawnedTask,
    execution::{SendableRecordBatchStream, TaskContext, runtime_env::RuntimeEnv},
    prelude::SessionConfig,
};
use futures::{StreamExt, stream::BoxStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Replies that wait for a slow reader.
const IN_FLIGHT: usize = 2;

/// See the module. Its calls must run on the compute runtime.
#[derive(Debug, Clone)]
pub(crate) struct StableScanService {
    host: Arc<dyn ScanHost>,
    context: Arc<TaskContext>,
}

impl StableScanService {
    /// The server for the partitions of `host`; scans share the memory of `runtime`.
    pub(crate) fn server(host: Arc<dyn ScanHost>, runtime: Arc<RuntimeEnv>) -> StableScanServer<Self> {
        let mut config = SessionConfig::new();
        apply_safe_defaults(&mut config);
        let context = Arc::new(TaskContext::default().with_session_config(config).with_runtime(runtime));
        StableScanServer::new(Self { host, context }).max_decoding_message_size(MAX_MESSAGE)
    }

    /// The host checks lease, epoch and version as it does for a plan.
    async fn open(&self, request: &StableScanRequest) -> Result<SendableRecordBatchStream> {
        if request.executor_id != self.host.executor_id() {
            return Err(Error::stale_route(format!(
                "a scan of table {} meant for executor {} reached executor {}",
                request.table,
                request.executor_id,
                self.host.executor_id()
            )));
        }
        let mut context = Arc::clone(&self.context);
        if let Some(account) = task::current() {
            context = budget::context_of(&account, &context.runtime_env(), context.session_config().clone())?;
        }
        match wire::decode_request(request)? {
            Wanted::Snapshot(scan) => self.host.read_snapshot(scan, context).await,
            Wanted::Partitions(scan) => {
                let plan = pace(self.host.scan(scan).await?)?;
                Ok(plan.execute(0, context).map_err(|error| self.host.failure(&request.table, error))?)
            }
        }
    }

    /// Sends all rows, and returns the last reply.
    async fn send(
        &self,
        request: &StableScanRequest,
        replies: &mpsc::Sender<Result<StableScanReply, Status>>,
    ) -> Result<StableScanReply> {
        let mut batches = self.open(request).await?;
        let mut total = 0;
        while let Some(batch) = batches.next().await {
            let batch = batch.map_err(|error| self.host.failure(&request.table, error))?;
            total += batch.num_rows() as u64;
            metrics::counter!("ancho_scan_rows_total").increment(batch.num_rows() as u64);
            for reply in wire::encode_rows(&batch)? {
                replies.send(Ok(reply)).await.map_err(|_| Error::unavailable("the reader of a scan is gone"))?;
            }
        }
        Ok(StableScanReply { total_rows: Some(total), ..Default::default() })
    }
}

#[async_trait]
impl StableScan for StableScanService {
    type ScanStream = BoxStream<'static, Result<StableScanReply, Status>>;

    async fn scan(&self, request: Request<StableScanRequest>) -> Result<Response<Self::ScanStream>, Status> {
        let (service, request) = (self.clone(), request.into_inner());
        let (replies, receiver) = mpsc::channel(IN_FLIGHT);
        // A task of its own, because the response is polled on the network runtime. It inherits the call's account.
        let sending = SpawnedTask::spawn(async move {
            let last = service.send(&request, &replies).await;
            let _ = replies.send(last.map_err(Status::from)).await;
        });
        // It ends when the response is dropped.
        let replies = ReceiverStream::new(receiver).inspect(move |_| {
            let _ = &sending;
        });
        Ok(Response::new(replies.boxed()))
    }
}
