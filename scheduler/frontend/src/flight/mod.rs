//! Flight SQL: the Flight calls of a client turned into statements, metadata answers and actions.
//!
//! The service implements Flight itself instead of arrow-flight's `FlightSqlService`, which leaves no way to answer
//! `GetSchema` and needs two methods per metadata command.
//!
//! * `GetFlightInfo` plans a query and runs nothing: the ticket carries the statement. An update it applies, and the
//!   ticket carries the count. Python's ADBC sends every statement this way and drops the result of an `INSERT` unread,
//!   so the call that fetches the rows may never come; the protocol has this call execute the statement.
//! * `CreatePreparedStatement` and `GetSchema` never run anything.
//! * Endpoints name no address, so clients fetch the rows over the connection they have.
//! * Rows of a bulk ingestion (`DoPut`) are routed to their owners as they come, and committed as one write.
//! * A transaction lives in the scheduler that began it; so clients must stay with that one until its end.
//! * `PollFlightInfo` runs a statement as a [job](crate::jobs), whose result can be fetched until it expires.
//! * Substrait plans are refused as unsupported.
mod actions;
mod bindings;
mod call;
mod cancel;
mod columns;
mod deadline;
mod driver;
mod encode;
mod get;
mod jdbc;
mod metadata;
mod poll;
mod put;
mod savepoints;
mod session_options;
mod sql_info;
mod ticket;
mod type_info;

use std::{pin::Pin, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    sql_text::Verb,
};
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightInfo, HandshakeRequest, HandshakeResponse,
    PollInfo, PutResult, SchemaResult, Ticket,
    flight_service_server::{FlightService, FlightServiceServer},
    sql::{Any, Command, CommandStatementQuery},
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use prost::Message;
use tonic::{Code, Request, Response, Status, Streaming, metadata::MetadataValue};

use self::{
    call::{Call, Shared, with_cookie},
    encode::{encode, schema_bytes},
};
use super::{
    jobs::Jobs,
    metrics::{Measured, StatementMeter},
    service::Service,
    session::{Lease, Sessions},
    status::to_status,
};

pub use self::encode::TARGET_MESSAGE_BYTES;
pub use crate::message_size::{DEFAULT_MESSAGE_BYTES, MESSAGE_BYTES_HEADER};

/// Largest request taken: a message of bound parameters, or an action's body.
const MAX_REQUEST_BYTES: usize = 64 * 1024 * 1024;

/// Name of this front end in metrics.
const FRONTEND: &str = "flight";

type BoxedStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send + 'static>>;

/// The Flight SQL service of a scheduler.
pub struct FlightFrontend {
    service: Arc<dyn Service>,
    shared: Arc<Shared>,
}

impl FlightFrontend {
    /// Over `service`, with the sessions and jobs that other front ends share, and the idle timeout of transactions to report.
    pub(crate) fn new(service: Arc<dyn Service>, sessions: Sessions, jobs: Jobs, transaction_idle: Duration) -> Self {
        Self { service, shared: Arc::new(Shared { sessions, jobs, transaction_idle, ..Shared::default() }) }
    }

    /// The service to mount on a gRPC server.
    #[must_use]
    pub fn into_server(self) -> FlightServiceServer<Self> {
        // Results are bounded where they are encoded; answers to metadata commands may be larger for large catalogs.
        FlightServiceServer::new(self).max_decoding_message_size(MAX_REQUEST_BYTES)
    }

    fn call<T>(&self, request: &Request<T>) -> Result<Call, Status> {
        Call::new(&self.service, &self.shared, request.metadata(), request.extensions()).map_err(to_status)
    }
}

/// Reports a request that tonic cannot decode as the client's mistake. tonic calls it an internal error, before any
/// handler runs; the errors of handlers have their kind in a header.
pub(crate) fn undecodable_as_invalid<B>(mut response: http::Response<B>) -> http::Response<B> {
    if !response.headers().contains_key("x-ancho-code")
        && let Some(status) = Status::from_header_map(response.headers())
        && status.code() == Code::Internal
    {
        // The text is percent-encoded, so it is always a valid header.
        let _ = to_status(undecodable(status.message())).add_header(response.headers_mut());
    }
    response
}

fn undecodable(reason: &str) -> Error {
    Error::invalid(format!("the request cannot be decoded: {reason}"))
}

/// The command inside a descriptor, ticket or action.
fn decode_command(bytes: &[u8]) -> Result<Command> {
    Any::decode(bytes)
        .map_err(|e| e.to_string())
        .and_then(|any| if any.type_url.is_empty() { Err("it names no type".to_owned()) } else { Ok(any) })
        .and_then(|any| Command::try_from(any).map_err(|e| e.to_string()))
        .map_err(|e| Error::invalid(format!("this is not a Flight SQL command: {e}")))
}

/// The same in a descriptor, where Spice's SDKs send the text of a statement instead.
fn decode_descriptor(bytes: &[u8]) -> Result<Command> {
    let decoded = decode_command(bytes);
    // Text that begins with a line break can pass for a message of an unknown type.
    if matches!(decoded, Err(_) | Ok(Command::Unknown(_)))
        && let Ok(sql) = std::str::from_utf8(bytes)
        && (Verb::of(sql) != Verb::Unknown
            || (decoded.is_err() && sql.contains(' ') && !sql.contains("type.googleapis.com")))
    {
        return Ok(Command::CommandStatementQuery(CommandStatementQuery {
            query: sql.to_owned(),
            transaction_id: None,
        }));
    }
    decoded
}

fn refused(command: &Command) -> Error {
    let name = command.type_url().rsplit('.').next().unwrap_or_default();
    match command {
        Command::Unknown(_) => Error::unsupported(format!("command {name:?} is not known")),
        _ => Error::unsupported(format!("{name} is not supported here")),
    }
}

/// The transaction that a call names; an empty name is none.
fn transaction(id: Option<&Bytes>) -> Result<Option<String>> {
    let Some(id) = id.filter(|id| !id.is_empty()) else { return Ok(None) };
    let id =
        std::str::from_utf8(id).map_err(|_| Error::invalid("the id of the transaction is none of this server's"))?;
    Ok(Some(id.to_owned()))
}

#[ancho_macros::async_trait]
impl FlightService for FlightFrontend {
    type HandshakeStream = BoxedStream<HandshakeResponse>;
    type ListFlightsStream = BoxedStream<FlightInfo>;
    type DoGetStream = BoxedStream<FlightData>;
    type DoPutStream = BoxedStream<PutResult>;
    type DoActionStream = BoxedStream<arrow_flight::Result>;
    type ListActionsStream = BoxedStream<ActionType>;
    type DoExchangeStream = BoxedStream<FlightData>;

    /// Exchanges the credentials, which the authentication layer has checked, for a bearer token.
    async fn handshake(
        &self,
        request: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<Self::HandshakeStream>, Status> {
        let token = crate::auth::handshake_token(request).await;
        let header = MetadataValue::try_from(format!("Bearer {token}"))
            .map_err(|e| to_status(Error::internal(format!("token is no header value: {e}"))))?;
        let reply = HandshakeResponse { protocol_version: 0, payload: token.into() };
        let stream: Self::HandshakeStream = stream::iter([Ok(reply)]).boxed();
        let mut response = Response::new(stream);
        response.metadata_mut().insert("authorization", header);
        Ok(response)
    }

    async fn list_flights(&self, _request: Request<Criteria>) -> Result<Response<Self::ListFlightsStream>, Status> {
        Err(to_status(Error::unsupported("ListFlights is not supported; list tables by GetTables")))
    }

    async fn get_flight_info(&self, request: Request<FlightDescriptor>) -> Result<Response<FlightInfo>, Status> {
        let call = self.call(&request)?;
        let mut meter = StatementMeter::start(FRONTEND, Measured::Prepare);
        let info = call.info(request.into_inner(), &mut meter).await;
        meter.finish(info).map(|info| call.respond(info)).map_err(|error| call.fail(error))
    }

    async fn poll_flight_info(&self, request: Request<FlightDescriptor>) -> Result<Response<PollInfo>, Status> {
        let call = self.call(&request)?;
        let mut meter = StatementMeter::start(FRONTEND, Measured::Prepare);
        let info = call.poll(request.into_inner(), &mut meter).await;
        meter.finish(info).map(|info| call.respond(info)).map_err(|error| call.fail(error))
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Result<Response<SchemaResult>, Status> {
        let call = self.call(&request)?;
        let meter = StatementMeter::start(FRONTEND, Measured::Prepare);
        let described = async {
            let schema = call.schema(&decode_descriptor(&request.into_inner().cmd)?).await?;
            Ok(SchemaResult { schema: schema_bytes(&call.shown(schema))? })
        };
        meter.finish(described.await).map(|schema| call.respond(schema)).map_err(|error| call.fail(error))
    }

    async fn do_get(&self, request: Request<Ticket>) -> Result<Response<Self::DoGetStream>, Status> {
        let call = self.call(&request)?;
        let mut meter = StatementMeter::start(FRONTEND, Measured::Query);
        let deadline = call.statements.context().deadline;
        match call.rows(&request.get_ref().ticket).await {
            Ok(mut rows) => {
                rows.schema = call.shown(rows.schema);
                Ok(call.respond(deadline::until(encode(rows, call.limit, meter).boxed(), deadline).boxed()))
            }
            Err(error) => {
                meter.fail(error.kind);
                Err(call.fail(error))
            }
        }
    }

    async fn do_put(&self, request: Request<Streaming<FlightData>>) -> Result<Response<Self::DoPutStream>, Status> {
        let call = self.call(&request)?;
        call.note_obstacle(true);
        let meter = StatementMeter::start(FRONTEND, Measured::Update);
        let answer = meter.finish_counted(call.put(request.into_inner()).await).map_err(|error| call.fail(error))?;
        let stream: Self::DoPutStream = stream::iter([Ok(PutResult { app_metadata: answer })]).boxed();
        Ok(call.respond(stream))
    }

    async fn do_action(&self, request: Request<Action>) -> Result<Response<Self::DoActionStream>, Status> {
        let call = self.call(&request)?;
        let closes = request.get_ref().r#type == actions::CLOSE_SESSION;
        let meter = StatementMeter::start(FRONTEND, Measured::Action);
        let answers = meter.finish(call.action(request.into_inner()).await).map_err(|error| call.fail(error))?;
        let stream: Self::DoActionStream = stream::iter(answers.map(|body| Ok(arrow_flight::Result { body }))).boxed();
        Ok(if closes { with_cookie(stream, Some(Lease::remove_cookie())) } else { call.respond(stream) })
    }

    async fn list_actions(&self, _request: Request<Empty>) -> Result<Response<Self::ListActionsStream>, Status> {
        Ok(Response::new(stream::iter(actions::offered().map(Ok)).boxed()))
    }

    async fn do_exchange(
        &self,
        _request: Request<Streaming<FlightData>>,
    ) -> Result<Response<Self::DoExchangeStream>, Status> {
        Err(to_status(Error::unsupported("DoExchange is not supported")))
    }
}
