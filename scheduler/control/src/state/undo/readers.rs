//! Who may have the rows of a table that has lost its name. Its snapshots can outlive its policies and its record for undo.
use std::collections::BTreeSet;

use ancho_core::{error::Result, identity::Role, ids::TableId, release::ClusterVersion};
use serde::{Deserialize, Serialize};

use crate::state::{Access, ClusterState, Owned, TableName, is_internal_schema};

/// What is left of a dropped table's row security.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerReaders {
    pub(super) is_secured: bool,
    pub(super) owners: BTreeSet<String>,
    /// Who owned it by the role write.
    pub(super) creator: Option<String>,
}

impl FormerReaders {
    /// Whether the table had no row security, or the user bypasses that or owned it.
    pub(super) fn include(&self, access: &Access) -> bool {
        !self.is_secured
            || access.bypasses_policies()
            || self.owners.iter().any(|owner| access.inherits(owner))
            || (access.has_role(Role::Write) && self.creator.as_ref().is_some_and(|own| access.inherits(own)))
    }
}

impl ClusterState {
    /// `None` if nothing tells whether the table had row security.
    fn readers_of(&self, id: TableId) -> Option<FormerReaders> {
        if let Some(dropped) = self.undo.dropped.get(&id) {
            return Some(dropped.readers());
        }
        let Some(table) = self.tables.get(&id) else { return self.snapshots.dropped.get(&id)?.readers.clone() };
        // Policies go by the name, which a hidden table has lost.
        let name = Some(&table.name).filter(|name| !is_internal_schema(&name.schema))?;
        Some(FormerReaders {
            is_secured: self.row_security(name).is_some_and(|own| own.is_enabled),
            owners: self.granted_owners(name).map(str::to_owned).collect(),
            creator: self.accounts.owners.of(&Owned::Table(name.clone())).map(str::to_owned),
        })
    }

    /// Whether a table that exists or was dropped is known to have row security, under whatever name.
    #[must_use]
    pub fn is_secured(&self, id: TableId) -> bool {
        self.readers_of(id).is_some_and(|readers| readers.is_secured)
    }

    /// Checks that row security lets a user have the rows of a former table called `name`. One of another cluster has no `id`.
    ///
    /// # Errors
    /// `PermissionDenied`, also if it is not known whether the table had any.
    pub fn check_former_table(&self, access: &Access, name: &TableName, id: Option<TableId>) -> Result<()> {
        let is_open = match id {
            // An admin has declared that the mirror shows them.
            None => self.table(name).is_some_and(|table| table.is_published_elsewhere()),
            Some(id) => {
                self.readers_of(id).is_some_and(|readers| readers.include(access))
                    && self.tables.get(&id).is_none_or(|renamed| self.restriction(access, &renamed.name).is_none())
            }
        };
        let is_allowed = access.bypasses_policies() || (is_open && self.restriction(access, name).is_none());
        access.unless(is_allowed, || {
            format!("the role admin for a former table called {name}, which may have had row-level security")
        })
    }

    /// Removes a table and its record for undo, and notes who may read the snapshots that it leaves.
    pub(super) fn remove_for_good(&mut self, id: TableId) {
        let readers = self.readers_of(id).filter(|_| self.cluster_version >= ClusterVersion::V5);
        self.undo.dropped.remove(&id);
        self.remove_table(id);
        if let Some(left) = self.snapshots.dropped.get_mut(&id) {
            left.readers = readers;
        }
    }

    /// Follows the rename of a user, or without a new name the drop.
    pub(super) fn replace_former_reader(&mut self, user: &str, by: Option<&str>) {
        for readers in self.snapshots.dropped.values_mut().filter_map(|left| left.readers.as_mut()) {
            if readers.owners.remove(user) {
                readers.owners.extend(by.map(str::to_owned));
            }
            if readers.creator.as_deref() == Some(user) {
                readers.creator = by.map(str::to_owned);
            }
        }
    }
}
