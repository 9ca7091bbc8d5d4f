//! Builds every gRPC endpoint and server, so that transport settings are made in one place.
use std::{io, net::SocketAddr, time::Duration};

use http::Uri;
pub use http_body::Frame;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Server};

use crate::runtime::{
    error::{Error, Result},
    tls::NodeConnector,
};

/// Longest time to wait for a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A silent peer is asked for a sign of life this often; servers and clients alike.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long that sign may take.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Error texts travel in trailers.
pub const MAX_HEADER_LIST: u32 = 256 * 1024;

/// Metadata of a `Compact` call: the columns, joined by commas, that the owner must already be clustering by.
pub const EXPECTED_CLUSTERING: &str = "ancho-clustering-bin";
/// Metadata of `EnsurePartitions`: the schema version of the table at which the keys were computed.
pub const SCHEMA_VERSION: &str = "ancho-schema-version";
/// With the value [`CONNECTION_SESSION`], a Flight SQL client without cookies says that it notices a reconnect itself.
pub const SESSION_HEADER: &str = "x-ancho-session";
pub const CONNECTION_SESSION: &str = "connection";

/// Flow-control windows: shuffles between two processes must not wait for acknowledgements.
pub const STREAM_WINDOW: u32 = 4 * 1024 * 1024;

/// The same for all streams of a connection together: the most that HTTP/2 allows. A stream that nobody reads keeps its
/// share, so a small window would let a few of them stall all others. [`STREAM_WINDOW`] is what bounds memory.
pub const CONNECTION_WINDOW: u32 = (1 << 31) - 1;

/// Calls that a peer may cancel before the server has accepted them. One more closes the connection with all its calls, and
/// a failing statement cancels all its tasks at once.
const MAX_EARLY_RESETS: usize = 16 << 10;

/// Largest frame to be sent here: a batch of rows is not to be cut into the 16 KiB pieces of the default.
pub const MAX_FRAME: u32 = 256 * 1024;

/// An endpoint of another node, with Ancho's time limits. Open it with [`connect`] or [`connect_lazy`].
///
/// # Errors
/// The address is not a URL.
pub fn endpoint(url: &str) -> Result<Endpoint> {
    let endpoint = node_endpoint(url)
        .map_err(|e| Error::invalid(format!("{url:?} is not an address such as http://10.0.0.1:50052: {e}")))?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        // Late frames of cancelled calls count towards this limit, over the whole life of a connection.
        .http2_max_local_error_reset_streams(None)
        .http2_max_header_list_size(MAX_HEADER_LIST))
}

/// An endpoint with nothing set, for a caller with settings of its own.
///
/// # Errors
/// The address is not a URL.
pub fn plain_endpoint(url: &str) -> Result<Endpoint, tonic::transport::Error> {
    Endpoint::from_shared(url.to_owned())
}

/// An endpoint of another node with nothing set. The TLS settings of the process decide about encryption, not the scheme,
/// so stored URLs stay valid when a cluster turns TLS on.
///
/// # Errors
/// The address is not a URL.
pub fn node_endpoint(url: &str) -> Result<Endpoint, tonic::transport::Error> {
    plain_endpoint(&node_url(url))
}

/// The spelling in which the URL of a node is stored and compared: `http://`, also with TLS.
#[must_use]
pub fn node_url(url: &str) -> String {
    url.strip_prefix("https://").map_or_else(|| url.to_owned(), |address| format!("http://{address}"))
}

/// A channel to another node, which connects with its first use.
///
/// # Errors
/// The address is not a URL.
pub fn channel(url: &str) -> Result<Channel> {
    endpoint(url).map(connect_lazy)
}

/// Opens a channel to another node with its first use, with mutual TLS if the process has that.
#[must_use]
pub fn connect_lazy(endpoint: Endpoint) -> Channel {
    match with_connector(endpoint) {
        (endpoint, Some(connector)) => endpoint.connect_with_connector_lazy(connector),
        (endpoint, None) => endpoint.connect_lazy(),
    }
}

/// Opens a channel to a server outside the cluster with its first use. It gets no certificate of this node.
#[must_use]
pub fn connect_external(endpoint: Endpoint) -> Channel {
    endpoint.connect_lazy()
}

/// As [`connect_external`], to the first of `addresses` that answers. The endpoint's host is only the name for TLS.
#[must_use]
pub fn connect_external_at(endpoint: Endpoint, addresses: Vec<SocketAddr>) -> Channel {
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| connect_to_any(addresses.clone())))
}

async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TokioIo<TcpStream>> {
    let stream = TcpStream::connect(addresses.as_slice()).await?;
    stream.set_nodelay(true)?;
    Ok(TokioIo::new(stream))
}

/// As [`connect_lazy`], but connects now.
///
/// # Errors
/// The node is not reached, or the handshake fails.
pub async fn connect(endpoint: Endpoint) -> Result<Channel, tonic::transport::Error> {
    match with_connector(endpoint) {
        (endpoint, Some(connector)) => endpoint.connect_with_connector(connector).await,
        (endpoint, None) => endpoint.connect().await,
    }
}

fn with_connector(endpoint: Endpoint) -> (Endpoint, Option<NodeConnector>) {
    match NodeConnector::of_process(endpoint.uri(), endpoint.get_connect_timeout().unwrap_or(CONNECT_TIMEOUT)) {
        // The connector's own timeouts must come first: tonic's is not a `ConnectError`, which tells that nothing was sent.
        Some(connector) => (endpoint.connect_timeout(connector.time_bound()), Some(connector)),
        None => (endpoint, None),
    }
}

/// A server for traffic between nodes, with the settings that match [`endpoint`].
#[must_use]
pub fn server() -> Server {
    plain_server()
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .http2_max_header_list_size(MAX_HEADER_LIST)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        .http2_max_pending_accept_reset_streams(Some(MAX_EARLY_RESETS))
        .http2_max_local_error_reset_streams(None)
}

/// A server with nothing set, for a caller with settings of its own.
#[must_use]
pub fn plain_server() -> Server {
    Server::builder()
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, net::SocketAddr};

    use ancho_proto::v1::{ProbeRequest, scheduler_client::SchedulerClient};
    use axum::{Router, body::Body};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpStream},
    };
    use tonic::{
        client::GrpcService,
        transport::{Channel, server::TcpIncoming},
    };

    use super::*;

    /// A server that answers every call with these bytes.
    async fn answering(body: Vec<u8>) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let body = bytes::Bytes::from(body);
        let routes: Router =
            Router::new().fallback(move || async move { ([("content-type", "application/grpc")], body) });
        let router = server().add_routes(routes.into());
        tokio::spawn(router.serve_with_incoming(TcpIncoming::from(listener)));
        address
    }

    async fn connect(address: SocketAddr) -> Channel {
        endpoint(&format!("http://{address}")).unwrap().connect().await.unwrap()
    }

    async fn start_call(channel: &mut Channel) -> Body {
        poll_fn(|cx| GrpcService::<tonic::body::Body>::poll_ready(channel, cx)).await.unwrap();
        let response = GrpcService::call(channel, http::Request::new(tonic::body::Body::empty())).await;
        Body::new(response.unwrap().into_body())
    }

    #[tokio::test]
    async fn unread_results_do_not_stall_other_calls() {
        let size = STREAM_WINDOW as usize;
        let mut channel = connect(answering(vec![0; size]).await).await;
        let read = async {
            let mut unread = Vec::new();
            for _ in 0..24 {
                unread.push(start_call(&mut channel).await);
            }
            axum::body::to_bytes(start_call(&mut channel).await, usize::MAX).await.unwrap()
        };
        assert_eq!(tokio::time::timeout(Duration::from_secs(100), read).await.expect("stalled").len(), size);
    }

    #[tokio::test]
    async fn many_cancelled_calls_do_not_close_the_connection() {
        const HEADERS: u8 = 1;
        const RESET: u8 = 3;
        const SETTINGS: u8 = 4;
        const PING: u8 = 6;
        const GO_AWAY: u8 = 7;
        let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
            [&[0, 0, payload.len() as u8, kind, flags][..], &stream.to_be_bytes()[..], payload].concat()
        };
        // Raw frames in one write, so that each reset arrives before its call is accepted.
        let mut sent = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        sent.extend(frame(SETTINGS, 0, 0, &[]));
        for stream in (1..200).step_by(2) {
            // POST http://a/ with END_HEADERS, then CANCEL.
            sent.extend(frame(HEADERS, 4, stream, &[0x83, 0x86, 0x84, 0x01, 1, b'a']));
            sent.extend(frame(RESET, 0, stream, &[0, 0, 0, 8]));
        }
        sent.extend(frame(PING, 0, 0, &[0; 8]));
        let mut socket = TcpStream::connect(answering(Vec::new()).await).await.unwrap();
        socket.write_all(&sent).await.unwrap();
        loop {
            let mut head = [0; 9];
            socket.read_exact(&mut head).await.unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            socket.read_exact(&mut payload).await.unwrap();
            assert_ne!(head[3], GO_AWAY, "{}", String::from_utf8_lossy(&payload));
            if head[3..5] == [PING, 1] {
                break;
            }
        }
    }

    #[tokio::test]
    async fn a_message_beyond_the_limit_is_no_numeric_overflow() {
        // The prefix of a message of 1 GiB.
        let channel = connect(answering(vec![0, 0x40, 0, 0, 0]).await).await;
        let status = SchedulerClient::new(channel).probe(ProbeRequest::default()).await.unwrap_err();
        assert_eq!(Error::from(status).sqlstate(), "54000");
        assert_eq!(Error::from(tonic::Status::from(Error::out_of_range("256"))).sqlstate(), "22003");
    }
}
