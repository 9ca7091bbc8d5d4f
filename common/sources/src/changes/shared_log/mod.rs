//! One reader of a database's log serves the streams of many tables, each from its own position.
//!
//! A connector implements [`LogReader`]. A task (`hub`) drives it, and puts the events of each table into its `queue`.
mod hub;
mod queue;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    vec,
};

use ancho_core::{error::Result, source::remote::Remote};
use ancho_macros::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio_util::task::AbortOnDropHandle;

use self::queue::{Queue, Tap, ended};
use super::{ChangeStream, Event, Followed, Position};

/// A table that wants the changes after a position.
#[derive(Debug, Clone)]
pub struct Follower {
    pub remote: Remote,
    pub subscriber: String,
    pub position: Position,
    pub columns: Followed,
}

#[cfg(any(feature = "postgres", feature = "mysql", feature = "mongodb"))]
impl Follower {
    pub(crate) fn new(remote: &Remote, subscriber: &str, position: &Position, columns: &Followed) -> Self {
        let (remote, subscriber) = (remote.clone(), subscriber.to_owned());
        Self { remote, subscriber, position: position.clone(), columns: columns.clone() }
    }
}

/// Connects to the database of a follower, without attaching it.
pub type Open = fn(Follower) -> BoxFuture<'static, Result<Box<dyn LogReader>>>;

/// The outcome of [`LogReader::attach`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attached {
    Yes,
    /// The reader has started, and may have passed changes that the table needs.
    Behind,
    SchemaChanged(String),
}

/// Reads a log once, and decodes it for the attached tables.
#[async_trait]
pub trait LogReader: Send {
    /// An error concerns only this table.
    async fn attach(&mut self, id: usize, follower: &Follower) -> Result<Attached>;

    /// Ignores an unknown ID.
    fn detach(&mut self, id: usize);

    /// Starts at the oldest position of its tables. Each skips what its own position covers.
    async fn start(&mut self) -> Result<()>;

    /// Waits for input and decodes it. Returns whether a batch is full. Dropping the future loses nothing.
    async fn read(&mut self) -> Result<bool>;

    /// The events since the last call; with `idle`, also the progress of tables without changes.
    /// An error or a change of the schema ends its table.
    async fn take(&mut self, idle: bool) -> Vec<(usize, Result<Vec<Event>>)>;

    /// Called each second. The source may discard its log up to `floor`.
    async fn tick(&mut self, _floor: u64, _reading: bool) -> Result<()> {
        Ok(())
    }

    /// Stops reading, so that its tables can be attached and started again. If it cannot, a new reader replaces it.
    fn rewind(&mut self) -> bool {
        false
    }
}

/// What the streams tell the hub.
#[derive(Default)]
struct Inbox {
    joining: Mutex<Vec<Tap>>,
    floor: AtomicU64,
    /// A stream was opened or dropped, or has room again.
    news: Notify,
}

/// See the module. It is connected while it has streams.
#[derive(Clone, Default)]
pub struct SharedLog {
    inbox: Arc<Inbox>,
    hub: Arc<Mutex<Option<AbortOnDropHandle<()>>>>,
}

impl SharedLog {
    /// Lets the source discard its log up to an order that no table needs, whether or not it has a stream here.
    /// A new connection forgets it, since it may lead to another log.
    pub fn confirm(&self, floor: u64) {
        self.inbox.floor.store(floor, Ordering::Relaxed);
    }

    /// Opens the stream of a table.
    ///
    /// # Errors
    /// Those of `open` and of the reader.
    pub async fn follow(&self, open: Open, follower: Follower) -> Result<Box<dyn ChangeStream>> {
        self.stream(open, follower, false).await
    }

    /// Opens a stream with a reader of its own, whose floor is what the stream confirms.
    ///
    /// # Errors
    /// As [`follow`](Self::follow).
    pub async fn follow_alone(open: Open, follower: Follower) -> Result<Box<dyn ChangeStream>> {
        Self::default().stream(open, follower, true).await
    }

    async fn stream(&self, open: Open, follower: Follower, is_alone: bool) -> Result<Box<dyn ChangeStream>> {
        let (queue, (opening, opened)) = (Arc::new(Queue::default()), oneshot::channel());
        self.inbox.joining.lock().push(Tap::new(follower, Arc::clone(&queue), opening));
        let stream = Stream { log: self.clone(), queue, events: Vec::new().into_iter(), is_alone };
        {
            let mut task = self.hub.lock();
            if task.as_ref().is_none_or(|task| task.is_finished()) {
                *task = Some(AbortOnDropHandle::new(tokio::spawn(hub::run(open, Arc::clone(&self.inbox)))));
            }
        }
        self.inbox.news.notify_one();
        opened.await.map_err(|_| ended())??;
        Ok(Box::new(stream))
    }
}

struct Stream {
    log: SharedLog,
    queue: Arc<Queue>,
    events: vec::IntoIter<Event>,
    is_alone: bool,
}

#[async_trait]
impl ChangeStream for Stream {
    async fn next(&mut self) -> Result<Event> {
        loop {
            if let Some(event) = self.events.next() {
                return Ok(event);
            }
            self.events = self.queue.pop(&self.log.inbox.news).await?.into_iter();
        }
    }

    fn confirm(&mut self, position: &Position) {
        if self.is_alone {
            self.log.inbox.floor.fetch_max(position.order.unwrap_or(0), Ordering::Relaxed);
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.queue.close(ended());
        self.log.inbox.news.notify_one();
    }
}
