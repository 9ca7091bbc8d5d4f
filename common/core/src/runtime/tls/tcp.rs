//! The TCP settings of connections, with or without TLS.
use std::{io, net::SocketAddr, os::fd::AsFd};

use http::Uri;
use tokio::net::{TcpSocket, TcpStream, lookup_host};

/// Connects to the first address of the URI's host that accepts.
pub async fn connect_tcp(uri: &Uri) -> io::Result<TcpStream> {
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in lookup_host((host(uri), port)).await? {
        match connect_to(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn connect_to(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_nodelay(true)?;
    avoid_pacing(&socket, address);
    socket.connect(address).await
}

pub(super) fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Loopback has no congestion, and BBR's pacing costs a timer for each segment. Any user may choose Reno. An established
/// connection would keep the pacing.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(super) fn avoid_pacing(socket: impl AsFd, address: SocketAddr) {
    #[cfg(target_os = "linux")]
    if address.ip().is_loopback() {
        let _ = rustix::net::sockopt::set_tcp_congestion(socket, "reno");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn loopback_connections_are_neither_paced_nor_delayed() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let stream = connect_tcp(&url.parse().unwrap()).await.unwrap();
        assert_eq!(rustix::net::sockopt::tcp_congestion(&stream).unwrap(), "reno");
        assert!(stream.nodelay().unwrap());
    }
}
