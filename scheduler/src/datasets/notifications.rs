//! Listens to the SQS queues that receive the S3 events of mirrored locations.
//!
//! An event only brings the next check of a mirror forward. One that is lost, repeated or late changes no result.
use std::{collections::BTreeMap, time::Duration};

use ancho_core::{
    error::Result,
    object_stores::Queue,
    snapshot::events::{S3Object, changed_objects},
};
use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::task::AbortOnDropHandle;

use super::mirrors::QueueAccess;

/// The first pause after a failure, and the least time between two polls that find nothing.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// The failures of a queue are logged at most this often.
const LOG_EVERY: Duration = Duration::from_secs(300);
/// Batches of events that may wait to be handled.
const BACKLOG: usize = 16;

/// One task per queue.
pub(super) struct Listeners {
    tasks: BTreeMap<String, (QueueAccess, AbortOnDropHandle<()>)>,
    events: mpsc::Sender<Vec<S3Object>>,
}

impl Listeners {
    /// Without queues yet. The receiver gets the objects that have changed.
    pub(super) fn new() -> (Self, mpsc::Receiver<Vec<S3Object>>) {
        let (events, changed) = mpsc::channel(BACKLOG);
        (Self { tasks: BTreeMap::new(), events }, changed)
    }

    /// Listens to these queues, by URL, and to no others.
    pub(super) fn keep(&mut self, wanted: &BTreeMap<&str, &QueueAccess>) {
        self.tasks.retain(|url, (access, _)| wanted.get(url.as_str()).is_some_and(|wanted| **wanted == *access));
        for (&url, &access) in wanted {
            if !self.tasks.contains_key(url) {
                let task = tokio::spawn(listen(access.clone(), self.events.clone()));
                self.tasks.insert(url.to_owned(), (access.clone(), AbortOnDropHandle::new(task)));
            }
        }
    }
}

async fn listen(access: QueueAccess, events: mpsc::Sender<Vec<S3Object>>) {
    let queue = match Queue::open(&access.url, &access.bucket, &access.options) {
        Ok(queue) => queue,
        Err(error) => {
            tracing::error!(%error, "S3 events are not received; mirrors are checked at their interval");
            return;
        }
    };
    let backoff = ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(LONGEST_PAUSE);
    let mut pauses = backoff.without_max_times().build();
    let mut warned: Option<Instant> = None;
    loop {
        match poll(&queue, &events).await {
            Ok(()) => pauses = backoff.without_max_times().build(),
            Err(error) => {
                if warned.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
                    tracing::warn!(%error, "a queue of S3 events fails; mirrors are still checked at their interval");
                    warned = Some(Instant::now());
                }
                sleep(pauses.next().unwrap_or(LONGEST_PAUSE)).await;
            }
        }
    }
}

/// Hands one batch of events on. Other messages are deleted too, or they would come back until they expire.
async fn poll(queue: &Queue, events: &mpsc::Sender<Vec<S3Object>>) -> Result<()> {
    let started = Instant::now();
    let messages = queue.receive().await?;
    if messages.is_empty() {
        // Not every server holds a long poll.
        sleep_until(started + FIRST_PAUSE).await;
        return Ok(());
    }
    let changed: Vec<S3Object> = messages.iter().flat_map(|message| changed_objects(&message.body)).collect();
    if events.send(changed).await.is_ok() {
        queue.delete(&messages).await?;
    }
    Ok(())
}
