//! A gRPC service whose calls run on the compute runtime.
use std::{
    convert::Infallible,
    mem,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::{Body as HttpBody, Frame};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::{TaskTracker, task_tracker::TaskTrackerToken},
};
use tonic::{Status, body::Body, codegen::Service, server::NamedService};

use super::{Compute, account::Accounts, pool::Pool, run_on, task};

tokio::task_local! {
    static CALL: CancellationToken;
}

/// Cancelled when the call that this task handles is over: its answer was sent whole, or is not wanted any more.
#[must_use]
pub fn end_of_call() -> Option<CancellationToken> {
    CALL.try_with(Clone::clone).ok()
}

/// Runs the calls of `S` on the compute runtime, and with them whatever tasks they start. Messages are read from and
/// written to the connection on the network runtime. A call whose client goes away is ended. The calls of a
/// [`refresh`](super::refresh), of a long query or of a large write run on threads of a lower priority.
#[derive(Debug, Clone)]
pub struct OnCompute<S> {
    inner: S,
    compute: Compute,
    calls: Option<TaskTracker>,
    accounts: Option<Accounts>,
    refreshes_only: bool,
}

impl<S> OnCompute<S> {
    /// The service, there.
    pub fn new(inner: S, compute: Compute) -> Self {
        Self { inner, compute, calls: None, accounts: None, refreshes_only: false }
    }

    /// The same for the calls that have a lower priority. The others stay on the network runtime.
    #[must_use]
    pub fn refreshes_only(self) -> Self {
        Self { refreshes_only: true, ..self }
    }

    /// The same, with each call counted in `calls` until it is over.
    #[must_use]
    pub fn tracked_by(self, calls: TaskTracker) -> Self {
        Self { calls: Some(calls), ..self }
    }

    /// The same, with each call that names a query on that query's account.
    #[must_use]
    pub fn charging(self, accounts: Accounts) -> Self {
        Self { accounts: Some(accounts), ..self }
    }
}

impl<S: NamedService> NamedService for OnCompute<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for OnCompute<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
    B: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        // The one that was polled ready is the one to call.
        let other = self.inner.clone();
        let mut ready = mem::replace(&mut self.inner, other);
        let pool = Pool::read_from(request.headers());
        if self.refreshes_only && pool.is_none() {
            return Box::pin(ready.call(request));
        }
        let pool = pool.and_then(|pool| self.compute.pools.handle(pool));
        let over = CancellationToken::new();
        let guard = (over.clone().drop_guard(), self.calls.as_ref().map(TaskTracker::token));
        let account = self.accounts.as_ref().and_then(|accounts| accounts.of_call(request.headers()));
        let call = CALL.scope(over, async move {
            let Ok(response) = task::counted(account, ready.call(request)).await;
            Ok(response)
        });
        let work = run_on(pool.unwrap_or(self.compute.handle()), call);
        Box::pin(async move {
            Ok(match work.await {
                Ok(response) => response.map(|body| Body::new(Answer { body, _guard: guard })),
                Err(error) => Status::from(error).into_http(),
            })
        })
    }
}

/// The answer to a call, which is over when this is dropped.
struct Answer {
    body: Body,
    _guard: (DropGuard, Option<TaskTrackerToken>),
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
