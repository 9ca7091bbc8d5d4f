//! An authenticated connection to a Flight SQL server.
use std::{error::Error as StdError, io, iter::successors, net::SocketAddr, path::Path, time::Duration};

use ancho_core::{
    compute::on_network,
    error::{Error, ErrorKind, Result},
    rpc::{connect_external, connect_external_at, plain_endpoint},
    source::remote::{Remote, flight_sql::Server},
    tls::client_endpoint,
};
use arrow::datatypes::SchemaRef;
use arrow_flight::{
    FlightDescriptor, FlightEndpoint, FlightInfo, HandshakeRequest, Ticket,
    decode::FlightRecordBatchStream,
    error::FlightError,
    flight_service_client::FlightServiceClient,
    sql::{Any, CommandStatementQuery, ProstMessageExt},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tonic::{
    Extensions, Request, Status,
    metadata::{AsciiMetadataValue, MetadataMap},
    transport::Channel,
};
use url::Url;

use super::location::{Policy, Target};
use crate::Batches;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_MESSAGE_BYTES: usize = 256 << 20;
const AUTHORIZATION: &str = "authorization";

#[derive(Clone)]
pub(super) struct Connection {
    client: FlightServiceClient<Channel>,
    headers: MetadataMap,
    locations: Policy,
    root_certificate: Option<String>,
    /// `host:port`
    address: String,
    timeout: Duration,
}

impl Connection {
    pub(super) async fn open(remote: &Remote) -> Result<Self> {
        let server = Server::resolve(remote)?;
        let locations = Policy { needs_tls: server.endpoint.scheme() == "https", allows_local: server.is_loopback() };
        let Server { endpoint, root_certificate, login, token, headers, timeout } = server;
        let mut connection = Self::anonymous(&endpoint, None, locations, root_certificate, timeout).await?;
        for (name, value) in headers.into_iter().chain(token.map(|token| (AUTHORIZATION, format!("Bearer {token}")))) {
            connection.set(name, &value)?;
        }
        if let Some((user, password)) = login {
            connection
                .set(AUTHORIZATION, &format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))?;
            connection.handshake().await?;
        }
        Ok(connection)
    }

    /// Without `addresses`, the URL's host is looked up.
    async fn anonymous(
        url: &Url,
        addresses: Option<Vec<SocketAddr>>,
        locations: Policy,
        root_certificate: Option<String>,
        timeout: Duration,
    ) -> Result<Self> {
        let address = format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(0));
        let mut endpoint = plain_endpoint(&url.origin().ascii_serialization())?.connect_timeout(CONNECT_TIMEOUT);
        if url.scheme() == "https" || root_certificate.is_some() {
            endpoint = client_endpoint(endpoint, root_certificate.as_deref().map(Path::new))?;
        }
        let channel = on_network(async move {
            match addresses {
                Some(addresses) => connect_external_at(endpoint, addresses),
                None => connect_external(endpoint),
            }
        })
        .await;
        let client = FlightServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        Ok(Self { client, headers: MetadataMap::new(), locations, root_certificate, address, timeout })
    }

    pub(super) async fn query(&self, sql: String) -> Result<FlightInfo> {
        self.info(CommandStatementQuery { query: sql, transaction_id: None }.as_any()).await
    }

    pub(super) async fn info(&self, command: Any) -> Result<FlightInfo> {
        let request = self.request(FlightDescriptor::new_cmd(command.encode_to_vec()));
        let info = self.wait(self.client.clone().get_flight_info(request)).await?.into_inner();
        // Equal tickets may stand for different rows on each server, so they cannot be tried here first.
        if info.endpoint.len() > 1 && !info.endpoint.iter().all(|endpoint| self.serves(endpoint)) {
            return Err(Error::unsupported(format!("{} spreads its results over other servers", self.address)));
        }
        Ok(info)
    }

    /// That of the data, which some servers announce differently or not at all.
    pub(super) async fn schema(&self, info: FlightInfo) -> Result<SchemaRef> {
        if let Some(endpoint) = info.endpoint.first() {
            let mut batches = self.get(endpoint.clone()).await?;
            self.wait(batches.try_next()).await?;
            if let Some(schema) = batches.schema() {
                return Ok(schema.clone());
            }
        }
        Ok(info.try_decode_schema()?.into())
    }

    pub(super) fn batches(self, info: FlightInfo) -> Batches {
        stream::iter(info.endpoint).then(move |endpoint| self.clone().batches_of(endpoint)).try_flatten().boxed()
    }

    async fn batches_of(self, endpoint: FlightEndpoint) -> Result<Batches> {
        let batches = self.get(endpoint).await?;
        let timed = stream::try_unfold((self, batches), |(connection, mut batches)| async move {
            let batch = connection.wait(batches.try_next()).await?;
            Ok::<_, Error>(batch.map(|batch| (batch, (connection, batches))))
        });
        Ok(timed.boxed())
    }

    /// This server is asked first, since the location may be its internal address. Another one gets no credentials.
    async fn get(&self, endpoint: FlightEndpoint) -> Result<FlightRecordBatchStream> {
        let is_here = self.serves(&endpoint);
        let ticket = endpoint.ticket.ok_or_else(|| Error::invalid(format!("{} sends no ticket", self.address)))?;
        let refusal = match self.redeem(ticket.clone()).await {
            Err(error) if !is_here && !error.kind.retryable() => error.message,
            batches => return batches,
        };
        let doing = format!("{refusal}; fetch the result from the server that it names, which gets no credentials");
        let named: Vec<String> = endpoint.location.into_iter().map(|place| place.uri).collect();
        let Some(Target { url, addresses }) = self.locate(named).await.map_err(|error| error.context(&doing))? else {
            return Err(Error::unsupported(format!(
                "{refusal}; it names another server for the result, which Ancho asks only over gRPC, without leaving \
                 TLS, and not at a loopback or link-local address"
            )));
        };
        let other =
            Self::anonymous(&url, Some(addresses), self.locations, self.root_certificate.clone(), self.timeout).await?;
        other.redeem(ticket).await.map_err(|error| error.context(&doing))
    }

    async fn locate(&self, named: Vec<String>) -> Result<Option<Target>> {
        let policy = self.locations;
        let chosen = tokio::task::spawn_blocking(move || policy.choose(&named, |url| url.socket_addrs(|| None)));
        match tokio::time::timeout(CONNECT_TIMEOUT, chosen).await {
            Ok(Ok(chosen)) => chosen.map_err(|error| Error::unavailable(format!("its host is not found: {error}"))),
            _ => Err(Error::unavailable("the look-up of its host did not end")),
        }
    }

    /// Waits for the first message, in place of which a server may refuse the ticket.
    async fn redeem(&self, ticket: Ticket) -> Result<FlightRecordBatchStream> {
        let data = self.wait(self.client.clone().do_get(self.request(ticket))).await?.into_inner();
        let mut data = data.map_err(FlightError::from).fuse();
        let first = self.wait(data.try_next()).await?;
        Ok(FlightRecordBatchStream::new_from_flight_data(stream::iter(first.map(Ok::<_, FlightError>)).chain(data)))
    }

    /// Exchanges the password for a token. A server that issues none gets the password with each call.
    async fn handshake(&mut self) -> Result<()> {
        let request = self.request(stream::iter([HandshakeRequest::default()]));
        let (headers, mut messages, _) = self.wait(self.client.clone().handshake(request)).await?.into_parts();
        let trailers = self.wait(messages.trailers()).await?.unwrap_or_default();
        if let Some(token) = headers.get(AUTHORIZATION).or(trailers.get(AUTHORIZATION)) {
            self.set(AUTHORIZATION, token.to_str().unwrap_or_default())?;
        }
        Ok(())
    }

    fn serves(&self, endpoint: &FlightEndpoint) -> bool {
        let is_here = |uri: &str| {
            let (scheme, address) = uri.split_once("://").unwrap_or_default();
            uri.is_empty() || scheme == "arrow-flight-reuse-connection" || address.trim_end_matches('/') == self.address
        };
        endpoint.location.is_empty() || endpoint.location.iter().any(|location| is_here(&location.uri))
    }

    fn set(&mut self, name: &'static str, value: &str) -> Result<()> {
        let invalid = |_| Error::invalid(format!("the value for the header `{name}` has a control character"));
        let mut value = value.parse::<AsciiMetadataValue>().map_err(invalid)?;
        value.set_sensitive(true);
        self.headers.insert(name, value);
        Ok(())
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.headers.clone(), Extensions::default(), message)
    }

    async fn wait<T, E: Into<FlightError>>(&self, call: impl Future<Output = Result<T, E>>) -> Result<T> {
        let error =
            match tokio::time::timeout(self.timeout, call).await.map(|done| done.map_err(Into::<FlightError>::into)) {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(FlightError::Tonic(status))) => server_error(*status),
                Ok(Err(error)) => Error::invalid(error.to_string()),
                Err(_) => Error::unavailable("no response within `client_timeout`"),
            };
        Err(error.context(&format!("the Flight SQL server {}", self.address)))
    }
}

/// The kinds of another cluster's errors must not be taken for this one's.
fn server_error(status: Status) -> Error {
    let causes = successors(status.source(), |cause| (*cause).source());
    if let Some(refusal) = causes
        .filter_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref())
        .find(|cause| cause.is::<rustls::Error>())
    {
        return Error::invalid(refusal.to_string());
    }
    let Error { kind, message, .. } = Error::from(status);
    match kind {
        ErrorKind::NotFound | ErrorKind::Unsupported => Error::new(kind, message),
        ErrorKind::Unauthenticated => Error::invalid(format!("the credentials are missing or wrong: {message}")),
        ErrorKind::Cancelled | ErrorKind::Deadline | ErrorKind::Exhausted => Error::unavailable(message),
        _ if kind.retryable() => Error::unavailable(message),
        _ => Error::invalid(message),
    }
}
