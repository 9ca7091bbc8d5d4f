//! Runs tasks of distributed plans on this executor's partitions.
pub(crate) mod forward;
pub(crate) mod stable_scan;

use std::{sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    partition::{PartitionKey, route::Route},
};
use ancho_exec::plan::{
    channels::Channels,
    host::ScanHost,
    router::PartitionAssigner,
    running::RunningQueries,
    session::{WorkerParts, worker},
    write::WriteTarget,
};
use ancho_macros::async_trait;
use ancho_proto::v1::{EnsurePartitionsRequest, scheduler_client::SchedulerClient};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion_distributed::{ExecuteTaskRequest, ProducerHead, TaskKey, Worker};
use uuid::Uuid;

use crate::cluster::KnownCluster;

/// The query worker of an executor: `host` holds its partitions, `assigner` places rows of new partitions, and queries
/// share the memory of `runtime`.
pub(crate) fn cluster_worker(
    host: Arc<dyn ScanHost>,
    assigner: Arc<SchedulerAssigner>,
    runtime: Arc<RuntimeEnv>,
    running: RunningQueries,
) -> Arc<Worker> {
    let channels = assigner.channels.clone();
    let parts = WorkerParts { host: Some(host), assigner, channels: channels.clone(), runtime, running };
    let worker = Arc::new(worker(parts, Some(ancho_sources::READER)));
    channels.set_own_worker(&worker);
    worker
}

/// Lets the worker drop its finished plans, and with them their pins. Its task cache does that only while it is used, so this
/// asks for a task that never exists. It may take a few calls.
pub(crate) async fn drop_finished_plans(worker: &Worker) {
    let request = ExecuteTaskRequest {
        task_key: TaskKey { query_id: Uuid::nil(), stage_id: 0, task_number: 0 },
        target_partition_start: 0,
        target_partition_end: 0,
        producer_head: ProducerHead::None,
    };
    drop(tokio::time::timeout(Duration::from_millis(10), Box::pin(worker.execute_task(request))).await);
}

/// Asks the schedulers for partitions; any of them forwards to the leader.
#[derive(Debug)]
pub(crate) struct SchedulerAssigner {
    cluster: Arc<KnownCluster>,
    /// Tasks and forwarded chunks use them too.
    pub(crate) channels: Channels,
}

#[async_trait]
impl PartitionAssigner for SchedulerAssigner {
    async fn ensure(&self, table: TableId, keys: &[PartitionKey]) -> Result<Vec<Route>> {
        self.ask(table, None, keys).await
    }

    async fn ensure_for(&self, target: &WriteTarget, keys: &[PartitionKey]) -> Result<Vec<Route>> {
        self.ask(target.table_id, Some(target.schema_version), keys).await
    }
}

impl SchedulerAssigner {
    pub(crate) fn new(cluster: Arc<KnownCluster>) -> Arc<Self> {
        Arc::new(Self { cluster, channels: Channels::default() })
    }

    async fn ask(&self, table: TableId, schema_version: Option<u64>, keys: &[PartitionKey]) -> Result<Vec<Route>> {
        let keys = keys
            .iter()
            .map(|key| serde_json::to_string(key).map_err(|e| Error::internal(e.to_string())))
            .collect::<Result<Vec<_>>>()?;
        let request = EnsurePartitionsRequest { table_id: table.0, keys };
        let mut last = Error::unavailable("no scheduler is known");
        for url in &self.cluster.schedulers() {
            let mut client = SchedulerClient::new(self.channels.get(url)?);
            let mut request = tonic::Request::new(request.clone());
            if let Some(version) = schema_version {
                request.metadata_mut().insert(ancho_core::rpc::SCHEMA_VERSION, version.into());
            }
            let reply = tokio::select! {
                reply = client.ensure_partitions(request) => reply,
                _ = self.cluster.successor_of(url) => Err(Error::unavailable("the leader has changed").into()),
            };
            match reply {
                Ok(reply) => return reply.into_inner().routes.iter().map(Route::from_proto).collect(),
                // Creating partitions is idempotent by key, so another scheduler may be asked.
                Err(status) => last = Error::from(status),
            }
            if !last.kind.retryable() {
                break;
            }
        }
        Err(last.context("placing rows of a new partition"))
    }
}
