//! The clients and consumers that a process keeps open between batches: one client for each source.
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_core::{
    compute::{network, on_network},
    error::{Error, Result},
    source::remote::{Remote, kafka::position::Range},
};
use futures::FutureExt;
use krafka::ConsumerRecord;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::kafka::{Client, Partition};

const FETCH_BYTES: i32 = 1 << 20;
/// A connection is closed after one to two times as long without use.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Each is held by a task of the runtime that has its sockets, and so ends with that runtime.
static OPEN: Mutex<Vec<Weak<Connection>>> = Mutex::new(Vec::new());

/// A client whose topic was seen to exist.
pub(super) struct Connection {
    remote: Remote,
    runtime: tokio::runtime::Id,
    /// The client fetches by this ID, also after the topic was created again.
    topic_id: Option<String>,
    pub(super) client: Arc<Client>,
    idle: Mutex<Vec<(i32, Partition)>>,
    used: Mutex<Instant>,
}

impl Connection {
    /// With `topic_id`, it reads no other topic of the same name.
    pub(super) async fn to(remote: &Remote, topic_id: Option<&str>) -> Result<Arc<Self>> {
        let runtime = network().ok_or_else(|| Error::internal("Kafka is read outside of a runtime"))?;
        let is_same = |open: &Arc<Self>| open.runtime == runtime.id() && open.remote == *remote && open.is_to(topic_id);
        let found = OPEN.lock().iter().filter_map(Weak::upgrade).find(is_same);
        if let Some(open) = found {
            *open.used.lock() = Instant::now();
            return Ok(open);
        }
        let client = on_network(Client::connect(remote, FETCH_BYTES).boxed()).await?;
        on_network(client.listed_count(remote.target()).boxed()).await?;
        let (found, _) = on_network(client.describe(remote.target()).boxed()).await?;
        let (idle, used) = (Mutex::default(), Mutex::new(Instant::now()));
        let new = Arc::new(Self { remote: remote.clone(), runtime: runtime.id(), topic_id: found, client, idle, used });
        if !new.is_to(topic_id) {
            return Err(Error::unavailable(format!("topic {} was created again while it was read", remote.target())));
        }
        let mut open = OPEN.lock();
        open.retain(|other| other.strong_count() > 0);
        open.push(Arc::downgrade(&new));
        runtime.spawn(Arc::clone(&new).keep());
        Ok(new)
    }

    pub(super) fn is_to(&self, topic_id: Option<&str>) -> bool {
        self.topic_id.as_deref().zip(topic_id).is_none_or(|(own, wanted)| own == wanted)
    }

    /// The next reader connects again, and so reads secrets and metadata again.
    pub(super) fn retire(&self) {
        OPEN.lock().retain(|open| !std::ptr::eq(open.as_ptr(), self));
    }

    async fn keep(self: Arc<Self>) {
        loop {
            sleep(IDLE_TIMEOUT).await;
            if self.used.lock().elapsed() >= IDLE_TIMEOUT {
                return;
            }
        }
    }

    pub(super) fn topic(&self) -> &str {
        self.remote.target()
    }

    /// Runs calls of the client. A failure retires it.
    pub(super) async fn run<T>(&self, calls: impl Future<Output = Result<T>>) -> Result<T> {
        let result = on_network(calls).await;
        if result.is_err() {
            self.retire();
        }
        result
    }

    /// A consumer that nobody else uses until it is [released](Self::release).
    async fn partition(&self, number: i32) -> Result<Partition> {
        let idle = self.idle.lock().extract_if(.., |(own, _)| *own == number).next();
        match idle {
            Some((_, partition)) => Ok(partition),
            None => self.run(self.client.partition(self.topic(), number).boxed()).await,
        }
    }

    /// Keeps one consumer for each partition.
    fn release(&self, number: i32, partition: Partition) {
        let mut idle = self.idle.lock();
        idle.retain(|(own, _)| *own != number);
        idle.push((number, partition));
    }
}

/// Reads the committed messages of a range.
pub(super) struct Reader {
    connection: Arc<Connection>,
    number: i32,
    partition: Option<Partition>,
    next: i64,
    end: i64,
}

impl Reader {
    pub(super) async fn open(remote: &Remote, topic_id: Option<&str>, range: Range) -> Result<Self> {
        let connection = Connection::to(remote, topic_id).await?;
        let partition = Some(connection.partition(range.partition).await?);
        Ok(Self { connection, number: range.partition, partition, next: range.from, end: range.to })
    }

    /// The messages of one fetch, which may be none. `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<ConsumerRecord>>> {
        let Some(partition) = self.partition.as_ref().filter(|_| self.next < self.end) else { return Ok(None) };
        let (mut records, next) = self.connection.run(partition.read(self.next).boxed()).await?;
        records.truncate(records.partition_point(|record| record.offset < self.end));
        self.next = next;
        if let Some(partition) = self.partition.take_if(|_| next >= self.end) {
            self.connection.release(self.number, partition);
        }
        Ok(Some(records))
    }
}
