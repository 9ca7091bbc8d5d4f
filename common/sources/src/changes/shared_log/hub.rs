//! The task that drives a log's reader. It reads in passes: a table that is behind the reader ends one, and the next
//! starts at the oldest position.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use ancho_core::error::{Error, Result};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::{
    Attached, Inbox, LogReader, Open,
    queue::{Tap, is_commit},
};
use crate::changes::{Event, Position};

const TICK: Duration = Duration::from_secs(1);
/// The least time between batches that are not full, so that small transactions share one.
const BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// Each table adds this to that time, so that idle tables cost the same however many there are.
const INTERVAL_PER_TABLE: Duration = Duration::from_micros(250);
/// How long a full queue may keep the other tables from their changes.
const PATIENCE: Duration = Duration::from_secs(10);
/// The longest that a table waits for a new pass once the present one has caught up, unless it keeps asking for them.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// A table that keeps failing waits this many times as long as the others last waited for it.
const RETRY_FACTOR: u32 = 9;

struct Hub {
    inbox: Arc<Inbox>,
    taps: BTreeMap<usize, Tap>,
    next_id: usize,
    /// The position from which each subscriber last asked for a pass.
    asked: HashMap<String, Position>,
}

struct Pass {
    started: Instant,
    /// The order of the table that was furthest at the start.
    frontier: u64,
    caught_up: Option<Instant>,
    /// Tables wait for the next pass; `true` if all of them repeat their last request.
    wanted: Option<bool>,
    /// Only transactions that are partly queued are still delivered.
    is_ending: bool,
    /// The tables whose queues this pass has filled, and since when there are any.
    full: BTreeSet<usize>,
    blocked_since: Instant,
}

impl Pass {
    fn ends_at(&self) -> Option<Instant> {
        let (repeats, caught_up) = (self.wanted?, self.caught_up?);
        let cost = caught_up - self.started;
        Some(caught_up + if repeats { cost * RETRY_FACTOR } else { cost.min(LONGEST_PAUSE) })
    }
}

pub(super) async fn run(open: Open, inbox: Arc<Inbox>) {
    let mut hub = Hub { inbox, taps: BTreeMap::new(), next_id: 0, asked: HashMap::new() };
    loop {
        hub.admit();
        if hub.taps.is_empty() {
            hub.inbox.news.notified().await;
        } else if let Err(error) = hub.serve(open).await {
            std::mem::take(&mut hub.taps).into_values().for_each(|tap| tap.fail(error.clone()));
        }
    }
}

impl Hub {
    /// Takes the new streams, and returns their IDs.
    fn admit(&mut self) -> Vec<usize> {
        let first = self.next_id;
        for tap in self.inbox.joining.lock().drain(..) {
            self.taps.insert(self.next_id, tap);
            self.next_id += 1;
        }
        (first..self.next_id).collect()
    }

    /// Uses one reader for as long as it can.
    async fn serve(&mut self, open: Open) -> Result<()> {
        let Some(newest) = self.taps.values().next_back().map(|tap| tap.follower.clone()) else { return Ok(()) };
        self.inbox.floor.store(0, Ordering::Relaxed);
        let mut reader = open(newest).await?;
        while let Some(pass) = self.start(reader.as_mut()).await? {
            self.read(reader.as_mut(), pass).await?;
            if !reader.rewind() {
                break;
            }
        }
        Ok(())
    }

    /// `None` if no table is left.
    async fn start(&mut self, reader: &mut dyn LogReader) -> Result<Option<Pass>> {
        let started = Instant::now();
        self.forget_closed(reader);
        let mut ids: Vec<usize> = self.taps.keys().copied().collect();
        // Twice, for those that came meanwhile. Failing tables may never stop coming.
        for _ in 0..2 {
            ids.extend(self.admit());
            for id in std::mem::take(&mut ids) {
                self.attach(reader, id).await;
            }
        }
        let Some(frontier) = self.taps.values().map(Tap::order).max() else { return Ok(None) };
        reader.start().await?;
        self.taps.values_mut().for_each(|tap| tap.opened(Ok(())));
        let full = BTreeSet::new();
        Ok(Some(Pass {
            started,
            frontier,
            caught_up: None,
            wanted: None,
            is_ending: false,
            full,
            blocked_since: started,
        }))
    }

    async fn attach(&mut self, reader: &mut dyn LogReader, id: usize) {
        let Some(mut tap) = self.taps.remove(&id) else { return };
        match reader.attach(id, &tap.follower).await {
            Ok(Attached::SchemaChanged(detail)) => {
                tap.push(vec![Event::SchemaChanged { detail }]);
                tap.opened(Ok(()));
            }
            Ok(attached) => {
                tap.is_attached = attached == Attached::Yes;
                self.taps.insert(id, tap);
            }
            Err(error) => tap.fail(error),
        }
    }

    async fn read(&mut self, reader: &mut dyn LogReader, mut pass: Pass) -> Result<()> {
        let inbox = Arc::clone(&self.inbox);
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut next_batch, mut has_input) = (Instant::now(), true);
        while !self.is_over(&pass) {
            pass.full.retain(|id| self.taps.get(id).is_some_and(|tap| tap.is_attached && tap.queue.is_full()));
            let (reading, ends_at) = (pass.full.is_empty(), pass.ends_at().filter(|_| !pass.is_ending));
            let mut is_full = false;
            tokio::select! {
                read = reader.read(), if reading => (is_full, has_input) = (read?, true),
                () = sleep_until(next_batch), if has_input => {}
                () = sleep_until(ends_at.unwrap_or(next_batch)), if ends_at.is_some() => {
                    pass.is_ending = true;
                    self.taps.values_mut().for_each(|tap| tap.is_attached &= tap.is_partial);
                }
                () = inbox.news.notified() => {
                    self.forget_closed(reader);
                    has_input |= self.join(reader, &mut pass).await;
                }
                _ = ticks.tick() => {
                    let floor = inbox.floor.load(Ordering::Relaxed);
                    reader.tick(floor, reading).await?;
                    self.asked.retain(|_, position| position.order >= Some(floor));
                    self.evict(reader, &pass);
                    has_input = true;
                }
            }
            let is_due = has_input && Instant::now() >= next_batch;
            if is_full && !is_due {
                self.deliver(reader, &mut pass, false).await;
            }
            // A full queue may empty only once all tables have come as far as it has.
            if is_due || (is_full && !pass.full.is_empty()) {
                self.deliver(reader, &mut pass, true).await;
                let tables = u32::try_from(self.taps.len()).unwrap_or(u32::MAX);
                (next_batch, has_input) = (Instant::now() + BATCH_INTERVAL.max(INTERVAL_PER_TABLE * tables), false);
            }
        }
        Ok(())
    }

    fn is_over(&self, pass: &Pass) -> bool {
        !self.taps.values().any(|tap| if pass.is_ending { tap.is_partial } else { tap.is_attached })
    }

    /// Attaches the new streams to a running pass, and returns whether there are any.
    async fn join(&mut self, reader: &mut dyn LogReader, pass: &mut Pass) -> bool {
        let ids = self.admit();
        if pass.is_ending {
            return false;
        }
        for id in &ids {
            self.attach(reader, *id).await;
            match self.taps.get_mut(id) {
                Some(tap) if tap.is_attached => tap.opened(Ok(())),
                Some(tap) => {
                    let before = self.asked.insert(tap.follower.subscriber.clone(), tap.follower.position.clone());
                    pass.wanted = Some(pass.wanted.unwrap_or(true) && before.as_ref() == Some(&tap.follower.position));
                }
                None => {}
            }
        }
        !ids.is_empty()
    }

    async fn deliver(&mut self, reader: &mut dyn LogReader, pass: &mut Pass, idle: bool) {
        if pass.full.is_empty() {
            pass.blocked_since = Instant::now();
        }
        for (id, events) in reader.take(idle).await {
            let Some(tap) = self.taps.get_mut(&id).filter(|tap| tap.is_attached) else { continue };
            let mut events = match events {
                Ok(events) => events,
                Err(error) => {
                    self.end(reader, id, Some(error));
                    continue;
                }
            };
            let is_last = matches!(events.last(), Some(Event::SchemaChanged { .. }));
            if pass.is_ending
                && !is_last
                && let Some(commit) = events.iter().rposition(is_commit)
            {
                events.truncate(commit + 1);
                tap.is_attached = false;
            }
            tap.push(events);
            if is_last {
                self.end(reader, id, None);
            } else if tap.queue.is_full() {
                pass.full.insert(id);
            }
        }
        // A blocked pass may wait for the very table that wants the next one.
        let has_caught_up = |tap: &Tap| !tap.is_attached || tap.order() >= pass.frontier;
        if pass.caught_up.is_none() && (self.taps.values().all(has_caught_up) || is_stuck(pass, LONGEST_PAUSE)) {
            pass.caught_up = Some(Instant::now());
        }
    }

    /// Ends the streams that keep others waiting. They catch up in a later pass.
    fn evict(&mut self, reader: &mut dyn LogReader, pass: &Pass) {
        if is_stuck(pass, PATIENCE) && self.taps.values().any(|tap| tap.queue.is_empty()) {
            for id in &pass.full {
                let error = Error::unavailable("the dataset did not take its changes in time, and reads them again");
                self.end(reader, *id, Some(error));
            }
        }
    }

    fn forget_closed(&mut self, reader: &mut dyn LogReader) {
        let closed: Vec<usize> = self.taps.iter().filter(|(_, tap)| tap.queue.is_closed()).map(|(id, _)| *id).collect();
        for id in closed {
            self.end(reader, id, None);
        }
    }

    fn end(&mut self, reader: &mut dyn LogReader, id: usize, error: Option<Error>) {
        reader.detach(id);
        if let Some((tap, error)) = self.taps.remove(&id).zip(error) {
            tap.fail(error);
        }
    }
}

fn is_stuck(pass: &Pass, limit: Duration) -> bool {
    !pass.full.is_empty() && pass.blocked_since.elapsed() >= limit
}
