//! Calls to the owners of partitions. Look-ups that arrive during a call to an executor share the next one.
//!
//! There is no task and no timer: a look-up that finds the executor idle calls for itself and all that wait.
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ancho_control::state::Executor;
use ancho_core::{ids::ExecutorId, lookup::MAX_LOOKUPS};
use ancho_exec::plan::channels::Channels;
use ancho_proto::v1::{GetLookup, GetRequest, GetResult};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::timeout};

use super::streams::Streams;

/// How long look-ups wait for a call before them. Then they make another beside it.
const PATIENCE: Duration = Duration::from_millis(2);
/// After this the ordinary path takes over, which may know a better replica by then.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_millis(1500);
/// No other look-ups are added to a call with more bytes of keys.
const MAX_KEY_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Owners {
    /// Its own, so that look-ups never queue behind shuffled or staged rows.
    channels: Channels,
    streams: Streams,
    queues: Mutex<HashMap<ExecutorId, Arc<Queue>>>,
}

impl Owners {
    pub(super) fn channels(&self) -> &Channels {
        &self.channels
    }

    /// One result for each of at most [`MAX_LOOKUPS`] look-ups. `None` if the call fails.
    pub(super) async fn get(&self, owner: &Executor, lookups: Vec<GetLookup>) -> Option<Vec<GetResult>> {
        let queue = Arc::clone(self.queues.lock().entry(owner.id.clone()).or_default());
        // Boxed: the future of a call is large, and most look-ups make none.
        queue.share(lookups, |all| Box::pin(self.call(owner, all))).await
    }

    async fn call(&self, owner: &Executor, lookups: Vec<GetLookup>) -> Option<Vec<GetResult>> {
        let request = GetRequest { executor_id: owner.id.0.clone(), lookups };
        let reply = timeout(CALL_TIMEOUT, self.streams.get(&self.channels, &owner.url, request)).await.ok()?;
        let reply = reply.inspect_err(|status| tracing::debug!(%status, url = %owner.url, "a look-up failed")).ok()?;
        Some(reply.results)
    }
}

/// The look-ups for one executor.
#[derive(Debug, Default)]
struct Queue {
    /// Held during a call.
    turn: tokio::sync::Mutex<()>,
    waiting: Mutex<Vec<Waiting>>,
    arrived: AtomicU64,
}

#[derive(Debug)]
struct Waiting {
    number: u64,
    lookups: Vec<GetLookup>,
    /// Dropped if the call fails, or the statement that makes it is cancelled.
    answer: oneshot::Sender<Vec<GetResult>>,
}

impl Queue {
    /// The results of `lookups`, from another statement's call or from this one's.
    async fn share<F, Fut>(&self, lookups: Vec<GetLookup>, call: F) -> Option<Vec<GetResult>>
    where
        F: FnOnce(Vec<GetLookup>) -> Fut,
        Fut: Future<Output = Option<Vec<GetResult>>>,
    {
        let (answer, mut answered) = oneshot::channel();
        let number = self.arrived.fetch_add(1, Ordering::Relaxed);
        self.waiting.lock().push(Waiting { number, lookups, answer });
        let turn = tokio::select! {
            biased;
            results = &mut answered => return results.ok(),
            turn = timeout(PATIENCE, self.turn.lock()) => turn.ok(),
        };
        // Requests that have reached this thread's sockets join the call, which costs far more than a look-up in it.
        tokio::task::yield_now().await;
        let Some(members) = self.take(number) else {
            drop(turn);
            return answered.await.ok();
        };
        let (mut all, mut answers) = (Vec::new(), Vec::with_capacity(members.len()));
        for member in members {
            answers.push((member.answer, member.lookups.len()));
            all.extend(member.lookups);
        }
        let asked = all.len();
        let mut results = call(all).await.filter(|results| results.len() == asked)?.into_iter();
        for (answer, count) in answers {
            let _ = answer.send(results.by_ref().take(count).collect());
        }
        drop(turn);
        answered.await.ok()
    }

    /// The look-ups of `number` and as many others as fit one call. `None` if another call has taken them.
    fn take(&self, number: u64) -> Option<Vec<Waiting>> {
        let key_bytes = |member: &Waiting| member.lookups.iter().map(|lookup| lookup.keys.len()).sum::<usize>();
        let mut waiting = self.waiting.lock();
        let own = waiting.iter().position(|member| member.number == number)?;
        let own = waiting.remove(own);
        let (mut count, mut bytes) = (own.lookups.len(), key_bytes(&own));
        waiting.retain(|member| !member.answer.is_closed());
        let fit = waiting.iter().take_while(|member| {
            count += member.lookups.len();
            bytes += key_bytes(member);
            count <= MAX_LOOKUPS && bytes <= MAX_KEY_BYTES
        });
        let fit = fit.count();
        let mut members = vec![own];
        members.extend(waiting.drain(..fit));
        Some(members)
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, pin::pin};

    use futures::{future::join_all, poll};

    use super::*;

    fn lookups(partition_id: u64, count: usize) -> Vec<GetLookup> {
        vec![GetLookup { partition_id, ..GetLookup::default() }; count]
    }

    /// Answers each look-up with the number of its partition, and notes the size of the call.
    async fn echo(sizes: &Mutex<Vec<usize>>, all: Vec<GetLookup>) -> Option<Vec<GetResult>> {
        sizes.lock().push(all.len());
        Some(all.iter().map(|lookup| GetResult { rows: None, error: Some(lookup.partition_id.to_string()) }).collect())
    }

    #[tokio::test]
    async fn waiting_look_ups_share_calls_and_pass_one_that_hangs() {
        let (queue, sizes) = (Queue::default(), Mutex::default());
        let mut hanging = pin!(queue.share(lookups(9, 1), |_| pending::<Option<Vec<GetResult>>>()));
        assert!(poll!(hanging.as_mut()).is_pending() && poll!(hanging.as_mut()).is_pending());
        let half = MAX_LOOKUPS / 2;
        let others: Vec<_> = (0..4).map(|number| queue.share(lookups(number, half), |all| echo(&sizes, all))).collect();
        for (number, results) in join_all(others).await.into_iter().enumerate() {
            assert_eq!(results.unwrap(), vec![GetResult { rows: None, error: Some(number.to_string()) }; half]);
        }
        assert_eq!(*sizes.lock(), [MAX_LOOKUPS; 2]);
    }

    #[tokio::test]
    async fn a_reply_of_another_length_answers_nobody() {
        let queue = Queue::default();
        assert_eq!(queue.share(lookups(1, 2), |_| async { Some(vec![GetResult::default()]) }).await, None);
        assert!(queue.waiting.lock().is_empty());
    }
}
