//! Opens TLS connections: from a node to a node, and from a client to a scheduler.
use std::{
    io,
    net::IpAddr,
    path::Path,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;
use tonic::transport::{ClientTlsConfig, Endpoint};

use super::{
    failure::{Throttle, of_handshake},
    setup::{Tls, installed},
    socket::buffered,
    tcp::{connect_tcp, host},
    trust::trusted_roots,
    verifier::node_name,
};
use crate::runtime::error::{Error, Result};

const NODE_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
const CLIENT_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

static WARNINGS: Throttle = Throttle::new(Duration::from_secs(5));

type Stream = TlsStream<BufReader<TcpStream>>;
type NodeStream = TokioIo<Either<TcpStream, Stream>>;

/// Makes a client's endpoint verify the scheduler against the CAs in the file `ca`, or else against the system's.
///
/// # Errors
/// The endpoint's URL is not `https://`, or there are no CAs.
pub fn client_endpoint(endpoint: Endpoint, ca: Option<&Path>) -> Result<Endpoint> {
    // For any other scheme tonic would ignore the settings and send plaintext.
    if endpoint.uri().scheme_str() != Some("https") {
        return Err(Error::invalid(format!("TLS needs an https:// address, not {}", endpoint.uri())));
    }
    let roots = trusted_roots(ca)?;
    if roots.is_empty() {
        return Err(Error::invalid("this system has no trusted CAs: give the cluster's ca.crt"));
    }
    Ok(endpoint.tls_config(ClientTlsConfig::new().trust_anchors(roots.roots).timeout(CLIENT_HANDSHAKE_TIMEOUT))?)
}

/// Connects a channel to another node, each time with the current certificates.
pub(crate) struct NodeConnector {
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) tcp_timeout: Duration,
}

impl NodeConnector {
    /// `None` where tonic's own connector serves: for plaintext to another host.
    pub(crate) fn of_process(uri: &Uri, tcp_timeout: Duration) -> Option<Self> {
        let tls = installed().filter(|tls| tls.client().is_some());
        let is_loopback = host(uri).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        (tls.is_some() || is_loopback).then_some(Self { tls, tcp_timeout })
    }

    /// No attempt takes so long.
    pub(crate) fn time_bound(&self) -> Duration {
        2 * (self.tcp_timeout + NODE_HANDSHAKE_TIMEOUT)
    }
}

impl tower::Service<Uri> for NodeConnector {
    type Response = NodeStream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(connect(uri, self.tls.clone(), self.tcp_timeout))
    }
}

async fn connect(uri: Uri, tls: Option<Arc<Tls>>, tcp_timeout: Duration) -> io::Result<NodeStream> {
    let stream = timeout(tcp_timeout, connect_tcp(&uri))
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        .map_err(|e| io::Error::new(e.kind(), format!("tcp connect error: {e}")))?;
    let Some(tls) = tls else { return Ok(TokioIo::new(Either::Left(stream))) };
    let config = tls.client().ok_or_else(|| io::Error::other("this node has no certificate"))?;
    let cause = match timeout(NODE_HANDSHAKE_TIMEOUT, handshake(stream, config)).await {
        Ok(Ok(stream)) => return Ok(TokioIo::new(Either::Right(stream))),
        Ok(Err(error)) => of_handshake(&error),
        Err(_) => format!("no answer within {NODE_HANDSHAKE_TIMEOUT:?}"),
    };
    // Many callers retry without a word.
    if WARNINGS.allows() {
        tracing::warn!(node = %uri, "TLS handshake failed: {cause}");
    }
    Err(io::Error::other(format!("TLS handshake failed: {cause}")))
}

pub(super) async fn handshake(stream: TcpStream, config: Arc<ClientConfig>) -> io::Result<Stream> {
    let name = node_name().map_err(io::Error::other)?;
    let mut stream = TlsConnector::from(config).connect(name, buffered(stream)).await?;
    // In TLS 1.3 the client is done before the server has checked its certificate. Waiting for the server's HTTP/2 settings
    // makes a rejection an error of connecting, with its cause, and known to come before any request.
    if stream.fill_buf().await?.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(stream)
}
