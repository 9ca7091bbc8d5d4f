//! Small named calls between nodes, on their internal port: bytes in, bytes out.
//!
//! A node that does not know a name, such as one of an older release, answers `Unsupported`.
use std::{
    collections::HashMap,
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::uri::PathAndQuery;
use parking_lot::RwLock;
use serde::{Serialize, de::DeserializeOwned};
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::Service,
    server::{NamedService, UnaryService},
    transport::Channel,
};
use tonic_prost::ProstCodec;

use crate::runtime::error::{Error, ErrorKind, Result};

const SERVICE: &str = "ancho.v1.Node";
/// Largest request or answer.
const MAX_BYTES: usize = 64 << 20;

/// The gRPC service that answers named calls. Clones share the handlers, which may be added while it serves.
#[derive(Clone, Default)]
pub struct NodeCalls(Arc<RwLock<HashMap<&'static str, Handler>>>);

#[derive(Clone)]
struct Handler(Arc<dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes>> + Send + Sync>);

impl NodeCalls {
    /// Answers the calls of `name`, an identifier such as `ListQueries`. The handler runs on the network threads.
    pub fn serve(
        &self,
        name: &'static str,
        handler: impl Fn(Bytes) -> BoxFuture<'static, Result<Bytes>> + Send + Sync + 'static,
    ) {
        self.0.write().insert(name, Handler(Arc::new(handler)));
    }
}

impl NamedService for NodeCalls {
    const NAME: &'static str = SERVICE;
}

impl Service<http::Request<Body>> for NodeCalls {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let name = request.uri().path().rsplit('/').next().unwrap_or_default();
        let handler = self.0.read().get(name).cloned();
        let handler = handler.ok_or_else(|| Error::unsupported(format!("this node does not serve the call {name}")));
        Box::pin(async move {
            let codec = ProstCodec::<Bytes, Bytes>::default();
            let mut grpc = tonic::server::Grpc::new(codec).max_decoding_message_size(MAX_BYTES);
            Ok(match handler {
                Ok(handler) => grpc.unary(handler, request).await,
                Err(error) => Status::from(error).into_http(),
            })
        })
    }
}

impl UnaryService<Bytes> for Handler {
    type Response = Bytes;
    type Future = BoxFuture<'static, Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let answer = (self.0)(request.into_inner());
        Box::pin(async move { answer.await.map(Response::new).map_err(Status::from) })
    }
}

/// Calls `name` on the node behind `channel`.
///
/// # Errors
/// `Unavailable` or `Deadline` if the node does not answer, `Unsupported` if it does not know the call; those of the
/// handler.
pub async fn call(channel: Channel, name: &str, body: Bytes, timeout: Duration) -> Result<Bytes> {
    let path = PathAndQuery::try_from(format!("/{SERVICE}/{name}"))
        .map_err(|e| Error::internal(format!("{name} cannot name a call: {e}")))?;
    let answer: BoxFuture<'static, Result<Bytes>> = Box::pin(async move {
        let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(MAX_BYTES);
        grpc.ready().await.map_err(Error::from)?;
        let answer = grpc.unary(Request::new(body), path, ProstCodec::<Bytes, Bytes>::default()).await;
        answer.map(Response::into_inner).map_err(Error::from)
    });
    let late = || Error::new(ErrorKind::Deadline, format!("no answer to {name} within {timeout:?}"));
    tokio::time::timeout(timeout, answer).await.unwrap_or_else(|_| Err(late()))
}

/// A message as JSON.
///
/// # Errors
/// `Internal` if it has no JSON form.
pub fn encode<T: Serialize>(message: &T) -> Result<Bytes> {
    serde_json::to_vec(message).map(Bytes::from).map_err(|e| Error::internal(format!("cannot encode a message: {e}")))
}

/// The inverse of [`encode`].
///
/// # Errors
/// `Internal` if the bytes are not such a message.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|e| Error::internal(format!("cannot decode another node's message: {e}")))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tonic::transport::server::TcpIncoming;

    use super::*;
    use crate::runtime::rpc;

    #[tokio::test]
    async fn a_call_gets_its_answer_or_a_typed_error() {
        let calls = NodeCalls::default();
        calls.serve("Echo", |body| Box::pin(async move { Ok(body) }));
        calls.serve("Fail", |_| Box::pin(async { Err(Error::not_found("nothing")) }));
        calls.serve("Hang", |_| Box::pin(std::future::pending()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let channel = rpc::endpoint(&format!("http://{}", listener.local_addr().unwrap())).unwrap().connect_lazy();
        tokio::spawn(rpc::server().add_service(calls).serve_with_incoming(TcpIncoming::from(listener)));
        let ask = |name, ms| call(channel.clone(), name, Bytes::from_static(b"hello"), Duration::from_millis(ms));
        assert_eq!(ask("Echo", 60_000).await.unwrap(), "hello");
        assert_eq!(ask("Fail", 60_000).await.unwrap_err(), Error::not_found("nothing"));
        assert_eq!(ask("Other", 60_000).await.unwrap_err().kind, ErrorKind::Unsupported);
        assert_eq!(ask("Hang", 10).await.unwrap_err().kind, ErrorKind::Deadline);
    }
}
