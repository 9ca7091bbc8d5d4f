//! Makes every task of a query report what it took, also one that was never started.
//!
//! A task whose rows nobody asked for sends no metrics, and whoever waits for those of all tasks would wait for ever. So
//! where the call that set the task up ends without them, an empty report takes their place. A report that does not fit
//! the task's plan is replaced, too: metrics come without names, in the order of the nodes, and would be shown at others.
use std::{future::ready, sync::Arc};

use ancho_macros::async_trait;
use arrow::record_batch::RecordBatch;
use datafusion::{
    error::Result,
    execution::TaskContext,
    physical_plan::{
        ExecutionPlan,
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
    },
};
use datafusion_distributed::{
    CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse, MaybeEncoded,
    NetworkBoundaryExt, SetPlanRequest, TaskMetrics, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use http::HeaderMap;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{
    running::RunningQueries,
    task_functions,
    task_root::is_analyzed,
    teardown::{self, BackgroundTeardown},
};

/// A connection to a worker whose tasks all report under `EXPLAIN ANALYZE`.
pub struct Reporting(pub Box<dyn WorkerChannel>);

#[async_trait]
impl WorkerChannel for Reporting {
    async fn coordinator_channel(
        &mut self,
        mut headers: HeaderMap,
        request: SetPlanRequest,
        to_worker: BoxStream<'static, CoordinatorToWorkerMsg>,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        let nodes = match &request.plan {
            MaybeEncoded::Decoded(plan) if is_analyzed(context.session_config()) => Some(nodes(plan)),
            _ => None,
        };
        let (key, queries) = (request.task_key, context.session_config().get_extension::<RunningQueries>());
        let profile = queries.and_then(|queries| queries.profile_of(&headers));
        if let Some(profile) = &profile {
            profile.task_sent(&key, request.target_worker_url.as_str(), &mut headers);
        }
        if matches!(request.plan, MaybeEncoded::Decoded(_)) {
            task_functions::write_header(context.session_config(), &key, &mut headers);
        }
        let request = SetPlanRequest { plan: ancho_semantics::sealed::encode_plan(request.plan, context)?, ..request };
        let ended = CancellationToken::new();
        let to_worker = teardown::signalling(to_worker, ended.clone());
        let messages = self.0.coordinator_channel(headers, request, to_worker, metrics, context).await?;
        let call = profile.as_ref().map(|profile| profile.open_call());
        let messages = messages
            .inspect(move |message| {
                let _open = &call;
                if let (Some(profile), Ok(WorkerToCoordinatorMsg::TaskMetrics(sent))) = (&profile, message) {
                    profile.task_ended(&key, &sent.pre_order_plan_metrics);
                }
            })
            .boxed();
        Ok(match nodes {
            Some(nodes) => reported(messages, nodes),
            None if context.session_config().get_extension::<BackgroundTeardown>().is_some() => {
                teardown::until(messages, ended)
            }
            None => messages,
        })
    }

    async fn execute_task(
        &mut self,
        headers: HeaderMap,
        request: ExecuteTaskRequest,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        self.0.execute_task(headers, request, metrics, context).await
    }

    async fn get_worker_info(&mut self, request: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        self.0.get_worker_info(request).await
    }
}

/// Nodes of one stage.
fn nodes(plan: &Arc<dyn ExecutionPlan>) -> usize {
    if plan.is_network_boundary() {
        return 1;
    }
    1 + plan.children().into_iter().map(nodes).sum::<usize>()
}

/// The messages, with one report of a plan of so many nodes before they end without an error.
fn reported(
    messages: BoxStream<'static, Result<WorkerToCoordinatorMsg>>,
    nodes: usize,
) -> BoxStream<'static, Result<WorkerToCoordinatorMsg>> {
    let missing = Arc::new(Mutex::new(true));
    let seen = Arc::clone(&missing);
    let messages = messages.map(move |message| match message {
        Ok(WorkerToCoordinatorMsg::TaskMetrics(mut metrics)) => {
            *seen.lock() = false;
            let sent = metrics.pre_order_plan_metrics.len();
            if sent != nodes {
                tracing::warn!(sent, nodes, "the metrics of a task do not fit its plan and are not shown");
                metrics.pre_order_plan_metrics = vec![MetricsSet::new(); nodes];
            }
            Ok(WorkerToCoordinatorMsg::TaskMetrics(metrics))
        }
        Err(error) => {
            *seen.lock() = false;
            Err(error)
        }
        other => other,
    });
    let last = stream::once(async move {
        let empty =
            || TaskMetrics { pre_order_plan_metrics: vec![MetricsSet::new(); nodes], task_metrics: MetricsSet::new() };
        missing.lock().then(|| Ok(WorkerToCoordinatorMsg::TaskMetrics(empty())))
    });
    messages.chain(last.filter_map(ready)).boxed()
}

#[cfg(test)]
mod tests {
    use datafusion::error::DataFusionError;

    use super::*;

    /// Sizes of the reports that come out, and how many errors.
    async fn reports(messages: Vec<Result<WorkerToCoordinatorMsg>>) -> (Vec<usize>, usize) {
        let all: Vec<_> = reported(stream::iter(messages).boxed(), 3).collect().await;
        let errors = all.iter().filter(|message| message.is_err()).count();
        let sizes = all.into_iter().filter_map(|message| match message {
            Ok(WorkerToCoordinatorMsg::TaskMetrics(metrics)) => Some(metrics.pre_order_plan_metrics.len()),
            _ => None,
        });
        (sizes.collect(), errors)
    }

    fn report(nodes: usize) -> Result<WorkerToCoordinatorMsg> {
        Ok(WorkerToCoordinatorMsg::TaskMetrics(TaskMetrics {
            pre_order_plan_metrics: vec![MetricsSet::new(); nodes],
            task_metrics: MetricsSet::new(),
        }))
    }

    #[tokio::test]
    async fn there_is_one_report_that_fits_unless_the_call_fails() {
        assert_eq!(reports(vec![Ok(WorkerToCoordinatorMsg::LoadInfoEos)]).await, (vec![3], 0));
        assert_eq!(reports(vec![report(3), Ok(WorkerToCoordinatorMsg::LoadInfoEos)]).await, (vec![3], 0));
        assert_eq!(reports(vec![report(4)]).await, (vec![3], 0));
        assert_eq!(reports(vec![Err(DataFusionError::Internal("gone".into()))]).await, (vec![], 1));
    }
}
