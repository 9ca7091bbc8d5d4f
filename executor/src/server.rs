//! The one gRPC server of an executor.
use std::net::SocketAddr;

use ancho_core::{
    rpc,
    tls::{Listener, Port},
};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::error::{Error, Result};

/// Many tasks of many queries share a connection.
const MAX_STREAMS: u32 = 16 << 10;

/// Listens now, so that the address is known before anything else starts.
pub(crate) async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr)> {
    let bind = |source| Error::Bind { address, source };
    let listener = TcpListener::bind(address).await.map_err(bind)?;
    let bound = listener.local_addr().map_err(bind)?;
    Ok((listener, bound))
}

/// Serves until `stop`, then lets running requests end.
pub(crate) async fn serve(
    listener: TcpListener,
    routes: Routes,
    stop: CancellationToken,
) -> Result<(), tonic::transport::Error> {
    let incoming = Listener::new(listener, Port::Internal).incoming();
    rpc::server()
        .max_concurrent_streams(MAX_STREAMS)
        .add_routes(routes)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await
}
