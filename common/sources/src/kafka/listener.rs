//! Finds out which security protocol the brokers' ports have, to explain a failed connection. It sends no credentials.
use std::{io, sync::Arc, time::Duration};

use ancho_core::{error::Error, source::remote::debezium::KafkaOptions};
use futures::future::join_all;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

use crate::tls::{Verify, client_config};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Its length; `SaslHandshake`, version 1; the correlation ID 7; the client; a mechanism.
const HANDSHAKE: &[u8] = b"\x00\x00\x00\x16\x00\x11\x00\x01\x00\x00\x00\x07\x00\x05ancho\x00\x05PLAIN";
const CORRELATION_ID: i32 = 7;
const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
const ILLEGAL_SASL_STATE: i16 = 34;

#[derive(Debug, Clone, Copy)]
struct Protocol {
    tls: bool,
    /// A listener that requires a client certificate does not tell.
    sasl: Option<bool>,
}

impl Protocol {
    fn name(self) -> &'static str {
        match (self.tls, self.sasl) {
            (false, Some(false)) => "PLAINTEXT",
            (false, Some(true)) => "SASL_PLAINTEXT",
            (false, None) => "PLAINTEXT or SASL_PLAINTEXT",
            (true, Some(false)) => "SSL",
            (true, Some(true)) => "SASL_SSL",
            (true, None) => "SSL or SASL_SSL",
        }
    }
}

/// The error to report if brokers answer, and none of them has the configured protocol.
pub(super) async fn mismatch(options: &KafkaOptions) -> Option<Error> {
    let configured = Protocol { tls: options.tls, sasl: Some(options.sasl) };
    let mut probes = Vec::new();
    for server in &options.servers {
        probes.push(timeout(TIMEOUT, probe(server)));
    }
    let answers = join_all(probes).await;
    let mut other = None;
    for (server, answer) in options.servers.iter().zip(answers) {
        let Ok(Some(found)) = answer else { continue };
        if found.tls == options.tls && found.sasl.is_none_or(|sasl| sasl == options.sasl) {
            return None;
        }
        other = other.or(Some((server, found)));
    }
    let (server, found) = other?;
    Some(Error::invalid(format!(
        "`kafka_security_protocol` is {}, but {server} listens with {}; set that, or use another port",
        configured.name(),
        found.name()
    )))
}

/// Plain text goes first, since a broker without TLS takes its greeting for the length of a huge request.
async fn probe(server: &str) -> Option<Protocol> {
    let socket = TcpStream::connect(server).await.ok()?;
    if let Ok(sasl) = has_sasl(socket).await {
        return Some(Protocol { tls: false, sasl });
    }
    let host = server.rsplit_once(':')?.0.trim_start_matches('[').trim_end_matches(']');
    let name = ServerName::try_from(host.to_owned()).ok()?;
    let tls = TlsConnector::from(Arc::new(client_config(Verify::None, None).ok()?));
    let socket = TcpStream::connect(server).await.ok()?;
    let stream = tls.connect(name, socket).await.ok()?;
    Some(Protocol { tls: true, sasl: has_sasl(stream).await.ok().flatten() })
}

/// It fails unless a broker answers.
async fn has_sasl(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<Option<bool>> {
    stream.write_all(HANDSHAKE).await?;
    stream.flush().await?;
    let (_length, correlation_id) = (stream.read_i32().await?, stream.read_i32().await?);
    if correlation_id != CORRELATION_ID {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let (code, mechanisms) = (stream.read_i16().await?, stream.read_i32().await?);
    Ok(match code {
        ILLEGAL_SASL_STATE => Some(false),
        0 | UNSUPPORTED_SASL_MECHANISM if mechanisms > 0 => Some(true),
        _ => None,
    })
}
