//! The events of one table on their way from the hub to its stream.
use std::{collections::VecDeque, sync::Arc};

use ancho_core::error::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::Follower;
use crate::changes::Event;

/// The log is not read while so many batches wait for one stream.
const QUEUED_BATCHES: usize = 8;

#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    filled: Notify,
}

#[derive(Default)]
struct State {
    batches: VecDeque<Vec<Event>>,
    /// It follows the batches.
    end: Option<Error>,
}

impl Queue {
    /// Waits for a batch, and tells `room` if the queue was full.
    pub(super) async fn pop(&self, room: &Notify) -> Result<Vec<Event>> {
        loop {
            {
                let mut state = self.state.lock();
                if state.batches.len() >= QUEUED_BATCHES {
                    room.notify_one();
                }
                if let Some(next) = state.batches.pop_front().map(Ok).or_else(|| state.end.clone().map(Err)) {
                    return next;
                }
            }
            self.filled.notified().await;
        }
    }

    pub(super) fn close(&self, error: Error) {
        self.state.lock().end.get_or_insert(error);
        self.filled.notify_one();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().end.is_some()
    }

    pub(super) fn is_full(&self) -> bool {
        self.state.lock().batches.len() >= QUEUED_BATCHES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().batches.is_empty()
    }
}

/// The hub's end of a stream. Dropping it ends the stream.
pub(super) struct Tap {
    /// Its position is that of the last queued commit.
    pub follower: Follower,
    pub queue: Arc<Queue>,
    /// It takes the events of the present reader.
    pub is_attached: bool,
    /// It has a part of a transaction.
    pub is_partial: bool,
    /// The last batch had no changes, so that later progress can replace it.
    ends_with_progress: bool,
    opening: Option<oneshot::Sender<Result<()>>>,
}

impl Tap {
    pub(super) fn new(follower: Follower, queue: Arc<Queue>, opening: oneshot::Sender<Result<()>>) -> Self {
        Self {
            follower,
            queue,
            is_attached: false,
            is_partial: false,
            ends_with_progress: false,
            opening: Some(opening),
        }
    }

    pub(super) fn order(&self) -> u64 {
        self.follower.position.order.unwrap_or(0)
    }

    /// Answers the call that opens the stream, if that still waits.
    pub(super) fn opened(&mut self, outcome: Result<()>) {
        if let Some(opening) = self.opening.take() {
            let _ = opening.send(outcome);
        }
    }

    pub(super) fn push(&mut self, events: Vec<Event>) {
        let Some(last) = events.last() else { return };
        let is_progress = !self.is_partial && events.iter().all(is_commit);
        self.is_partial = !is_commit(last);
        if let Some(Event::Commit { position, .. }) = events.iter().rfind(|event| is_commit(event)) {
            self.follower.position.clone_from(position);
        }
        let mut state = self.queue.state.lock();
        if is_progress && self.ends_with_progress {
            state.batches.pop_back();
        }
        self.ends_with_progress = is_progress;
        state.batches.push_back(events);
        self.queue.filled.notify_one();
    }

    pub(super) fn fail(mut self, error: Error) {
        self.opened(Err(error.clone()));
        self.queue.close(error);
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        self.queue.close(ended());
    }
}

pub(super) fn is_commit(event: &Event) -> bool {
    matches!(event, Event::Commit { .. })
}

pub(super) fn ended() -> Error {
    Error::unavailable("the change stream has ended")
}
