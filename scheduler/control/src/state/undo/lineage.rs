//! What leads from a name and a time to a table, from cluster version 4 on: the names that each table had, and
//! how long it was without rows.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{ids::TableId, release::ClusterVersion};
use serde::{Deserialize, Serialize};

use super::Stamp;
use crate::state::{ClusterState, Command, KEEP_COMMITS, Table, TableName, is_internal_schema};

/// Most names of one table.
pub(super) const MAX_NAMES: usize = 64;
/// Most lineages of tables that are not kept any more. Without one, a time may lead to the successor.
pub(super) const MAX_GONE: usize = 1000;

/// The past of one table.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Lineage {
    /// Oldest first.
    names: Vec<HeldName>,
    /// The name under which it replaced a table in a transaction, which may have renamed it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaced: Option<TableName>,
    /// Its versions before the first write, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unwritten: Vec<Stamp>,
    /// When the last of these ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_write_ms: Option<u64>,
    /// Its history was purged up to this version, from cluster version 5 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    purged_before: Option<u64>,
}

/// A name, and when a table had it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct HeldName {
    name: TableName,
    from_ms: u64,
    until_ms: Option<u64>,
}

impl Lineage {
    fn present_name(&self) -> Option<&TableName> {
        self.names.last().filter(|held| held.until_ms.is_none()).map(|held| &held.name)
    }

    fn end_name(&mut self, now_ms: u64) {
        if let Some(held) = self.names.last_mut() {
            held.until_ms.get_or_insert(now_ms);
        }
    }

    fn begin_name(&mut self, table: &Table, now_ms: u64) {
        // A dataset without rows has not been loaded.
        if self.names.is_empty() && table.dataset.is_none() && table.partitions.values().all(|p| p.version == 0) {
            self.unwritten.push(Stamp { version: table.version, at_ms: now_ms });
        }
        self.end_name(now_ms);
        if self.names.len() >= MAX_NAMES {
            self.names.remove(0);
        }
        self.names.push(HeldName { name: table.name.clone(), from_ms: now_ms, until_ms: None });
    }

    /// Its present version, if it was never written.
    fn unwritten_now(&self) -> Option<u64> {
        self.unwritten.last().filter(|_| self.first_write_ms.is_none()).map(|last| last.version)
    }
}

/// Whether users can read a table by a name that outlasts their session.
fn has_name(table: &Table) -> bool {
    !table.is_hidden() && table.load.is_none() && !table.name.is_temporary() && !is_internal_schema(&table.name.schema)
}

impl ClusterState {
    /// The table that had a name at a time, if that is recorded. It may not be kept any more.
    #[must_use]
    pub fn named_at(&self, name: &TableName, at_ms: u64) -> Option<TableId> {
        let all = self.undo.lineages.iter().flat_map(|(id, lineage)| lineage.names.iter().map(move |held| (*id, held)));
        let covers = |held: &HeldName| held.from_ms <= at_ms && held.until_ms.is_none_or(|until_ms| at_ms < until_ms);
        // Two may overlap if the clock of a new leader was behind.
        let found = all.filter(|(_, held)| held.name == *name && covers(held)).max_by_key(|(_, held)| held.from_ms);
        found.map(|(id, _)| id)
    }

    /// Whether a table's past is recorded. That of one that was dropped before cluster version 4 is not.
    #[must_use]
    pub fn has_lineage(&self, id: TableId) -> bool {
        self.undo.lineages.contains_key(&id)
    }

    /// Whether a former version of a table was purged. Executors may still have its files.
    #[must_use]
    pub fn is_purged(&self, table: &Table, version: u64) -> bool {
        let before = self.undo.lineages.get(&table.id).and_then(|lineage| lineage.purged_before);
        // A restore of the cluster may have put the table back to an earlier version.
        before.is_some_and(|before| version < before.min(table.version))
    }

    pub(super) fn record_purge(&mut self, id: TableId, before: u64) {
        if self.live_or_dropped(id).is_some() {
            let lineage = self.undo.lineages.get_or_insert_with(id, Lineage::default);
            lineage.purged_before = lineage.purged_before.max(Some(before));
        }
    }

    /// The names that a table has had. One that lasted only within a transaction is known if it was dropped under it.
    fn held_names(&self, id: TableId) -> Vec<&TableName> {
        let held = self.undo.lineages.get(&id).into_iter().flat_map(|lineage| &lineage.names);
        held.map(|held| &held.name).chain(self.undo.dropped.get(&id).map(|dropped| &dropped.table.name)).collect()
    }

    /// These names, and all that a chain of renames and replacements links to them.
    pub(super) fn linked_names(&self, mut names: BTreeSet<TableName>) -> BTreeSet<TableName> {
        let mut unlinked: Vec<Vec<&TableName>> = Vec::new();
        for (id, lineage) in self.undo.lineages.iter() {
            let mut group = self.held_names(*id);
            group.extend(lineage.replaced.as_ref());
            unlinked.push(group);
        }
        loop {
            let known = names.len();
            unlinked.retain(|group| {
                let is_linked = group.iter().any(|name| names.contains(*name));
                if is_linked {
                    names.extend(group.iter().copied().cloned());
                }
                !is_linked
            });
            if names.len() == known {
                return names;
            }
        }
    }

    /// The version that a table had at a time between its creation and its first write.
    #[must_use]
    pub fn unwritten_version_at(&self, table: &Table, at_ms: u64) -> Option<u64> {
        let lineage = self.undo.lineages.get(&table.id)?;
        let is_before = match lineage.first_write_ms {
            Some(first_ms) => at_ms < first_ms,
            // A restore of the cluster may have found rows that its catalog lacked.
            None => table.version <= lineage.unwritten_now()? && table.rows() == 0,
        };
        let found = lineage.unwritten.iter().rev().find(|stamp| stamp.at_ms <= at_ms).filter(|_| is_before)?;
        // A transaction's table may be older.
        Some(found.version.min(table.version))
    }

    /// Whether a command that is about to be applied is a frequent one that gives and takes no name.
    pub(in crate::state) fn keeps_names(&self, command: &Command) -> bool {
        match command {
            // The commit of a load gives its table the name.
            Command::CommitWrite { table, .. } => self.tables.get(table).is_none_or(|table| table.load.is_none()),
            Command::CommitTransaction { .. }
            | Command::SetPositions { .. }
            | Command::EnsurePartitions { .. }
            | Command::Draw(_)
            | Command::Reserve { .. }
            | Command::AbortWrites { .. }
            | Command::RenewLoad { .. }
            | Command::ReportLoaded { .. }
            | Command::ChangeLoaded { .. }
            | Command::SetRooms { .. }
            | Command::TakeSnapshotLease { .. }
            | Command::RenewSnapshotLease { .. }
            | Command::ReleaseSnapshotLease { .. } => true,
            Command::CommitGroup { command, .. }
            | Command::WithPositions { command, .. }
            | Command::WithReads { command, .. }
            | Command::WithOutbox { command, .. }
            | Command::WithLocks { command, .. }
            | Command::InRefresh { command, .. } => self.keeps_names(command),
            _ => false,
        }
    }

    /// Records the names that a command has given and taken.
    pub(in crate::state) fn record_names(&mut self, now_ms: u64) {
        if self.cluster_version() < ClusterVersion::V4 {
            return;
        }
        let named = self.tables.values().filter(|table| has_name(table));
        let recorded = self.undo.lineages.iter().filter_map(|(id, lineage)| Some((*id, lineage.present_name()?)));
        if named.clone().map(|table| (table.id, &table.name)).eq(recorded.clone()) {
            return;
        }
        let has_lost = |id: &TableId| self.tables.get(id).is_none_or(|table| !has_name(table));
        let ended: Vec<TableId> = recorded.map(|(id, _)| id).filter(has_lost).collect();
        let name_of = |id: TableId| self.undo.lineages.get(&id).and_then(Lineage::present_name);
        let begun: Vec<Arc<Table>> = named.filter(|table| name_of(table.id) != Some(&table.name)).cloned().collect();
        for id in ended {
            self.undo.lineages.get_or_insert_with(id, Lineage::default).end_name(now_ms);
        }
        for table in begun {
            self.undo.lineages.get_or_insert_with(table.id, Lineage::default).begin_name(&table, now_ms);
        }
        self.forget_oldest_lineages();
    }

    fn forget_oldest_lineages(&mut self) {
        let gone = self.undo.lineages.iter().filter(|(id, _)| self.live_or_dropped(**id).is_none());
        let mut gone: Vec<(Option<u64>, TableId)> =
            gone.map(|(id, lineage)| (lineage.names.last().and_then(|held| held.until_ms), *id)).collect();
        gone.sort_unstable();
        for (_, id) in &gone[..gone.len().saturating_sub(MAX_GONE)] {
            self.undo.lineages.remove(id);
        }
    }

    /// Records that a table of a transaction takes a name, if another table has it.
    pub(in crate::state) fn record_replacement(&mut self, id: TableId, name: &TableName) {
        if self.cluster_version() >= ClusterVersion::V4 && self.table(name).is_some_and(|table| has_name(table)) {
            self.undo.lineages.get_or_insert_with(id, Lineage::default).replaced = Some(name.clone());
        }
    }

    /// Records that the version which was just recorded has rows, although no partition was written for it.
    pub(in crate::state) fn record_first_write(&mut self, id: TableId, at_ms: u64) {
        if let Some(lineage) = self.undo.lineages.get_mut(&id).filter(|lineage| lineage.unwritten_now().is_some()) {
            lineage.unwritten.pop();
            lineage.first_write_ms = Some(at_ms);
        }
    }

    /// Records a new version of a table, up to its first write.
    pub(in crate::state) fn record_version(&mut self, id: TableId, made: Stamp, is_write: bool) {
        let Some(last) = self.undo.lineages.get(&id).and_then(Lineage::unwritten_now) else { return };
        let Some(lineage) = self.undo.lineages.get_mut(&id) else { return };
        if made.version != last + 1 {
            // A restore of the cluster has made versions at unknown times.
            lineage.unwritten.clear();
        } else if is_write {
            lineage.first_write_ms = Some(made.at_ms);
        } else {
            if lineage.unwritten.len() >= KEEP_COMMITS {
                lineage.unwritten.remove(0);
            }
            lineage.unwritten.push(made);
        }
    }
}
