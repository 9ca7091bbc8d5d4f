//! Which tables are due for a snapshot unasked, as the leader sees it. Pure.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    ids::TableId,
    snapshot::policy::{SnapshotPolicy, Trigger},
};
use tokio::time::Instant;

use super::warnings::reads_from;

/// The first pause after a failure; it doubles.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
/// The longest.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// What is known of the snapshots of tables that are made unasked.
#[derive(Debug, Default)]
pub struct Due {
    tables: BTreeMap<TableId, Watch>,
    running: BTreeSet<TableId>,
    /// When time alone can make a table due, as of the last sweep.
    pub(super) next: Option<Instant>,
}

#[derive(Debug)]
struct Watch {
    /// The start of the period.
    since: Instant,
    /// The dataset's last refresh when its last snapshot was begun.
    refreshed_at_ms: Option<u64>,
    failures: u32,
    not_before: Instant,
}

impl Due {
    /// The tables whose snapshot is to be made now. They count as running until they have [ended](Self::ended).
    pub fn sweep(&mut self, state: &ClusterState, now: Instant) -> Vec<TableId> {
        let wanted: BTreeMap<TableId, (&Table, SnapshotPolicy, Trigger)> = state
            .listed()
            .filter(|table| table.load.is_none())
            .filter_map(|table| {
                let policy = table.snapshot_policy().ok().filter(|policy| policy.creates)?;
                let trigger = policy.automatic.or(has_only_a_new_layout(state, table).then_some(Trigger::Commits(1)));
                let trigger = trigger.filter(|_| !would_overwrite_its_source(state, table))?;
                Some((table.id, (table.as_ref(), policy, trigger)))
            })
            .collect();
        self.tables.retain(|id, _| wanted.contains_key(id));
        self.next = None;
        let mut due = Vec::new();
        for (id, (table, policy, trigger)) in wanted {
            let refreshes = state.refresh_state(&table.name.to_string());
            // A refresh that finds nothing new commits nothing.
            let committed_ms = table.dataset.as_ref().and_then(|dataset| dataset.refreshed_at_ms);
            let refreshed_at_ms =
                committed_ms.map(|at| at.max(refreshes.and_then(|all| all.succeeded_ms).unwrap_or(0)));
            let watch =
                self.tables.entry(id).or_insert(Watch { since: now, refreshed_at_ms, failures: 0, not_before: now });
            // One that has a damaged partition counts for nothing.
            let published =
                state.snapshots.newest(id).filter(|newest| !newest.damaged).map_or(0, |newest| newest.table_version);
            let missing = table.version.saturating_sub(published);
            let is_due = match trigger {
                // The last one names partitions that are gone.
                _ if (1..state.layout_since(id)).contains(&published) && !self.running.contains(&id) => true,
                // Or its commit and its end would each get a snapshot.
                Trigger::RefreshComplete if policy.always && refreshes.is_some_and(|all| all.run.is_some()) => false,
                Trigger::RefreshComplete => {
                    let again = watch.refreshed_at_ms != refreshed_at_ms || watch.failures > 0;
                    refreshed_at_ms.is_some() && (missing > 0 || (policy.always && again && table.version > 0))
                }
                Trigger::Commits(commits) => missing >= commits,
                Trigger::Interval(period) if now.duration_since(watch.since) < period => watch.failures > 0,
                Trigger::Interval(_) => {
                    watch.since = now;
                    (missing > 0 || policy.always) && table.version > 0
                }
            };
            let period_end =
                if let Trigger::Interval(period) = trigger { watch.since.checked_add(period) } else { None };
            let retry = (now < watch.not_before).then_some(watch.not_before);
            self.next = [self.next, period_end, retry].into_iter().flatten().min();
            if !is_due || now < watch.not_before {
                continue;
            }
            if self.running.insert(id) {
                watch.refreshed_at_ms = refreshed_at_ms;
                due.push(id);
            } else if matches!(trigger, Trigger::Interval(_)) {
                tracing::warn!(table = %table.name, "the next snapshot is due while the last one is still being made; it is left out");
            }
        }
        due
    }

    /// The snapshot of a table was made, or was not.
    pub fn ended(&mut self, table: TableId, made: bool, now: Instant) {
        self.running.remove(&table);
        if let Some(watch) = self.tables.get_mut(&table) {
            watch.failures = if made { 0 } else { watch.failures.saturating_add(1) };
            let pause = FIRST_PAUSE.saturating_mul(1 << watch.failures.saturating_sub(1).min(16)).min(LONGEST_PAUSE);
            watch.not_before = if made { now } else { now + pause };
        }
    }
}

/// Whether the newest snapshot has the table's rows, but not its partitions. Another one then publishes no new row.
fn has_only_a_new_layout(state: &ClusterState, table: &Table) -> bool {
    state.layout_since(table.id) == table.version
        && state.snapshots.newest(table.id).is_some_and(|newest| newest.table_version + 1 == table.version)
}

/// Whether a mirror's own snapshots would go to the location that it reads, where another cluster publishes.
fn would_overwrite_its_source(state: &ClusterState, table: &Table) -> bool {
    let spec =
        table.dataset.as_ref().filter(|_| table.is_published_elsewhere()).and_then(|dataset| dataset.spec().ok());
    spec.is_some_and(|spec| {
        state.snapshots.location_for(&table.params).is_some_and(|location| reads_from(&spec, &location))
    })
}

#[cfg(test)]
mod tests {
    use ancho_control::state::{
        Command, Dataset, NewTable, Outcome, Request, StagedPart,
        testing::{id, new_table, register},
    };
    use ancho_core::ids::{RequestId, WriteId};

    use super::*;

    struct Cluster(ClusterState);

    impl Cluster {
        fn apply(&mut self, command: Command) -> Outcome {
            self.0.apply(Request { id: RequestId::new(), now_ms: 0, command }).outcome.unwrap()
        }

        fn create(&mut self, name: &str, options: &[(&str, &str)], dataset: Option<Dataset>) -> TableId {
            let params = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let table = NewTable { params, dataset, ..new_table(name, 1, &["a"]) };
            match self.apply(Command::CreateTable(Box::new(table))) {
                Outcome::Table { id, .. } => id,
                other => panic!("{other:?}"),
            }
        }

        fn commit(&mut self, table: TableId, refreshed: bool) {
            let known = &self.0.tables[&table];
            let partition = known.partitions.values().next().unwrap();
            let part = StagedPart {
                protection: Default::default(),
                partition: partition.id,
                epoch: partition.epoch,
                executor: id("a"),
                incarnation: "1".into(),
                rows: 1,
                bytes: 1,
                columns: vec![],
                deleted: 0,
                base: None,
            };
            let refreshed = refreshed.then(|| known.dataset.clone().unwrap());
            self.apply(Command::CommitWrite {
                table,
                write_id: WriteId::new(),
                overwrite: false,
                parts: vec![part],
                refreshed,
                based_on: None,
                request: None,
                schema_version: 0,
            });
        }
    }

    #[test]
    fn each_trigger_has_its_moment() {
        let mut cluster = Cluster(ClusterState::default());
        cluster.apply(register("a", "1"));
        let on = ("snapshots", "enabled");
        let dataset = Dataset {
            definition: "d".into(),
            from: "f".into(),
            refresh_mode: "full".into(),
            refreshed_at_ms: None,
            loaded_version: 0,
            served: None,
            position: None,
        };
        cluster.create("silent", &[], None);
        let by_time = cluster.create("by_time", &[on, ("snapshots_trigger_threshold", "10s")], None);
        let by_count = cluster.create(
            "by_count",
            &[on, ("snapshots_trigger", "stream_batches"), ("snapshots_trigger_threshold", "2")],
            None,
        );
        let by_refresh = cluster.create("by_refresh", &[on], Some(dataset));
        let always = cluster.create(
            "always",
            &[on, ("snapshots_trigger_threshold", "10s"), ("snapshots_creation_policy", "always")],
            None,
        );
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut due = Due::default();
        assert_eq!(due.sweep(&cluster.0, at(0)), []);
        assert_eq!(due.sweep(&cluster.0, at(10)), [], "no table has rows");
        for table in [by_time, by_count, always] {
            cluster.commit(table, false);
        }
        assert_eq!(due.sweep(&cluster.0, at(15)), [], "the period began anew");
        cluster.commit(by_refresh, true);
        assert_eq!(due.sweep(&cluster.0, at(15)), [by_refresh]);
        cluster.commit(by_count, false);
        assert_eq!(due.sweep(&cluster.0, at(16)), [by_count], "the refreshed one is still being made");
        assert_eq!(due.sweep(&cluster.0, at(20)), [by_time, always]);
        due.ended(by_time, false, at(21));
        assert_eq!(due.sweep(&cluster.0, at(25)), [], "it failed, and waits a little");
        assert_eq!(due.next, Some(at(26)));
        assert_eq!(due.sweep(&cluster.0, at(26)), [by_time], "but not for a whole period");
        due.ended(by_time, true, at(27));
        due.ended(always, true, at(27));
        assert_eq!(
            due.sweep(&cluster.0, at(30)),
            [by_time, always],
            "nothing was noted, so something is still missing"
        );
        assert_eq!(due.next, Some(at(40)));
        due.tables.clear();
        due.ended(by_refresh, false, at(31));
        assert_eq!(due.sweep(&cluster.0, at(31)), [by_refresh]);
    }
}
