//! Accepts the connections of every port. Handshakes run side by side, so a silent peer delays nobody.
use std::{collections::VecDeque, io, net::SocketAddr, sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{ConnectInfo, Request, connect_info::Connected},
    middleware::map_request,
    serve::IncomingStream,
};
use futures::{
    StreamExt,
    stream::{BoxStream, unfold},
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::TcpIncoming;

use super::{
    connection::Connection,
    failure::{Throttle, of_handshake},
    plaintext,
    setup::{Port, Tls, installed},
    socket::{Socket, buffered},
    tcp::avoid_pacing,
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Handshakes at a time on one port. One more displaces the oldest.
const MAX_HANDSHAKES: usize = 1024;
/// No younger handshake is displaced, so that a burst of clients waits instead of failing.
const HANDSHAKE_GRACE: Duration = Duration::from_secs(1);
/// Pause after the system failed to accept, as when it is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
/// The first byte of a TLS handshake. No HTTP request starts with it.
const HANDSHAKE_RECORD: u8 = 22;

/// The name of the PostgreSQL port, which has the TLS settings of Flight SQL.
const POSTGRES: &str = "postgres";

static WARNINGS: Throttle = Throttle::new(Duration::from_secs(1));

/// A port with the TLS settings of the process. Each request that arrives has a [`Connection`] as an extension.
pub struct Listener {
    tcp: TcpIncoming,
    port: Port,
    tls: Option<Arc<Tls>>,
    handshakes: JoinSet<Option<Socket>>,
    /// The running handshakes, oldest first.
    pending: VecDeque<(Instant, AbortHandle)>,
    pub(super) max_handshakes: usize,
}

impl Listener {
    /// Takes over a bound socket.
    #[must_use]
    pub fn new(tcp: TcpListener, port: Port) -> Self {
        Self::with_tls(tcp, port, installed())
    }

    /// For the PostgreSQL port, whose clients ask for TLS in plaintext: see [`Socket::start_postgres_tls`].
    #[must_use]
    pub fn before_tls(tcp: TcpListener) -> Self {
        Self::with_tls(tcp, Port::Flight, None)
    }

    pub(super) fn with_tls(tcp: TcpListener, port: Port, tls: Option<Arc<Tls>>) -> Self {
        if let Ok(address) = tcp.local_addr() {
            avoid_pacing(&tcp, address);
        }
        Self {
            tcp: TcpIncoming::from(tcp).with_nodelay(Some(true)).with_keepalive(Some(TCP_KEEPALIVE)),
            port,
            tls: tls.filter(|tls| tls.server(port).is_some()),
            handshakes: JoinSet::new(),
            pending: VecDeque::new(),
            max_handshakes: MAX_HANDSHAKES,
        }
    }

    /// The connections, for a gRPC server.
    pub fn incoming(self) -> BoxStream<'static, io::Result<Socket>> {
        unfold(self, |mut listener| async move { Some((Ok(listener.next_socket().await), listener)) }).boxed()
    }

    /// Serves HTTP until `stop`, then lets running requests end.
    ///
    /// # Errors
    /// The server fails.
    pub async fn serve_http(self, router: Router, stop: CancellationToken) -> io::Result<()> {
        let service = router.layer(map_request(add_connection)).into_make_service_with_connect_info::<Connection>();
        axum::serve(self, service).with_graceful_shutdown(stop.cancelled_owned()).await
    }

    async fn next_socket(&mut self) -> Socket {
        loop {
            self.pending.retain(|(_, handshake)| !handshake.is_finished());
            let is_full = self.pending.len() >= self.max_handshakes;
            let room_at = self.pending.front().filter(|_| is_full).map(|(start, _)| *start + HANDSHAKE_GRACE);
            let accepted = tokio::select! {
                biased;
                Some(done) = self.handshakes.join_next() => match done {
                    Ok(Some(socket)) => return socket,
                    _ => continue,
                },
                accepted = accept(&mut self.tcp, room_at) => accepted,
            };
            let Some((stream, peer)) = accepted else { continue };
            let Some(tls) = self.tls.clone() else { return Socket::new(stream, Connection::new(peer, false)) };
            if is_full && let Some((_, oldest)) = self.pending.pop_front() {
                oldest.abort();
                count_failure(self.port.name());
            }
            let handshake = self.handshakes.spawn(establish(stream, peer, self.port, tls));
            self.pending.push_back((Instant::now(), handshake));
        }
    }
}

async fn accept(tcp: &mut TcpIncoming, not_before: Option<Instant>) -> Option<(TcpStream, SocketAddr)> {
    if let Some(time) = not_before {
        sleep_until(time).await;
    }
    match tcp.next().await? {
        Ok(stream) => stream.peer_addr().ok().map(|peer| (stream, peer)),
        Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => None,
        Err(error) => {
            if WARNINGS.allows() {
                tracing::warn!(%error, "cannot accept a connection");
            }
            sleep(ACCEPT_PAUSE).await;
            None
        }
    }
}

async fn establish(stream: TcpStream, peer: SocketAddr, port: Port, tls: Arc<Tls>) -> Option<Socket> {
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let mut first = [0];
    // A peer that sends nothing only checked that the port is open.
    timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await.ok()?.ok().filter(|read| *read > 0)?;
    let left = deadline.saturating_duration_since(Instant::now());
    if first[0] != HANDSHAKE_RECORD {
        if admit_plaintext(tls.accepts_plaintext(port), peer, port.name()) {
            return Some(Socket::new(stream, Connection::new(peer, false)));
        }
        let _ = timeout(left, plaintext::refuse(stream, port)).await;
        return None;
    }
    let acceptor = TlsAcceptor::from(tls.server(port)?);
    match timeout(left, acceptor.accept(buffered(stream))).await {
        Ok(Ok(stream)) => return Some(Socket::new(stream, Connection::new(peer, true))),
        Ok(Err(error)) => report(peer, port.name(), &of_handshake(&error)),
        Err(_) => report(peer, port.name(), "the handshake timed out"),
    }
    None
}

impl Socket {
    /// Runs the handshake that a PostgreSQL client has asked for. The caller limits the time.
    pub async fn start_postgres_tls(self) -> Option<Self> {
        let (peer, acceptor) = (self.connection.peer(), TlsAcceptor::from(installed()?.postgres_server()?));
        let stream = acceptor.accept(buffered(self)).await;
        let stream = stream.inspect_err(|error| report(peer, POSTGRES, &of_handshake(error))).ok()?;
        Some(Self::new(stream, Connection::new(peer, true)))
    }
}

/// Whether a PostgreSQL client may log in without TLS.
pub fn admit_postgres_plaintext(peer: SocketAddr) -> bool {
    let tls = installed().filter(|tls| tls.postgres_server().is_some());
    tls.is_none_or(|tls| admit_plaintext(tls.accepts_plaintext(Port::Flight), peer, POSTGRES))
}

fn admit_plaintext(is_accepted: bool, peer: SocketAddr, port: &'static str) -> bool {
    if is_accepted {
        metrics::counter!("ancho_tls_plaintext_connections_total", "port" => port).increment(1);
    } else {
        report(peer, port, "the peer sent plaintext, and this port requires TLS");
    }
    is_accepted
}

fn report(peer: SocketAddr, port: &'static str, cause: &str) {
    count_failure(port);
    if WARNINGS.allows() {
        tracing::warn!(%peer, port, "refused a connection: {cause}");
    }
}

fn count_failure(port: &'static str) {
    metrics::counter!("ancho_tls_handshake_failures_total", "port" => port).increment(1);
}

/// Gives the extension the type that it has on gRPC requests.
async fn add_connection(mut request: Request) -> Request {
    if let Some(ConnectInfo(connection)) = request.extensions_mut().remove::<ConnectInfo<Connection>>() {
        request.extensions_mut().insert(connection);
    }
    request
}

impl axum::serve::Listener for Listener {
    type Io = Socket;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Socket, SocketAddr) {
        let socket = self.next_socket().await;
        let peer = socket.connection.peer();
        (socket, peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }
}

impl Connected<IncomingStream<'_, Listener>> for Connection {
    fn connect_info(stream: IncomingStream<'_, Listener>) -> Self {
        stream.io().connection.clone()
    }
}
