//! Open streams to executors, on which a request for look-ups costs no headers and no new task.
//!
//! A stream carries one request at a time, and is kept only once that is answered. So a reply cannot reach the wrong
//! request, a slow request delays no other, and dropping a request cancels it on the executor.
use std::collections::HashMap;

use ancho_core::trace::{self, TraceContext};
use ancho_exec::plan::channels::Channels;
use ancho_proto::v1::{GetReply, GetRequest, lookup_client::LookupClient, lookup_stream_client::LookupStreamClient};
use futures::{FutureExt, channel::mpsc, future::BoxFuture};
use parking_lot::Mutex;
use tonic::{Response, Status, Streaming, transport::Channel};

/// Idle streams that are kept for one executor. Each holds buffers as large as its largest messages.
const MAX_IDLE: usize = 4;

/// The idle streams, by the executor's URL.
#[derive(Debug, Default)]
pub(super) struct Streams(Mutex<HashMap<String, Vec<Stream>>>);

#[derive(Debug)]
struct Stream {
    requests: mpsc::Sender<GetRequest>,
    replies: Streaming<GetReply>,
}

impl Streams {
    /// The reply of the executor at `url`. The caller limits the time.
    pub(super) async fn get(&self, channels: &Channels, url: &str, request: GetRequest) -> Result<GetReply, Status> {
        // Only headers carry a trace.
        if TraceContext::current().is_sampled() {
            return single_call(channels.get(url)?, request).await;
        }
        let mut stream = match self.take(url) {
            Some(stream) => stream,
            None => Stream::open(channels.get(url)?).await?,
        };
        let ended = || Status::unavailable("the executor ended the stream of look-ups");
        stream.requests.try_send(request).map_err(|_| ended())?;
        let reply = stream.replies.message().await?.ok_or_else(ended)?;
        self.keep(url, stream);
        Ok(reply)
    }

    /// An idle stream. Those that have ended meanwhile, as by a restart, are dropped.
    fn take(&self, url: &str) -> Option<Stream> {
        loop {
            let mut stream = self.0.lock().get_mut(url)?.pop()?;
            if stream.is_open() {
                return Some(stream);
            }
        }
    }

    fn keep(&self, url: &str, stream: Stream) {
        let mut all = self.0.lock();
        match all.get_mut(url) {
            Some(idle) if idle.len() < MAX_IDLE => idle.push(stream),
            Some(_) => {}
            None => drop(all.insert(url.to_owned(), vec![stream])),
        }
    }
}

impl Stream {
    fn open(channel: Channel) -> BoxFuture<'static, Result<Self, Status>> {
        Box::pin(async move {
            let (requests, sent) = mpsc::channel::<GetRequest>(1);
            let mut client = LookupStreamClient::new(channel);
            Ok(Self { requests, replies: client.get(sent).await?.into_inner() })
        })
    }

    /// For an idle stream, on which nothing arrives but its end.
    fn is_open(&mut self) -> bool {
        !self.requests.is_closed() && self.replies.message().now_or_never().is_none()
    }
}

fn single_call(channel: Channel, request: GetRequest) -> BoxFuture<'static, Result<GetReply, Status>> {
    let (mut client, request) = (LookupClient::new(channel), trace::request(request));
    Box::pin(async move { client.get(request).await.map(Response::into_inner) })
}

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    };

    use ancho_core::rpc;
    use ancho_macros::async_trait;
    use ancho_proto::v1::{
        GetResult,
        lookup_stream_server::{LookupStream, LookupStreamServer},
    };
    use futures::{StreamExt, stream::BoxStream};
    use tokio::{net::TcpListener, sync::Notify};
    use tonic::{Request, service::Routes, transport::server::TcpIncoming};

    use super::*;

    /// Answers with the name in the request, except to `hang`. A stream ends after three replies.
    #[derive(Clone, Default)]
    struct Echo {
        opened: Arc<AtomicUsize>,
        hanging: Arc<Notify>,
    }

    fn echo(name: &str) -> GetReply {
        GetReply { results: vec![GetResult { rows: None, error: Some(name.to_owned()) }] }
    }

    impl Echo {
        async fn reply(self, request: Result<GetRequest, Status>) -> Result<GetReply, Status> {
            let name = request?.executor_id;
            if name == "hang" {
                self.hanging.notify_one();
                pending::<()>().await;
            }
            Ok(echo(&name))
        }

        fn replies(self, requests: Streaming<GetRequest>) -> BoxStream<'static, Result<GetReply, Status>> {
            self.opened.fetch_add(1, Ordering::SeqCst);
            Box::pin(requests.take(3).then(move |request| self.clone().reply(request)))
        }
    }

    #[async_trait]
    impl LookupStream for Echo {
        type GetStream = BoxStream<'static, Result<GetReply, Status>>;

        async fn get(&self, request: Request<Streaming<GetRequest>>) -> Result<Response<Self::GetStream>, Status> {
            Ok(Response::new(self.clone().replies(request.into_inner())))
        }
    }

    struct Caller {
        streams: Streams,
        channels: Channels,
        url: String,
    }

    impl Caller {
        async fn of(routes: Routes) -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            tokio::spawn(rpc::server().add_routes(routes).serve_with_incoming(TcpIncoming::from(listener)));
            Self { streams: Streams::default(), channels: Channels::default(), url }
        }

        async fn ask(&self, name: &str) {
            let request = GetRequest { executor_id: name.to_owned(), lookups: Vec::new() };
            assert_eq!(self.streams.get(&self.channels, &self.url, request).await.unwrap(), echo(name));
        }

        fn has_open_stream(&self) -> bool {
            self.streams.0.lock().get_mut(&self.url).unwrap().iter_mut().any(Stream::is_open)
        }
    }

    #[tokio::test]
    async fn a_stream_is_used_again_until_it_ends() {
        let server = Echo::default();
        let caller = Caller::of(Routes::new(LookupStreamServer::new(server.clone()))).await;
        for name in ["a", "b", "c"] {
            caller.ask(name).await;
        }
        assert_eq!(server.opened.load(Ordering::SeqCst), 1);
        while caller.has_open_stream() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        caller.ask("d").await;
        assert_eq!(server.opened.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn a_request_that_hangs_delays_no_other_and_its_stream_is_not_kept() {
        let server = Echo::default();
        let caller = Caller::of(Routes::new(LookupStreamServer::new(server.clone()))).await;
        caller.ask("a").await;
        let other = async {
            server.hanging.notified().await;
            caller.ask("b").await;
        };
        tokio::select! {
            () = caller.ask("hang") => panic!("it was answered"),
            () = other => {}
        }
        caller.ask("c").await;
        assert_eq!(server.opened.load(Ordering::SeqCst), 2);
        assert_eq!(caller.streams.0.lock()[&caller.url].len(), 1);
    }
}
