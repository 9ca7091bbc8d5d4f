//! Tables that have, or had, files in a cold tier. Which files those are is known only to the executors.
use std::collections::BTreeMap;

use ancho_core::{
    cold_tier::{self, ColdSettings},
    ids::TableId,
    table_options::{
        TableOptions,
        cold::{EXPRESS_PATH, LOCATION, is_of_cold_tier},
    },
};

use super::cluster::{ClusterState, Table};

fn has_cold_tier(params: &BTreeMap<String, String>) -> bool {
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

    /// Remembers where a table that is being dropped has its cold files.
    pub(super) fn note_dropped_cold_tier(&mut self, table: &Table) {
        if has_cold_tier(&table.params) {
            let mut params = table.params.clone();
            params.retain(|name, _| is_of_cold_tier(name));
            self.dropped_cold_tiers.insert(table.id, params);
        }
    }
}
