//! One log of a source: its shared reader, what the source may discard, and where it ends.
use std::{collections::VecDeque, sync::Arc, time::Duration};

use ancho_core::{clock::now_ms, error::Result};
use ancho_sources::changes::shared_log::SharedLog;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Streamed,
    subscription::{self, Subscribers},
};
use crate::context::StatementContext;

const CONFIRM_EVERY: Duration = Duration::from_secs(1);
const PROBE_EVERY: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
const KEPT_SAMPLES: usize = 12;
/// A source that has not answered for so long may have any changes.
const SILENCE_MS: u64 = 15_000;

pub(super) struct Log {
    /// `None` if each table has its own.
    pub(super) name: Option<String>,
    pub(super) shared: SharedLog,
    pub(super) samples: Arc<Mutex<Samples>>,
    /// The dataset whose connection parameters the probe uses.
    pub(super) prober: Arc<Mutex<Arc<Streamed>>>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

/// What the source has said of its log. A stream alone cannot tell that it is behind.
#[derive(Debug, Default)]
pub(super) struct Samples {
    /// Times, and the order at which the log ended then.
    ends: VecDeque<(u64, u64)>,
    is_tried: bool,
    pub(super) held_bytes: Option<u64>,
}

impl Log {
    pub(super) fn open(engine: &Arc<StatementContext>, name: Option<String>, dataset: &Arc<Streamed>) -> Self {
        let (shared, samples) = (SharedLog::default(), Arc::new(Mutex::new(Samples::default())));
        let prober = Arc::new(Mutex::new(Arc::clone(dataset)));
        let mut tasks = vec![tokio::spawn(probe(Arc::clone(engine), Arc::clone(&prober), Arc::clone(&samples)))];
        tasks.extend(name.clone().map(|name| tokio::spawn(confirm(Arc::clone(engine), name, shared.clone()))));
        Self { name, shared, samples, prober, _tasks: tasks.into_iter().map(AbortOnDropHandle::new).collect() }
    }
}

async fn confirm(engine: Arc<StatementContext>, log: String, shared: SharedLog) {
    let mut subscribers = Subscribers::of(log);
    loop {
        let floor = subscribers.floor(&engine.node().state());
        if let Some(floor) = floor {
            shared.confirm(floor);
        }
        sleep(CONFIRM_EVERY).await;
    }
}

async fn probe(engine: Arc<StatementContext>, prober: Arc<Mutex<Arc<Streamed>>>, samples: Arc<Mutex<Samples>>) {
    loop {
        let dataset = Arc::clone(&prober.lock());
        if let Ok(Err(error)) = timeout(PROBE_TIMEOUT, sample(&engine, &dataset, &samples)).await {
            tracing::debug!(dataset = dataset.spec.name, %error, "the end of the source's log is not known");
        }
        samples.lock().is_tried = true;
        sleep(PROBE_EVERY).await;
    }
}

async fn sample(engine: &StatementContext, dataset: &Streamed, samples: &Mutex<Samples>) -> Result<()> {
    let asked_ms = now_ms();
    let end = dataset.source.end_order().await?;
    samples.lock().push(asked_ms, end.unwrap_or(0));
    let subscriber = subscription::name(&engine.node().state().cluster_id, dataset.table);
    let held = dataset.source.held_bytes(&subscriber).await?;
    samples.lock().note_held(held);
    if held.is_some_and(|held| held > dataset.spec.max_log_bytes()) {
        subscription::free_unread(engine.node(), dataset.source.as_ref(), &subscriber).await?;
    }
    Ok(())
}

impl Samples {
    fn push(&mut self, at_ms: u64, end: u64) {
        // Another server's log may be shorter.
        self.ends.retain(|(_, earlier)| *earlier <= end);
        if self.ends.len() == KEPT_SAMPLES {
            self.ends.pop_front();
        }
        self.ends.push_back((at_ms, end));
        self.is_tried = true;
    }

    /// A slot that is gone holds nothing.
    fn note_held(&mut self, held: Option<u64>) {
        self.held_bytes = held.or(self.held_bytes.and(Some(0)));
    }

    /// The end of the log, if the source answers.
    pub(super) fn end(&self, now_ms: u64) -> Option<u64> {
        self.ends.back().filter(|(at, _)| now_ms.saturating_sub(*at) <= SILENCE_MS).map(|(_, end)| *end)
    }

    /// Since when changes may be missing from a stream that came to `reached` at `moved_ms`. `known` is the last answer.
    pub(super) fn behind_since(&self, (reached, moved_ms): (u64, u64), known: Option<u64>, now_ms: u64) -> Option<u64> {
        if !self.is_tried {
            return known;
        }
        let passed = self.ends.partition_point(|(_, end)| *end <= reached);
        let complete_ms = passed.checked_sub(1).map_or(0, |last| self.ends[last].0);
        match self.ends.get(passed) {
            Some((at, _)) => Some(known.unwrap_or(*at).max(complete_ms)),
            None => Some(complete_ms.max(moved_ms)).filter(|heard| now_ms.saturating_sub(*heard) > SILENCE_MS),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_stream_is_behind_if_the_log_is_longer_or_the_source_is_silent() {
        let mut samples = Samples::default();
        assert_eq!(samples.behind_since((10, 0), Some(7), 9000), Some(7));
        samples.push(1000, 10);
        samples.push(6000, 20);
        for (reached, known, now, expected) in [
            (5, Some(7), 9000, Some(7)),
            (10, Some(7), 9000, Some(1000)),
            (10, None, 9000, Some(6000)),
            (20, Some(7), 9000, None),
            (20, None, 30_000, Some(6000)),
        ] {
            assert_eq!(samples.behind_since((reached, 0), known, now), expected, "{reached} at {now}");
        }
    }
}
