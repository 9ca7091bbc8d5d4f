//! Tables that have, or had, files in a cold tier. Which files those are is known only to the executors.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::{
    cold_tier::{self, ColdSettings},
    ids::{ExecutorId, TableId},
    recovery::Seen,
    table_options::{
        TableOptions,
        cold::{EXPRESS_PATH, LOCATION, is_of_cold_tier},
    },
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::cluster::{ClusterState, Liveness, Table};

/// Says in a cold tier's store that a cluster uses the objects of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdClaim {
    /// The timeline of the leader that wrote it.
    pub timeline: Uuid,
    revision: u64,
    executors: BTreeSet<ExecutorId>,
}

pub(super) fn has_cold_tier(params: &BTreeMap<String, String>) -> bool {
    params.contains_key(LOCATION) || params.contains_key(EXPRESS_PATH)
}

impl ClusterState {
    /// The tables with a cold tier, and the dropped ones whose objects are not all deleted yet.
    pub fn cold_tiers(&self) -> impl Iterator<Item = (TableId, ColdSettings)> {
        let live = self.tables.values().map(|table| (table.id, &table.params));
        let all = live.chain(self.dropped_cold_tiers.iter().map(|(id, params)| (*id, params)));
        all.filter(|(_, params)| has_cold_tier(params))
            .filter_map(|(id, params)| Some((id, ColdSettings::of(&TableOptions::parse(params)).ok()??)))
    }

    /// The folders that may hold cold files of a table. After a restore, executors know the cluster by several IDs.
    #[must_use]
    pub fn cold_folders(&self, table: TableId) -> Vec<String> {
        let aliases = self.recovery.aliases.iter().filter(|alias| **alias != self.cluster_id);
        std::iter::once(&self.cluster_id).chain(aliases).map(|id| cold_tier::folder(id, table)).collect()
    }

    /// The claim of this state.
    #[must_use]
    pub fn cold_claim(&self) -> ColdClaim {
        let executors = self.executors.keys().cloned().collect();
        ColdClaim { timeline: self.history().current(), revision: self.revision, executors }
    }

    /// Whether a claim is of an earlier state of this cluster, or of one whose executors have all come over in a restore.
    #[must_use]
    pub fn inherits_cold_claim(&self, claim: &ColdClaim) -> bool {
        let seen = Seen { timelines: vec![claim.timeline], revision: claim.revision };
        // A restore also takes the inventory of executors that go on serving the original, but those are never up here.
        let has_come_over = |id: &ExecutorId| {
            self.recovery.adopted.get(id) == Some(&claim.timeline)
                && self.executors.get(id).is_some_and(|executor| executor.liveness == Liveness::Up)
        };
        self.history().continues(self.revision, &seen)
            || (!claim.executors.is_empty() && claim.executors.iter().all(has_come_over))
    }

    /// Remembers where a table that is being dropped has its cold files.
    pub(super) fn note_dropped_cold_tier(&mut self, table: &Table) {
        if has_cold_tier(&table.params) {
            let mut params = table.params.clone();
            params.retain(|name, _| is_of_cold_tier(name));
            self.dropped_cold_tiers.insert(table.id, params);
        }
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::release::ClusterVersion;

    use super::*;
    use crate::state::{
        Catalog, Command, Restore,
        alter::fixed_difference,
        testing::{Cluster, id},
    };

    fn elected(state: &ClusterState) -> ClusterState {
        let mut cluster = Cluster(state.clone());
        cluster.0.cluster_version = ClusterVersion::V2;
        cluster.ok(Command::BeginTimeline { id: Uuid::new_v4() });
        cluster.0
    }

    #[test]
    fn a_claim_is_inherited_by_later_leaders_and_not_by_copies() {
        let first = elected(&Cluster::with_executors(&["a"]).0);
        let (original, copy) = (elected(&first), elected(&first));
        assert!(original.inherits_cold_claim(&first.cold_claim()));
        assert!(!original.inherits_cold_claim(&copy.cold_claim()) && !copy.inherits_cold_claim(&original.cold_claim()));

        let mut restored = elected(&Cluster::with_executors(&[]).0);
        let (catalog, claim) = (Some(Catalog::of(&original)), original.cold_claim());
        let restore = Restore { timeline: Uuid::new_v4(), catalog, trusts_journals: true, inventories: Vec::new() };
        restored.restore(restore, 0).unwrap();
        assert!(!restored.inherits_cold_claim(&claim) && !original.inherits_cold_claim(&restored.cold_claim()));
        restored.recovery.adopted.insert(id("a"), claim.timeline);
        assert!(!restored.inherits_cold_claim(&claim), "its executor may still serve the original");
        restored.executors.get_mut(&id("a")).unwrap().liveness = Liveness::Up;
        assert!(restored.inherits_cold_claim(&claim));
    }

    #[test]
    fn a_stored_claim_is_read() {
        let stored = r#"{"timeline":"00000000-0000-0000-0000-000000000007","revision":3,"executors":["a"]}"#;
        let claim = ColdClaim { timeline: Uuid::from_u128(7), revision: 3, executors: [id("a")].into() };
        assert_eq!(serde_json::from_str::<ColdClaim>(stored).unwrap(), claim);
    }

    #[test]
    fn a_second_location_does_not_take_the_place_of_the_first() {
        let with = |names: &[&str]| -> BTreeMap<String, String> {
            names.iter().map(|name| ((*name).to_owned(), "s3://a".to_owned())).collect()
        };
        let (express, both) = (with(&[EXPRESS_PATH]), with(&[EXPRESS_PATH, LOCATION]));
        assert_eq!(fixed_difference(&express, &both), Some(LOCATION));
        assert_eq!(fixed_difference(&with(&[]), &both), None);
    }
}
