//! Default privileges: the grants that a role's tables, views and sequences get when they are created.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::error::Result;
use serde::{Deserialize, Serialize};

use super::{
    cluster::{ClusterState, TableName},
    grants::{GrantChange, Privilege, Securable},
    roles::no_role,
    schemas::no_schema,
};

/// The new objects that default privileges are for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NewObjects {
    pub creator: String,
    /// `None` for all schemas.
    pub schema: Option<String>,
    /// Otherwise tables and views.
    pub are_sequences: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DefaultGrant {
    pub on: NewObjects,
    pub grantee: String,
    pub privilege: Privilege,
}

/// An `ALTER DEFAULT PRIVILEGES` of each privilege for each grantee.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultGrantChange {
    pub revoke: bool,
    pub on: NewObjects,
    pub privileges: BTreeSet<Privilege>,
    pub grantees: BTreeSet<String>,
}

impl DefaultGrant {
    pub(super) fn names(&self, role: &str) -> bool {
        self.on.creator == role || self.grantee == role
    }
}

impl ClusterState {
    #[must_use]
    pub fn default_grants(&self) -> &BTreeSet<DefaultGrant> {
        &self.accounts.defaults
    }

    /// What a new table, view or sequence gets.
    #[must_use]
    pub fn grants_for_new(&self, creator: &str, name: &TableName, is_sequence: bool) -> Vec<GrantChange> {
        let applies = |on: &NewObjects| {
            on.creator == creator
                && on.are_sequences == is_sequence
                && on.schema.as_ref().is_none_or(|schema| *schema == name.schema)
        };
        let change = |grant: &DefaultGrant| GrantChange {
            revoke: false,
            privileges: [grant.privilege].into(),
            objects: [Securable::Table(name.clone())].into(),
            users: [grant.grantee.clone()].into(),
        };
        self.default_grants().iter().filter(|grant| applies(&grant.on)).map(change).collect()
    }

    /// Gives them to a new table or view, and to the sequences of its columns.
    pub(super) fn grant_defaults(&mut self, creator: &str, name: &TableName) {
        if self.default_grants().is_empty() {
            return;
        }
        let mut changes = self.grants_for_new(creator, name, false);
        for sequence in self.table(name).map(|table| table.sequences()).unwrap_or_default() {
            changes.extend(self.grants_for_new(creator, &sequence.name, true));
        }
        for change in changes {
            // `check_creator` has left room for each default once. Only further sequences can exceed the limit.
            let _ = self.change_grants(&change);
        }
    }

    pub(super) fn change_default_grants(&mut self, change: &DefaultGrantChange) -> Result<()> {
        let DefaultGrantChange { revoke, on, privileges, grantees } = change;
        self.check_roles([&on.creator])?;
        if let Some(name) = grantees.iter().find(|name| !self.has_grantee(name)) {
            return Err(no_role(name));
        }
        if let Some(schema) = on.schema.as_ref().filter(|schema| !self.has_schema(schema)) {
            return Err(no_schema(schema));
        }
        if !*revoke {
            self.check_room_for(grantees.len().saturating_mul(privileges.len()))?;
        }
        let all = Arc::make_mut(&mut self.accounts.defaults);
        for grantee in grantees {
            for privilege in privileges {
                let grant = DefaultGrant { on: on.clone(), grantee: grantee.clone(), privilege: *privilege };
                if *revoke {
                    all.remove(&grant);
                } else {
                    all.insert(grant);
                }
            }
        }
        Ok(())
    }

    /// Moves those for and to a role to another name, or forgets them.
    pub(super) fn rename_in_default_grants(&mut self, role: &str, to: Option<&str>) {
        let renamed = |name: &String| if name == role { to.map(str::to_owned) } else { Some(name.clone()) };
        let kept = self.default_grants().iter().filter_map(|grant| {
            let on = NewObjects { creator: renamed(&grant.on.creator)?, ..grant.on.clone() };
            Some(DefaultGrant { on, grantee: renamed(&grant.grantee)?, privilege: grant.privilege })
        });
        self.accounts.defaults = Arc::new(kept.collect());
    }

    pub(super) fn forget_default_grants_on_dropped(&mut self) {
        let is_kept = |grant: &&DefaultGrant| grant.on.schema.as_ref().is_none_or(|schema| self.has_schema(schema));
        self.accounts.defaults = Arc::new(self.default_grants().iter().filter(is_kept).cloned().collect());
    }
}
