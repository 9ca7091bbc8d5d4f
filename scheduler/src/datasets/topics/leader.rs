//! The leader follows each topic that has no schedule, and makes the tables of those that waited for their brokers or for a
//! first message. A batch is one Raft entry, and an idle topic causes none.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    refresh::{self, Declared},
    state::{ClusterState, Table, TableName},
};
use ancho_core::{
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    error::{ErrorKind, Result},
    source::remote::kafka::position::TopicPosition,
    spec::DatasetSpec,
};
use ancho_sources::topic;
use futures::FutureExt;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::{
    applying::{self, Cause},
    batch, recovery, remote_of, turns,
};
use crate::{
    context::StatementContext,
    datasets::{note, pool},
};

pub(crate) const DUTY: &str = "topics";
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How often an idle topic is asked for its ends, and how often for its ID and partitions too.
const POLL_EVERY: Duration = Duration::from_millis(100);
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The least time between the starts of two batches. Shorter ones would make more files, and little less lag.
const BATCH_EVERY: Duration = Duration::from_millis(400);
/// The first pause after a failure, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));
/// Transient failures are reported once the pause is so long. A node that restarts is not worth an alert.
const REPORTED_PAUSE: Duration = Duration::from_secs(2);
/// From so many offsets on, a batch gives way to queries.
const BACKLOG: i64 = 500_000;

/// What is known of a dataset's definition.
struct Known {
    /// Only of a topic.
    spec: Option<Box<DatasetSpec>>,
    task: Option<AbortOnDropHandle<Result<()>>>,
}

impl Known {
    fn parse(definition: &str) -> Self {
        Self {
            spec: DatasetSpec::from_definition(definition).ok().filter(DatasetSpec::is_topic).map(Box::new),
            task: None,
        }
    }
}

/// The leader's duty; batches are planned on `compute`.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute) {
    // By definition, so that each is parsed once, and a changed one starts without its pause.
    let mut all: BTreeMap<String, Known> = BTreeMap::new();
    let mut wakeups = Wakeups::new(engine.node().watch(), LOOK_EVERY);
    loop {
        let state = wakeups.next().await;
        let mut former = std::mem::take(&mut all);
        for Declared { definition, table, .. } in refresh::datasets(&state) {
            let (definition, mut known) =
                former.remove_entry(definition).unwrap_or_else(|| (definition.to_owned(), Known::parse(definition)));
            known.task = known.task.filter(|task| !task.is_finished());
            if let (Some(spec), None) = (&known.spec, &known.task)
                && (spec.follows_topic() || table.is_none())
            {
                let follower = Follower { engine: Arc::clone(&engine), spec: DatasetSpec::clone(spec), checked: None };
                let work = compute.run(fail_on_panic(DUTY, follower.run().boxed()));
                known.task = Some(AbortOnDropHandle::new(tokio::spawn(work)));
            }
            all.insert(definition, known);
        }
        // A task that panics is started again.
        wakeups.at(all.values().any(|known| known.task.is_some()).then(|| Instant::now() + PAUSES.1));
    }
}

struct Follower {
    engine: Arc<StatementContext>,
    spec: DatasetSpec,
    /// When the last batch without a failure began.
    checked: Option<Instant>,
}

impl Follower {
    async fn run(mut self) -> Result<()> {
        let mut pause = PAUSES.0;
        loop {
            let started = Instant::now();
            match self.step().boxed().await {
                Ok(None) => return Ok(()),
                Ok(Some(period)) => {
                    pause = PAUSES.0;
                    sleep_until(started + period).await;
                }
                Err(error) if error.kind == ErrorKind::Conflict => sleep(POLL_EVERY).await,
                Err(error) => {
                    self.checked = None;
                    if pause == PAUSES.0 {
                        tracing::warn!(dataset = self.spec.name, %error, "a topic could not be loaded; it is retried");
                    }
                    if pause >= REPORTED_PAUSE || !error.kind.retryable() {
                        note(self.engine.node(), &self.spec.name, Some(&error)).await;
                    }
                    sleep(pause).await;
                    pause = (pause * 2).min(PAUSES.1);
                }
            }
        }
    }

    /// Returns the time from its start to the next step. `None` once a schedule has taken over.
    async fn step(&mut self) -> Result<Option<Duration>> {
        let (state, name) = (self.engine.node().state(), TableName::of_dataset(&self.spec.name));
        if turns::holds_back(&state, &self.spec.name) {
            return Ok(Some(POLL_EVERY));
        }
        let Some(table) = state.table(&name) else {
            if state.awaited(&name).is_some() {
                let (engine, spec) = (Arc::clone(&self.engine), self.spec.clone());
                let create = async move { applying::create(&engine, &spec, None, Cause::Awaited).await };
                pool::run(&self.spec, create.boxed()).await?;
                note(self.engine.node(), &self.spec.name, None).await;
            }
            return Ok(Some(BATCH_EVERY));
        };
        if !self.spec.follows_topic() {
            return Ok(None);
        }
        let backlog = self.backlog(&state, table).await?;
        if backlog == Some(0) && self.checked.is_some_and(|at| at.elapsed() < CHECK_EVERY) {
            return Ok(Some(POLL_EVERY));
        }
        if backlog > Some(0) {
            // A batch would wait for the owners, and show no lag meanwhile.
            self.engine.writer().check_owners(&state, table)?;
        }
        let (engine, id, started) = (Arc::clone(&self.engine), table.id, Instant::now());
        let next = async move { batch::next(&engine, id).await }.boxed();
        let loaded = if backlog >= Some(BACKLOG) { pool::run(&self.spec, next).await? } else { next.await? };
        if let Some(error) = loaded.bad_message {
            return Err(error);
        }
        self.checked = Some(started);
        note(self.engine.node(), &self.spec.name, None).await;
        Ok(Some(if loaded.offsets > 0 && loaded.left == 0 { BATCH_EVERY } else { POLL_EVERY }))
    }

    /// How many offsets the known partitions are away from the position. `None` if a batch has to find out.
    async fn backlog(&self, state: &ClusterState, table: &Table) -> Result<Option<i64>> {
        let position = state.position(table.id).and_then(TopicPosition::parse);
        let Some(position) = position.filter(|_| recovery::is_complete(table)) else { return Ok(None) };
        let topic = topic::open(remote_of(&self.spec)?)?;
        // A batch says why, for instance that the topic is gone.
        let Ok(ends) = topic.ends(position.partitions.len()).await else { return Ok(None) };
        Ok(Some(position.partitions.iter().zip(ends).map(|(own, end)| (end - own.next).abs()).sum()))
    }
}
