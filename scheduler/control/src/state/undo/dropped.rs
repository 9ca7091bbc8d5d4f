//! Dropped tables that can be brought back.
//!
//! A dropped table stays hidden among the tables, and so on its executors, until its journals have all its rows. From then on
//! only its record here names them, and the executors free their disks.
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_core::{
    error::{Error, Result},
    identity::Role,
    ids::TableId,
    snapshot::policy::SnapshotPolicy,
};
use serde::{Deserialize, Serialize};

use super::{FormerReaders, grants::allows_drop};
use crate::state::{
    Access, ClusterState, Comments, Executor, GrantChange, Outcome, Owned, Privilege, PublishedSnapshot, Securable,
    SnapshotLease, Table, TableName,
    apply::Applied,
    column_grants::{ColumnGrant, ColumnGrantChange},
    is_internal_schema,
    policies::RowSecurity,
    tables::check_name,
};

/// The schema of dropped tables that executors still hold.
const SCHEMA: &str = "__ancho_dropped";
/// Most partitions of all dropped tables together, unless there is only one.
pub(super) const MAX_PARTITIONS: usize = 10_000;
/// Commits that a partition keeps, for an owner that had not yet published them.
const KEEP_COMMITS: usize = 8;

/// A dropped table, and what went with it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DroppedTable {
    /// Under the name that it had.
    pub table: Arc<Table>,
    /// When, in milliseconds since the epoch. Set at the end of the command that dropped it.
    at_ms: Option<u64>,
    retention: Duration,
    /// Oldest first.
    pub snapshots: Vec<Arc<PublishedSnapshot>>,
    comments: Option<Comments>,
    /// The counters of its identity columns.
    position: Option<String>,
    /// By user.
    pub(super) grants: BTreeMap<String, BTreeSet<Privilege>>,
    /// The users whose grants allowed them to drop it.
    pub(super) droppers: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::state) security: Option<Arc<RowSecurity>>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) columns: BTreeSet<ColumnGrant>,
    /// Who owned it by the role write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    creator: Option<String>,
}

impl DroppedTable {
    /// When it was dropped, in milliseconds since the epoch.
    #[must_use]
    pub fn dropped_ms(&self) -> u64 {
        self.at_ms.unwrap_or(0)
    }

    /// When the drop becomes final.
    #[must_use]
    pub fn expires_ms(&self) -> u64 {
        self.dropped_ms().saturating_add(u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX))
    }

    /// Whether a user could have dropped it. Grants of today are on another table, even if the name is the same.
    #[must_use]
    pub fn is_managed_by(&self, access: &Access) -> bool {
        (access.has_role(Role::Write) || self.droppers.iter().any(|user| access.inherits(user)))
            && !self.restricts(access)
            && (!self.table.is_topic() || access.has_role(Role::Admin))
    }

    /// Whether it has row security, and the user neither bypasses that nor owned it.
    pub(in crate::state) fn restricts(&self, access: &Access) -> bool {
        !self.readers().include(access)
    }

    pub(super) fn readers(&self) -> FormerReaders {
        let owners = self.grants.iter().filter(|(_, held)| held.contains(&Privilege::Owner));
        FormerReaders {
            is_secured: self.security.as_ref().is_some_and(|own| own.is_enabled),
            owners: owners.map(|(user, _)| user.clone()).collect(),
            creator: self.creator.clone(),
        }
    }

    /// Forgets what it remembers of other users.
    pub(in crate::state) fn show_only_to(&mut self, access: &Access) {
        self.grants.retain(|user, _| access.inherits(user));
        self.columns.retain(|grant| access.inherits(&grant.grantee));
    }
}

impl Table {
    /// It was dropped, and executors still hold it.
    #[must_use]
    pub fn is_dropped(&self) -> bool {
        self.name.schema == SCHEMA
    }
}

impl ClusterState {
    /// The tables that can be brought back.
    pub fn dropped_tables(&self) -> impl Iterator<Item = &DroppedTable> {
        self.undo.dropped.values()
    }

    /// Those of a name, in the order in which they were dropped.
    #[must_use]
    pub fn dropped_as(&self, name: &TableName) -> Vec<&DroppedTable> {
        let mut found: Vec<_> = self.dropped_tables().filter(|dropped| dropped.table.name == *name).collect();
        found.sort_by_key(|dropped| dropped.at_ms);
        found
    }

    /// A table that exists or can be brought back.
    #[must_use]
    pub fn live_or_dropped(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id).or_else(|| self.undo.dropped.get(&id).map(|dropped| &dropped.table))
    }

    /// Drops a table for a user, who may want it back. A dataset comes back by its spec, unless it reads a
    /// topic, whose messages expire.
    pub(in crate::state) fn retire_table(&mut self, id: TableId) {
        // A table is kept only with the columns that its partitions have.
        if self.settle_draft(id).is_err() {
            return self.remove_for_good(id);
        }
        let Some(table) = self.tables.get(&id).cloned() else { return };
        self.forget_relayout(id);
        // Until it comes back, writes of the tables that are linked with it are not checked.
        self.invalidate_foreign_keys(|child, parent| (child == id) != (parent == id));
        let retention = self.undo_retention(&table);
        let is_kept = table.dataset.is_none() || table.is_sink() || (table.is_topic() && !table.is_in_memory());
        if retention.is_zero() || !is_kept || table.load.is_some() {
            return self.remove_for_good(id);
        }
        let (own, schema) = (Securable::Table(table.name.clone()), Securable::Schema(table.name.schema.clone()));
        let (mut grants, mut droppers) = (BTreeMap::<String, BTreeSet<Privilege>>::new(), BTreeSet::new());
        for (user, object, privilege) in self.grants() {
            if *object == own {
                grants.entry(user.to_owned()).or_default().insert(privilege);
            }
            if allows_drop(privilege) && [&own, &schema].contains(&object) {
                droppers.insert(user.to_owned());
            }
        }
        let name = TableName { schema: SCHEMA.to_owned(), table: table.name.to_string() };
        self.tables.insert(id, Arc::new(Table { name, ..Table::clone(&table) }));
        let snapshots = self.snapshots.published.get(&id).cloned().unwrap_or_default();
        let comments = self.objects.comments.get(&id).cloned();
        let position = self.positions.get(&id).cloned();
        let security = self.row_security(&table.name).cloned();
        let columns = self.accounts.columns.on(&table.name).cloned().collect();
        let creator = self.accounts.owners.of(&Owned::Table(table.name.clone())).map(str::to_owned);
        let dropped = DroppedTable {
            table,
            at_ms: None,
            retention,
            snapshots,
            comments,
            position,
            grants,
            droppers,
            security,
            columns,
            creator,
        };
        self.undo.dropped.insert(id, dropped);
    }

    /// Keeps the journals of a former layout for the rest of its retention.
    pub(in crate::state) fn keep_journals(&mut self, former: &Table, since_ms: u64) {
        let kept = DroppedTable {
            table: Arc::new(trimmed(former, former.name.clone())),
            at_ms: Some(since_ms),
            retention: self.undo_retention(former),
            snapshots: Vec::new(),
            comments: None,
            position: None,
            grants: BTreeMap::new(),
            droppers: BTreeSet::new(),
            security: None,
            columns: BTreeSet::new(),
            creator: None,
        };
        self.undo.dropped.insert(former.id, kept);
    }

    /// Dates the new drops, and takes those tables from their executors whose rows are all in the store.
    pub(super) fn settle_dropped(&mut self, now_ms: u64) {
        let held: Vec<Arc<Table>> = self.tables.values().filter(|table| table.is_dropped()).cloned().collect();
        let mut has_grown = false;
        for table in held {
            let is_new = self.undo.dropped.get(&table.id).is_some_and(|dropped| dropped.at_ms.is_none());
            let is_stored = table.is_journaled();
            if (is_new || is_stored)
                && let Some(dropped) = self.undo.dropped.get_mut(&table.id)
            {
                dropped.at_ms.get_or_insert(now_ms);
                dropped.table = Arc::new(trimmed(&table, dropped.table.name.clone()));
            }
            if is_stored {
                self.remove_table(table.id);
            }
            has_grown |= is_new;
        }
        while has_grown && let Some(id) = self.surplus() {
            self.forget_table(id);
        }
    }

    /// The table that goes early if there are too many: the oldest of the name that was dropped most often, so that
    /// a job that keeps replacing one table pushes out no other.
    fn surplus(&self) -> Option<TableId> {
        let partitions: usize = self.dropped_tables().map(|dropped| dropped.table.partitions.len().max(1)).sum();
        if partitions <= MAX_PARTITIONS || self.undo.dropped.len() == 1 {
            return None;
        }
        let mut counts: BTreeMap<&TableName, usize> = BTreeMap::new();
        for dropped in self.dropped_tables() {
            *counts.entry(&dropped.table.name).or_default() += 1;
        }
        let first = self.dropped_tables().min_by_key(|dropped| (Reverse(counts[&dropped.table.name]), dropped.at_ms));
        first.map(|dropped| dropped.table.id)
    }

    /// Makes a drop final.
    pub(in crate::state) fn forget_table(&mut self, id: TableId) {
        self.release_layout(id);
        if self.undo.dropped.contains_key(&id) {
            self.remove_for_good(id);
            self.forget_foreign_keys(id);
        }
    }

    /// A new user of the same name inherits nothing.
    pub(in crate::state) fn forget_user_in_dropped(&mut self, user: &str) {
        self.replace_former_reader(user, None);
        for dropped in self.undo.dropped.values_mut() {
            dropped.grants.remove(user);
            dropped.droppers.remove(user);
            dropped.columns.retain(|grant| grant.grantee != user);
            dropped.creator.take_if(|creator| creator.as_str() == user);
        }
    }

    pub(in crate::state) fn rename_user_in_dropped(&mut self, user: &str, to: &str) {
        self.replace_former_reader(user, Some(to));
        for dropped in self.undo.dropped.values_mut() {
            crate::state::roles::rename_key(&mut dropped.grants, user, Some(to));
            if dropped.droppers.remove(user) {
                dropped.droppers.insert(to.to_owned());
            }
            let renamed = |name: &str| (if name == user { to } else { name }).to_owned();
            let columns = std::mem::take(&mut dropped.columns).into_iter();
            dropped.columns = columns.map(|grant| ColumnGrant { grantee: renamed(&grant.grantee), ..grant }).collect();
            dropped.creator = dropped.creator.as_deref().map(renamed);
        }
    }

    pub(super) fn undrop(&mut self, id: TableId, name: TableName) -> Applied {
        let Some(dropped) = self.undo.dropped.get(&id).cloned() else {
            return Err(Error::not_found(format!("the dropped table with ID {id} was purged or brought back")));
        };
        self.check_undrop(&dropped.table.name, &name)?;
        let held = self.tables.get(&id);
        let (is_held, mut table) = (held.is_some(), Table::clone(held.unwrap_or(&dropped.table)));
        // The indexes stay, but their successors keep the names.
        let mut constraints = table.constraints()?;
        constraints.forget_indexes(|index| self.table_of_index(&name.schema, index).is_some());
        constraints.store(&mut table.params)?;

        self.adopt_schema(&name);
        self.move_sequences(&mut table, &name);
        table.name = name.clone();
        if !is_held {
            self.reinstate(&mut table, &dropped);
        }
        // A spec names its table, so under another name the rows come back without it.
        if name != dropped.table.name && table.is_topic() {
            detach(&mut table);
            self.positions.remove(&id);
        }
        self.tables.insert(id, Arc::new(table));
        self.keep_journals_as_backup(id);
        self.undo.dropped.remove(&id);
        self.resume_foreign_keys(id);
        if let Some(security) = &dropped.security {
            self.revive_policies(&dropped.table.name, &name, security);
        }
        for (user, privileges) in dropped.grants {
            let objects = BTreeSet::from([Securable::Table(name.clone())]);
            // At the limit of grants, the table matters more.
            let _ = self.change_grants(&GrantChange { revoke: false, privileges, objects, users: [user].into() });
        }
        for ColumnGrant { grantee, privilege, column } in dropped.columns {
            let (privileges, tables) = ([(privilege, column)].into(), [name.clone()].into());
            let change = ColumnGrantChange { revoke: false, privileges, tables, grantees: [grantee].into() };
            let _ = self.change_column_grants(&change);
        }
        self.accounts.owners.set(&Owned::Table(name), dropped.creator.as_deref());
        Ok(Outcome::Table { id, created: true })
    }

    fn check_undrop(&self, former: &TableName, name: &TableName) -> Result<()> {
        check_name(name)?;
        if name.is_temporary() || is_internal_schema(&name.schema) {
            return Err(Error::invalid(format!("table {former} cannot be brought back as a temporary table")));
        }
        if self.has_relation(name) {
            return Err(Error::already_exists(format!(
                "{name} exists; rename it first, or write UNDROP TABLE {former} AS another_name"
            ))
            .naming(&name));
        }
        // Its own schema comes back with it.
        if name.schema == former.schema && !self.has_schema(&name.schema) {
            return Ok(());
        }
        self.check_table_name(name)
    }

    /// Reverses `remove_table`. An owner that has removed its copy restores it from the journal.
    fn reinstate(&mut self, table: &mut Table, dropped: &DroppedTable) {
        for partition in table.partitions.values_mut() {
            partition.epoch += 1;
            partition.owners.retain(|owner| self.executors.get(owner).is_some_and(Executor::may_take));
            partition.joined_at = partition.owners.iter().map(|owner| (owner.clone(), partition.version)).collect();
        }
        self.dropped_cold_tiers.remove(&table.id);
        self.positions.extend(dropped.position.clone().map(|position| (table.id, position)));
        if let Some(comments) = dropped.comments.clone() {
            self.objects_mut().comments.insert(table.id, comments);
        }
        if !dropped.snapshots.is_empty() {
            self.snapshots.last_epoch += 1;
            let lease = SnapshotLease { holder: None, epoch: self.snapshots.last_epoch, ends_ms: 0, renewed_ms: 0 };
            self.snapshots.leases.insert(table.id, lease);
            self.snapshots.published.insert(table.id, dropped.snapshots.clone());
            self.snapshots.dropped.remove(&table.id);
        }
    }
}

/// Makes a plain table of a dataset, without the options of snapshots that need a source.
fn detach(table: &mut Table) {
    table.dataset = None;
    while let Err((option, _)) = SnapshotPolicy::of(&table.params, false)
        && table.params.remove(option).is_some()
    {}
}

/// Without what only a table in use needs.
fn trimmed(table: &Table, name: TableName) -> Table {
    let mut table = Table { name, ..table.clone() };
    for partition in table.partitions.values_mut() {
        partition.commits.drain(..partition.commits.len().saturating_sub(KEEP_COMMITS));
        partition.eligible.clear();
    }
    table
}
