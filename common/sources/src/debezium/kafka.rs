//! The Kafka client, with bounded retries, timeouts and Ancho's errors.
use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use ancho_common::{
    error::{Error, Result},
    source::remote::debezium::{KafkaOptions, SaslMechanism},
};
use futures::{FutureExt, future::BoxFuture};
use rskafka::{
    BackoffConfig,
    client::{
        Client, ClientBuilder, Credentials, SaslConfig,
        error::{Error as KafkaError, ProtocolError, RequestError},
        partition::{OffsetAt, PartitionClient, UnknownTopicHandling},
    },
    record::RecordAndOffset,
};
use tokio::time::{Instant, timeout};

use crate::tls::{Verify, client_config};

/// Each partition has a connection, a buffer and an entry in the position.
const MAX_PARTITIONS: usize = 256;
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// Small, since batches that repeat a schema grow many times over when they are decompressed. A larger batch comes alone.
const FETCH_BYTES: i32 = 256 << 10;
const FETCH_WAIT_MS: i32 = 500;
/// A reply within this time has not run into the broker's wait.
const PROMPT_REPLY: Duration = Duration::from_millis(400);
/// For one call with its retries.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
const NO_TRANSACTIONS: &str = "topics that are written in Kafka transactions are not supported, so run the connector without exactly-once support";
const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(50),
    max_backoff: Duration::from_millis(400),
    base: 2.0,
    deadline: Some(Duration::from_secs(1)),
};

/// A connection to a Kafka cluster.
pub(super) struct Kafka(Client);

impl Kafka {
    pub(super) async fn connect(options: &KafkaOptions) -> Result<Self> {
        let mut builder = ClientBuilder::new(options.servers.clone())
            .client_id("ancho")
            .max_message_size(MAX_RESPONSE_BYTES)
            .backoff_config(BACKOFF);
        if options.tls {
            let verify = match (options.verifies_certificate, options.verifies_host) {
                (false, _) => Verify::None,
                (true, false) => Verify::Ca,
                (true, true) => Verify::Full,
            };
            builder = builder.tls_config(Arc::new(client_config(verify, options.root_certificate.as_deref())?));
        }
        if options.sasl {
            let credentials = Credentials::new(options.username.clone(), options.password.clone());
            builder = builder.sasl_config(match options.mechanism {
                SaslMechanism::Plain => SaslConfig::Plain(credentials),
                SaslMechanism::ScramSha256 => SaslConfig::ScramSha256(credentials),
                SaslMechanism::ScramSha512 => SaslConfig::ScramSha512(credentials),
            });
        }
        let client = call(builder.build().boxed()).await;
        client.map(Self).map_err(|error| error.context("connecting to Kafka"))
    }

    /// It lists all topics, since asking for one by name can create it.
    pub(super) async fn partition_count(&self, topic: &str) -> Result<usize> {
        let topics = call(self.0.list_topics().boxed()).await?;
        match topics.iter().find(|found| found.name == topic).map(|found| found.partitions.len()) {
            None => Err(Error::not_found(format!("topic {topic} does not exist, or this user may not see it"))),
            Some(0) => Err(Error::unavailable(format!("topic {topic} has no partitions yet"))),
            Some(count) if count > MAX_PARTITIONS => Err(Error::unsupported(format!(
                "topic {topic} has {count} partitions, and the limit is {MAX_PARTITIONS}"
            ))),
            Some(count) => Ok(count),
        }
    }

    /// The partitions of a topic from number `first` on.
    pub(super) async fn partitions(&self, topic: &str, first: usize) -> Result<Vec<Arc<Partition>>> {
        let count = self.partition_count(topic).await?;
        let mut partitions = Vec::new();
        for number in (0_i32..).take(count).skip(first) {
            let client = self.0.partition_client(topic.to_owned(), number, UnknownTopicHandling::Error).boxed();
            let client = call(client).await.map_err(|e| e.context(&format!("topic {topic}, partition {number}")))?;
            partitions.push(Arc::new(Partition { client, high_watermark: AtomicI64::new(0) }));
        }
        Ok(partitions)
    }
}

/// A connection to the leader of a partition.
pub(super) struct Partition {
    client: PartitionClient,
    /// As of the last fetch.
    high_watermark: AtomicI64,
}

impl Partition {
    /// The first offset that retention has left.
    pub(super) async fn start(&self) -> Result<i64> {
        call(self.client.get_offset(OffsetAt::Earliest).boxed()).await.map_err(|e| e.context(&self.to_string()))
    }

    /// The offset after the last message, or the first one of an open Kafka transaction.
    pub(super) async fn end(&self) -> Result<i64> {
        call(self.client.get_offset(OffsetAt::Latest).boxed()).await.map_err(|e| e.context(&self.to_string()))
    }

    /// An open transaction holds the end back, and so hides the markers of others that began before `end`.
    pub(super) async fn check_no_open_transaction(&self, end: i64) -> Result<()> {
        let high_watermark = self.high_watermark.load(Ordering::Relaxed);
        if high_watermark > end && self.end().await? < high_watermark {
            return Err(self.at(end, Error::unsupported(format!("a transaction is open; {NO_TRANSACTIONS}"))));
        }
        Ok(())
    }

    /// The record at an offset, unless compaction has removed it.
    pub(super) async fn record_at(&self, offset: i64) -> Result<Option<RecordAndOffset>> {
        let (records, _) = self.fetch(offset, 2).await?;
        Ok(records.into_iter().find(|record| record.offset == offset))
    }

    /// The first records in `from..end`, and the offset to go on from.
    pub(super) async fn read(&self, from: i64, end: i64) -> Result<(Vec<RecordAndOffset>, i64)> {
        let started = Instant::now();
        let (mut records, high_watermark) = self.fetch(from, FETCH_BYTES).await?;
        let next = match records.last() {
            Some(last) => end.min(last.offset + 1),
            // Compaction has removed the rest of a batch, and the client does not tell where that batch ends.
            None if high_watermark > from && started.elapsed() < PROMPT_REPLY => from + 1,
            None => return Err(self.at(from, Error::unavailable("the broker did not return the message"))),
        };
        records.retain(|record| record.offset < end);
        Ok((records, next))
    }

    async fn fetch(&self, from: i64, bytes: i32) -> Result<(Vec<RecordAndOffset>, i64)> {
        let fetched = call(self.client.fetch_records(from, 1..bytes, FETCH_WAIT_MS).boxed()).await;
        let (records, high_watermark) = fetched.map_err(|error| self.at(from, error))?;
        self.high_watermark.store(high_watermark, Ordering::Relaxed);
        Ok((records, high_watermark))
    }

    /// Adds the place of a message to an error.
    pub(super) fn at(&self, offset: i64, error: Error) -> Error {
        error.context(&format!("{self}, offset {offset}"))
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {}, partition {}", self.client.topic(), self.client.partition())
    }
}

async fn call<T>(request: BoxFuture<'_, Result<T, KafkaError>>) -> Result<T> {
    match timeout(CALL_TIMEOUT, request).await {
        Ok(reply) => reply.map_err(|error| classify(&error)),
        Err(_) => Err(Error::unavailable(format!("Kafka did not answer within {} s", CALL_TIMEOUT.as_secs()))),
    }
}

fn classify(error: &KafkaError) -> Error {
    match error {
        KafkaError::ServerError { protocol_error, .. } => match protocol_error {
            ProtocolError::OffsetOutOfRange => {
                Error::corrupt("retention has removed the message, or the topic was created anew")
            }
            ProtocolError::TopicAuthorizationFailed => Error::invalid("this user may not read the topic"),
            other => Error::unavailable(format!("the broker answered {other}")),
        },
        // The client ignores which transactions were aborted, and fails at the marker that ends one.
        KafkaError::Request(RequestError::ReadVersionedError(cause)) => {
            Error::unsupported(format!("cannot read a record batch ({cause}); {NO_TRANSACTIONS}"))
        }
        _ => {
            // The client keeps only the text of why it could not connect to each broker.
            let text = error.to_string();
            let refusals = [
                "Sasl handshake failed: API error",
                "Sasl session error",
                "unsupported sasl mechanism",
                "invalid peer certificate",
            ];
            let is_refusal = refusals.iter().any(|refusal| text.contains(refusal));
            if is_refusal { Error::invalid(text) } else { Error::unavailable(text) }
        }
    }
}
