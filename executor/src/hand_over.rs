//! Before a stop, has the schedulers move away the partitions that nobody else could serve and that have a journal.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    ids::ExecutorId,
    node_calls::{self, decode, encode},
    probe::HAND_OVER_CALL,
};
use ancho_exec::plan::channels::Channels;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;

use crate::cluster::KnownCluster;

/// How long the others get to say that they stop too, so that a stop of all moves nothing.
const GATHERING: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(25);
/// Without an answer in this time, the executor stops with its partitions.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The hand-over of one process.
pub(crate) struct HandOver<'a> {
    pub(crate) executor: &'a ExecutorId,
    pub(crate) incarnation: &'a str,
    pub(crate) cluster: &'a KnownCluster,
    pub(crate) channels: &'a Channels,
}

impl HandOver<'_> {
    /// Says that the executor stops. Returns whether it has partitions for executors that stay.
    pub(crate) async fn announce(&self) -> bool {
        let end = Instant::now() + GATHERING;
        while self.ask(false).await {
            if Instant::now() >= end {
                return true;
            }
            sleep(POLL).await;
        }
        false
    }

    /// Returns when the new owners serve and no query needs this executor for these partitions, or at the deadline.
    pub(crate) async fn run(&self, deadline: Instant) {
        let moving = async {
            while self.ask(true).await {
                sleep(POLL).await;
            }
        };
        if timeout_at(deadline, moving).await.is_err() {
            warn!("the hand-over of partitions did not end in time; stopping anyway");
        }
    }

    /// Whether there is more to wait for.
    async fn ask(&self, may_move: bool) -> bool {
        let late = || Error::unavailable(format!("no answer within {ANSWER_LIMIT:?}"));
        let answer = timeout(ANSWER_LIMIT, self.call_any(may_move)).await.unwrap_or_else(|_| Err(late()));
        answer.unwrap_or_else(|error| {
            tracing::info!(%error, "no scheduler answers; stopping without a hand-over of partitions");
            false
        })
    }

    async fn call_any(&self, may_move: bool) -> Result<bool> {
        let body = encode(&(self.executor, self.incarnation, may_move))?;
        let mut last = Error::unavailable("no scheduler is known");
        for url in self.cluster.schedulers() {
            match node_calls::call(self.channels.get(&url)?, HAND_OVER_CALL, body.clone(), ANSWER_LIMIT).await {
                Ok(answer) => return decode::<bool>(&answer),
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}
