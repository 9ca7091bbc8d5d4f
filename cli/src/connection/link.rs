//! The link to one scheduler: connecting, checking who answers, and logging in.
use std::{
    error::Error as _,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ancho_core::{
    error::{Error, ErrorKind, Result, is_not_grpc},
    identity::Secret,
    notice::Notices,
    rpc, tls,
};
use arrow_flight::{
    Empty, HandshakeRequest, flight_service_client::FlightServiceClient, sql::client::FlightSqlServiceClient,
};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, time::timeout};
use tonic::{
    Code, Request, Status,
    metadata::AsciiMetadataValue,
    transport::{Channel, Endpoint, Uri},
};

use super::{
    access::{Access, Credentials},
    notices::Noticing,
};

/// Largest message taken, which the server is told: it stays below 4 MiB unless one row is larger.
const MAX_MESSAGE: usize = 1024 * 1024 * 1024;

/// Call header that tells it.
const MESSAGE_BYTES_HEADER: &str = "x-ancho-max-message-bytes";

const AUTHORIZATION: &str = "authorization";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a scheduler may take to say what it offers, which it does without asking anybody.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A login may wait for others' password hashes, and for a Raft entry.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A scheduler that runs a statement is asked for a sign of life this often: statements may take any time, silence not.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long that sign may take.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Client = FlightSqlServiceClient<Channel>;

#[derive(Clone)]
pub(super) struct Link {
    pub(super) url: String,
    pub(super) channel: Channel,
    pub(super) client: Client,
    /// The value of the header `authorization`.
    pub(super) authorization: Option<Secret>,
    pinned: Arc<AtomicBool>,
}

impl Link {
    /// Connects to the first scheduler that answers, starting at the position `first`.
    pub(super) async fn open_any(access: &Access, first: usize) -> Result<Self> {
        let endpoints = access.urls.iter().map(|url| Ok((url, endpoint(url, access.ca.as_deref())?)));
        let mut endpoints = endpoints.collect::<Result<Vec<_>>>()?;
        let first = first.min(endpoints.len());
        endpoints.rotate_left(first);
        let mut failure: Option<Error> = None;
        for (url, endpoint) in endpoints {
            let mut error = match Self::open(url, &endpoint, &access.credentials).await {
                Ok(link) => return Ok(link),
                // The others would say the same, and count a failed login each.
                Err(error) if error.kind == ErrorKind::Unauthenticated => return Err(error),
                Err(error) => error,
            };
            if let Some(earlier) = &failure {
                error.message = format!("{}; {}", earlier.message, error.message);
            }
            failure = Some(error);
        }
        Err(failure.unwrap_or_else(|| Error::invalid("no scheduler is named")))
    }

    async fn open(url: &str, endpoint: &Endpoint, credentials: &Credentials) -> Result<Self> {
        let pinned = Arc::new(AtomicBool::new(false));
        let channel = connect(url, endpoint, Arc::clone(&pinned)).await?;
        let mut inner = FlightServiceClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE);
        // Without credentials, so that none are sent in plaintext to a port that requires TLS.
        if requires_login(url, &mut inner).await? && *credentials == Credentials::None {
            return Err(Error::unauthenticated(format!(
                "{url} requires authentication: give --user, a token or API key by --token-file or ANCHO_TOKEN, or the \
                 --data-dir of `ancho up --secure`"
            )));
        }
        let mut client = FlightSqlServiceClient::new_from_inner(inner);
        client.set_header(MESSAGE_BYTES_HEADER, MAX_MESSAGE.to_string());
        client.set_header(rpc::SESSION_HEADER, rpc::CONNECTION_SESSION);
        let mut link = Self { url: url.to_owned(), channel, client, authorization: None, pinned };
        link.log_in(credentials).await?;
        Ok(link)
    }

    /// A client like its own that adds the scheduler's notices to `notices`.
    pub(super) fn noticing(&self, notices: &Notices) -> FlightSqlServiceClient<Noticing> {
        let inner = FlightServiceClient::new(Noticing { channel: self.channel.clone(), notices: notices.clone() });
        let mut client = FlightSqlServiceClient::new_from_inner(inner.max_decoding_message_size(MAX_MESSAGE));
        client.set_header(MESSAGE_BYTES_HEADER, MAX_MESSAGE.to_string());
        client.set_header(rpc::SESSION_HEADER, rpc::CONNECTION_SESSION);
        if let Some(header) = &self.authorization {
            client.set_header(AUTHORIZATION, header.expose());
        }
        client
    }

    pub(super) async fn log_in(&mut self, credentials: &Credentials) -> Result<()> {
        let header = match credentials {
            Credentials::None => return Ok(()),
            Credentials::Fixed(header) => header.clone(),
            Credentials::Login(password) => match self.handshake(password).await {
                // A scheduler without a majority may issue no token, and still shows an admin what it knows.
                Err(error) if error.kind == ErrorKind::Unavailable => password.clone(),
                issued => issued?,
            },
        };
        self.client.set_header(AUTHORIZATION, header.expose());
        self.authorization = Some(header);
        Ok(())
    }

    /// The library's handshake loses the kind of an error.
    async fn handshake(&mut self, password: &Secret) -> Result<Secret> {
        let mut request = Request::new(futures::stream::iter([HandshakeRequest::default()]));
        let header = AsciiMetadataValue::try_from(password.expose())
            .map_err(|_| Error::invalid("the credentials cannot be sent as a header"))?;
        request.metadata_mut().insert(AUTHORIZATION, header);
        let answer = timeout(LOGIN_TIMEOUT, self.client.inner_mut().handshake(request)).await;
        let late = |_| Error::new(ErrorKind::Deadline, format!("{} does not answer the login", self.url));
        let response = answer.map_err(late)??;
        let token = response.metadata().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        token.map(Secret::new).ok_or_else(|| Error::internal(format!("{} answers the login without a token", self.url)))
    }

    /// A channel replaces a broken connection silently, and the session with it. While it is pinned, calls fail instead.
    pub(super) fn pin(&self, pinned: bool) {
        self.pinned.store(pinned, Ordering::Relaxed);
    }
}

/// Opens the channel below a connection.
///
/// # Errors
/// The URL is none, or nobody answers.
pub async fn channel(url: &str) -> Result<Channel> {
    connect(url, &endpoint(url, None)?, Arc::default()).await
}

fn endpoint(url: &str, ca: Option<&Path>) -> Result<Endpoint> {
    let endpoint = rpc::plain_endpoint(&http_form(url, ca.is_some())?)
        .map_err(|e| Error::invalid(format!("`{url}` is not an address: {e}")))?
        .connect_timeout(CONNECT_TIMEOUT)
        .max_frame_size(rpc::MAX_FRAME)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    if is_tls(endpoint.uri()) { tls::client_endpoint(endpoint, ca) } else { Ok(endpoint) }
}

fn is_tls(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

async fn connect(url: &str, endpoint: &Endpoint, pinned: Arc<AtomicBool>) -> Result<Channel> {
    let connector = tower::service_fn(move |uri: Uri| dial(uri, pinned.load(Ordering::Relaxed)));
    endpoint.connect_with_connector(connector).await.map_err(|e| match tls::explain(&e) {
        Some(cause) => Error::invalid(format!(
            "TLS with {url} fails ({cause}): --tls-ca must name the cluster's ca.crt, and the URL a host of its certificate; \
             a cluster without TLS has grpc://"
        )),
        None => Error::unavailable(format!(
            "no scheduler answers at {url} ({}): is the cluster up{}, and is this its address?",
            Error::from(e).message,
            if is_tls(endpoint.uri()) { " with TLS" } else { "" }
        )),
    })
}

async fn dial(uri: Uri, is_pinned: bool) -> io::Result<TokioIo<TcpStream>> {
    if is_pinned {
        return Err(io::Error::new(io::ErrorKind::ConnectionReset, "the connection was lost"));
    }
    tls::connect_tcp(&uri).await.map(TokioIo::new)
}

/// Also checks that somebody serves the connection: the system accepts one for a process that is stopped, too.
async fn requires_login(url: &str, client: &mut FlightServiceClient<Channel>) -> Result<bool> {
    let silent = |reason: &str| {
        Error::unavailable(format!(
            "the process at {url} accepts connections and does not answer ({reason}): is it a scheduler, and is it stopped or \
             overloaded?"
        ))
    };
    // A server of another kind shows itself with the first message, not with the start of its answer.
    let first = async { client.list_actions(Empty {}).await?.into_inner().message().await };
    match timeout(ANSWER_TIMEOUT, first).await {
        Ok(Ok(_)) => Ok(false),
        Ok(Err(status)) if is_no_flight(&status) => Err(Error::invalid(format!(
            "{url} is not a scheduler's Flight SQL address: another service listens on this port. Use the `grpc://` address that \
             `ancho up` prints, or the scheduler's `--flight-port` (50051 unless told otherwise)"
        ))),
        // Without a source it is the server's own answer, such as that of a port that requires TLS.
        Ok(Err(status)) if status.code() == Code::Unavailable && status.source().is_none() => {
            Err(Error::unavailable(format!("{url} refuses the connection: {}", status.message())))
        }
        Ok(Err(status)) => match Error::from(status) {
            error if error.kind == ErrorKind::Unavailable => Err(silent(&error.message)),
            // Any answer is one, also that of a server that offers no such list.
            error => Ok(error.kind == ErrorKind::Unauthenticated),
        },
        Err(_) => Err(silent(&format!("nothing in {} s", ANSWER_TIMEOUT.as_secs()))),
    }
}

/// Whether an answer comes from something else than Flight: from a server that speaks HTTP only, or one of other gRPC services, which
/// gives no reason. A Flight server without the list of actions gives one.
fn is_no_flight(status: &Status) -> bool {
    (status.code() == Code::Unimplemented && status.message().is_empty()) || is_not_grpc(status)
}

/// Whoever names a CA expects TLS, and never gets plaintext.
fn http_form(url: &str, has_ca: bool) -> Result<String> {
    if url.contains('@') {
        return Err(Error::invalid("the URL cannot hold a user or password: give --user"));
    }
    let (scheme, address) = url.split_once("://").unwrap_or((if has_ca { "grpc+tls" } else { "grpc" }, url));
    match scheme {
        "grpc" | "grpc+tcp" | "http" if has_ca => Err(Error::invalid(format!(
            "{url} is not encrypted, but --tls-ca or ANCHO_TLS_CA names a CA: write grpc+tls://{address}"
        ))),
        "grpc" | "grpc+tcp" | "http" if !address.is_empty() => Ok(format!("http://{address}")),
        "grpc+tls" | "https" if !address.is_empty() => Ok(format!("https://{address}")),
        _ => Err(Error::invalid(format!(
            "`{url}` is not the address of a scheduler: write grpc://host:port or grpc+tls://host:port"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_or_refused() {
        for url in ["grpc://h:1", "grpc+tcp://h:1", "http://h:1", "h:1"] {
            assert_eq!(http_form(url, false).expect(url), "http://h:1");
        }
        for (url, has_ca) in [("grpc+tls://h:1", false), ("https://h:1", true), ("h:1", true)] {
            assert_eq!(http_form(url, has_ca).expect(url), "https://h:1");
        }
        for (url, has_ca) in [("ftp://h:1", false), ("", false), ("grpc://h:1", true), ("grpc://a:hunter2@h:1", false)]
        {
            let error = http_form(url, has_ca).expect_err(url);
            assert!(error.kind == ErrorKind::Invalid && !format!("{error:?}").contains("hunter2"), "{error}");
        }
    }
}
