//! The ways to call a scheduler, each with the credentials of any caller.
use std::{net::SocketAddr, sync::Arc};

use ancho_core::{
    error::{Error, ErrorKind},
    rpc,
};
use ancho_integration::client::Client;
use anyhow::{Context, Result, bail};
use arrow::array::{Int64Array, RecordBatch};
use arrow_flight::{
    Action, Criteria, Empty, FlightData, FlightDescriptor, HandshakeRequest, Ticket,
    flight_service_client::FlightServiceClient,
};
use bytes::Bytes;
use futures::{TryStreamExt, stream};
use serde_json::Value;
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use crate::{
    postgres::harness::connect,
    security::server::{ADMIN_AUTHORIZATION, ADMIN_PASSWORD, LIMIT, Server},
};

#[derive(Debug)]
pub(super) enum Call {
    /// Method, path and body.
    Http(&'static str, String, String),
    /// An asynchronous query over HTTP, up to its result.
    Submit(String),
    /// A Flight RPC, with the command for its descriptor or ticket.
    Rpc(&'static str, Bytes),
    /// A Flight action and its body.
    Action(&'static str, Bytes),
    /// `GetFlightInfo`, then `DoGet`.
    Query(String),
    /// `DoPut` of a statement.
    Update(String),
    /// A simple query on the PostgreSQL port.
    Postgres(String),
    /// Bulk ingestion into `t`.
    Ingest,
}

/// What the server answered.
pub(super) type Outcome = Result<(), Error>;

pub(super) struct Connections {
    http: reqwest::Client,
    url: String,
    sql: Client,
    postgres: SocketAddr,
    pub(super) flight: FlightServiceClient<Channel>,
}

impl Connections {
    pub(super) fn new(server: &Server) -> Result<Self> {
        let channel = rpc::channel(&format!("http://{}", server.schedulers[0].flight_addr()))?;
        Ok(Self {
            http: reqwest::Client::builder().no_proxy().timeout(LIMIT).build()?,
            url: server.http_url(0),
            sql: server.client()?,
            postgres: server.schedulers[0].postgres_addr().context("no PostgreSQL port")?,
            flight: FlightServiceClient::new(channel),
        })
    }

    pub(super) async fn send(&self, call: &Call, authorization: Option<&str>) -> Result<Outcome> {
        let sql = match authorization {
            Some(value) => self.sql.clone().with_header("authorization", value)?,
            None => self.sql.clone(),
        };
        Ok(match call {
            Call::Http(method, path, body) => self.http(method, path, body, authorization).await?.0,
            Call::Submit(text) => self.submit(text, authorization).await?,
            Call::Rpc(name, command) => Box::pin(self.rpc(name, command.clone(), authorization)).await?,
            Call::Action(name, body) => {
                let action = request(Action::new(*name, body.clone()), authorization);
                drained(self.flight.clone().do_action(action).await).await.map_err(Error::from)
            }
            Call::Query(text) => sql.query(text).await.map(drop).map_err(|failure| failure.error),
            Call::Update(text) => sql.update(text).await.map(drop).map_err(|failure| failure.error),
            Call::Postgres(text) => self.postgres(text, authorization).await,
            Call::Ingest => {
                let rows = RecordBatch::try_from_iter([("a", Arc::new(Int64Array::from(vec![1])) as _)])?;
                sql.append("t", rows).await.map(drop).map_err(|failure| failure.error)
            }
        })
    }

    /// The outcome, and the body if it is JSON.
    pub(super) async fn http(
        &self,
        method: &str,
        path: &str,
        body: &str,
        authorization: Option<&str>,
    ) -> Result<(Outcome, Value)> {
        let mut request = self.http.request(method.parse()?, format!("{}{path}", self.url)).body(body.to_owned());
        request = request.header("cookie", "ancho_cookies=1");
        if let Some(value) = authorization {
            request = request.header("authorization", value);
        }
        let response = request.send().await?;
        let status = response.status().as_u16();
        let body: Value = serde_json::from_slice(&response.bytes().await?).unwrap_or_default();
        let kind = ErrorKind::all().find(|kind| body["code"] == kind.code() && kind.http() == status);
        let error = || Error::new(kind.unwrap_or(ErrorKind::Internal), format!("{status} {body}"));
        let outcome = if status < 400 { Ok(()) } else { Err(error()) };
        Ok((outcome, body))
    }

    /// The port takes passwords and API keys. A key needs no user name.
    async fn postgres(&self, sql: &str, authorization: Option<&str>) -> Outcome {
        let (user, password) = match authorization {
            Some(ADMIN_AUTHORIZATION) => ("admin", ADMIN_PASSWORD),
            other => ("", other.unwrap_or_default().trim_start_matches("Bearer ")),
        };
        let url = format!("host=127.0.0.1 port={} user='{user}' password='{password}'", self.postgres.port());
        let outcome = async { connect(&url).await?.batch_execute(sql).await }.await;
        outcome.map_err(|error| {
            let kind = match error.code().map(|state| state.code()) {
                Some("28P01") => ErrorKind::Unauthenticated,
                Some("42501") => ErrorKind::PermissionDenied,
                Some("XX000") | None => ErrorKind::Internal,
                Some(_) => ErrorKind::Invalid,
            };
            Error::new(kind, format!("{error:?}"))
        })
    }

    async fn submit(&self, sql: &str, authorization: Option<&str>) -> Result<Outcome> {
        let (outcome, status) = self.http("POST", "/v1/queries?wait_ms=30000", sql, authorization).await?;
        if outcome.is_err() {
            return Ok(outcome);
        }
        let path = format!("/v1/queries/{}/results", status["id"].as_str().context("no ID")?);
        Ok(self.http("GET", &path, "", authorization).await?.0)
    }

    async fn rpc(&self, name: &str, command: Bytes, auth: Option<&str>) -> Result<Outcome> {
        let (mut flight, descriptor) = (self.flight.clone(), FlightDescriptor::new_cmd(command.clone()));
        let data = stream::iter([FlightData::new().with_descriptor(descriptor.clone())]);
        let outcome = match name {
            "Handshake" => {
                drained(flight.handshake(request(stream::iter([HandshakeRequest::default()]), auth)).await).await
            }
            "ListFlights" => drained(flight.list_flights(request(Criteria::default(), auth)).await).await,
            "GetFlightInfo" => flight.get_flight_info(request(descriptor, auth)).await.map(drop),
            "PollFlightInfo" => flight.poll_flight_info(request(descriptor, auth)).await.map(drop),
            "GetSchema" => flight.get_schema(request(descriptor, auth)).await.map(drop),
            "DoGet" => drained(flight.do_get(request(Ticket::new(command), auth)).await).await,
            "DoPut" => drained(flight.do_put(request(data, auth)).await).await,
            "DoExchange" => drained(flight.do_exchange(request(data, auth)).await).await,
            "DoAction" => drained(flight.do_action(request(Action::new("Unknown", command), auth)).await).await,
            "ListActions" => drained(flight.list_actions(request(Empty {}, auth)).await).await,
            other => bail!("the RPC {other} has no case"),
        };
        Ok(outcome.map_err(Error::from))
    }
}

pub(super) fn request<T>(message: T, authorization: Option<&str>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(value) = authorization {
        request.metadata_mut().insert("authorization", value.parse().unwrap());
    }
    request
}

async fn drained<T>(response: Result<Response<Streaming<T>>, Status>) -> Result<(), Status> {
    response?.into_inner().try_collect::<Vec<T>>().await.map(drop)
}
