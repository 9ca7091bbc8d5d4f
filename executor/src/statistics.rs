//! The gRPC service that gives schedulers the merged sketches and samples of partitions.
use std::{sync::Arc, thread::available_parallelism};

use ancho_core::error::{Error, Result};
use ancho_exec::plan::{
    host::ScanPartition,
    stable_scan::wire::{self, MAX_MESSAGE, Wanted},
};
use ancho_proto::v1::{
    StatisticsReply, StatisticsRequest,
    statistics_server::{Statistics, StatisticsServer},
};
use ancho_types::{json_paths::PathColumn, sketch::Sketch};
use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    compute::concat,
};
use cayenne::VersionStatistics;
use datafusion::{
    common::runtime::SpawnedTask,
    execution::{TaskContext, runtime_env::RuntimeEnv},
};
use futures::{StreamExt, stream};
use tonic::{Request, Response, Status};

use crate::{host::PartitionHost, metric, storage::from_storage};

/// Most partitions that one call reads at a time.
const MAX_READERS: usize = 8;

/// See the module. Its calls must run on the compute runtime.
#[derive(Debug, Clone)]
pub(crate) struct StatisticsService {
    host: Arc<PartitionHost>,
    context: Arc<TaskContext>,
    readers: usize,
}

impl StatisticsService {
    /// Files without statistics are read with the memory of `runtime`.
    pub(crate) fn server(host: Arc<PartitionHost>, runtime: Arc<RuntimeEnv>) -> StatisticsServer<Self> {
        let context = Arc::new(TaskContext::default().with_runtime(runtime));
        let readers = available_parallelism().map_or(1, usize::from).min(MAX_READERS);
        StatisticsServer::new(Self { host, context, readers }).max_decoding_message_size(MAX_MESSAGE)
    }

    async fn merged(&self, request: StatisticsRequest) -> Result<StatisticsReply> {
        let Some(Wanted::Partitions(scan)) = request.scan.as_ref().map(wire::decode_request).transpose()? else {
            return Err(Error::invalid("a request for statistics names no partitions"));
        };
        let wanted = Arc::new(cayenne::StatisticsRequest {
            counted: request.counted.iter().map(|column| usize::try_from(*column).unwrap_or(usize::MAX)).collect(),
            sampled: scan.projection.unwrap_or_default(),
            rate: request.rate,
        });
        // The sketches of the schema's JSON paths follow those of the counted columns.
        let paths: Arc<[PathColumn]> =
            scan.schema.fields().iter().filter_map(|field| PathColumn::of(field.name())).collect();
        let mut sketches = vec![Sketch::default(); wanted.counted.len() + paths.len()];
        let (service, analyze) = (self.clone(), request.analyze);
        let start = move |partition: ScanPartition| {
            SpawnedTask::spawn(service.clone().of_partition(
                partition,
                Arc::clone(&wanted),
                Arc::clone(&paths),
                analyze,
            ))
        };
        let readers = self.readers;
        // In order, so that a later sample of other columns has the same rows.
        let mut results = stream::iter(scan.partitions).map(start).buffered(readers);
        let mut sample = Vec::new();
        while let Some(result) = results.next().await {
            let own = result.map_err(|e| Error::internal(format!("reading statistics stopped: {e}")))??;
            metrics::counter!(metric::STATISTICS_ROWS).increment(own.rows_read);
            sketches.iter_mut().zip(&own.sketches).for_each(|(all, own)| all.merge(own));
            if let Some(batch) = joined(&own.sample)? {
                sample.extend(wire::encode_rows(&batch)?.into_iter().map(|reply| reply.ipc));
            }
        }
        Ok(StatisticsReply { sketches: sketches.iter().map(|sketch| sketch.encode().into()).collect(), sample })
    }

    async fn of_partition(
        self,
        partition: ScanPartition,
        wanted: Arc<cayenne::StatisticsRequest>,
        paths: Arc<[PathColumn]>,
        analyze: bool,
    ) -> Result<VersionStatistics> {
        let pin = self.host.pin(&partition).await?;
        if analyze {
            pin.analyze(&self.context).await.map_err(|e| from_storage("storing statistics", e))?;
        }
        let failed = |e| from_storage("reading statistics", e);
        let mut statistics = pin.statistics(&wanted, &self.context).await.map_err(failed)?;
        statistics.sketches.extend(pin.path_sketches(&paths).await.map_err(failed)?);
        Ok(statistics)
    }
}

/// The pieces of a sample as one batch, if there are any.
fn joined(pieces: &[Vec<ArrayRef>]) -> Result<Option<RecordBatch>> {
    let Some(first) = pieces.first() else { return Ok(None) };
    let failed = |e: arrow::error::ArrowError| Error::internal(format!("a sample cannot be joined: {e}"));
    let mut columns = Vec::new();
    for column in 0..first.len() {
        let arrays: Vec<&dyn Array> = pieces.iter().map(|piece| piece[column].as_ref()).collect();
        columns.push((column.to_string(), concat(&arrays).map_err(failed)?));
    }
    RecordBatch::try_from_iter(columns).map(Some).map_err(failed)
}

#[ancho_macros::async_trait]
impl Statistics for StatisticsService {
    async fn collect(&self, request: Request<StatisticsRequest>) -> Result<Response<StatisticsReply>, Status> {
        Ok(Response::new(self.merged(request.into_inner()).await?))
    }
}
