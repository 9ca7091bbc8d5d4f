//! TLS that checks a broker's authority and not its host name, which Kafka's client cannot do. The client connects
//! through this SOCKS5 proxy (RFC 1928, 1929) on the loopback address, with a password that only it knows.
use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use ancho_core::error::{Error, Result};
use krafka::ProxyConfig;
use parking_lot::Mutex;
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::task::AbortOnDropHandle;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const USE_PASSWORD: [u8; 2] = [5, 2];
const PASSWORD_ACCEPTED: [u8; 2] = [1, 0];
const CONNECTED: [u8; 10] = [5, 0, 0, 1, 0, 0, 0, 0, 0, 0];

/// Dropping it closes its connections.
pub(super) struct Relay {
    pub(super) proxy: ProxyConfig,
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    tls: TlsConnector,
    password: String,
    failure: Mutex<Option<Error>>,
}

impl Relay {
    pub(super) async fn start(tls: ClientConfig) -> Result<Self> {
        let failed = |error: io::Error| Error::unavailable(format!("cannot listen on the loopback address: {error}"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(failed)?;
        let password = hex::encode(rand::random::<[u8; 16]>());
        let proxy =
            ProxyConfig::with_credentials(listener.local_addr().map_err(failed)?.to_string(), "ancho", &password);
        let shared = Arc::new(Shared { tls: Arc::new(tls).into(), password, failure: Mutex::default() });
        let own = Arc::clone(&shared);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(Arc::clone(&own).serve(client));
            }
        });
        Ok(Self { proxy, shared, _task: AbortOnDropHandle::new(task) })
    }

    /// Why a broker was last not reached. The client sees only a closed connection.
    pub(super) fn take_failure(&self) -> Option<Error> {
        self.shared.failure.lock().take()
    }
}

impl Shared {
    async fn serve(self: Arc<Self>, mut client: TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let (host, port) = timeout(HANDSHAKE_TIMEOUT, self.destination(&mut client)).await??;
        let mut broker = timeout(HANDSHAKE_TIMEOUT, self.connect(&host, port)).await?.inspect_err(|error| {
            let text = format!("{host}:{port}: {error}");
            let is_refusal = error.get_ref().is_some_and(|cause| cause.is::<rustls::Error>());
            *self.failure.lock() = Some(if is_refusal { Error::invalid(text) } else { Error::unavailable(text) });
        })?;
        client.write_all(&CONNECTED).await?;
        copy_bidirectional(&mut client, &mut broker).await.map(drop)
    }

    async fn destination(&self, client: &mut TcpStream) -> io::Result<(String, u16)> {
        let (_version, _methods) = (client.read_u8().await?, counted(client).await?);
        client.write_all(&USE_PASSWORD).await?;
        let (_version, _user) = (client.read_u8().await?, counted(client).await?);
        if counted(client).await? != self.password.as_bytes() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        client.write_all(&PASSWORD_ACCEPTED).await?;
        let [.., address_type] = client.read_u32().await?.to_be_bytes();
        let host = match address_type {
            1 => Ipv4Addr::from(client.read_u32().await?).to_string(),
            4 => Ipv6Addr::from(client.read_u128().await?).to_string(),
            _ => String::from_utf8(counted(client).await?).map_err(io::Error::other)?,
        };
        Ok((host, client.read_u16().await?))
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let socket = TcpStream::connect((host, port)).await?;
        socket.set_nodelay(true)?;
        self.tls.connect(name, socket).await
    }
}

/// Bytes that follow their count.
async fn counted(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::from(client.read_u8().await?)];
    client.read_exact(&mut bytes).await?;
    Ok(bytes)
}
