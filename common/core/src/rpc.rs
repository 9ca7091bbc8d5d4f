//! Builds every gRPC endpoint and server, so that transport settings are made in one place.
use std::time::Duration;

use tonic::transport::{Endpoint, Server};

use crate::error::{Error, Result};

/// Longest time to wait for a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A silent peer is asked for a sign of life this often; servers and clients alike.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long that sign may take.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Error texts travel in trailers.
pub const MAX_HEADER_LIST: u32 = 256 * 1024;

/// Flow-control windows: shuffles between two processes must not wait for acknowledgements.
pub const STREAM_WINDOW: u32 = 4 * 1024 * 1024;

/// The same for all streams of a connection together.
pub const CONNECTION_WINDOW: u32 = 32 * 1024 * 1024;

/// Largest frame to be sent here: a batch of rows is not to be cut into the 16 KiB pieces of the default.
pub const MAX_FRAME: u32 = 256 * 1024;

/// An endpoint with Ancho's time limits.
///
/// # Errors
/// The address is not a URL.
pub fn endpoint(url: &str) -> Result<Endpoint> {
    let endpoint = plain_endpoint(url)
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
        .http2_max_header_list_size(MAX_HEADER_LIST))
}

/// An endpoint with nothing set, for a caller with settings of its own.
///
/// # Errors
/// The address is not a URL.
pub fn plain_endpoint(url: &str) -> Result<Endpoint, tonic::transport::Error> {
    Endpoint::from_shared(url.to_owned())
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
}

/// A server with nothing set, for a caller with settings of its own.
#[must_use]
pub fn plain_server() -> Server {
    Server::builder()
}
