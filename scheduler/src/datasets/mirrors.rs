//! When datasets that mirror what another cluster publishes are to be looked at, as the leader sees it. Pure.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ancho_control::state::{ClusterState, TableName};
use ancho_core::{
    snapshot::{SnapshotLocation, events::S3Object, names, store::ObjectVersion},
    source::S3Options,
    spec::DatasetSpec,
};
use tokio::time::Instant;

/// The first pause after a failure; it doubles, and is never longer than the dataset's own.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// A look at a dataset.
#[derive(Debug, Clone, PartialEq)]
pub struct Look {
    /// Its name.
    pub name: String,
    /// What it is.
    pub spec: DatasetSpec,
    /// The head that was there at the last look that ended well.
    pub known: Option<ObjectVersion>,
}

/// An SQS queue of S3 events, and the bucket whose credentials reach it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct QueueAccess {
    pub(super) url: String,
    pub(super) bucket: String,
    pub(super) options: S3Options,
}

/// What is known of these datasets.
#[derive(Debug, Default)]
pub struct Mirrors {
    watches: BTreeMap<String, Watch>,
    running: BTreeSet<String>,
}

#[derive(Debug)]
struct Watch {
    definition: String,
    spec: DatasetSpec,
    known: Option<ObjectVersion>,
    next: Instant,
    failures: u32,
    /// The object that changes when a snapshot is published or pinned, if it is in S3.
    head: Option<S3Object>,
    queue: Option<QueueAccess>,
    /// An event has named the head since the last check began.
    notified: bool,
}

impl Watch {
    fn new(definition: String, spec: DatasetSpec, now: Instant) -> Self {
        let key = names::head(&names::dataset_folder(&TableName::of_dataset(&spec.name).dataset_name()));
        let head = SnapshotLocation::of(&spec.source).ok().and_then(|location| location.s3_object(&key));
        let queue = spec.refresh().s3_queue_url.zip(head.as_ref()).map(|(url, head)| QueueAccess {
            url,
            bucket: head.bucket.clone(),
            options: spec.source.s3.clone().unwrap_or_default(),
        });
        Self { definition, spec, known: None, next: now, failures: 0, head, queue, notified: false }
    }
}

impl Mirrors {
    /// The datasets that are to be looked at now. They count as running until they have [ended](Self::ended).
    pub fn sweep(&mut self, state: &ClusterState, now: Instant) -> Vec<Look> {
        let served = state.listed().filter(|table| table.is_published_elsewhere() && table.load.is_none());
        let served = served.filter_map(|table| Some((table.name.to_string(), &table.dataset.as_ref()?.definition)));
        let awaited = state.awaited.iter().map(|(name, dataset)| (name.clone(), &dataset.definition));
        // A table that is there says better what is wanted.
        let declared: BTreeMap<String, &String> = awaited.chain(served).collect();
        self.watches
            .retain(|name, watch| declared.get(name).is_some_and(|definition| **definition == watch.definition));
        let mut due = Vec::new();
        for (name, &definition) in &declared {
            if !self.watches.contains_key(name) {
                // One of a newer release is looked at by that.
                let Ok(spec) = DatasetSpec::from_definition(definition) else { continue };
                // The refresh scheduler retries the other awaited datasets.
                if spec.source.remote().is_some() {
                    continue;
                }
                self.watches.insert(name.clone(), Watch::new(definition.clone(), spec, now));
            }
            let Some(watch) = self.watches.get_mut(name) else { continue };
            if (watch.notified || now >= watch.next) && self.running.insert(name.clone()) {
                watch.notified = false;
                due.push(Look { name: name.clone(), spec: watch.spec.clone(), known: watch.known.clone() });
            }
        }
        due
    }

    /// A look has ended: with the head that was found, with none, or with a failure.
    pub fn ended(&mut self, look: &Look, found: Result<Option<ObjectVersion>, ()>, now: Instant) {
        self.running.remove(&look.name);
        // Of one that was declared anew meanwhile this look says nothing.
        let Some(watch) = self.watches.get_mut(&look.name).filter(|watch| watch.spec == look.spec) else { return };
        let interval = watch.spec.acceleration.check_interval();
        let pause = match found {
            Ok(known) => {
                (watch.known, watch.failures) = (known, 0);
                interval
            }
            Err(()) => {
                watch.failures = watch.failures.saturating_add(1);
                FIRST_PAUSE.saturating_mul(1 << watch.failures.saturating_sub(1).min(16)).min(interval)
            }
        };
        watch.next = now + pause;
    }

    /// The queues that the mirrors name, by URL. Mirrors that share one get the credentials of the first by name.
    pub(super) fn queues(&self) -> BTreeMap<&str, &QueueAccess> {
        let mut queues = BTreeMap::new();
        for queue in self.watches.values().filter_map(|watch| watch.queue.as_ref()) {
            queues.entry(queue.url.as_str()).or_insert(queue);
        }
        queues
    }

    /// Makes the mirrors due whose head has changed. A check that runs may have read the former head, so another follows it.
    pub(super) fn notify(&mut self, changed: &[S3Object]) {
        for watch in self.watches.values_mut() {
            watch.notified |= watch.head.as_ref().is_some_and(|head| changed.contains(head));
        }
    }

    /// When the next check is due.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.watches.iter().filter(|(name, _)| !self.running.contains(*name)).map(|(_, watch)| watch.next).min()
    }
}

#[cfg(test)]
mod tests {
    use ancho_control::state::{Awaited, Command, Request};
    use ancho_core::{ids::RequestId, spec::ClusterSpec};

    use super::*;

    fn spec(interval: &str) -> DatasetSpec {
        let yaml = format!(
            "datasets:\n  - from: file:///published\n    name: t\n    params: {{file_format: snapshot}}\n    acceleration: {{refresh_check_interval: {interval}}}\n"
        );
        ClusterSpec::parse(&yaml).unwrap().datasets.remove(0)
    }

    fn wait_for(state: &mut ClusterState, spec: &DatasetSpec) {
        let dataset = Awaited { definition: spec.definition(), from: spec.source.from.to_string() };
        let command = Command::AwaitDataset { name: TableName::public("t"), dataset };
        state.apply(Request { id: RequestId::new(), now_ms: 0, command }).outcome.unwrap();
    }

    #[test]
    fn looks_are_an_interval_apart_and_failures_less() {
        let (mut state, mut mirrors, start) = (ClusterState::default(), Mirrors::default(), Instant::now());
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        assert!(mirrors.sweep(&state, at(0)).is_empty());
        wait_for(&mut state, &spec("10s"));
        let look = mirrors.sweep(&state, at(0)).pop().unwrap();
        assert!(mirrors.sweep(&state, at(99)).is_empty(), "it is being looked at");
        mirrors.ended(&look, Ok(None), at(100));
        assert!(mirrors.sweep(&state, at(109)).is_empty());
        let look = mirrors.sweep(&state, at(110)).pop().unwrap();
        // Pauses after failures: 1, 2, 4, 8, and then what is the interval.
        let mut now = 110;
        for pause in [1, 2, 4, 8, 10, 10] {
            mirrors.ended(&look, Err(()), at(now));
            assert!(mirrors.sweep(&state, at(now + pause - 1)).is_empty(), "{pause}");
            now += pause;
            assert_eq!(mirrors.sweep(&state, at(now)).len(), 1, "{pause}");
        }
        // Declared otherwise it is looked at at once, and the former look says nothing.
        wait_for(&mut state, &spec("5s"));
        assert!(mirrors.sweep(&state, at(now)).is_empty(), "it is being looked at");
        mirrors.ended(&look, Ok(None), at(now));
        assert_eq!(mirrors.sweep(&state, at(now)).len(), 1);
    }

    #[tokio::test]
    async fn only_a_poll_that_loaded_the_head_keeps_its_tag() {
        let memory = std::sync::Arc::new(object_store::memory::InMemory::new());
        let store = ancho_core::snapshot::SnapshotStore::bucket(memory, "p".into(), "memory".into());
        store.write("head", "x".into()).await.unwrap();
        let tag = store.read_versioned("head").await.unwrap().map(|(_, tag)| tag);
        let (mut state, mut mirrors, mut now) = (ClusterState::default(), Mirrors::default(), Instant::now());
        wait_for(&mut state, &spec("10s"));
        let mut look = mirrors.sweep(&state, now).pop().unwrap();
        for (found, is_sent) in [(Err(()), false), (Ok(tag), true), (Ok(None), false)] {
            mirrors.ended(&look, found, now);
            now += Duration::from_secs(10);
            look = mirrors.sweep(&state, now).pop().unwrap();
            assert_eq!(look.known.is_some(), is_sent);
        }
    }

    #[test]
    fn an_event_for_its_head_makes_a_mirror_due_also_during_a_check() {
        let yaml = "datasets: [{from: 's3://b/p/', name: t, \
                    params: {file_format: snapshot, s3_queue_url: 'http://127.0.0.1:1/7/events'}}]";
        let (mut state, mut mirrors, now) = (ClusterState::default(), Mirrors::default(), Instant::now());
        wait_for(&mut state, &ClusterSpec::parse(yaml).unwrap().datasets.remove(0));
        let object = |bucket: &str, key: &str| S3Object { bucket: bucket.into(), key: format!("p/v1/{key}") };
        let look = mirrors.sweep(&state, now).pop().unwrap();
        assert_eq!(mirrors.queues()["http://127.0.0.1:1/7/events"].bucket, "b");

        mirrors.notify(&[object("b", "dataset=t/metadata.json")]);
        assert!(mirrors.sweep(&state, now).is_empty(), "the first check runs");
        mirrors.ended(&look, Ok(None), now);
        assert_eq!(mirrors.sweep(&state, now).len(), 1);
        mirrors.ended(&look, Ok(None), now);

        mirrors.notify(&[
            object("other", "dataset=t/metadata.json"),
            object("b", "dataset=t2/metadata.json"),
            object("b", "dataset=t/files/1.vortex"),
        ]);
        assert!(mirrors.sweep(&state, now).is_empty());
        assert_eq!(mirrors.sweep(&state, now + Duration::from_secs(3600)).len(), 1, "it is still polled");
        mirrors.sweep(&ClusterState::default(), now);
        assert!(mirrors.queues().is_empty());
    }

    #[test]
    fn what_is_awaited_is_no_table_and_keeps_its_name() {
        let mut state = ClusterState::default();
        wait_for(&mut state, &spec("5s"));
        let name = TableName::public("t");
        assert!(state.table(&name).is_none() && state.awaited(&name).is_some());
        let mut apply = |command| state.apply(Request { id: RequestId::new(), now_ms: 0, command }).outcome;
        let table = ancho_control::state::testing::new_table("t", 1, &[]);
        let refused = apply(Command::CreateTable(Box::new(table))).unwrap_err();
        assert!(refused.message.contains("waits for the first snapshot in file:///published"), "{}", refused.message);
        let drop = Command::DropTable { name: name.clone(), if_exists: false };
        assert!(apply(drop.clone()).is_ok());
        assert!(apply(drop).is_err());
        assert!(state.awaited.is_empty());
    }
}
