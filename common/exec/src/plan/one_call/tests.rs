//! Counts the calls that reach a worker, and checks what comes back.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use ancho_core::rpc;
use arrow::{datatypes::Schema, record_batch::RecordBatch};
use datafusion::{
    error::Result,
    execution::TaskContext,
    physical_plan::{ExecutionPlan, placeholder_row::PlaceholderRowExec},
    prelude::{SessionConfig, SessionContext},
};
use datafusion_distributed::{
    CoordinatorToWorkerMsg, DistributedConfig, ExecuteTaskRequest, MaybeEncoded, ProducerHead, SetPlanRequest, TaskKey,
    Worker, WorkerToCoordinatorMsg,
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use http::HeaderMap;
use tokio::{net::TcpListener, sync::oneshot};
use tokio_util::sync::CancellationToken;
use tonic::{
    Request, Status,
    service::{Routes, interceptor::InterceptedService},
    transport::{Channel, server::TcpIncoming},
};
use url::Url;
use uuid::Uuid;

use super::{Half, TaskService, connect};

struct Fixture {
    channel: Channel,
    calls: Arc<AtomicUsize>,
    context: Arc<TaskContext>,
    task_key: TaskKey,
    query_end: CancellationToken,
}

impl Fixture {
    async fn start() -> Self {
        let (worker, calls) = (Worker::default(), Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&calls);
        let count = move |request: Request<()>| {
            counted.fetch_add(1, Ordering::SeqCst);
            Ok::<_, Status>(request)
        };
        let routes = Routes::new(InterceptedService::new(worker.clone().into_worker_server(), count.clone()))
            .add_service(InterceptedService::new(TaskService(worker), count));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(rpc::server().add_routes(routes).serve_with_incoming(TcpIncoming::from(listener)));
        let config = SessionConfig::new().with_option_extension(DistributedConfig::default());
        Self {
            channel: rpc::plain_endpoint(&url).unwrap().connect_lazy(),
            calls,
            context: Arc::new(TaskContext::default().with_session_config(config)),
            task_key: TaskKey { query_id: Uuid::new_v4(), stage_id: 1, task_number: 0 },
            query_end: CancellationToken::new(),
        }
    }

    /// Sends a plan, and counts the reports that come back.
    async fn reports(&self, half: Half, plan: MaybeEncoded<Arc<dyn ExecutionPlan>>) -> usize {
        let request = SetPlanRequest {
            task_key: self.task_key,
            task_count: 1,
            plan,
            work_unit_feed_declarations: Vec::new(),
            target_worker_url: Url::parse("about:blank").unwrap(),
            query_start_time_ns: 0,
        };
        let open = stream::pending::<CoordinatorToWorkerMsg>().take_until(self.query_end.clone().cancelled_owned());
        let mut worker = connect(self.channel.clone(), Some(half));
        let replies =
            worker.coordinator_channel(HeaderMap::new(), request, open.boxed(), Default::default(), &self.context);
        let replies: Vec<_> = replies.await.unwrap().try_collect().await.unwrap();
        replies.iter().filter(|reply| matches!(reply, WorkerToCoordinatorMsg::TaskMetrics(_))).count()
    }

    async fn stream(&self, half: Option<Half>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let request = ExecuteTaskRequest {
            task_key: self.task_key,
            target_partition_start: 0,
            target_partition_end: 1,
            producer_head: ProducerHead::None,
        };
        let mut worker = connect(self.channel.clone(), half);
        let mut streams = worker.execute_task(HeaderMap::new(), request, Default::default(), &self.context).await?;
        Ok(streams.remove(0))
    }

    async fn rows(&self, half: Option<Half>) -> Result<usize> {
        let batches: Vec<RecordBatch> = self.stream(half).await?.try_collect().await?;
        Ok(batches.iter().map(RecordBatch::num_rows).sum())
    }

    /// The reports and rows of a query that ends with its rows.
    async fn query(&self, plan: Half, rows: Option<Half>) -> (usize, usize) {
        let read = async {
            let rows = self.rows(rows).await.unwrap();
            self.query_end.cancel();
            rows
        };
        tokio::join!(self.reports(plan, one_row()), read)
    }

    fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }
}

fn halves() -> (Half, Half) {
    let (sender, receiver) = oneshot::channel();
    (Half::Plan(receiver), Half::Rows(sender))
}

fn one_row() -> MaybeEncoded<Arc<dyn ExecutionPlan>> {
    MaybeEncoded::Decoded(Arc::new(PlaceholderRowExec::new(Arc::new(Schema::empty()))))
}

#[tokio::test]
async fn one_call_returns_the_rows_and_the_report_before_the_query_ends() {
    let (fixture, (plan, rows)) = (Fixture::start().await, halves());
    let (reports, rows) = tokio::join!(fixture.reports(plan, one_row()), fixture.rows(Some(rows)));
    assert_eq!((reports, rows.unwrap(), fixture.calls()), (1, 1, 1));
}

async fn endless() -> MaybeEncoded<Arc<dyn ExecutionPlan>> {
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
    let query = session.sql("SELECT * FROM range(1000000000000000)").await.unwrap();
    MaybeEncoded::Decoded(query.create_physical_plan().await.unwrap())
}

#[tokio::test]
async fn a_task_whose_rows_are_dropped_stops_and_reports() {
    let (fixture, (plan, rows)) = (Fixture::start().await, halves());
    let read = async {
        let mut rows = fixture.stream(Some(rows)).await.unwrap();
        rows.next().await.unwrap().unwrap();
    };
    let (reports, ()) = tokio::join!(fixture.reports(plan, endless().await), read);
    assert_eq!((reports, fixture.calls()), (1, 1));
}

#[tokio::test]
async fn rows_that_the_end_of_the_query_cuts_off_fail() {
    let (fixture, (plan, rows)) = (Fixture::start().await, halves());
    let read = async {
        let mut rows = fixture.stream(Some(rows)).await.unwrap();
        rows.next().await.unwrap().unwrap();
        fixture.query_end.cancel();
        while rows.next().await.expect("the rows look complete").is_ok() {}
    };
    let (reports, ()) = tokio::join!(fixture.reports(plan, endless().await), read);
    assert_eq!(reports, 1);
}

#[tokio::test]
async fn a_plan_goes_alone_if_its_rows_are_fetched_apart() {
    let (fixture, (plan, rows)) = (Fixture::start().await, halves());
    drop(rows);
    assert_eq!(fixture.query(plan, None).await, (1, 1));
    assert_eq!(fixture.calls(), 2);
}

#[tokio::test]
async fn a_task_whose_rows_nobody_wants_is_never_sent() {
    let (fixture, (plan, _rows)) = (Fixture::start().await, halves());
    fixture.query_end.cancel();
    assert_eq!((fixture.reports(plan, one_row()).await, fixture.calls()), (0, 0));
}

#[tokio::test]
async fn the_error_of_a_plan_reaches_the_reader_of_its_rows() {
    let (fixture, (plan, rows)) = (Fixture::start().await, halves());
    let corrupt = MaybeEncoded::Encoded(vec![0xff]);
    let (reports, rows) = tokio::join!(fixture.reports(plan, corrupt), fixture.rows(Some(rows)));
    assert!(rows.is_err());
    assert_eq!((reports, fixture.calls()), (0, 1));
}
