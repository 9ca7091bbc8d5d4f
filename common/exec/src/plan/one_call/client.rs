//! The caller's side: a channel under the library's client, which holds a plan back until its rows are wanted.
use std::{
    future::pending,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use ancho_core::rpc::Frame;
use bytes::Bytes;
use datafusion_distributed::{
    WorkerChannel,
    grpc::{BoxCloneSyncChannel, create_worker_client},
};
use futures::{Stream, StreamExt, TryStreamExt, future::BoxFuture, stream};
use http::{Request, Response, Uri, request::Parts};
use metrics::counter;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{
    Status,
    body::Body,
    codegen::Service,
    metadata::{BinaryMetadataValue, MetadataMap},
    transport::{self, Channel},
};

use super::{
    PATH, ROWS_REQUEST,
    frames::{self, Frames, Splitter},
};

/// Largest request for rows that goes into a header. It has the keys of a shuffle.
const MAX_ROWS_REQUEST: usize = 8 << 10;

type Answer = Result<Response<Body>, transport::Error>;

/// One of the library's two calls for a task, and its link to the other.
#[derive(Debug)]
pub(in crate::plan) enum Half {
    Plan(oneshot::Receiver<Reader>),
    Rows(oneshot::Sender<Reader>),
}

/// A call that waits for rows. If this is dropped, it asks for them by itself.
#[derive(Debug)]
pub(in crate::plan) struct Reader {
    request: Bytes,
    answer: oneshot::Sender<Answer>,
}

/// The library's client, whose first call is `half`. Other calls go out as they are.
pub(in crate::plan) fn connect(channel: Channel, half: Option<Half>) -> Box<dyn WorkerChannel> {
    create_worker_client(BoxCloneSyncChannel::new(Joining { channel, half: Arc::new(Mutex::new(half)) }))
}

#[derive(Clone)]
struct Joining {
    channel: Channel,
    half: Arc<Mutex<Option<Half>>>,
}

impl Service<Request<Body>> for Joining {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<'static, Answer>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), transport::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (channel, half) = (self.channel.clone(), self.half.lock().take());
        match half {
            Some(Half::Plan(reader)) => Box::pin(send_plan(channel, request, reader)),
            Some(Half::Rows(plan)) => Box::pin(fetch_rows(channel, request, plan)),
            None => send(channel, request),
        }
    }
}

fn send(channel: Channel, request: Request<Body>) -> BoxFuture<'static, Answer> {
    counter!("ancho_task_calls_total").increment(1);
    Box::pin(frames::call(channel, request))
}

async fn fetch_rows(channel: Channel, request: Request<Body>, plan: oneshot::Sender<Reader>) -> Answer {
    let (parts, body) = request.into_parts();
    let request = frames::read(frames::of(body)).await;
    let (answer, answered) = oneshot::channel();
    drop(plan.send(Reader { request: request.clone(), answer }));
    match answered.await {
        Ok(answer) => answer,
        Err(_) => send(channel, Request::from_parts(parts, frames::body(frames::data(request)))).await,
    }
}

async fn send_plan(channel: Channel, request: Request<Body>, reader: oneshot::Receiver<Reader>) -> Answer {
    let (parts, body) = request.into_parts();
    // They end with the query. Only the first matters: Ancho's plans have no feeds of work units.
    let mut requests = frames::of(body);
    let Some(Ok(Ok(plan))) = requests.next().await.map(|frame| frame.map(Frame::into_data)) else {
        return Ok(Status::internal("the plan of a task cannot be encoded").into_http());
    };
    let reader = tokio::select! {
        biased;
        () = frames::drain(&mut requests) => return Ok(replying(frames::data(Bytes::new()))),
        reader = reader => reader.ok(),
    };
    if let Some(reader) = reader.filter(|reader| reader.request.len() <= MAX_ROWS_REQUEST) {
        let close = CancellationToken::new();
        let open = close.clone().drop_guard();
        let request = joined(parts, plan, &reader.request, close.clone());
        let (rows, replies) = match send(channel, request).await {
            Ok(response) => {
                let (rows, replies) = split(response, requests, close, open);
                (Ok(rows), replies)
            }
            Err(error) => (Err(error), frames::data(Bytes::new())),
        };
        drop(reader.answer.send(rows));
        return Ok(replying(replies));
    }
    let body = frames::body(frames::data(plan).chain(requests).boxed());
    send(channel, Request::from_parts(parts, body)).await
}

/// The request of both calls, which stays open until `close`.
fn joined(mut parts: Parts, plan: Bytes, rows: &[u8], close: CancellationToken) -> Request<Body> {
    let mut wanted = BinaryMetadataValue::from_bytes(rows);
    // It never repeats, and would push the headers that do out of the connection's table.
    wanted.set_sensitive(true);
    let mut metadata = MetadataMap::from_headers(parts.headers);
    metadata.insert_bin(ROWS_REQUEST, wanted);
    parts.headers = metadata.into_headers();
    parts.uri = Uri::from_static(PATH);
    let body = frames::data(plan).chain(stream::pending()).take_until(close.cancelled_owned());
    Request::from_parts(parts, frames::body(body.boxed()))
}

/// A successful response to a plan. Errors go to the reader of the rows.
fn replying(replies: Frames) -> Response<Body> {
    let trailers = Frame::trailers(frames::trailers(&Status::ok("")));
    Response::new(frames::body(replies.chain(stream::iter([Ok(trailers)])).boxed()))
}

/// The rows and the replies of a response. The request is closed when the rows are dropped or `requests` end.
fn split(
    response: Response<Body>,
    mut requests: Frames,
    close: CancellationToken,
    open: DropGuard,
) -> (Response<Body>, Frames) {
    let splitter = Arc::new(Mutex::new(Splitter::default()));
    let (back, returned) = oneshot::channel::<Frames>();
    let shared = Arc::clone(&splitter);
    let rows = response.map(|body| {
        let rows = frames::of(body).map_ok(move |frame| shared.lock().rows(frame)).boxed();
        frames::body(Lent(Some((rows, back))).boxed())
    });
    let query_end = async move {
        frames::drain(&mut requests).await;
        drop(open);
        pending::<()>().await;
    };
    let task_end = async move {
        let rest = returned.await;
        close.cancel();
        if let Ok(mut rest) = rest {
            frames::drain(&mut rest).await;
        }
    };
    let replies = stream::once(async move {
        tokio::select! {
            () = query_end => {}
            () = task_end => {}
        }
        let replies = splitter.lock().replies();
        Ok::<_, Status>(Frame::data(replies))
    });
    (rows, replies.boxed())
}

/// Frames that are handed back when their reader drops them, since the replies follow the rows that it left unread.
struct Lent(Option<(Frames, oneshot::Sender<Frames>)>);

impl Stream for Lent {
    type Item = Result<Frame<Bytes>, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().map_or(Poll::Ready(None), |(frames, _)| frames.poll_next_unpin(context))
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let Some((frames, back)) = self.0.take() {
            drop(back.send(frames));
        }
    }
}
