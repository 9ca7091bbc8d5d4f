//! Privileges on single columns. Like those on tables they are kept by name, and follow renames.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    alter::ColumnChange,
    error::{Condition, Error, Result},
};
use arrow::datatypes::SchemaRef;
use serde::{Deserialize, Serialize};

use super::{
    cluster::{ClusterState, TableName},
    grants::Privilege,
    lookup::existing,
    roles::no_role,
};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ColumnGrant {
    pub grantee: String,
    pub privilege: Privilege,
    pub column: String,
}

/// A `GRANT` or `REVOKE` of each privilege with its column, on each table for each grantee.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnGrantChange {
    pub revoke: bool,
    pub privileges: BTreeSet<(Privilege, String)>,
    pub tables: BTreeSet<TableName>,
    pub grantees: BTreeSet<String>,
}

impl ColumnGrantChange {
    /// Whether it has the grantee, the privilege and the column of a grant.
    pub(super) fn names(&self, grant: &ColumnGrant) -> bool {
        self.grantees.contains(&grant.grantee) && self.privileges.contains(&(grant.privilege, grant.column.clone()))
    }
}

/// By table or view. No set is empty.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct ColumnGrants(#[serde(with = "super::pairs")] BTreeMap<TableName, BTreeSet<ColumnGrant>>);

impl ColumnGrants {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn on(&self, table: &TableName) -> impl Iterator<Item = &ColumnGrant> {
        self.0.get(table).into_iter().flatten()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&TableName, &ColumnGrant)> {
        self.0.iter().flat_map(|(table, grants)| grants.iter().map(move |grant| (table, grant)))
    }

    /// Those that `keep` is true for; the same allocation if that is all, since the access version compares it.
    pub(super) fn filtered(self: &Arc<Self>, keep: &dyn Fn(&TableName, &ColumnGrant) -> bool) -> Arc<Self> {
        if self.iter().all(|(table, grant)| keep(table, grant)) {
            return Arc::clone(self);
        }
        let mut kept = Self::clone(self);
        kept.0.retain(|table, grants| {
            grants.retain(|grant| keep(table, grant));
            !grants.is_empty()
        });
        Arc::new(kept)
    }

    pub(super) fn rename(self: &mut Arc<Self>, from: &TableName, to: &TableName) {
        if let Some(grants) = self.0.get(from).cloned() {
            let all = &mut Arc::make_mut(self).0;
            all.remove(from);
            all.insert(to.clone(), grants);
        }
    }
}

impl ClusterState {
    /// Every privilege on a column, with its table.
    pub fn column_grants(&self) -> impl Iterator<Item = (&TableName, &ColumnGrant)> {
        self.accounts.columns.iter()
    }

    /// The columns of a table or view.
    #[must_use]
    pub fn columns_of(&self, name: &TableName) -> Option<&SchemaRef> {
        self.view(name).map(|view| &view.columns.0).or_else(|| self.table(name).map(|table| &table.schema.0))
    }

    pub(super) fn retain_column_grants(&mut self, keep: &dyn Fn(&TableName, &ColumnGrant) -> bool) {
        self.accounts.columns = self.accounts.columns.filtered(keep);
    }

    pub(super) fn change_column_grants(&mut self, change: &ColumnGrantChange) -> Result<()> {
        let ColumnGrantChange { revoke, privileges, tables, grantees } = change;
        if let Some(name) = grantees.iter().find(|name| !self.has_grantee(name)) {
            return Err(no_role(name));
        }
        for table in tables {
            let columns = match self.view(table) {
                Some(view) => Arc::clone(&view.columns.0),
                None => existing(self, table)?.without_view_state(),
            };
            let is_stale = |column: &str| *revoke && self.accounts.columns.on(table).any(|own| own.column == column);
            let is_known = |column: &str| columns.field_with_name(column).is_ok() || is_stale(column);
            if let Some((_, column)) = privileges.iter().find(|(_, column)| !is_known(column)) {
                let text = format!("column {column} of table {table} does not exist");
                return Err(Error::invalid(text).with(Condition::UnknownColumn));
            }
        }
        if *revoke {
            self.retain_column_grants(&|table, grant| !(tables.contains(table) && change.names(grant)));
            self.revoke_columns_in_dropped(change);
            return Ok(());
        }
        self.check_room_for(grantees.len().saturating_mul(tables.len()).saturating_mul(privileges.len()))?;
        for table in tables {
            let own = Arc::make_mut(&mut self.accounts.columns).0.entry(table.clone()).or_default();
            for grantee in grantees {
                let grant = |(privilege, column): &(Privilege, String)| ColumnGrant {
                    grantee: grantee.clone(),
                    privilege: *privilege,
                    column: column.clone(),
                };
                own.extend(privileges.iter().map(grant));
            }
        }
        Arc::make_mut(&mut self.accounts.columns).0.retain(|_, grants| !grants.is_empty());
        Ok(())
    }

    /// Lets the grants follow a change of a column. A new name starts without those that a replaced table left behind.
    pub(super) fn alter_column_grants(&mut self, table: &TableName, change: &ColumnChange) {
        let cleared = match change {
            ColumnChange::Widen { .. } | ColumnChange::Redeclare { .. } | ColumnChange::List(_) => return,
            ColumnChange::Add { .. } | ColumnChange::Drop { .. } => change.name(),
            ColumnChange::Rename { to, .. } => to.as_str(),
        };
        self.retain_column_grants(&|own, grant| own != table || grant.column != cleared);
        if let ColumnChange::Rename { name, to } = change {
            self.rewrite_column_grants(&|own, grant| {
                (own == table && grant.column == *name).then(|| ColumnGrant { column: to.clone(), ..grant.clone() })
            });
        }
    }

    pub(super) fn rename_column_grantee(&mut self, name: &str, to: Option<&str>) {
        match to {
            None => self.retain_column_grants(&|_, grant| grant.grantee != name),
            Some(to) => self.rewrite_column_grants(&|_, grant| {
                (grant.grantee == name).then(|| ColumnGrant { grantee: to.to_owned(), ..grant.clone() })
            }),
        }
    }

    /// Replaces the grants for which `rewrite` gives another one.
    fn rewrite_column_grants(&mut self, rewrite: &dyn Fn(&TableName, &ColumnGrant) -> Option<ColumnGrant>) {
        if self.column_grants().any(|(table, grant)| rewrite(table, grant).is_some()) {
            for (table, grants) in &mut Arc::make_mut(&mut self.accounts.columns).0 {
                *grants = grants.iter().map(|grant| rewrite(table, grant).unwrap_or_else(|| grant.clone())).collect();
            }
        }
    }
}
