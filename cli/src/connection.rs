//! The Flight SQL connection of the client commands.
mod access;
mod link;
mod notices;
mod recovery;
mod session;

use std::sync::Arc;

use ancho_core::sql_text::TransactionWord;
use ancho_core::{
    error::{Error, ErrorKind, Result},
    notice::Notices,
    sql_text::{Group, Verb, transaction_word},
};
use ancho_frontend::{request::QUERY_ID_HEADER, script::modes_of_begin};
use anyhow::Context;
use arrow::{datatypes::SchemaRef, record_batch::RecordBatch};
use arrow_flight::{
    Action, FlightEndpoint, FlightInfo,
    decode::FlightRecordBatchStream,
    error::FlightError,
    sql::{
        EndTransaction,
        client::{FlightSqlServiceClient, PreparedStatement},
    },
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use serde::de::DeserializeOwned;
use tonic::transport::Channel;

pub(crate) use self::access::{Access, Credentials};
pub use self::link::channel;
use self::{link::Link, session::Session};
use crate::{cluster_status::ClusterStatus, output::escaped};

/// Where clients look for a scheduler when nothing else is said.
pub const DEFAULT_URL: &str = "grpc://127.0.0.1:50051";

/// How a client command finds the cluster.
#[derive(Debug, Clone, clap::Args)]
pub struct Target {
    /// Flight SQL address of any scheduler, as grpc://host:port or grpc+tls://host:port; several, with commas, for failover
    #[arg(long, value_name = "URL", env = "ANCHO_URL", default_value = DEFAULT_URL)]
    pub url: String,
}

/// A connection to one scheduler at a time. If it breaks, the next statement goes to any that answers.
#[derive(Clone)]
pub struct Connection {
    access: Arc<Access>,
    link: Link,
    session: Session,
    /// The open transaction.
    transaction: Option<Bytes>,
    /// The notices that are not printed yet.
    notices: Notices,
}

/// A statement that the cluster has accepted.
enum Started {
    Rows(Box<FlightInfo>),
    Changed(i64),
}

/// Runs a prepared statement, over either type of channel.
macro_rules! start {
    ($prepared:expr) => {{
        let mut prepared = $prepared;
        let started = if prepared.dataset_schema().is_ok_and(|schema| schema.fields().is_empty()) {
            prepared.execute_update().await.map(Started::Changed).map_err(error)
        } else {
            prepared.execute().await.map(|info| Started::Rows(Box::new(info))).map_err(error)
        };
        if started.is_ok() {
            // The server keeps nothing for a handle, so a close that fails costs nobody anything.
            let _ = prepared.close().await;
        }
        started
    }};
}

/// What a statement gave.
pub enum Outcome {
    /// Rows, with their schema known before the first.
    Rows(Rows),
    /// A number of changed rows; 0 for statements that change none.
    Changed(i64),
}

/// The rows of a result as they arrive. Dropping it ends the query on the cluster.
pub struct Rows {
    /// Columns.
    pub schema: SchemaRef,
    /// Batches with exactly these columns.
    pub batches: BoxStream<'static, Result<RecordBatch>>,
}

impl Connection {
    /// Connects without credentials to `grpc://host:port` (also written `grpc+tcp://` or `http://`) or `grpc+tls://host:port`.
    ///
    /// # Errors
    /// The URL is none, nobody answers, or the scheduler requires a login.
    pub async fn open(url: &str) -> Result<Self> {
        Self::open_with(Access::at(url)).await
    }

    /// Connects to the first scheduler that answers, and logs in.
    pub(crate) async fn open_with(access: Access) -> Result<Self> {
        let link = Box::pin(Link::open_any(&access, 0)).await?;
        Ok(Self {
            access: Arc::new(access),
            link,
            session: Session::default(),
            transaction: None,
            notices: Notices::default(),
        })
    }

    /// The URL of its scheduler.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.link.url
    }

    /// The protocol's own client, for requests that have no method here.
    pub fn client(&mut self) -> &mut FlightSqlServiceClient<Channel> {
        &mut self.link.client
    }

    /// Its channel and its token, for another client.
    #[cfg(not(feature = "no-bench"))]
    pub(crate) fn channel_and_token(&self) -> (Channel, Option<&str>) {
        let token = self.link.authorization.as_ref().and_then(|header| header.expose().strip_prefix("Bearer "));
        (self.link.channel.clone(), token)
    }

    /// Runs one statement: preparing it tells whether it gives rows.
    ///
    /// # Errors
    /// What the cluster answers.
    pub async fn run(&mut self, sql: &str) -> Result<Outcome> {
        self.run_as(sql, None).await
    }

    /// Runs a statement that gives rows.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Rows> {
        match Box::pin(self.run(sql)).await? {
            Outcome::Rows(rows) => Ok(rows),
            Outcome::Changed(_) => Err(Error::internal(format!("the cluster gives no rows for {sql}"))),
        }
    }

    /// As [`Connection::query`], for a small result.
    pub(crate) async fn query_all(&mut self, sql: &str) -> Result<Vec<RecordBatch>> {
        self.query(sql).await?.collect().await
    }

    /// As [`Connection::run`], with the statement's ID in `system.queries`. With an ID, its notices are kept.
    pub(crate) async fn run_as(&mut self, sql: &str, id: Option<&str>) -> Result<Outcome> {
        if let Some((word, _)) = transaction_word(sql) {
            self.transaction(word).await?;
            if let Some(modes) = modes_of_begin(sql)
                && let Err(error) = Box::pin(self.set_modes(&modes)).await
            {
                // The refusal of the modes says more than a failed rollback would.
                let _ = self.transaction(TransactionWord::RollBack).await;
                return Err(error);
            }
            return Ok(Outcome::Changed(0));
        }
        let started = match Box::pin(self.start(sql, id)).await? {
            Ok(started) => started,
            Err(failure) => {
                self.log_in_after(failure).await?;
                // A prepared statement keeps the token that it was made with.
                Box::pin(self.start(sql, id)).await??
            }
        };
        if !(self.in_transaction() && session::sets_transaction(sql)) {
            self.session.record(sql);
        }
        self.link.pin(!self.session.is_empty());
        match started {
            Started::Rows(info) => Ok(Outcome::Rows(Box::pin(self.fetch_as(*info, id)).await?)),
            Started::Changed(rows) => Ok(Outcome::Changed(rows)),
        }
    }

    async fn set_modes(&mut self, sql: &str) -> Result<()> {
        self.start(sql, None).await?.map(drop)
    }

    /// Prepares and runs a statement. The inner error is that of running it.
    async fn start(&mut self, sql: &str, id: Option<&str>) -> Result<Result<Started>> {
        // Callers of `run` may have set headers on `client()`, which cannot be copied to another client.
        let Some(id) = id else { return Ok(start!(self.prepare(sql).await?)) };
        let (transaction, notices) = (self.transaction.clone(), self.notices.clone());
        let preparing = self.read_on(|link| {
            let (mut client, sql, transaction) = (link.noticing(&notices), sql.to_owned(), transaction.clone());
            client.set_header(QUERY_ID_HEADER, id);
            async move { client.prepare(sql, transaction).await }
        });
        Ok(start!(preparing.await?))
    }

    /// Writes the notices that have arrived to standard error.
    pub(crate) fn print_notices(&self) {
        for notice in self.notices.take() {
            eprintln!("notice: {}", escaped(&notice));
        }
    }

    /// Rolls an open transaction back. Returns whether there was one.
    pub(crate) async fn leave_transaction(&mut self) -> bool {
        let open = self.in_transaction();
        if open {
            // Without an answer the cluster ends it by itself.
            let _ = self.transaction(TransactionWord::RollBack).await;
        }
        open
    }

    pub(crate) async fn prepare(&mut self, sql: &str) -> Result<PreparedStatement<Channel>> {
        let transaction = self.transaction.clone();
        self.read(|mut client| {
            let (sql, transaction) = (sql.to_owned(), transaction.clone());
            async move { client.prepare(sql, transaction).await }
        })
        .await
    }

    /// Whether a transaction is open.
    #[must_use]
    pub fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Begins or ends a transaction.
    ///
    /// # Errors
    /// One is open already, or none is; what the cluster answers.
    pub async fn transaction(&mut self, word: TransactionWord) -> Result<()> {
        let open = self.transaction.take();
        match (word, open) {
            (TransactionWord::Begin, None) => {
                self.transaction = Some(self.read(|mut client| async move { client.begin_transaction().await }).await?);
                self.session.begin();
                Ok(())
            }
            (TransactionWord::Begin, open) => {
                self.transaction = open;
                Err(Error::invalid("a transaction is open already; end it by COMMIT or ROLLBACK"))
            }
            (_, None) => Err(Error::invalid("no transaction is open; BEGIN begins one")),
            (TransactionWord::Commit, Some(id)) => {
                let outcome = self.commit(id).await;
                self.session.end(outcome.is_ok());
                outcome
            }
            (TransactionWord::RollBack, Some(id)) => {
                self.session.end(false);
                self.roll_back(id).await
            }
        }
    }

    async fn roll_back(&mut self, id: Bytes) -> Result<()> {
        self.call(|link| {
            let (mut client, id) = (link.client, id.clone());
            async move { client.end_transaction(id, EndTransaction::Rollback).await }
        })
        .await
    }

    async fn commit(&mut self, id: Bytes) -> Result<()> {
        self.call(|link| {
            let (mut client, id) = (link.client, id.clone());
            async move { client.end_transaction(id, EndTransaction::Commit).await }
        })
        .await
    }

    /// Reads what a server has ready.
    ///
    /// # Errors
    /// The answer is not a result, or cannot be read.
    pub async fn fetch(&mut self, info: FlightInfo) -> Result<Rows> {
        self.fetch_as(info, None).await
    }

    async fn fetch_as(&mut self, info: FlightInfo, id: Option<&str>) -> Result<Rows> {
        let announced =
            info.clone().try_decode_schema().map_err(|e| Error::internal(format!("the announced schema: {e}")))?;
        let mut endpoints = info.endpoint.into_iter();
        let first = match endpoints.next() {
            Some(endpoint) => Some(self.open_endpoint(endpoint, id).await?),
            None => None,
        };
        // One at a time: unread streams would fill the connection's window.
        let (connection, id) = (self.clone(), id.map(str::to_owned));
        let rest = futures::stream::iter(endpoints).then(move |endpoint| {
            let (mut connection, id) = (connection.clone(), id.clone());
            async move { connection.open_endpoint(endpoint, id.as_deref()).await }
        });
        let streams = futures::stream::iter(first.map(Ok)).chain(rest);
        let batches = streams.map_ok(|rows| rows.map_err(error)).try_flatten().boxed();
        Ok(Rows { schema: Arc::new(announced), batches })
    }

    async fn open_endpoint(&mut self, endpoint: FlightEndpoint, id: Option<&str>) -> Result<FlightRecordBatchStream> {
        let ticket = endpoint.ticket.ok_or_else(|| Error::internal("the server gave an endpoint without a ticket"))?;
        self.call(|link| {
            let (mut client, ticket) = (link.client, ticket.clone());
            if let Some(id) = id {
                client.set_header(QUERY_ID_HEADER, id);
            }
            async move { client.do_get(ticket).await }
        })
        .await
    }

    /// One of Ancho's own actions.
    ///
    /// # Errors
    /// What the cluster answers.
    pub async fn act(&mut self, name: &str, body: impl Into<Vec<u8>>) -> Result<Vec<u8>> {
        let action = Action { r#type: name.to_owned(), body: body.into().into() };
        let asked = self.call(|link| {
            let (mut client, action) = (link.client, action.clone());
            async move { client.do_action(action).await }
        });
        let mut replies = asked.await?;
        let mut answer = Vec::new();
        while let Some(part) = replies.message().await? {
            answer.extend_from_slice(&part.body);
        }
        Ok(answer)
    }

    /// As [`Connection::act`], for an action that replies in JSON.
    pub(crate) async fn ask<T: DeserializeOwned>(&mut self, name: &str, body: impl Into<Vec<u8>>) -> anyhow::Result<T> {
        parse_reply(&self.act(name, body).await?)
    }

    /// How the cluster is.
    ///
    /// # Errors
    /// The cluster does not answer, in another form, or without a majority of its schedulers.
    pub async fn cluster_status(&mut self) -> Result<ClusterStatus> {
        let status = self.cluster_status_as_known().await?;
        match status.problem {
            Some(problem) => Err(Error::unavailable(problem)),
            None => Ok(status),
        }
    }

    /// How the cluster is, as far as the scheduler knows.
    ///
    /// # Errors
    /// It does not answer, or in another form.
    pub async fn cluster_status_as_known(&mut self) -> Result<ClusterStatus> {
        let reply = self.act("ancho.cluster_status", Vec::new()).await?;
        serde_json::from_slice(&reply)
            .map_err(|e| Error::internal(format!("{} answers the cluster's status in another form: {e}", self.url())))
    }
}

pub(crate) fn parse_reply<T: DeserializeOwned>(reply: &[u8]) -> anyhow::Result<T> {
    serde_json::from_slice(reply).context("read the cluster's answer")
}

/// Whether the statement is DDL, a setting or transaction control, for which a count of no rows says nothing.
pub(crate) fn is_command(sql: &str) -> bool {
    let verb = Verb::of(sql);
    verb != Verb::Kill && !matches!(verb.group(), Group::Query | Group::Metadata | Group::Data)
}

impl Rows {
    /// All rows at once, for small results.
    ///
    /// # Errors
    /// The query fails.
    pub async fn collect(self) -> Result<Vec<RecordBatch>> {
        self.batches.try_collect().await
    }
}

/// What the protocol's client reports, with the kind that the server gave it.
pub fn error(error: FlightError) -> Error {
    match error {
        FlightError::Tonic(status) => Error::from(*status),
        other => Error::from_text(&other.to_string(), ErrorKind::Internal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_transactions_are_told_from_statements() {
        for (sql, word) in [
            ("begin", Some(TransactionWord::Begin)),
            (" Start  Transaction ; ", Some(TransactionWord::Begin)),
            ("begin isolation level snapshot;", Some(TransactionWord::Begin)),
            ("END", Some(TransactionWord::Commit)),
            ("-- a\n /* b */ begin", Some(TransactionWord::Begin)),
            ("-- begin", None),
            ("commit/* a */work /* b */; -- c", Some(TransactionWord::Commit)),
            ("commit work", Some(TransactionWord::Commit)),
            ("rollback;", Some(TransactionWord::RollBack)),
            ("rollback to savepoint a", None),
            ("select 'begin'", None),
        ] {
            assert_eq!(transaction_word(sql).map(|found| found.0), word, "{sql}");
        }
    }

    #[tokio::test]
    async fn a_process_that_is_stopped_is_told_in_one_sentence() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("grpc://{}", listener.local_addr().expect("its address"));
        let silent = async {
            let (socket, _) = listener.accept().await.expect("a connection");
            // Once the client has connected and written, only its timers can end the wait.
            socket.peek(&mut [0]).await.expect("the client writes");
            tokio::time::pause();
            std::future::pending::<()>().await;
        };
        let opened = tokio::select! {
            opened = Connection::open(&url) => opened,
            () = silent => unreachable!(),
        };
        let Err(error) = opened else { panic!("nobody serves it") };
        assert_eq!(error.kind, ErrorKind::Unavailable);
        assert!(error.message.contains(&url) && error.message.contains("does not answer"), "{error}");
    }

    #[tokio::test]
    async fn an_address_without_a_scheduler_is_told_in_one_sentence() {
        let Err(error) = Connection::open("grpc://127.0.0.1:1").await else { panic!("port 1 answers") };
        assert_eq!(error.kind, ErrorKind::Unavailable);
        assert!(error.message.contains("no scheduler answers at grpc://127.0.0.1:1"), "{error}");
        assert_eq!(error.message.matches("Connection refused").count(), 1, "{error}");
    }
}
