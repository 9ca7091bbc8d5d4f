//! The grants that dropped tables remember. From cluster version 4 on they can be revoked, so that `UNDROP` revives none.
use std::collections::BTreeSet;

use ancho_core::{ids::TableId, release::ClusterVersion};

use super::DroppedTable;
use crate::state::{
    ClusterState, GrantChange, Privilege, Securable,
    column_grants::{ColumnGrant, ColumnGrantChange},
};

/// Whether a privilege on a table or its schema lets a user drop it, and so bring it back.
pub(super) fn allows_drop(privilege: Privilege) -> bool {
    matches!(privilege, Privilege::Drop | Privilege::Owner)
}

impl DroppedTable {
    fn is_in(&self, object: &Securable) -> bool {
        match object {
            Securable::Schema(schema) => self.table.name.schema == *schema,
            Securable::Table(name) => self.table.name == *name,
        }
    }
}

impl ClusterState {
    fn revocable_tables(&self) -> impl Iterator<Item = &DroppedTable> {
        let is_revocable = self.cluster_version() >= ClusterVersion::V4;
        self.dropped_tables().filter(move |dropped| is_revocable && !dropped.table.is_former_layout())
    }

    /// Each remembered grant that can be revoked: user, table and privilege.
    #[must_use]
    pub fn dropped_grants(&self) -> Vec<(&str, &DroppedTable, Privilege)> {
        let mut found = Vec::new();
        for dropped in self.revocable_tables() {
            for (user, privileges) in dropped.grants.iter().filter(|(user, _)| self.has_grantee(user)) {
                found.extend(privileges.iter().map(|privilege| (user.as_str(), dropped, *privilege)));
            }
        }
        found
    }

    /// The same for grants on columns.
    pub fn dropped_column_grants(&self) -> impl Iterator<Item = (&DroppedTable, &ColumnGrant)> {
        self.revocable_tables().flat_map(|dropped| dropped.columns.iter().map(move |grant| (dropped, grant)))
    }

    /// Applies a revocation on columns to the dropped tables of all linked names.
    pub(in crate::state) fn revoke_columns_in_dropped(&mut self, change: &ColumnGrantChange) {
        let names = self.linked_names(change.tables.clone());
        for dropped in self.undo.dropped.values_mut().filter(|dropped| names.contains(&dropped.table.name)) {
            dropped.columns.retain(|grant| !change.names(grant));
        }
    }

    /// Their part of [`upgrade_grants`](Self::upgrade_grants).
    pub(in crate::state) fn add_truncate_in_dropped(&mut self) {
        let all = self.undo.dropped.values_mut().flat_map(|dropped| dropped.grants.values_mut());
        for held in all.filter(|held| held.contains(&Privilege::Delete)) {
            held.insert(Privilege::Truncate);
        }
    }

    /// Whether a revocation can name this: it exists, or a dropped table has the name.
    #[must_use]
    pub fn can_revoke_on(&self, object: &Securable) -> bool {
        self.has_securable(object) || self.revocable_tables().any(|dropped| dropped.is_in(object))
    }

    /// Applies a revocation to the dropped tables. The grants in force have it already.
    ///
    /// A dropped table may hold the rows of one that has another name by now, so all linked names count.
    pub(in crate::state) fn revoke_in_dropped(&mut self, change: &GrantChange) {
        let GrantChange { privileges, objects, users, .. } = change;
        let takes_drop = privileges.iter().copied().any(allows_drop);
        let ids: Vec<TableId> = self.revocable_tables().map(|dropped| dropped.table.id).collect();
        let named = objects.iter().filter_map(|object| match object {
            Securable::Table(name) => Some(name.clone()),
            Securable::Schema(_) => None,
        });
        let names = self.linked_names(named.collect());
        for id in ids {
            let name = self.undo.dropped[&id].table.name.clone();
            let schema = Securable::Schema(name.schema.clone());
            let is_named = names.contains(&name);
            if !is_named && !objects.contains(&schema) {
                continue;
            }
            let Some(dropped) = self.undo.dropped.get_mut(&id) else { continue };
            dropped
                .columns
                .retain(|own| !(is_named && users.contains(&own.grantee) && privileges.contains(&own.privilege)));
            for user in users {
                let mut left: BTreeSet<Privilege> = dropped.grants.remove(user).unwrap_or_default();
                left.retain(|privilege| !(is_named && privileges.contains(privilege)));
                let on_schema =
                    self.grants.of(user).is_some_and(|all| all.contains(&(schema.clone(), Privilege::Drop)));
                let may_drop = on_schema || left.iter().copied().any(allows_drop);
                if takes_drop && !may_drop {
                    dropped.droppers.remove(user);
                }
                if !left.is_empty() {
                    dropped.grants.insert(user.clone(), left);
                }
            }
        }
    }
}
