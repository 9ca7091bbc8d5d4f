//! A Kafka broker on the loopback address, run by `python/kafka_broker`: librdkafka's mock cluster, or Apache Kafka.
//!
//! The mock speaks the real protocol, but neither compacts topics nor adds partitions to them.
use std::{ffi::OsString, path::Path, process::Stdio, time::Duration};

use ancho_benchmarks::python::PythonEnv;
use anyhow::{Context, Result};
use serde::Serialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::timeout,
};

use crate::ports::free_port;

const DEADLINE: Duration = Duration::from_secs(60);
/// The first start of a real broker downloads it.
const REAL_DEADLINE: Duration = Duration::from_secs(900);

/// A message to produce. Each character of its key and value is one byte.
#[derive(Debug, Clone, Serialize)]
pub struct Message {
    pub topic: String,
    pub partition: i32,
    pub key: Option<String>,
    /// `None` makes a tombstone.
    pub value: Option<String>,
    pub headers: serde_json::Map<String, Value>,
}

/// The ports and the directory of a real broker, which it has to outlive.
#[derive(Debug)]
pub struct Listeners {
    directory: TempDir,
    /// One for each protocol, and the controller's.
    ports: Vec<u16>,
}

impl Listeners {
    /// Those with SASL take [`Kafka::USER`] by SCRAM-SHA-512.
    pub const PROTOCOLS: [&'static str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

    /// Reserves the ports, and makes the directory.
    pub fn new() -> Result<Self> {
        let ports = (0..=Self::PROTOCOLS.len()).map(|_| free_port()).collect::<Result<Vec<u16>>>()?;
        Ok(Self { directory: tempfile::Builder::new().prefix("ancho-kafka-").tempdir()?, ports })
    }

    /// The `host:port` for one of [`PROTOCOLS`](Self::PROTOCOLS).
    #[must_use]
    pub fn address(&self, protocol: &str) -> Option<String> {
        let index = Self::PROTOCOLS.iter().position(|own| *own == protocol)?;
        Some(format!("127.0.0.1:{}", self.ports[index]))
    }

    /// The path of the broker's certificate.
    #[must_use]
    pub fn certificate(&self) -> String {
        self.directory.path().join("broker.pem").display().to_string()
    }
}

/// A running broker. Dropping it ends the process.
pub struct Kafka {
    address: String,
    deadline: Duration,
    commands: ChildStdin,
    replies: Lines<BufReader<ChildStdout>>,
    _process: Child,
}

impl Kafka {
    /// The only user of a broker with TLS.
    pub const USER: &str = "ancho";
    /// That user's password.
    pub const PASSWORD: &str = "open-sesame";

    /// Starts a mock broker. With `certificate`, it writes its certificate there and requires TLS and SASL PLAIN.
    ///
    /// # Errors
    /// The Python package cannot be installed, or the broker does not start.
    pub async fn start(certificate: Option<&Path>) -> Result<Self> {
        Self::spawn(certificate.map(OsString::from).into_iter().collect(), DEADLINE).await
    }

    /// Starts Apache Kafka, from Maven. Its [`address`](Self::address) is that of `PLAINTEXT`. Of the mock's commands it
    /// has [`create`](Self::create) and [`produce`](Self::produce).
    pub async fn start_real(listeners: &Listeners) -> Result<Self> {
        let mut arguments = vec![OsString::from("--real"), OsString::from(listeners.directory.path())];
        arguments.extend(listeners.ports.iter().map(|port| OsString::from(port.to_string())));
        Self::spawn(arguments, REAL_DEADLINE).await
    }

    async fn spawn(arguments: Vec<OsString>, deadline: Duration) -> Result<Self> {
        let requirements = include_str!("../python/kafka_broker/requirements.txt");
        let env = tokio::task::spawn_blocking(move || PythonEnv::ensure_cached("kafka", requirements)).await??;
        let mut command = Command::new(env.python);
        command.args(["-B", "-m", "kafka_broker"]).args(arguments);
        command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("python"));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let commands = process.stdin.take().context("the broker has no input")?;
        let mut replies = BufReader::new(process.stdout.take().context("the broker has no output")?).lines();
        let address = timeout(deadline, replies.next_line()).await??.context("the broker did not start")?;
        Ok(Self { address, deadline, commands, replies, _process: process })
    }

    /// Its `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Creates a topic.
    ///
    /// # Errors
    /// The broker failed, as for the other commands.
    pub async fn create(&mut self, topic: &str, partitions: u32) -> Result<()> {
        self.run(json!({"command": "create", "topic": topic, "partitions": partitions})).await
    }

    /// Makes the mock a broker without topic IDs, so that a new topic can stand for one that a stored table has read.
    pub async fn omit_topic_ids(&mut self) -> Result<()> {
        self.run(json!({"command": "omit_topic_ids"})).await
    }

    /// Deletes a topic.
    pub async fn delete(&mut self, topic: &str) -> Result<()> {
        self.run(json!({"command": "delete", "topic": topic})).await
    }

    /// Removes the messages before an offset, as retention does.
    pub async fn trim(&mut self, topic: &str, partition: i32, before: i64) -> Result<()> {
        self.run(json!({"command": "trim", "topic": topic, "partition": partition, "before": before})).await
    }

    /// Sends messages in their order, and waits until the broker has them.
    pub async fn produce(&mut self, messages: &[Message]) -> Result<()> {
        self.run(json!({"command": "produce", "messages": messages})).await
    }

    /// Sends messages in a Kafka transaction, and aborts it.
    pub async fn produce_aborted(&mut self, messages: &[Message]) -> Result<()> {
        self.begin(messages).await?;
        self.end(false).await
    }

    /// Sends messages in a Kafka transaction, which stays open.
    pub async fn begin(&mut self, messages: &[Message]) -> Result<()> {
        self.run(json!({"command": "begin", "messages": messages})).await
    }

    /// Commits or aborts that transaction.
    pub async fn end(&mut self, commits: bool) -> Result<()> {
        self.run(json!({"command": if commits { "commit" } else { "abort" }})).await
    }

    /// Ancho's `logins`, `fetched_bytes`, or `other_requests` than those that read a topic.
    pub async fn count(&mut self, name: &str) -> Result<u64> {
        Ok(self.ask(json!({"command": "count", "name": name})).await?.parse()?)
    }

    /// Ends later SASL sessions after this time.
    pub async fn limit_sessions(&mut self, ms: u64) -> Result<()> {
        self.run(json!({"command": "limit_sessions", "ms": ms})).await
    }

    /// Moves all messages to tiered storage, from which Ancho gets them only by a fetch that waits so long.
    pub async fn offload(&mut self, ms: u64) -> Result<()> {
        self.run(json!({"command": "offload", "ms": ms})).await
    }

    /// Hides the batches from an offset on from Ancho, as compaction can. The partitions keep their ends.
    pub async fn remove_tail(&mut self, from: i64) -> Result<()> {
        self.run(json!({"command": "remove_tail", "from": from})).await
    }

    /// The URL of an OAuth endpoint for the scope `read`. The broker takes its tokens with the extension `cluster=one`.
    pub async fn serve_tokens(&mut self) -> Result<String> {
        self.ask(json!({"command": "serve_tokens"})).await
    }

    /// From now on, clients have to present the broker's own certificate. Its key has the extension `key`.
    pub async fn require_certificates(&mut self) -> Result<()> {
        self.run(json!({"command": "require_certificates"})).await
    }

    /// Gives Ancho a quota at a real broker.
    pub async fn limit_fetches(&mut self, bytes_per_second: u64) -> Result<()> {
        self.run(json!({"command": "limit_fetches", "bytes_per_second": bytes_per_second})).await
    }

    /// Starts Kafka Connect beside a real broker, without waiting for it. A connector is an object of its settings.
    pub async fn start_connect(&mut self, connectors: &[Value]) -> Result<()> {
        self.run(json!({"command": "start_connect", "connectors": connectors})).await
    }

    /// Avro for a [`Message`] to the mock. With the `id` of a schema, it is in the registry's wire format.
    pub async fn avro(&mut self, schema: &Value, id: Option<u32>, value: Value) -> Result<String> {
        let reply = self.ask(json!({"command": "avro", "schema": schema, "id": id, "value": value})).await?;
        Ok(serde_json::from_str(&reply)?)
    }

    /// Kills a real broker, and starts it again.
    pub async fn restart(&mut self) -> Result<()> {
        self.run(json!({"command": "restart"})).await
    }

    /// Starts the producer of `kafka_broker/numbered.py` on a new compacted topic of a real broker. `schemas` are by ID.
    pub async fn start_numbered(&mut self, topic: &str, partitions: u32, schemas: &Value) -> Result<()> {
        let command =
            json!({"command": "start_numbered", "topic": topic, "partitions": partitions, "schemas": schemas});
        self.run(command).await
    }

    /// Adds a partition to that topic.
    pub async fn add_partition(&mut self) -> Result<()> {
        self.run(json!({"command": "add_partition"})).await
    }

    /// Waits until that producer has committed more numbers, and returns how many there are.
    pub async fn advance_numbered(&mut self) -> Result<u64> {
        Ok(self.ask(json!({"command": "advance_numbered"})).await?.parse()?)
    }

    /// Stops it. Returns the count of its numbers and the sums of their partitions and offsets, as `3|1|12`.
    pub async fn finish_numbered(&mut self) -> Result<String> {
        self.ask(json!({"command": "finish_numbered"})).await
    }

    async fn run(&mut self, command: Value) -> Result<()> {
        self.ask(command).await.map(drop)
    }

    async fn ask(&mut self, command: Value) -> Result<String> {
        self.commands.write_all(format!("{command}\n").as_bytes()).await?;
        self.commands.flush().await?;
        let reply = timeout(self.deadline, self.replies.next_line()).await??;
        reply.with_context(|| format!("the broker failed at {}", command["command"]))
    }
}
