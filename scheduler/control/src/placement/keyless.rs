//! When a keyless table gains numbered partitions, and which of them take the rows of a write. Pure.
use std::collections::BTreeMap;

use ancho_core::partition::{
    PartitionKey, PartitionSpec,
    auto::{AutoLayout, Rotation, SpreadBy, Window},
};

use super::growth::{GrowthPolicy, MIN_PARTITIONS, Size, executors, is_automatic, layout, may_change, view_hash};
use crate::state::{ClusterState, NewPartition, Partition, Table, relayout::RelayoutChange};

impl GrowthPolicy {
    /// Whether a table gets more partitions without a copy. Moves cannot share out a few that hold twice the limit.
    /// The first layout of an incremental view takes a copy, which buckets its rows by their hash if that is even.
    pub(super) fn grows_in_place(self, table: &Table) -> bool {
        let is_oversized = |p: &Partition| self.is_exceeded(Size { rows: p.rows / 2 + 1, bytes: p.bytes / 2 });
        table.takes_rows_anywhere()
            && (table.partitions.len() >= MIN_PARTITIONS as usize || !table.partitions.values().any(is_oversized))
            && (table.partition_spec.is_numbered() || view_hash(table).is_none())
    }

    /// The partitions that a table lacks for the rows that it has.
    #[must_use]
    pub fn growth(self, state: &ClusterState, table: &Table) -> Option<RelayoutChange> {
        self.growth_to(state, table, Size::of(table))
    }

    /// Those that it lacks for a write of this size.
    #[must_use]
    pub fn growth_for(
        self,
        state: &ClusterState,
        table: &Table,
        written: Size,
        overwrites: bool,
    ) -> Option<RelayoutChange> {
        let kept = if overwrites { Size::default() } else { Size::of(table) };
        let size =
            Size { rows: kept.rows.saturating_add(written.rows), bytes: kept.bytes.saturating_add(written.bytes) };
        self.growth_to(state, table, size)
    }

    fn growth_to(self, state: &ClusterState, table: &Table, size: Size) -> Option<RelayoutChange> {
        let count = self.count(size, executors(state));
        let is_due = table.partitions.len() < count as usize
            && size.rows > self.min_partition_rows()
            && self.is_large(table, size)
            && self.grows_in_place(table)
            && is_automatic(state, table)
            && may_change(table);
        let layout = is_due.then(|| layout(table, count, size.rows, None))?;
        let spec = Some(layout.spec()).filter(|spec| table.can_grow_to(spec))?;
        // The one partition of a table that had no layout keeps its key, by which snapshots and writes know it.
        let keys = layout.keys().into_iter().skip(usize::from(table.partition(&PartitionKey::default()).is_some()));
        let missing = keys.filter(|key| table.partition(key).is_none());
        let partitions = missing.map(|key| NewPartition { key, owners: Vec::new() }).collect();
        Some(RelayoutChange::Grow { table: table.id, schema_version: table.schema_version, spec, partitions })
    }

    /// The window for a write that has at least so many rows. 0 bytes are an unknown size.
    #[must_use]
    pub fn window(self, state: &ClusterState, table: &Table, written: Size, overwrites: bool) -> Option<Window> {
        // A copy is made to even the partitions out.
        let partitions = self.open_files(state, table, written.bytes).filter(|_| !table.is_relayout_copy())? as usize;
        let table_rows = written.rows.saturating_add(if overwrites { 0 } else { table.rows() });
        let window = Window { partitions, rows: self.rows, bytes: self.bytes, table_rows };
        (partitions < table.partitions.len()).then_some(window)
    }
}

/// The spec by which the senders of a write route its rows. Of numbered partitions, it prefers those that have few.
#[must_use]
pub fn routing(table: &Table, overwrites: bool, window: Option<Window>) -> PartitionSpec {
    match table.partition_spec.auto_layout() {
        Some(AutoLayout { count, by: SpreadBy::Runs(run_rows) }) if !table.partitions.is_empty() => {
            let mean = table.rows() / table.partitions.len() as u64;
            let most = if overwrites { u64::MAX } else { mean + mean / 4 + u64::from(run_rows) };
            let (open, ahead): (Vec<_>, Vec<_>) = table.partitions.values().partition(|p| p.rows <= most);
            Rotation { keys: interleaved(open), later: interleaved(ahead), join_after: table.rows(), window }
                .spec(count, run_rows)
        }
        _ => table.partition_spec.clone(),
    }
}

/// Neighbours have different primaries, so that a window keeps all executors at work.
fn interleaved(partitions: Vec<&Partition>) -> Vec<PartitionKey> {
    let (mut counts, mut ranked) = (BTreeMap::new(), Vec::new());
    for partition in partitions {
        let rank: &mut usize = counts.entry(partition.owners.first()).or_default();
        *rank += 1;
        ranked.push((*rank, partition.owners.first(), &partition.key));
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, _, key)| key.clone()).collect()
}

#[cfg(test)]
mod tests;
