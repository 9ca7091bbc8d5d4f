//! The Kafka client, with bounded retries, timeouts and Ancho's errors.
mod fetch;
mod listener;
mod relay;
mod security;

use std::{fmt, mem::ManuallyDrop, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, debezium::KafkaOptions},
};
use futures::{FutureExt, future::BoxFuture};
use krafka::{
    ConsumerRecord, KrafkaError,
    admin::{DescribeTopicsOptions, ListTopicsOptions},
    consumer::{AutoOffsetReset, Consumer, IsolationLevel},
    error::ErrorCode,
};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::OnceCell,
    time::{Instant, sleep, timeout},
};

use self::relay::Relay;

/// Each partition has a buffer and an entry in the position.
const MAX_PARTITIONS: usize = 256;
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// For one try.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_FOR: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The timestamps by which Kafka is asked for the ends of a partition.
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;

/// The connections to a Kafka cluster.
pub(crate) struct Client {
    pub(crate) options: KafkaOptions,
    client: krafka::Kafka,
    /// What one fetch returns of a partition. A larger batch comes alone.
    fetch_bytes: i32,
    /// It asks for offsets and metadata.
    unassigned: OnceCell<OpenConsumer>,
    _relay: Option<Relay>,
}

impl Client {
    pub(crate) async fn connect(remote: &Remote, fetch_bytes: i32) -> Result<Arc<Self>> {
        let options = KafkaOptions::resolve(remote)?;
        let (security, relay) = security::of(&options).await?;
        let connected = call(|| {
            let mut builder = krafka::Kafka::builder(options.servers.join(","))
                .client_id("ancho")
                .max_response_size(MAX_RESPONSE_BYTES)
                .security(security.clone());
            if let Some(relay) = &relay {
                builder = builder.proxy(relay.proxy.clone());
            }
            builder.connect().boxed()
        });
        let connected = connected.await;
        let client = match connected {
            Ok(client) => client,
            Err(error) => {
                let error = relay.as_ref().and_then(Relay::take_failure).unwrap_or(error);
                let mismatch = listener::mismatch(&options).boxed().await;
                return Err(mismatch.unwrap_or(error).context("connecting to Kafka"));
            }
        };
        Ok(Arc::new(Self { options, client, fetch_bytes, unassigned: OnceCell::new(), _relay: relay }))
    }

    async fn consumer(&self) -> Result<OpenConsumer> {
        let consumer = self
            .client
            .consumer_without_group()
            .enable_auto_commit(false)
            .metrics_push(false)
            .auto_offset_reset(AutoOffsetReset::None)
            .isolation_level(IsolationLevel::ReadCommitted)
            .max_partition_fetch_bytes(self.fetch_bytes)
            // The timeout of a poll shortens it.
            .fetch_max_wait(fetch::LONGEST_WAIT)
            // With a limit, the rest of a response would be fetched again.
            .max_poll_records(-1);
        Ok(OpenConsumer(Arc::new(consumer.build().await.map_err(|error| classify(&error))?)))
    }

    async fn assigned(&self, topic: &str, number: i32) -> Result<OpenConsumer> {
        let consumer = self.consumer().await?;
        call(|| consumer.0.assign(topic, vec![number]).boxed()).await?;
        Ok(consumer)
    }

    /// It lists all topics, since asking for one by name can create it.
    pub(crate) async fn partition_count(&self, topic: &str) -> Result<usize> {
        let admin = self.client.admin();
        call(|| admin.list_topics(ListTopicsOptions::default()).boxed()).await?;
        self.listed_count(topic).await
    }

    /// The same from the last listing. Connecting makes one, after which the client holds the next back for 100 ms.
    pub(crate) async fn listed_count(&self, topic: &str) -> Result<usize> {
        let consumer = self.unassigned.get_or_try_init(|| self.consumer()).await?;
        let topics = call(|| consumer.0.fetch_metadata(None).boxed()).await?.topics;
        checked_count(topic, topics.iter().find(|found| found.name == topic).map(|found| found.partitions.len()))
    }

    /// The ID of a topic that was seen to exist, if the brokers have IDs, and its number of partitions.
    pub(crate) async fn describe(&self, topic: &str) -> Result<(Option<String>, usize)> {
        let admin = self.client.admin();
        let described = call(|| admin.describe_topics([topic.to_owned()], DescribeTopicsOptions::default()).boxed());
        let found = match described.await?.into_values().next().transpose() {
            Err(KrafkaError::Broker { code: ErrorCode::UnknownTopicOrPartition, .. }) => None,
            found => found.map_err(|error| classify(&error))?,
        };
        let count = checked_count(topic, found.as_ref().map(|found| found.partitions.len()))?;
        Ok((found.map(|found| found.topic_id).filter(|id| *id != [0; 16]).map(hex::encode), count))
    }

    /// For each of so many partitions, the first offset from a time on, or that for [`EARLIEST`] or [`LATEST`]. It is `None`
    /// if the partition has no message that late.
    pub(crate) async fn offsets(&self, topic: &str, count: usize, timestamp: i64) -> Result<Vec<Option<i64>>> {
        let consumer = self.unassigned.get_or_try_init(|| self.consumer()).await?;
        let partitions: Vec<(&str, i32)> = (0..).take(count).map(|number| (topic, number)).collect();
        call(|| offsets_of(&consumer.0, &partitions, timestamp).boxed()).await
    }

    pub(crate) async fn partition(self: &Arc<Self>, topic: &str, number: i32) -> Result<Partition> {
        let (consumer, wait) = (self.assigned(topic, number).await?, Mutex::new(Duration::ZERO));
        Ok(Partition { kafka: Arc::clone(self), consumer, topic: topic.to_owned(), number, wait })
    }
}

fn checked_count(topic: &str, count: Option<usize>) -> Result<usize> {
    match count {
        None => Err(Error::not_found(format!("topic {topic} does not exist, or this user may not see it"))),
        Some(0) => Err(Error::unavailable(format!("topic {topic} has no partitions yet"))),
        Some(count) if count > MAX_PARTITIONS => {
            Err(Error::unsupported(format!("topic {topic} has {count} partitions, and the limit is {MAX_PARTITIONS}")))
        }
        Some(count) => Ok(count),
    }
}

async fn offsets_of(
    consumer: &Consumer,
    partitions: &[(&str, i32)],
    timestamp: i64,
) -> Result<Vec<Option<i64>>, KrafkaError> {
    let mut found = consumer.offsets_for_times(partitions, timestamp).await;
    let offset = |(topic, number): &(&str, i32)| match found.remove(&((*topic).to_owned(), *number)) {
        Some(offset) => offset.map(|offset| (offset >= 0).then_some(offset)),
        None => Err(KrafkaError::broker(ErrorCode::LeaderNotAvailable, "it has no offset")),
    };
    partitions.iter().map(offset).collect()
}

/// Dropping it frees the broker's fetch session.
struct OpenConsumer(Arc<Consumer>);

impl Drop for OpenConsumer {
    fn drop(&mut self) {
        // When the process ends, this task does not run, and the client would warn of each unclosed consumer.
        let consumer = ManuallyDrop::new(Arc::clone(&self.0));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { ManuallyDrop::into_inner(consumer).close().await });
        }
    }
}

/// One partition. It serves one read at a time.
pub(crate) struct Partition {
    kafka: Arc<Client>,
    consumer: OpenConsumer,
    topic: String,
    number: i32,
    /// How long the broker may wait in the next fetch.
    wait: Mutex<Duration>,
}

impl Partition {
    /// The first offset that retention has left.
    pub(crate) async fn start(&self) -> Result<i64> {
        call(|| self.offset_at(EARLIEST).boxed()).await.map_err(|error| error.context(&self.to_string()))
    }

    /// The offset after the last message, or the first one of an open Kafka transaction.
    pub(crate) async fn end(&self) -> Result<i64> {
        call(|| self.offset_at(LATEST).boxed()).await.map_err(|error| error.context(&self.to_string()))
    }

    async fn offset_at(&self, timestamp: i64) -> Result<i64, KrafkaError> {
        let offset = self.list_offset(timestamp).await?;
        offset.ok_or_else(|| KrafkaError::broker(ErrorCode::LeaderNotAvailable, "it has no offset"))
    }

    async fn list_offset(&self, timestamp: i64) -> Result<Option<i64>, KrafkaError> {
        Ok(offsets_of(&self.consumer.0, &[(self.topic.as_str(), self.number)], timestamp).await?.pop().flatten())
    }

    /// The first committed records from an offset before the end, and the later offset to go on from.
    pub(crate) async fn read(&self, from: i64) -> Result<(Vec<ConsumerRecord>, i64)> {
        let (records, next) = self.fetch(from).boxed().await.map_err(|error| self.at(from, error))?;
        // The client goes back by itself when a new leader has a shorter log.
        if next < from || records.first().is_some_and(|record| record.offset < from) {
            return Err(self.at(from, Error::corrupt("the topic has lost messages that were read")));
        }
        Ok((records, next))
    }

    /// Adds the place of a message to an error.
    pub(crate) fn at(&self, offset: i64, error: Error) -> Error {
        error.context(&format!("{self}, offset {offset}"))
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {}, partition {}", self.topic, self.number)
    }
}

fn call<'a, T: Send + 'a>(
    request: impl Fn() -> BoxFuture<'a, Result<T, KrafkaError>> + Send + 'a,
) -> BoxFuture<'a, Result<T>> {
    call_within(CALL_TIMEOUT, request)
}

/// `limit` is for one try.
fn call_within<'a, T: Send + 'a>(
    limit: Duration,
    request: impl Fn() -> BoxFuture<'a, Result<T, KrafkaError>> + Send + 'a,
) -> BoxFuture<'a, Result<T>> {
    Box::pin(async move {
        let started = Instant::now();
        loop {
            let attempt = request();
            match timeout(limit, attempt).await {
                Ok(Err(error)) if error.is_retriable() && started.elapsed() < RETRY_FOR => {}
                Ok(reply) => return reply.map_err(|error| classify(&error)),
                Err(_) => {
                    return Err(Error::unavailable(format!("Kafka did not answer within {} s", limit.as_secs())));
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    })
}

fn classify(error: &KrafkaError) -> Error {
    let text = error.to_string();
    match error {
        KrafkaError::NoOffset { .. } => {
            Error::corrupt("retention has removed the message, or the topic was created anew")
        }
        KrafkaError::Broker { code: ErrorCode::TopicAuthorizationFailed, .. } => {
            Error::invalid("this user may not read the topic")
        }
        KrafkaError::Auth { .. } | KrafkaError::Config { .. } => Error::invalid(text),
        // TLS 1.3 rejects a client's certificate after the handshake, and the client keeps only the text of that.
        KrafkaError::Network(_) if text.contains("received fatal alert") => Error::invalid(text),
        KrafkaError::Protocol { .. } | KrafkaError::Compression { .. } => Error::unsupported(text),
        _ => Error::unavailable(text),
    }
}
