//! The executor's side: makes both of the library's calls in this process, and answers them in one response.
use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use ancho_core::rpc::Frame;
use bytes::Bytes;
use datafusion_distributed::Worker;
use futures::{StreamExt, future::BoxFuture, stream};
use http::{HeaderMap, Request, Response, Uri};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Status, body::Body, codegen::Service, metadata::MetadataMap, server::NamedService};

use super::{
    MARK, ROWS_REQUEST, SERVICE,
    frames::{self, Frames},
};

const PLAN_PATH: &str = "/worker.WorkerService/CoordinatorChannel";
const ROWS_PATH: &str = "/worker.WorkerService/ExecuteTask";

/// The gRPC service that runs a task of this worker in one call.
#[derive(Clone)]
pub struct TaskService(pub Worker);

impl NamedService for TaskService {
    const NAME: &'static str = SERVICE;
}

impl Service<Request<Body>> for TaskService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let worker = self.0.clone();
        Box::pin(async move { Ok(run(worker, request).await) })
    }
}

async fn run(worker: Worker, request: Request<Body>) -> Response<Body> {
    let (parts, plan) = request.into_parts();
    let mut metadata = MetadataMap::from_headers(parts.headers);
    let Some(wanted) = metadata.remove_bin(ROWS_REQUEST).and_then(|value| value.to_bytes().ok()) else {
        return Status::invalid_argument("the call does not say which rows it wants").into_http();
    };
    let end = CancellationToken::new();
    let running = end.clone().drop_guard();
    let replies = call(worker.clone(), PLAN_PATH, metadata.into_headers(), until_end(plan, &end)).await;
    if has_failed(&replies) {
        return replies;
    }
    let rows = call(worker, ROWS_PATH, HeaderMap::new(), frames::data(wanted)).await;
    if has_failed(&rows) {
        return rows;
    }
    rows.map(|rows| {
        let rows = frames::of(rows).take_until(end.cancelled_owned()).boxed();
        frames::body(Task { rows, replies: frames::of(replies.into_body()), running }.answer())
    })
}

fn call(worker: Worker, path: &'static str, headers: HeaderMap, body: Frames) -> BoxFuture<'static, Response<Body>> {
    let mut request = Request::new(frames::body(body));
    *request.uri_mut() = Uri::from_static(path);
    *request.headers_mut() = headers;
    Box::pin(async move {
        let Ok(response) = frames::call(worker.into_worker_server(), request).await;
        response
    })
}

fn has_failed(response: &Response<Body>) -> bool {
    response.headers().contains_key(Status::GRPC_STATUS)
}

/// The library ends a task when these frames end, and then drops them, which cancels `end`.
fn until_end(plan: Body, end: &CancellationToken) -> Frames {
    let guard = end.clone().drop_guard();
    let plan = frames::of(plan).take_until(end.clone().cancelled_owned());
    plan.inspect(move |_| {
        let _held = &guard;
    })
    .boxed()
}

struct Task {
    rows: Frames,
    replies: Frames,
    running: DropGuard,
}

impl Task {
    fn answer(self) -> Frames {
        stream::unfold(Some(self), |task| async move { Some(task?.advance().await) }).flatten().boxed()
    }

    /// The next frames, and the task unless they are its last.
    async fn advance(mut self) -> (Frames, Option<Self>) {
        let next = self.rows.next().await;
        let trailers = match next.map(|frame| frame.map(Frame::into_trailers)) {
            Some(Ok(Err(rows))) => return (stream::iter([Ok(rows)]).boxed(), Some(self)),
            Some(Ok(Ok(trailers))) => trailers,
            Some(Err(status)) => frames::trailers(&status),
            // Rows that were cut off must not look complete.
            None => frames::trailers(&Status::cancelled("the task was stopped")),
        };
        let Self { rows, replies, running } = self;
        drop((rows, running));
        let replies = frames::read(frames::data(Bytes::from_static(&[MARK])).chain(replies).boxed()).await;
        (stream::iter([Ok(Frame::data(replies)), Ok(Frame::trailers(trailers))]).boxed(), None)
    }
}
