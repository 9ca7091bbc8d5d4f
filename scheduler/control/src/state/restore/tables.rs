//! Executors keep the definitions of their tables, so that a restore can bring back those that the state never had.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use ancho_core::{
    durability::Durability,
    ids::{ExecutorId, TableId},
    recovery::Inventory,
    release::ClusterVersion,
};
use serde::{Deserialize, Serialize};

use crate::state::{
    cluster::{ClusterState, Dataset, Table},
    statistics::empty_columns,
};

/// A table without anything that writes change.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Definition {
    pub(super) table: Table,
    /// How many partitions it has on all executors.
    partitions: usize,
}

impl Definition {
    fn of(table: &Table) -> Self {
        let unloaded =
            |dataset| Dataset { refreshed_at_ms: None, loaded_version: 0, served: None, position: None, ..dataset };
        let empty = Table {
            id: table.id,
            name: table.name.clone(),
            schema: table.schema.clone(),
            partition_spec: table.partition_spec.clone(),
            primary_key: table.primary_key.clone(),
            params: table.params.clone(),
            dataset: table.dataset.clone().map(unloaded),
            load: None,
            version: 0,
            schema_version: table.schema_version,
            params_version: table.params_version,
            alterations: Vec::new(),
            partitions: Default::default(),
            columns: empty_columns(&table.schema.0),
        };
        Self { table: empty, partitions: table.partitions.len() }
    }
}

impl ClusterState {
    /// Makes `definitions` those of the loaded tables of which an executor owns a partition, and answers whether they have
    /// changed. Only tables that are not among the `encoded` ones are encoded again.
    pub(in crate::state) fn update_definitions(
        &self,
        executor: &ExecutorId,
        definitions: &mut BTreeMap<TableId, String>,
        encoded: &mut BTreeMap<TableId, Weak<Table>>,
    ) -> bool {
        let are_kept = self.cluster_version() >= ClusterVersion::V2;
        let owns = |table: &Table| table.partitions.count_owned_by(executor) > 0;
        let (former, mut is_changed) = (std::mem::take(encoded), false);
        for table in self.listed().filter(|table| are_kept && table.load.is_none() && owns(table)) {
            let current = Arc::downgrade(table);
            if former.get(&table.id).is_none_or(|known| !known.ptr_eq(&current))
                && let Ok(json) = serde_json::to_string(&Definition::of(table))
            {
                is_changed |= definitions.get(&table.id) != Some(&json);
                definitions.insert(table.id, json);
            }
            encoded.insert(table.id, current);
        }
        let count = definitions.len();
        definitions.retain(|id, _| encoded.contains_key(id));
        is_changed || definitions.len() != count
    }
}

/// A note for each table that an executor knows with other options or constraints, from a state that is lost.
pub(super) fn outdated(state: &ClusterState, inventories: &[Inventory]) -> BTreeSet<String> {
    let definitions = inventories.iter().flat_map(|disk| disk.definitions.values());
    let tables = definitions.filter_map(|json| serde_json::from_str::<Definition>(json).ok()).map(|found| found.table);
    let is_newer =
        |table: &Table| {
            state.tables.get(&table.id).filter(|own| own.name == table.name && own.params != table.params).is_some_and(
                |own| own.params_version < table.params_version || own.schema_version < table.schema_version,
            )
        };
    let note = |table: Table| {
        format!("options or constraints of table {} were changed after the backup; repeat those changes", table.name)
    };
    tables.filter(is_newer).map(note).collect()
}

/// The tables that an executor knows with newer options, under which writes are acknowledged without a journal.
pub(super) fn unjournaled(state: &ClusterState, inventories: &[Inventory]) -> BTreeSet<TableId> {
    let definitions = inventories.iter().flat_map(|disk| disk.definitions.values());
    let tables = definitions.filter_map(|json| serde_json::from_str::<Definition>(json).ok()).map(|found| found.table);
    let is_newer = |table: &Table| state.tables.get(&table.id).is_some_and(|t| t.params_version < table.params_version);
    tables.filter(|table| is_newer(table) && table.durability() != Durability::ObjectStore).map(|t| t.id).collect()
}

/// Gives tables the layouts that they got after the state, in which their partition keys mean something else. Returns how
/// many partitions each should have.
pub(super) fn adopt_layouts(
    state: &mut ClusterState,
    inventories: &[Inventory],
    trusts_journals: bool,
) -> BTreeMap<TableId, usize> {
    let unjournaled = unjournaled(state, inventories);
    let is_stored = |table: &Table| {
        trusts_journals && table.durability() == Durability::ObjectStore && !unjournaled.contains(&table.id)
    };
    let mut swapped = adopt_growth(state, inventories, &is_stored);
    for (disk, seen) in inventories.iter().filter_map(|disk| Some((disk, disk.seen.as_ref()?))) {
        let last = state.history().fork(&seen.timelines).map_or(TableId(state.next_table), |fork| fork.after_table);
        for (id, json) in disk.definitions.iter().filter(|(id, _)| **id <= last) {
            let (Ok(found), Some(own)) = (serde_json::from_str::<Definition>(json), state.tables.get(id).cloned())
            else {
                continue;
            };
            let held: Vec<_> = disk.replicas.iter().filter(|replica| replica.table == Some(*id)).collect();
            let has_any = |table: &Table| held.iter().any(|replica| table.partitions.contains_key(&replica.partition));
            if is_stored(&own)
                || found.table.schema_version <= own.schema_version
                || found.table.partition_spec == own.partition_spec
                || has_any(&own)
            {
                continue;
            }
            let copy =
                state.tables.values().find(|table| table.is_relayout_copy() && has_any(table)).map(|copy| copy.id);
            let partitions = copy.and_then(|copy| state.tables.remove(&copy)).map(|copy| copy.partitions.clone());
            for partition in own.partitions.keys() {
                state.forget_loaded(*partition);
                state.moves.remove(partition);
                state.snapshots.distrust(*partition);
            }
            let (name, partitions) = (own.name.clone(), partitions.unwrap_or_default());
            state.tables.insert(*id, Arc::new(Table { name, partitions, version: own.version + 1, ..found.table }));
            state.backups.stored.tables.remove(id);
            state.positions.remove(id);
            swapped.insert(*id, found.partitions);
        }
    }
    swapped
}

/// Gives tables the specs with which they gained numbered partitions after the state, so that these are adopted beside
/// the known ones. Returns how many partitions each should have.
fn adopt_growth(
    state: &mut ClusterState,
    inventories: &[Inventory],
    is_stored: &dyn Fn(&Table) -> bool,
) -> BTreeMap<TableId, usize> {
    let mut grown = BTreeMap::new();
    for (disk, seen) in inventories.iter().filter_map(|disk| Some((disk, disk.seen.as_ref()?))) {
        let last = state.history().fork(&seen.timelines).map_or(TableId(state.next_table), |fork| fork.after_table);
        for (id, json) in disk.definitions.iter().filter(|(id, _)| **id <= last) {
            let (Ok(found), Some(own)) = (serde_json::from_str::<Definition>(json), state.tables.get_mut(id)) else {
                continue;
            };
            // A swap raises the schema version too, but leaves the table none of its partitions.
            let mut held = disk.replicas.iter().filter(|replica| replica.table == Some(*id) && replica.version > 0);
            let is_kept = found.table.schema_version == own.schema_version
                || (found.table.schema_version > own.schema_version
                    && held.any(|replica| own.partitions.contains_key(&replica.partition)));
            let spec = found.table.partition_spec;
            if is_kept && spec != own.partition_spec && own.can_grow_to(&spec) && !is_stored(own.as_ref()) {
                Arc::make_mut(own).partition_spec = spec;
                grown.insert(*id, found.partitions);
            }
        }
    }
    grown
}

/// A loss for each of those tables that has fewer partitions than it should.
pub(super) fn incomplete(state: &ClusterState, swapped: &BTreeMap<TableId, usize>) -> Vec<String> {
    let loss = |(id, expected): (&TableId, &usize)| {
        let table = state.tables.get(id).filter(|table| table.partitions.len() < *expected)?;
        Some(format!(
            "table {} was repartitioned after the backup, and only {} of its {expected} partitions were found",
            table.name,
            table.partitions.len()
        ))
    };
    swapped.iter().filter_map(loss).collect()
}

/// Adds, without partitions, the tables that were created after the state, unless it uses their names or IDs for
/// something else. Returns how many partitions each should have.
pub(super) fn add_unknown(state: &mut ClusterState, inventories: &[Inventory]) -> BTreeMap<TableId, usize> {
    let mut disks: Vec<_> = inventories.iter().filter_map(|disk| Some((disk, disk.seen.as_ref()?))).collect();
    // The newest definition counts.
    disks.sort_by_key(|(_, seen)| std::cmp::Reverse(seen.revision));
    let (mut added, mut tried) = (BTreeMap::new(), BTreeSet::new());
    for (disk, seen) in disks {
        // A lower ID is of a table that the state has, or has dropped.
        let last = state.history().fork(&seen.timelines).map_or(TableId(state.next_table), |fork| fork.after_table);
        for (id, json) in disk.definitions.iter().filter(|(id, _)| **id > last && tried.insert(**id)) {
            let Ok(Definition { table, partitions }) = serde_json::from_str(json) else { continue };
            let mut replicas = inventories.iter().flat_map(|disk| &disk.replicas).filter(|r| r.table == Some(*id));
            let is_taken = state.tables.contains_key(id)
                || state.snapshots.dropped.contains_key(id)
                || state.has_relation(&table.name)
                || replicas.any(|replica| state.find_partition(replica.partition).is_some());
            if !is_taken {
                state.adopt_schema(&table.name);
                state.tables.insert(*id, Arc::new(table));
                added.insert(*id, partitions);
            }
        }
    }
    state.next_table = added.keys().fold(state.next_table, |last, id| last.max(id.0));
    added
}
