//! When datasets over queries are refreshed: after their inputs have changed, and after the datasets that they read.
use std::collections::{BTreeMap, BTreeSet};

use ancho_control::{
    refresh::{Declared, Next, Policy},
    state::{ClusterState, TableName, Trigger},
};
use ancho_core::spec::DatasetSpec;

use crate::datasets::queries::graph::{self, Graph};

/// The least pause between two refreshes that changes cause. It is also at least as long as the last refresh.
const MIN_PAUSE_MS: u64 = 500;
/// The same after an incremental refresh.
const MIN_INCREMENTAL_PAUSE_MS: u64 = 200;

/// What the leader remembers between its rounds. A new leader loses nothing by starting without it.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// The versions of each outdated dataset's inputs.
    unseen: BTreeMap<String, String>,
    /// Those that its latest attempt started on. After a failure, only other ones make it due again.
    tried: BTreeMap<String, String>,
    due_since_ms: BTreeMap<String, u64>,
}

impl Order {
    /// The next refresh of each idle dataset that does not wait for another.
    pub(super) fn next<'a>(
        &mut self,
        state: &ClusterState,
        all: &[(Declared<'a>, &DatasetSpec, &Policy)],
        is_busy: &dyn Fn(&Declared<'_>) -> bool,
        now_ms: u64,
    ) -> Vec<(Declared<'a>, Next)> {
        let unseen = all
            .iter()
            .filter_map(|(_, spec, _)| graph::unseen_versions(state, spec).map(|now| (spec.name.clone(), now)));
        self.unseen = unseen.collect();
        self.tried.retain(|name, _| self.unseen.contains_key(name));
        let former = std::mem::take(&mut self.due_since_ms);
        let (mut planned, mut pending) = (Vec::new(), BTreeSet::new());
        for (dataset, spec, policy) in all {
            if is_busy(dataset) {
                pending.insert(dataset.name);
                continue;
            }
            let after_change = self.after_change(state, dataset);
            let next = dataset.next(policy, now_ms).into_iter().chain(after_change).min_by_key(|next| next.start_ms);
            let Some(next) = next.filter(|_| !dataset.is_loading) else { continue };
            if after_change.is_some() || next.start_ms <= now_ms {
                pending.insert(dataset.name);
                if spec.is_query() {
                    let since_ms = former.get(dataset.name).copied().unwrap_or(now_ms);
                    self.due_since_ms.insert(dataset.name.to_owned(), since_ms);
                }
            }
            planned.push((*dataset, next));
        }
        if !self.due_since_ms.is_empty() {
            let graph = Graph::of(state, &[]);
            planned.retain(|(dataset, _)| !self.waits(state, &graph, dataset.name, &pending));
        }
        planned
    }

    pub(super) fn started(&mut self, dataset: &str) {
        self.due_since_ms.remove(dataset);
        self.tried.extend(self.unseen.remove_entry(dataset));
    }

    fn after_change(&self, state: &ClusterState, dataset: &Declared<'_>) -> Option<Next> {
        let versions = self.unseen.get(dataset.name)?;
        if dataset.refreshes.is_some_and(|known| known.unfinished.is_some())
            && self.tried.get(dataset.name) == Some(versions)
        {
            return None;
        }
        let latest = dataset.refreshes.and_then(|known| known.history.back());
        let report = latest.and_then(|last| state.refresh_report(dataset.name, last.attempt.id));
        let pause =
            if report.is_some_and(|report| report.reason.is_none()) { MIN_INCREMENTAL_PAUSE_MS } else { MIN_PAUSE_MS };
        let start_ms =
            latest.map_or(0, |last| last.ended_ms + last.ended_ms.saturating_sub(last.started_ms).max(pause));
        Some(Next { due_ms: start_ms, start_ms, trigger: Trigger::Schedule, number: 1 })
    }

    /// A dataset waits for one refresh of each pending ancestor, and no more, since below a stream all are always
    /// pending. In a cycle it starts, and fails with the names.
    fn waits(&self, state: &ClusterState, graph: &Graph<'_>, dataset: &str, pending: &BTreeSet<&str>) -> bool {
        let Some(since_ms) = self.due_since_ms.get(dataset) else { return false };
        let ancestors = graph.ancestors(&TableName::of_dataset(dataset)).unwrap_or_default();
        ancestors.iter().map(ToString::to_string).any(|name| {
            let latest = state.refresh_state(&name).and_then(|known| known.history.back());
            pending.contains(name.as_str()) && latest.is_none_or(|last| last.ended_ms < *since_ms)
        })
    }
}
