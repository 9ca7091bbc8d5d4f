//! Calls to the workers of a query. Their transport errors name both ends, and their tasks are kept alive.
use std::sync::Arc;

use ancho_core::{
    compute::{account::Account, refresh},
    error::Error,
};
use ancho_macros::async_trait;
use arrow::record_batch::RecordBatch;
use datafusion::{
    error::{DataFusionError, Result},
    execution::TaskContext,
    physical_plan::metrics::ExecutionPlanMetricsSet,
    prelude::SessionConfig,
};
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse,
    ProducerHead, SetPlanRequest, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use http::{HeaderMap, HeaderValue};
use url::Url;

use super::{
    channels::Channels, default_options, exchange::Prepartitioned, keep_alive, one_call::OneCallTasks,
    running::name_account, task_span,
};
use crate::operators::SeparateStreams;

/// Header that tells a task the name of the node it runs on.
const NODE_HEADER: &str = "x-ancho-node";

/// In a session: what errors call this node. An executor's name is its URL.
#[derive(Debug, Clone)]
pub struct NodeName(pub String);

impl NodeName {
    /// The name in a session.
    #[must_use]
    pub fn of(config: &SessionConfig) -> String {
        config.get_extension::<Self>().map_or_else(|| "this node".to_owned(), |name| name.0.clone())
    }

    /// Puts it into the headers of a task.
    pub fn write_to(&self, headers: &mut HeaderMap) {
        if let Ok(name) = HeaderValue::from_str(&self.0) {
            headers.insert(NODE_HEADER, name);
        }
    }

    pub(super) fn read_from(headers: &HeaderMap) -> Option<Self> {
        Some(Self(headers.get(NODE_HEADER)?.to_str().ok()?.to_owned()))
    }
}

/// Connects to workers; see the module.
pub(super) struct WorkerCalls(pub(super) Channels);

#[async_trait]
impl ChannelResolver for WorkerCalls {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        Ok(Box::new(Callee { url: url.as_str().trim_end_matches('/').to_owned(), channels: self.0.clone() }))
    }
}

/// Each call makes its own client, since only the call knows whether it is joined with another.
struct Callee {
    url: String,
    channels: Channels,
}

impl Callee {
    /// Puts both ends into a transport error, and passes the worker's own errors on.
    fn naming(&self, context: &TaskContext) -> impl Fn(DataFusionError) -> DataFusionError + Clone + Send + use<> {
        let (caller, url) = (NodeName::of(context.session_config()), self.url.clone());
        move |error: DataFusionError| {
            let status = match &error {
                DataFusionError::External(source) => source.downcast_ref::<tonic::Status>(),
                _ => None,
            };
            let named = status.and_then(|status| Error::of_transport(&caller, &url, status));
            named.map_or(error, DataFusionError::from)
        }
    }
}

/// The request as its producer needs it, or one for each of its streams if they must not share a buffer.
fn calls_for(request: ExecuteTaskRequest, config: &SessionConfig) -> Vec<ExecuteTaskRequest> {
    if config.get_extension::<Prepartitioned>().is_some() {
        return vec![ExecuteTaskRequest { producer_head: ProducerHead::None, ..request }];
    }
    if !matches!(request.producer_head, ProducerHead::None) || config.get_extension::<SeparateStreams>().is_none() {
        return vec![request];
    }
    let call = |stream: usize| ExecuteTaskRequest {
        task_key: request.task_key,
        target_partition_start: stream,
        target_partition_end: stream + 1,
        producer_head: ProducerHead::None,
    };
    (request.target_partition_start..request.target_partition_end).map(call).collect()
}

#[async_trait]
impl WorkerChannel for Callee {
    async fn coordinator_channel(
        &mut self,
        mut headers: HeaderMap,
        request: SetPlanRequest,
        to_worker: BoxStream<'static, CoordinatorToWorkerMsg>,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        default_options::omit(&mut headers);
        NodeName(self.url.clone()).write_to(&mut headers);
        task_span::write_headers(context.session_config(), &request.task_key, &mut headers);
        refresh::mark(&mut headers);
        let named = self.naming(context);
        let tasks = keep_alive::tasks(&request)?;
        let query = request.task_key.query_id;
        let half = OneCallTasks::plan(context.session_config(), &request.task_key);
        let mut client = self.channels.worker(&self.url, half)?;
        let delivered = client.coordinator_channel(headers, request, to_worker, metrics, context).await;
        let messages = match delivered.map_err(named.clone()) {
            Ok(messages) => messages.map_err(named),
            Err(error) => {
                if let DataFusionError::External(source) = &error
                    && let Some(error) = Error::within(source.as_ref())
                {
                    self.channels.undelivered.record(query, error.clone());
                }
                return Err(error);
            }
        };
        // The library reads these messages until the query ends.
        let renewing = keep_alive::run(tasks, self.channels.clone(), Arc::clone(context), keep_alive::INTERVAL);
        Ok(messages.take_until(renewing).boxed())
    }

    async fn execute_task(
        &mut self,
        mut headers: HeaderMap,
        request: ExecuteTaskRequest,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        // The library passes no headers on between workers, and the producer's work runs on the account of this call.
        if let Some(account) = context.session_config().get_extension::<Account>() {
            name_account(&account, &mut headers);
        }
        refresh::mark(&mut headers);
        let named = self.naming(context);
        let (query, undelivered) = (request.task_key.query_id, &self.channels.undelivered);
        let mut streams: Vec<BoxStream<'static, Result<RecordBatch>>> = Vec::new();
        let own = self.channels.own_worker().filter(|_| NodeName::of(context.session_config()) == self.url);
        let half = OneCallTasks::rows(context.session_config(), &request.task_key);
        let requests = calls_for(request, context.session_config());
        // A joined call ends the task, so it must fetch all of its streams.
        let mut client = self.channels.worker(&self.url, half.filter(|_| requests.len() == 1))?;
        for request in requests {
            if let Some(worker) = &own {
                streams.extend(worker.execute_task(request).await?.0.into_iter().map(|rows| rows.boxed()));
                continue;
            }
            let called = tokio::select! {
                biased;
                called = client.execute_task(headers.clone(), request, metrics.clone(), context) => called,
                error = undelivered.failure(query) => Err(error.into()),
            };
            streams.extend(called.map_err(named.clone())?);
        }
        Ok(streams.into_iter().map(|rows| undelivered.guard(query, rows.map_err(named.clone()).boxed())).collect())
    }

    async fn get_worker_info(&mut self, request: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        let mut client = self.channels.worker(&self.url, None)?;
        client.get_worker_info(request).await
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{
        compute::{account::Accounts, workload::Workload},
        rpc,
    };
    use datafusion_distributed::{DistributedConfig, TaskKey, Worker};
    use tokio::{net::TcpListener, sync::mpsc};
    use tonic::{Request, Status, service::interceptor::InterceptedService, transport::server::TcpIncoming};
    use uuid::Uuid;

    use super::*;

    #[tokio::test]
    async fn a_task_that_reads_another_names_its_query_and_its_class() {
        let (seen, mut calls) = mpsc::unbounded_channel();
        let record = move |request: Request<()>| {
            drop(seen.send(Accounts::default().of_call(&request.into_parts().0.into_headers())));
            Err::<Request<()>, _>(Status::aborted("recorded"))
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = Url::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let service = InterceptedService::new(Worker::default().into_worker_server(), record);
        tokio::spawn(rpc::server().add_service(service).serve_with_incoming(TcpIncoming::from(listener)));

        let workload = Workload { weight: 7, ..Workload::default() };
        let config = SessionConfig::new().with_option_extension(DistributedConfig::default());
        let config = config.with_extension(Accounts::default().open("q", workload));
        let context = Arc::new(TaskContext::default().with_session_config(config));
        let request = ExecuteTaskRequest {
            task_key: TaskKey { query_id: Uuid::new_v4(), stage_id: 1, task_number: 0 },
            target_partition_start: 0,
            target_partition_end: 1,
            producer_head: ProducerHead::None,
        };
        let mut worker = WorkerCalls(Channels::default()).get_worker_client_for_url(&url).await.unwrap();
        let mut rows = worker.execute_task(HeaderMap::new(), request, Default::default(), &context).await.unwrap();
        assert!(rows.remove(0).try_next().await.is_err());
        let account = calls.try_recv().unwrap().expect("the call names a query");
        assert_eq!((account.id(), account.workload()), ("q", workload));
    }
}
