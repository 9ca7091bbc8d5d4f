//! Any Flight SQL server as an engine: how the suite reaches an Ancho cluster.

use super::engine::{ConcurrentRun, SqlEngine, run_in_tasks};
use ancho_core::rpc;
use ancho_macros::async_trait;
use anyhow::{Context, bail};
use arrow::record_batch::RecordBatch;
#[cfg(not(feature = "no-bench"))]
use arrow_flight::sql::EndTransaction;
use arrow_flight::sql::client::FlightSqlServiceClient;
use arrow_flight::{FlightEndpoint, FlightInfo};
use futures::TryStreamExt;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::AsArray;
use tonic::transport::{Channel, Endpoint};

/// Location by which a server says that a ticket is redeemed where it was issued.
const SAME_CONNECTION: &str = "arrow-flight-reuse-connection://";

/// A connection to a Flight SQL server.
pub struct FlightSqlEngine {
    name: String,
    channel: Channel,
    client: FlightSqlServiceClient<Channel>,
}

impl FlightSqlEngine {
    /// Connects without TLS to `grpc://host:port` (also `grpc+tcp://` and `http://`).
    ///
    /// # Errors
    /// When the URL has another scheme, or nobody answers within 10 seconds.
    pub async fn connect(name: impl Into<String>, url: &str) -> anyhow::Result<Self> {
        Ok(Self::from_channel(name, open(url).await?))
    }

    /// Uses a channel that the caller has opened, with TLS or otherwise.
    pub fn from_channel(name: impl Into<String>, channel: Channel) -> Self {
        let mut client = FlightSqlServiceClient::new(channel.clone());
        client.set_header(rpc::SESSION_HEADER, rpc::CONNECTION_SESSION);
        Self { name: name.into(), client, channel }
    }

    /// Sends a bearer token with every request.
    pub fn set_token(&mut self, token: impl Into<String>) {
        self.client.set_token(token.into());
    }

    /// Runs a statement that changes something and gives the number of rows it reports.
    pub async fn update(&mut self, sql: &str) -> anyhow::Result<i64> {
        let rows = self.client.execute_update(sql.to_owned(), None).await;
        rows.with_context(|| format!("run on {}", self.name))
    }

    /// Runs an admin action, and discards its reply.
    #[cfg(not(feature = "no-bench"))]
    pub(crate) async fn action(&mut self, name: &str, body: String) -> anyhow::Result<()> {
        let replies = self.client.do_action(arrow_flight::Action::new(name, body)).await?;
        replies.try_collect::<Vec<_>>().await.with_context(|| name.to_owned()).map(drop)
    }

    /// Begins a transaction.
    #[cfg(not(feature = "no-bench"))]
    pub(crate) async fn begin(&mut self) -> anyhow::Result<Transaction<'_>> {
        let id = self.client.begin_transaction().await.context("begin a transaction")?.to_vec();
        Ok(Transaction { engine: self, id })
    }

    async fn fetch(&mut self, info: FlightInfo) -> anyhow::Result<Vec<RecordBatch>> {
        let mut batches = Vec::new();
        for endpoint in &info.endpoint {
            let ticket = endpoint.ticket.clone();
            let ticket = ticket.context("the server gave an endpoint without a ticket")?;
            let stream = match location(endpoint) {
                None => self.client.do_get(ticket).await?,
                Some(url) => {
                    let mut other = FlightSqlServiceClient::new(open(url).await?);
                    if let Some(token) = self.client.token() {
                        other.set_token(token.clone());
                    }
                    other.do_get(ticket).await?
                }
            };
            batches.extend(stream.try_collect::<Vec<_>>().await?);
        }
        if batches.is_empty() {
            let schema = info.try_decode_schema();
            let schema = schema.context("the server gave neither rows nor a schema")?;
            batches.push(RecordBatch::new_empty(Arc::new(schema)));
        }
        Ok(batches)
    }
}

/// An open transaction of a connection.
#[cfg(not(feature = "no-bench"))]
pub(crate) struct Transaction<'a> {
    engine: &'a mut FlightSqlEngine,
    id: Vec<u8>,
}

#[cfg(not(feature = "no-bench"))]
impl Transaction<'_> {
    pub(crate) async fn query(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        let info = self.engine.client.execute(sql.to_owned(), Some(self.id.clone().into())).await?;
        self.engine.fetch(info).await
    }

    pub(crate) async fn update(&mut self, sql: &str) -> anyhow::Result<i64> {
        Ok(self.engine.client.execute_update(sql.to_owned(), Some(self.id.clone().into())).await?)
    }

    pub(crate) async fn commit(self) -> anyhow::Result<()> {
        self.engine.client.end_transaction(self.id.into(), EndTransaction::Commit).await.context("commit")
    }
}

/// Where else a ticket has to be redeemed.
fn location(endpoint: &FlightEndpoint) -> Option<&str> {
    let here = endpoint.location.is_empty() || endpoint.location.iter().any(|l| l.uri.starts_with(SAME_CONNECTION));
    if here {
        return None;
    }
    endpoint.location.first().map(|location| location.uri.as_str())
}

/// The milliseconds in a summary such as `rows=4, planning=3.250 ms, total=80.1 ms`.
pub(super) fn planning_of(summary: &str) -> Option<f64> {
    summary.split_once("planning=")?.1.split_once(" ms")?.0.parse().ok()
}

/// Runs `EXPLAIN ANALYZE`, and returns its text.
pub(super) async fn explain_analyze(engine: &mut dyn SqlEngine, sql: &str) -> anyhow::Result<String> {
    let mut text = String::new();
    for batch in engine.run(&format!("EXPLAIN ANALYZE {sql}")).await? {
        for row in 0..batch.num_rows() {
            for column in batch.columns().iter().filter_map(|column| column.as_string_opt::<i32>()) {
                text.extend([column.value(row), "\n"]);
            }
        }
    }
    Ok(text)
}

async fn open(url: &str) -> anyhow::Result<Channel> {
    let Some((scheme, address)) = url.split_once("://") else {
        bail!("`{url}` is no URL: give grpc://host:port");
    };
    if !matches!(scheme, "grpc" | "grpc+tcp" | "http") {
        bail!("`{url}` has the scheme `{scheme}`: give grpc://host:port, or open the TLS channel yourself");
    }
    Endpoint::try_from(format!("http://{address}"))
        .with_context(|| format!("`{url}` is no address"))?
        .connect_timeout(Duration::from_secs(10))
        .tcp_nodelay(true)
        .connect()
        .await
        .with_context(|| format!("connect to {url}"))
}

#[async_trait]
impl SqlEngine for FlightSqlEngine {
    fn name(&self) -> &str {
        &self.name
    }

    async fn run(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        let info = self.client.execute(sql.to_owned(), None).await?;
        self.fetch(info).await
    }

    /// The clients are streams of one HTTP/2 connection.
    async fn run_concurrently(&mut self, scripts: &[Vec<String>]) -> anyhow::Result<ConcurrentRun> {
        let mut clients = Vec::new();
        for _ in scripts {
            let mut client = Self::from_channel(self.name.clone(), self.channel.clone());
            if let Some(token) = self.client.token() {
                client.set_token(token.clone());
            }
            clients.push(client);
        }
        run_in_tasks(clients, scripts).await
    }

    /// From the summary of `EXPLAIN ANALYZE`: from the statement's arrival to its plan, without the scalar subqueries.
    async fn planning(&mut self, sql: &str) -> anyhow::Result<Option<Duration>> {
        let planning = planning_of(&explain_analyze(self, sql).await?);
        Ok(planning.map(|milliseconds| Duration::from_secs_f64(milliseconds / 1e3)))
    }
}
