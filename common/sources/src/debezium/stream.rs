//! Follows a topic: merges its partitions into the order in which the connector sent the messages.
use std::{convert::Infallible, sync::Arc, time::Duration};

use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    source::remote::{Remote, mapping::reads_unsupported_as_text},
};
use ancho_macros::async_trait;
use futures::future::try_join_all;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    cursor::{self, Cursor},
    defaults::{self, Defaults},
    history::{History, Place},
    kafka::{Content, Kafka, Partition, check_history},
    message::{Body, Change, Message, Op},
    newest,
    poison::Poisoned,
    position::{Offset, Offsets},
    rows::Rows,
    schema::Columns,
    transactions::Transactions,
};
use crate::{
    changes::{ChangeStream, Event, Followed, Position},
    unsupported::UnsupportedValues,
};

/// Also the least time that a message waits for earlier ones in other partitions.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Without metadata, the last transaction of the topic is taken to be whole after this time.
const QUIET: Duration = Duration::from_millis(500);
/// Transactions within this time share a batch.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
/// How often it looks for new partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(10);

/// Starts to read after `offsets`.
pub(super) async fn follow(remote: &Remote, offsets: Offsets, followed: &Followed) -> Result<Box<dyn ChangeStream>> {
    let (sender, events) = mpsc::channel(2);
    let (topic, kafka) = (remote.target(), Kafka::connect(remote).await?);
    let (now, transaction_topic) = (Instant::now(), kafka.options.transaction_topic.clone());
    let mut reader = Reader {
        kafka,
        remote: remote.clone(),
        followed: followed.clone(),
        cursors: Vec::new(),
        history: History::default(),
        columns: Columns::default(),
        rows: Rows::new(followed, offsets.is_new)?,
        transactions: Transactions::new(topic, transaction_topic.is_some()),
        transaction_topic,
        defaults: offsets.defaults.clone(),
        committed: offsets,
        committed_at: now,
        changed_at: now,
        source_time_ms: None,
        newest_ms: i64::MIN,
        truncated_ms: i64::MIN,
        sender: sender.clone(),
    };
    reader.rows.cells.unsupported = UnsupportedValues::of(remote);
    reader.discover().await?;
    if reader.of(Content::Changes).count() < reader.committed.changes.len() {
        return Err(Error::corrupt(format!("topic {topic} has fewer partitions than before, so it was created anew")));
    }
    let task = tokio::spawn(async move {
        let Err(stop) = Box::pin(reader.run()).await;
        let last = match stop {
            Stop::Failed(error) => Err(error),
            Stop::Outdated(detail) => Ok(Event::SchemaChanged { detail }),
        };
        // Nobody may be listening any more.
        let _ = sender.send(last).await;
    });
    Ok(Box::new(Stream { events, _reader: AbortOnDropHandle::new(task) }))
}

struct Stream {
    events: mpsc::Receiver<Result<Event>>,
    _reader: AbortOnDropHandle<()>,
}

#[async_trait]
impl ChangeStream for Stream {
    async fn next(&mut self) -> Result<Event> {
        self.events.recv().await.unwrap_or_else(|| Err(Error::unavailable("the change stream has ended")))
    }

    /// Kafka keeps messages by its own retention.
    fn confirm(&mut self, _position: &Position) {}
}

/// Why a stream ends.
enum Stop {
    Failed(Error),
    /// The table has to read the topic again.
    Outdated(String),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

struct Reader {
    kafka: Arc<Kafka>,
    remote: Remote,
    transaction_topic: Option<String>,
    followed: Followed,
    /// Those of one topic are in the order of their partitions.
    cursors: Vec<Cursor>,
    history: History,
    /// Those of the last event.
    columns: Columns,
    rows: Rows,
    transactions: Transactions,
    defaults: Defaults,
    committed: Offsets,
    committed_at: Instant,
    changed_at: Instant,
    source_time_ms: Option<i64>,
    /// The latest timestamps of an event and of a truncation.
    newest_ms: i64,
    truncated_ms: i64,
    sender: mpsc::Sender<Result<Event>>,
}

impl Reader {
    async fn run(mut self) -> Result<Infallible, Stop> {
        let (mut polled_at, mut discovered_at) = (Instant::now(), Instant::now());
        loop {
            sleep_until(polled_at + POLL_INTERVAL).await;
            if discovered_at.elapsed() >= DISCOVERY_INTERVAL {
                self.discover().await?;
                discovered_at = Instant::now();
            }
            // Judged before the poll, so that a pause of this process is not taken for one of the topic.
            let quiet_since = (self.changed_at.elapsed() >= QUIET).then_some(self.changed_at);
            let mut polls = Vec::new();
            for cursor in &mut self.cursors {
                polls.push(cursor.poll());
            }
            try_join_all(polls).await?;
            polled_at = Instant::now();
            while let Some(index) = self.next_cursor().await? {
                self.take(index).await?;
            }
            // The next attempt reads further, and may find the correction.
            if !self.is_catching_up() {
                self.check_values()?;
            }
            let is_at_end = self.of(Content::Changes).all(|cursor| cursor.head().is_none());
            let now = i64::try_from(now_ms()).unwrap_or(i64::MAX);
            if is_at_end && self.transactions.ends_now(now, quiet_since == Some(self.changed_at)) {
                self.commit().await?;
            }
        }
    }

    fn check_values(&self) -> Result<()> {
        let Some(((index, offset), error)) = self.rows.poisoned.first() else { return Ok(()) };
        Err(self.cursors[index].partition.at(offset, error))
    }

    fn of(&self, content: Content) -> impl Iterator<Item = &Cursor> {
        self.cursors.iter().filter(move |cursor| cursor.content == content)
    }

    fn is_catching_up(&self) -> bool {
        self.of(Content::Changes).any(Cursor::is_catching_up)
    }

    /// Opens the partitions that have no cursor yet.
    async fn discover(&mut self) -> Result<()> {
        let mut topics = vec![(Content::Changes, self.remote.target().to_owned(), self.committed.changes.clone())];
        if let Some(topic) = &self.transaction_topic {
            topics.push((Content::Transactions, topic.clone(), self.committed.transactions.clone()));
        }
        for (content, topic, stored) in topics {
            let known = self.of(content).count();
            let partitions = self.kafka.partitions(&topic, known).await?;
            for (number, partition) in (known..).zip(partitions) {
                let cursor = Cursor::open(partition, content, stored.get(number).copied()).await?;
                self.cursors.push(cursor);
            }
        }
        Ok(())
    }

    /// The cursor with the earliest message, unless all messages are too new to know that.
    async fn next_cursor(&mut self) -> Result<Option<usize>> {
        let earliest = cursor::earliest(&mut self.cursors).await?;
        Ok(earliest.filter(|_| self.cursors.iter().any(Cursor::has_settled_head)))
    }

    async fn take(&mut self, index: usize) -> Result<(), Stop> {
        let is_catching_up = self.is_catching_up();
        let is_boundary = match self.cursors[index].head() {
            Some(Message { time_ms, body: Body::Change(next) }) => self.transactions.ends_before(next, *time_ms),
            _ => false,
        };
        // A new table shows all that the topic had at once.
        let is_held = self.committed.is_new && is_catching_up;
        if is_boundary && !is_held && self.committed_at.elapsed() >= COMMIT_INTERVAL {
            self.commit().await?;
        }
        let partition = Arc::clone(&self.cursors[index].partition);
        let Some((offset, message)) = self.cursors[index].take() else { return Ok(()) };
        let (place, time_ms) = ((message.rank(), offset), message.time_ms);
        self.rows.poisoned.address = (index, offset);
        let applied = match message.body {
            Body::Change(change) => {
                if self.overtakes_truncation(&change, time_ms) && !is_catching_up {
                    let detail = "a truncation and changes in other partitions arrived out of order";
                    return Err(self.outdated(detail.to_owned()).await);
                }
                self.change(&change, time_ms, place).await
            }
            Body::Tombstone(key) => self.rows.tombstone(&key).map_err(Stop::Failed),
            Body::End(end) => {
                self.transactions.end(&end, time_ms);
                Ok(())
            }
            Body::Other => Ok(()),
        };
        match applied {
            Err(Stop::Failed(error)) => Err(Stop::Failed(partition.at(offset, error))),
            Ok(()) if self.rows.poisoned.is_full() => self.check_values().map_err(Stop::Failed),
            Ok(()) if self.rows.is_full() => self.flush().await.map_err(Stop::Failed),
            other => other,
        }
    }

    /// A truncation is in one partition only, and concerns the rows of all.
    fn overtakes_truncation(&mut self, change: &Change, time_ms: i64) -> bool {
        let is_late = time_ms < if change.op == Op::Truncate { self.newest_ms } else { self.truncated_ms };
        self.newest_ms = self.newest_ms.max(time_ms);
        if change.op == Op::Truncate {
            self.truncated_ms = time_ms;
        }
        is_late && self.of(Content::Changes).count() > 1
    }

    async fn change(&mut self, change: &Change, time_ms: i64, place: Place) -> Result<(), Stop> {
        if change.op == Op::Truncate {
            self.truncate().await?;
        } else {
            if !self.columns.describe(change) && !Box::pin(self.use_schema(change, place)).await? {
                return Box::pin(self.start_over()).await.map_err(Stop::Failed);
            }
            self.rows.change(change, &self.columns)?;
            if let Some(row) = &change.after {
                defaults::observe(&mut self.defaults, row, &self.columns, &self.followed.schema);
            }
        }
        self.transactions.change(change, time_ms);
        self.changed_at = Instant::now();
        self.source_time_ms = change.source_time_ms.or(Some(time_ms));
        Ok(())
    }

    /// Only the newest schema of the topic counts. Events with an older one are converted, so that a replay gets past them.
    /// Returns whether the events before this one were read right.
    async fn use_schema(&mut self, change: &Change, place: Place) -> Result<bool, Stop> {
        let as_text = reads_unsupported_as_text(&self.remote);
        let columns = Columns::of_change(change, as_text)?;
        if !change.tells_columns() {
            self.columns = columns;
            return Ok(true);
        }
        if columns.difference(&self.followed, &self.columns).is_some() {
            let partitions = self.partitions();
            let (newest, _) = newest::columns_and_key(&self.remote, &partitions).await?;
            if let Some(detail) = newest.difference(&self.followed, &self.columns) {
                return Err(self.outdated(detail).await);
            }
            let lacks_column = self.followed.schema.fields().iter().any(|field| !columns.has(field.name()));
            if lacks_column && !self.history.covers(place) {
                self.history = History::read(partitions, &self.committed.changes, as_text).await?;
                // Earlier events have values of a column that was dropped, and later added again.
                if self.committed.is_new && !self.columns.names.is_empty() {
                    return Ok(false);
                }
            }
        }
        self.rows.cells.origins = self.history.origins(place, &columns, &self.kafka.options.renamed_columns);
        self.columns = columns;
        Ok(true)
    }

    async fn start_over(&mut self) -> Result<()> {
        self.truncate().await?;
        self.transactions = Transactions::new(self.remote.target(), self.transaction_topic.is_some());
        (self.columns, self.cursors) = (Columns::default(), Vec::new());
        self.discover().await
    }

    async fn truncate(&mut self) -> Result<()> {
        self.rows.poisoned = Poisoned::default();
        self.flush().await?;
        self.send(Event::Truncate).await
    }

    fn partitions(&self) -> Vec<Arc<Partition>> {
        self.of(Content::Changes).map(|cursor| Arc::clone(&cursor.partition)).collect()
    }

    /// If a new copy would lose rows, the user has to ask for it.
    async fn outdated(&self, detail: String) -> Stop {
        let checked = if self.committed.is_new { Ok(()) } else { check_history(&self.partitions()).await };
        match checked {
            Ok(()) => Stop::Outdated(detail),
            Err(error) => Stop::Failed(error.context(&detail)),
        }
    }

    async fn flush(&mut self) -> Result<()> {
        match self.rows.take()? {
            Some(changes) => self.send(Event::Changes(changes)).await,
            None => Ok(()),
        }
    }

    async fn commit(&mut self) -> Result<()> {
        let offsets = |content: Content| -> Vec<Offset> { self.of(content).map(|cursor| cursor.offset).collect() };
        let (changes, transactions) = (offsets(Content::Changes), offsets(Content::Transactions));
        let (is_partial, defaults) = (self.committed.is_partial, self.defaults.clone());
        let reached = Offsets { is_new: false, changes, transactions, is_partial, defaults };
        if reached == self.committed || !self.rows.poisoned.is_empty() {
            return Ok(());
        }
        self.flush().await?;
        let commit = Event::Commit { position: reached.position()?, source_time_ms: self.source_time_ms.take() };
        self.send(commit).await?;
        self.rows.committed();
        (self.committed, self.committed_at) = (reached, Instant::now());
        Ok(())
    }

    async fn send(&self, event: Event) -> Result<()> {
        self.sender.send(Ok(event)).await.map_err(|_| Error::unavailable("the change stream is no longer followed"))
    }
}
