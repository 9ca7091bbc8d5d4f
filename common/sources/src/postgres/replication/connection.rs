//! A connection in replication mode, which `tokio-postgres` does not offer.
use std::{io, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::postgres::{ConnectOptions, SslMode},
    tls::server_end_point,
};
use bytes::{Buf, BytesMut};
use postgres_protocol::{
    authentication::{
        md5_hash,
        sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256},
    },
    message::frontend,
};
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

use super::{
    position::History,
    wire::{Lsn, Reader, malformed},
};
use crate::postgres::{
    connection::{no_reply, tls_config},
    error::of_sqlstate,
    types::OUTPUT_SETTINGS,
};

/// The largest message, and so the largest change of one row.
pub(super) const MAX_MESSAGE_BYTES: usize = 256 << 20;
/// The tag of a frame that has only the start of a larger `CopyData` message.
pub(super) const OVERSIZED: u8 = 0;
const HEAD_BYTES: usize = 64;
const READ_BYTES: usize = 128 << 10;
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Creating a slot waits for open transactions, each for at most the `lock_timeout` below.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

const SETTINGS: [(&str, &str); 6] = [
    ("replication", "database"),
    ("client_encoding", "UTF8"),
    // While it decodes a large transaction of other tables, the server answers only after half of this time.
    ("wal_sender_timeout", "60s"),
    ("lock_timeout", "60s"),
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];

trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// A message from the server.
pub(super) struct Frame {
    pub tag: u8,
    pub body: BytesMut,
}

/// An `ErrorResponse`.
#[derive(Debug, Default)]
pub(super) struct ServerError {
    pub sqlstate: String,
    message: String,
}

impl ServerError {
    pub(super) fn parse(body: &[u8]) -> Result<Self> {
        let (mut reader, mut error) = (Reader(body), Self::default());
        loop {
            match reader.u8()? {
                0 => return Ok(error),
                b'C' => error.sqlstate = reader.string()?,
                b'M' => error.message = reader.string()?,
                _ => drop(reader.string()?),
            }
        }
    }
}

impl From<ServerError> for Error {
    fn from(reported: ServerError) -> Self {
        let error = of_sqlstate(&reported.sqlstate, &reported.message);
        let (kind, advice) = match reported.sqlstate.as_str() {
            "42501" => (error.kind, "the user needs the REPLICATION attribute: ALTER ROLE … REPLICATION"),
            "53400" => {
                (ErrorKind::Exhausted, "following a database needs a slot: raise `max_replication_slots` or drop one")
            }
            "55P03" => (error.kind, "a new replication slot waits for all open write transactions to end"),
            "58P01" => (ErrorKind::Corrupt, "the server has removed the log that the replication slot needs"),
            _ => return error,
        };
        Self::new(kind, format!("{}; {advice}", error.message))
    }
}

pub(super) struct ReplicationConnection {
    socket: Box<dyn Socket>,
    input: BytesMut,
    /// What is left of a message that is too large.
    skipping: usize,
}

impl ReplicationConnection {
    /// Connects and authenticates.
    pub(super) async fn open(options: &ConnectOptions) -> Result<Self> {
        let opening = Box::pin(async {
            let (socket, end_point) = open_socket(options).await?;
            let mut connection = Self { socket, input: BytesMut::new(), skipping: 0 };
            connection.log_in(options, end_point).await?;
            Ok::<_, Error>(connection)
        });
        let limit = options.connect_timeout;
        let opened = timeout(limit, opening).await.unwrap_or_else(|_| Err(no_reply(limit)));
        opened.map_err(|error| error.context(&format!("connect to {}:{} for replication", options.host, options.port)))
    }

    pub(super) async fn identify_system(&mut self) -> Result<History> {
        let row = self.command("IDENTIFY_SYSTEM").await?;
        let system = row.first().and_then(|text| text.parse::<u64>().ok());
        let timeline = row.get(1).and_then(|text| text.parse::<u32>().ok());
        let (system, timeline) = system.zip(timeline).ok_or_else(|| malformed("no system identifier"))?;
        Ok(History { system, timeline, forks: Vec::new() })
    }

    /// The earlier timelines of one, and where it leaves each.
    pub(super) async fn forks(&mut self, timeline: u32) -> Result<Vec<(u32, Lsn)>> {
        let row = self.command(&format!("TIMELINE_HISTORY {timeline}")).await?;
        let fork = |line: &str| -> Option<(u32, Lsn)> {
            let mut fields = line.split_whitespace();
            Some((fields.next()?.parse().ok()?, Lsn::parse(fields.next()?)?))
        };
        Ok(row.get(1).map(|file| file.lines().filter_map(fork).collect()).unwrap_or_default())
    }

    /// Runs a replication command until it has ended or streams. Returns its row, with NULL as an empty text.
    pub(super) async fn command(&mut self, command: &str) -> Result<Vec<String>> {
        self.send(|out| frontend::query(command, out)).await?;
        timeout(COMMAND_TIMEOUT, self.until_ready()).await.map_err(|_| no_reply(COMMAND_TIMEOUT))?
    }

    pub(super) async fn send_copy_data(&mut self, body: &[u8]) -> Result<()> {
        self.send(|out| frontend::CopyData::new(body).map(|data| data.write(out))).await
    }

    /// The next message, if all of it has been read.
    pub(super) fn buffered(&mut self) -> Result<Option<Frame>> {
        let skipped = self.skipping.min(self.input.len());
        self.input.advance(skipped);
        self.skipping -= skipped;
        let Some(&[tag, a, b, c, d]) = self.input.first_chunk::<5>() else { return Ok(None) };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        match length {
            0..4 => return Err(malformed("a message is too short")),
            4..=MAX_MESSAGE_BYTES => {}
            _ if tag != b'd' => return Err(malformed("a message is too long")),
            _ => {
                let Some(head) = self.input.get(5..HEAD_BYTES) else { return Ok(None) };
                self.skipping = length + 1;
                return Ok(Some(Frame { tag: OVERSIZED, body: BytesMut::from(head) }));
            }
        }
        if self.input.len() <= length {
            self.input.reserve(length + 1 - self.input.len());
            return Ok(None);
        }
        let mut body = self.input.split_to(length + 1);
        body.advance(5);
        if length > 8 * READ_BYTES {
            // The buffer would keep the size of its largest message.
            self.input = BytesMut::from(&self.input[..]);
        }
        Ok(Some(Frame { tag, body }))
    }

    /// Reads more bytes. Dropping the future loses nothing.
    pub(super) async fn fill(&mut self) -> Result<()> {
        if self.input.capacity() == self.input.len() {
            self.input.reserve(READ_BYTES);
        }
        match self.socket.read_buf(&mut self.input).await.map_err(of_io)? {
            0 => Err(Error::unavailable("PostgreSQL closed the replication connection")),
            _ => Ok(()),
        }
    }

    async fn receive(&mut self) -> Result<Frame> {
        loop {
            match self.buffered()? {
                Some(Frame { tag: b'E', body }) => return Err(ServerError::parse(&body)?.into()),
                Some(Frame { tag: b'N', .. }) => {}
                Some(frame) => return Ok(frame),
                None => self.fill().await?,
            }
        }
    }

    async fn send(&mut self, encode: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> Result<()> {
        let mut message = BytesMut::new();
        encode(&mut message).map_err(of_io)?;
        self.write(&message).await
    }

    async fn write(&mut self, message: &[u8]) -> Result<()> {
        let writing = async {
            self.socket.write_all(message).await?;
            self.socket.flush().await
        };
        timeout(WRITE_TIMEOUT, writing).await.map_err(|_| no_reply(WRITE_TIMEOUT))?.map_err(of_io)
    }

    async fn until_ready(&mut self) -> Result<Vec<String>> {
        let mut row = Vec::new();
        loop {
            let frame = self.receive().await?;
            match frame.tag {
                b'Z' | b'W' => return Ok(row),
                b'D' => row = data_row(&frame.body)?,
                _ => {}
            }
        }
    }

    async fn log_in(&mut self, options: &ConnectOptions, end_point: Option<Vec<u8>>) -> Result<()> {
        let mut parameters = vec![
            ("user", options.user.as_str()),
            ("database", options.database.as_str()),
            ("application_name", options.application_name.as_str()),
        ];
        // The server applies them first, so the settings below prevail.
        parameters.extend(options.server_options.as_deref().map(|text| ("options", text)));
        parameters.extend(SETTINGS);
        parameters.extend(OUTPUT_SETTINGS);
        let mut startup = BytesMut::new();
        frontend::startup_message(parameters, &mut startup).map_err(of_io)?;
        self.write(&startup).await?;

        let (method, data) = self.authentication_request().await?;
        let can_bind = method == 10 && data.split(|byte| *byte == 0).any(|name| name == SCRAM_SHA_256_PLUS.as_bytes());
        let end_point = end_point.filter(|_| options.requires_channel_binding && can_bind);
        if options.requires_channel_binding && end_point.is_none() {
            return Err(Error::invalid("the server did not use channel binding, which needs TLS and a SCRAM password"));
        }
        let password = options.password.as_deref().map(str::as_bytes);
        match (method, password) {
            (0, _) => {}
            (3, Some(password)) => self.send(|out| frontend::password_message(password, out)).await?,
            (5, Some(password)) => {
                let hash = md5_hash(options.user.as_bytes(), password, Reader(&data).array()?);
                self.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
            }
            (10, Some(password)) => self.scram(password, end_point).await?,
            (3 | 5 | 10, None) => return Err(Error::invalid("PostgreSQL asks for a password; set `pg_pass`")),
            _ => return Err(Error::unsupported("only the authentication methods of passwords are supported")),
        }
        if method != 0 {
            self.expect_authentication(0).await?;
        }
        self.until_ready().await.map(drop)
    }

    async fn scram(&mut self, password: &[u8], end_point: Option<Vec<u8>>) -> Result<()> {
        let failed = |error: io::Error| Error::invalid(format!("SCRAM authentication failed: {error}"));
        let (mechanism, binding) = match end_point {
            Some(hash) => (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash)),
            None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        let mut scram = ScramSha256::new(password, binding);
        self.send(|out| frontend::sasl_initial_response(mechanism, scram.message(), out)).await?;
        let challenge = self.expect_authentication(11).await?;
        scram.update(&challenge).map_err(failed)?;
        self.send(|out| frontend::sasl_response(scram.message(), out)).await?;
        let proof = self.expect_authentication(12).await?;
        scram.finish(&proof).map_err(failed)
    }

    async fn authentication_request(&mut self) -> Result<(u32, Vec<u8>)> {
        let frame = self.receive().await?;
        if frame.tag != b'R' {
            return Err(malformed("no authentication request"));
        }
        let mut reader = Reader(&frame.body);
        Ok((reader.u32()?, reader.0.to_vec()))
    }

    async fn expect_authentication(&mut self, step: u32) -> Result<Vec<u8>> {
        let (found, data) = self.authentication_request().await?;
        if found == step { Ok(data) } else { Err(malformed("a step of the authentication is missing")) }
    }
}

/// The socket, and the hash of the server's certificate.
async fn open_socket(options: &ConnectOptions) -> Result<(Box<dyn Socket>, Option<Vec<u8>>)> {
    let mut socket = TcpStream::connect((options.host.as_str(), options.port)).await.map_err(of_io)?;
    socket.set_nodelay(true).map_err(of_io)?;
    if options.ssl_mode == SslMode::Disable {
        return Ok((Box::new(socket), None));
    }
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await.map_err(of_io)?;
    // Exactly one byte: whatever follows it is not authenticated.
    match socket.read_u8().await.map_err(of_io)? {
        b'S' => {}
        b'N' if options.ssl_mode == SslMode::Prefer => return Ok((Box::new(socket), None)),
        _ => return Err(Error::invalid("the server does not offer TLS; check `pg_sslmode`")),
    }
    let name = ServerName::try_from(options.host.clone())
        .map_err(|_| Error::invalid("`pg_host` is not a name that a certificate can have"))?;
    let connector = TlsConnector::from(Arc::new(tls_config(options)?));
    let socket = connector.connect(name, socket).await.map_err(of_io)?;
    let hash = socket.get_ref().1.peer_certificates().and_then(|chain| server_end_point(chain.first()?));
    Ok((Box::new(socket), hash))
}

fn data_row(body: &[u8]) -> Result<Vec<String>> {
    let mut reader = Reader(body);
    let mut row = Vec::new();
    for _ in 0..reader.u16()? {
        let length = usize::try_from(reader.i32()?).unwrap_or(0);
        row.push(String::from_utf8_lossy(reader.bytes(length)?).into_owned());
    }
    Ok(row)
}

fn of_io(error: io::Error) -> Error {
    // A rejected certificate is `InvalidData`.
    let permanent = matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput);
    Error::new(if permanent { ErrorKind::Invalid } else { ErrorKind::Unavailable }, format!("PostgreSQL: {error}"))
}
