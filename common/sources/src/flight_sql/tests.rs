//! What the connector sends to servers that differ from Ancho, against a mock on loopback.
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use ancho_core::{
    error::{ErrorKind, Result},
    rpc,
    source::{
        Secret,
        remote::{Remote, RemoteKind},
    },
};
use arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray};
use arrow_flight::{
    FlightData, FlightDescriptor, FlightEndpoint, FlightInfo, Ticket,
    encode::FlightDataEncoderBuilder,
    flight_service_server::{FlightService, FlightServiceServer},
    sql::{
        Any, CommandGetSqlInfo, CommandStatementQuery, ProstMessageExt, SqlInfo, TicketStatementQuery,
        metadata::SqlInfoDataBuilder, server::FlightSqlService,
    },
};
use datafusion::prelude::{col, lit};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use prost::Message;
use tokio::net::TcpListener;
use tonic::{Request, Response, Status, transport::server::TcpIncoming};

use super::{
    open,
    quoting::{Quoting, ServerKey},
    read,
};
use crate::table::ScanRequest;

/// It answers each statement with one town.
#[derive(Default)]
struct Mock {
    /// Without one, it does not implement `GetSqlInfo`.
    quote: Option<&'static str>,
    /// Of the results of statements.
    location: Option<String>,
    refuses_tickets: bool,
    statements: Arc<Mutex<Vec<String>>>,
    /// Calls of `GetSqlInfo`.
    questions: Arc<AtomicUsize>,
    /// For each ticket of a statement, whether it came with credentials.
    logins: Arc<Mutex<Vec<bool>>>,
}

impl Mock {
    /// Returns its URL.
    async fn start(self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("grpc+tcp://{}", listener.local_addr().unwrap());
        let server = rpc::server().add_service(FlightServiceServer::new(self));
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        url
    }
}

fn endpoint(ticket: &Any) -> FlightEndpoint {
    FlightEndpoint::new().with_ticket(Ticket::new(ticket.encode_to_vec()))
}

fn encoded(batch: RecordBatch) -> BoxStream<'static, Result<FlightData, Status>> {
    FlightDataEncoderBuilder::new().build(stream::iter([Ok(batch)])).map_err(Status::from).boxed()
}

#[tonic::async_trait]
impl FlightSqlService for Mock {
    type FlightService = Self;

    async fn get_flight_info_statement(
        &self,
        query: CommandStatementQuery,
        _: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        self.statements.lock().push(query.query);
        let mut result = endpoint(&TicketStatementQuery::default().as_any());
        if let Some(location) = &self.location {
            result = result.with_location(location.as_str());
        }
        Ok(Response::new(FlightInfo::new().with_endpoint(result)))
    }

    async fn do_get_statement(
        &self,
        _: TicketStatementQuery,
        request: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        self.logins.lock().push(request.metadata().contains_key("authorization"));
        if self.refuses_tickets {
            return Err(Status::internal("unknown ticket"));
        }
        let towns: ArrayRef = Arc::new(StringArray::from(vec!["Oslo"]));
        Ok(Response::new(encoded(RecordBatch::try_from_iter([("town", towns)]).unwrap())))
    }

    async fn get_flight_info_sql_info(
        &self,
        query: CommandGetSqlInfo,
        _: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>, Status> {
        self.questions.fetch_add(1, Ordering::Relaxed);
        match self.quote {
            Some(_) => Ok(Response::new(FlightInfo::new().with_endpoint(endpoint(&query.as_any())))),
            None => Err(Status::unimplemented("GetSqlInfo")),
        }
    }

    async fn do_get_sql_info(
        &self,
        query: CommandGetSqlInfo,
        _: Request<Ticket>,
    ) -> Result<Response<<Self as FlightService>::DoGetStream>, Status> {
        let mut infos = SqlInfoDataBuilder::new();
        infos.append(SqlInfo::FlightSqlServerName, "mock");
        infos.append(SqlInfo::SqlIdentifierQuoteChar, self.quote.unwrap());
        let batch = infos.build().unwrap().record_batch(query.info).unwrap();
        Ok(Response::new(encoded(batch)))
    }

    async fn register_sql_info(&self, _: i32, _: &SqlInfo) {}
}

/// Each has a token of its own, since a mock can get the port of an earlier one.
fn remote(url: &str) -> Remote {
    let token = format!("secret{}", rand::random::<u64>());
    let params = [("flightsql_endpoint", url), ("flightsql_token", token.as_str())];
    let params = params.into_iter().map(|(key, value)| (key.to_owned(), Secret::new(value))).collect();
    Remote { kind: RemoteKind::FlightSql, from: r#"flightsql:s."a b""#.to_owned(), params }
}

/// The first value of a filtered scan.
async fn scan(url: &str) -> Result<String> {
    let remote = remote(url);
    let table = open(&remote).await?;
    let filters = [col("town").eq(lit("Oslo"))];
    let request = ScanRequest { projection: &[0], filters: &filters, limit: None, parallelism: 1 };
    let split = table.splits(request).await?.remove(0);
    let batches: Vec<RecordBatch> = read(&remote, split, table.schema(), 10).await?.try_collect().await?;
    Ok(batches[0].column(0).as_string_view().value(0).to_owned())
}

#[tokio::test]
async fn names_are_quoted_as_the_server_says() {
    let guarded = r#"SELECT ancho_source."town" FROM s."a b" ancho_source WHERE ancho_source."town" = 'Oslo'"#;
    for (quote, expected) in [
        (Some("\""), r#"SELECT "town" FROM s."a b" WHERE "town" = 'Oslo'"#),
        (Some("`"), "SELECT `town` FROM s.`a b` WHERE `town` = 'Oslo'"),
        (Some(" "), guarded),
        (None, guarded),
    ] {
        let mock = Mock { quote, ..Mock::default() };
        let statements = Arc::clone(&mock.statements);
        assert_eq!(scan(&mock.start().await).await.unwrap(), "Oslo");
        assert_eq!(statements.lock()[1], expected);
    }
}

#[tokio::test]
async fn a_server_is_asked_once_for_the_quotes_of_its_tables() {
    let mock = Mock { quote: Some("`"), ..Mock::default() };
    let (questions, statements) = (Arc::clone(&mock.questions), Arc::clone(&mock.statements));
    let first = remote(&mock.start().await);
    let second = Remote { from: r#"flightsql:"c d""#.to_owned(), ..first.clone() };
    open(&first).await.unwrap();
    open(&second).await.unwrap();
    assert_eq!(questions.load(Ordering::Relaxed), 1);
    assert_eq!(statements.lock()[1], "SELECT * FROM `c d` LIMIT 0");
    let later = Instant::now() + Duration::from_secs(60);
    assert_eq!(Quoting::kept(&ServerKey::of(&first).unwrap(), later), None);
}

#[tokio::test]
async fn a_refused_ticket_goes_to_its_location_without_credentials() {
    let backend = Mock::default();
    let logins = Arc::clone(&backend.logins);
    let backend = backend.start().await;
    let serving = Mock { location: Some(backend.clone()), ..Mock::default() };
    assert_eq!(scan(&serving.start().await).await.unwrap(), "Oslo");
    assert!(logins.lock().is_empty());

    let refusing = Mock { location: Some(backend.clone()), refuses_tickets: true, ..Mock::default() };
    let own_logins = Arc::clone(&refusing.logins);
    assert_eq!(scan(&refusing.start().await).await.unwrap(), "Oslo");
    assert_eq!(*own_logins.lock(), [true, true]);
    assert_eq!(*logins.lock(), [false, false]);

    let closed = Mock { refuses_tickets: true, ..Mock::default() }.start().await;
    for (location, kind, words) in [
        (closed, ErrorKind::Invalid, "which gets no credentials"),
        (backend.replace("grpc+tcp", "http"), ErrorKind::Unsupported, "names another server"),
    ] {
        let refusing = Mock { location: Some(location), refuses_tickets: true, ..Mock::default() };
        let error = scan(&refusing.start().await).await.unwrap_err();
        assert!(error.kind == kind && error.message.contains(words), "{error}");
    }
}

#[test]
fn quotes_within_names_survive_backticks() {
    assert_eq!(Quoting::Backtick.column(r#"a`"b"#), r#"`a``"b`"#);
    assert_eq!(Quoting::Backtick.table(r#"c."""a.`"."b""""#), r#"c.`"a.```.`b"`"#);
}
