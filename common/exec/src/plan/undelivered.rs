//! Fails a query as soon as one of its plans has not reached its worker.
//!
//! datafusion-distributed reports such a failure only after the last row, and until then the worker waits ten seconds
//! for the plan. That outlasts the time in which the statement would be retried.
use std::collections::VecDeque;

use ancho_core::error::Error;
use datafusion::error::Result;
use futures::{FutureExt, StreamExt, stream::BoxStream};
use tokio::sync::watch;
use uuid::Uuid;

/// Failed queries that are remembered. One that is forgotten still ends, by the worker's timeout.
const REMEMBERED: usize = 1024;

/// The latest queries of this process with a plan that was not delivered.
#[derive(Debug, Clone, Default)]
pub(super) struct UndeliveredPlans(watch::Sender<VecDeque<(Uuid, Error)>>);

impl UndeliveredPlans {
    pub(super) fn record(&self, query: Uuid, error: Error) {
        self.0.send_if_modified(|failures| {
            if failures.iter().any(|(id, _)| *id == query) {
                return false;
            }
            failures.truncate(REMEMBERED - 1);
            failures.push_front((query, error));
            true
        });
    }

    /// Completes when a plan of the query is not delivered.
    pub(super) fn failure(&self, query: Uuid) -> impl Future<Output = Error> + Send + use<> {
        let mut failures = self.0.subscribe();
        async move {
            loop {
                let found = failures.borrow_and_update().iter().find(|(id, _)| *id == query).cloned();
                if let Some((_, error)) = found {
                    return error;
                }
                if failures.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        }
    }

    /// The same items, which end with an error when a plan of the query is not delivered.
    pub(super) fn guard<T: Send + 'static>(
        &self,
        query: Uuid,
        mut items: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let mut failure = Some(self.failure(query).boxed());
        futures::stream::poll_fn(move |cx| {
            let Some(pending) = &mut failure else { return None.into() };
            let next = items.poll_next_unpin(cx);
            if next.is_ready() {
                return next;
            }
            let error = std::task::ready!(pending.poll_unpin(cx));
            failure = None;
            Some(Err(error.into())).into()
        })
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ancho_core::rpc;
    use arrow::datatypes::Schema;
    use datafusion::{
        execution::TaskContext,
        physical_plan::{metrics::ExecutionPlanMetricsSet, placeholder_row::PlaceholderRowExec},
        prelude::SessionConfig,
    };
    use datafusion_distributed::{
        ChannelResolver, DistributedConfig, ExecuteTaskRequest, MaybeEncoded, ProducerHead, SetPlanRequest, TaskKey,
        Worker,
    };
    use futures::{TryStreamExt, stream};
    use http::HeaderMap;
    use tokio::net::{TcpListener, TcpSocket};
    use tonic::transport::server::TcpIncoming;
    use url::Url;

    use super::*;
    use crate::plan::{calls::WorkerCalls, channels::Channels};

    #[tokio::test]
    async fn a_task_that_waits_for_a_plan_fails_with_the_error_of_the_delivery() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let serving = Url::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let server = rpc::server().add_service(Worker::default().into_worker_server());
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        // Bound but not listening, so connections are refused.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let refusing = format!("http://{}", socket.local_addr().unwrap());

        let config = SessionConfig::new().with_option_extension(DistributedConfig::default());
        let context = Arc::new(TaskContext::default().with_session_config(config));
        let calls = WorkerCalls(Channels::default());
        let task_key = TaskKey { query_id: Uuid::new_v4(), stage_id: 1, task_number: 0 };
        let read = async {
            let producer_head = ProducerHead::None;
            let request =
                ExecuteTaskRequest { task_key, target_partition_start: 0, target_partition_end: 1, producer_head };
            let mut worker = calls.get_worker_client_for_url(&serving).await?;
            let mut rows = worker.execute_task(HeaderMap::new(), request, Default::default(), &context).await?;
            rows.remove(0).try_collect::<Vec<_>>().await
        };
        let deliver = async {
            let url = Url::parse(&refusing).unwrap();
            let mut worker = calls.get_worker_client_for_url(&url).await.unwrap();
            let request = SetPlanRequest {
                task_key,
                task_count: 1,
                plan: MaybeEncoded::Decoded(Arc::new(PlaceholderRowExec::new(Arc::new(Schema::empty())))),
                work_unit_feed_declarations: Vec::new(),
                target_worker_url: url,
                query_start_time_ns: 0,
            };
            let (messages, metrics) = (stream::empty().boxed(), ExecutionPlanMetricsSet::new());
            worker.coordinator_channel(HeaderMap::new(), request, messages, metrics, &context).await.is_ok()
        };
        let (rows, delivered) = tokio::join!(read, deliver);
        assert!(!delivered);
        let error = Error::from(rows.unwrap_err());
        assert_eq!(error.failed_call(), Some(("this node", refusing.as_str())), "{error}");
    }

    #[tokio::test]
    async fn other_queries_go_on() {
        let plans = UndeliveredPlans::default();
        plans.record(Uuid::new_v4(), Error::unavailable("lost"));
        let late = stream::once(tokio::task::yield_now()).map(|()| Ok(7)).boxed();
        assert_eq!(plans.guard(Uuid::new_v4(), late).try_collect::<Vec<_>>().await.unwrap(), [7]);
    }
}
