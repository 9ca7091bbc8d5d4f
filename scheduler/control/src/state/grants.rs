//! The privileges that users were granted on schemas, tables and views.
//!
//! Grants are kept by name, so they outlast a reload or `CREATE OR REPLACE`. They follow a rename, and go when nothing
//! has the name any more.
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error},
    identity::ADMIN,
    release::ClusterVersion,
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, TableName},
    command::{Command, Outcome},
    default_grants::DefaultGrant,
    owners::Owned,
    users::{Accounts, no_user},
};

/// Most grants in a cluster, counting each privilege.
pub const MAX_GRANTS: usize = 100_000;

/// What a grant allows. On a schema, it holds for all its tables and views, also future ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Privilege {
    /// Read rows.
    Select,
    /// Add rows.
    Insert,
    /// Change rows.
    Update,
    /// Remove rows.
    Delete,
    /// Change the definition; optimize, analyze and snapshot.
    Alter,
    /// Drop or replace.
    Drop,
    /// Create tables and views in a schema.
    Create,
    /// See a schema in listings.
    Usage,
    /// Every privilege on a table or view, for the user who created it.
    Owner,
    /// Remove all rows at once. Before cluster version 5, `Delete` stands for it.
    Truncate,
}

impl Privilege {
    /// Together, these allow everything on a table or view.
    pub const OF_TABLES: [Self; 7] =
        [Self::Select, Self::Insert, Self::Update, Self::Delete, Self::Alter, Self::Drop, Self::Truncate];
    /// What only schemas have.
    pub const OF_SCHEMAS: [Self; 2] = [Self::Create, Self::Usage];

    /// Its keyword.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Alter => "ALTER",
            Self::Drop => "DROP",
            Self::Create => "CREATE",
            Self::Usage => "USAGE",
            Self::Owner => "OWNER",
            Self::Truncate => "TRUNCATE",
        }
    }
}

/// What a privilege is granted on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Securable {
    /// A schema.
    Schema(String),
    /// A table, dataset or view.
    Table(TableName),
}

impl fmt::Display for Securable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Schema(name) => write!(f, "schema {name}"),
            Self::Table(name) => write!(f, "table {name}"),
        }
    }
}

/// The grants of one user.
pub type UserGrants = BTreeSet<(Securable, Privilege)>;

/// All grants, by user name.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Grants(Arc<BTreeMap<String, Arc<UserGrants>>>);

/// A `GRANT` or `REVOKE` of each privilege on each object for each user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantChange {
    /// `REVOKE`.
    pub revoke: bool,
    /// What is given or taken.
    pub privileges: BTreeSet<Privilege>,
    /// On what.
    pub objects: BTreeSet<Securable>,
    /// For whom.
    pub users: BTreeSet<String>,
}

impl Grants {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn of(&self, user: &str) -> Option<&Arc<UserGrants>> {
        self.0.get(user)
    }

    pub(super) fn by_user(&self) -> impl Iterator<Item = (&String, &Arc<UserGrants>)> {
        self.0.iter()
    }

    pub(super) fn of_mut(&mut self, user: &str) -> &mut UserGrants {
        Arc::make_mut(Arc::make_mut(&mut self.0).entry(user.to_owned()).or_default())
    }

    /// Whether both are the same allocation, and so equal.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(super) fn rename_user(&mut self, user: &str, to: &str) {
        super::roles::rename_key(Arc::make_mut(&mut self.0), user, Some(to));
    }

    /// Those that `keep` is true for; the same allocation if that is all, since the access version compares it.
    pub(super) fn filtered(&self, keep: &dyn Fn(&str, &(Securable, Privilege)) -> bool) -> Self {
        if self.0.iter().all(|(user, grants)| grants.iter().all(|grant| keep(user, grant))) {
            return self.clone();
        }
        let kept = self.0.iter().filter_map(|(user, grants)| {
            let kept: UserGrants = grants.iter().filter(|grant| keep(user, grant)).cloned().collect();
            (!kept.is_empty()).then(|| (user.clone(), Arc::new(kept)))
        });
        Self(Arc::new(kept.collect()))
    }

    fn rename(&mut self, from: &TableName, to: &TableName) {
        let from = Securable::Table(from.clone());
        if self.0.values().all(|grants| grants.iter().all(|(object, _)| *object != from)) {
            return;
        }
        for grants in Arc::make_mut(&mut self.0).values_mut() {
            let moved: Vec<_> = grants.iter().filter(|(object, _)| *object == from).cloned().collect();
            for grant in moved {
                let grants = Arc::make_mut(grants);
                grants.remove(&grant);
                grants.insert((Securable::Table(to.clone()), grant.1));
            }
        }
    }
}

impl ClusterState {
    /// Every grant: user, object and privilege.
    pub fn grants(&self) -> impl Iterator<Item = (&str, &Securable, Privilege)> {
        self.grants.0.iter().flat_map(|(user, grants)| {
            grants.iter().map(move |(object, privilege)| (user.as_str(), object, *privilege))
        })
    }

    /// Whether there is something of this name to grant privileges on.
    #[must_use]
    pub fn has_securable(&self, object: &Securable) -> bool {
        match object {
            Securable::Schema(name) => self.has_schema(name),
            Securable::Table(name) => self.has_relation(name) || self.sequence_named(name).is_some(),
        }
    }

    pub(super) fn change_grants(&mut self, change: &GrantChange) -> Applied {
        let GrantChange { revoke, privileges, objects, users } = change;
        if let Some(user) = users.iter().find(|user| !self.takes_grants(user)) {
            return Err(Error::not_found(format!("user {user} does not exist")).with(Condition::UnknownObject));
        }
        let exists = |object: &Securable| if *revoke { self.can_revoke_on(object) } else { self.has_securable(object) };
        if let Some(object) = objects.iter().find(|object| !exists(object)) {
            return Err(match object {
                Securable::Table(name) => Error::unknown_table(name),
                Securable::Schema(_) => Error::not_found(format!("{object} does not exist")),
            });
        }
        if *revoke {
            for user in users.iter().filter(|_| privileges.contains(&Privilege::Owner)) {
                self.orphan_views(user, &|object| objects.contains(object));
            }
            self.retain_column_grants(&|table, grant| {
                !(users.contains(&grant.grantee)
                    && privileges.contains(&grant.privilege)
                    && objects.contains(&Securable::Table(table.clone())))
            });
            self.grants = self.grants.filtered(&|user, (object, privilege)| {
                !(users.contains(user) && objects.contains(object) && privileges.contains(privilege))
            });
            self.revoke_in_dropped(change);
            return Ok(Outcome::Done);
        }
        self.check_room_for(users.len().saturating_mul(objects.len()).saturating_mul(privileges.len()))?;
        for user in users {
            for object in objects {
                self.grants.of_mut(user).extend(privileges.iter().map(|privilege| (object.clone(), *privilege)));
            }
        }
        Ok(Outcome::Done)
    }

    /// Privileges as this cluster version stores them: without `TRUNCATE` where `DELETE` stands for it.
    #[must_use]
    pub fn storable_privileges(&self, mut privileges: BTreeSet<Privilege>) -> BTreeSet<Privilege> {
        if self.cluster_version < ClusterVersion::V5 && privileges.contains(&Privilege::Delete) {
            privileges.remove(&Privilege::Truncate);
        }
        privileges
    }

    /// Keeps the effect of grants that were stored at a `former` cluster version, where `DELETE` allowed `TRUNCATE`.
    pub(super) fn upgrade_grants(&mut self, former: ClusterVersion) {
        if former >= ClusterVersion::V5 || self.cluster_version < ClusterVersion::V5 {
            return;
        }
        for grants in Arc::make_mut(&mut self.grants.0).values_mut() {
            let deletes = grants.iter().filter(|(_, privilege)| *privilege == Privilege::Delete);
            let added: Vec<_> = deletes.map(|(object, _)| (object.clone(), Privilege::Truncate)).collect();
            Arc::make_mut(grants).extend(added);
        }
        let deletes = self.default_grants().iter().filter(|grant| grant.privilege == Privilege::Delete);
        let added: Vec<_> =
            deletes.map(|grant| DefaultGrant { privilege: Privilege::Truncate, ..grant.clone() }).collect();
        Arc::make_mut(&mut self.accounts.defaults).extend(added);
        self.add_truncate_in_dropped();
    }

    fn takes_grants(&self, name: &str) -> bool {
        self.user(name).is_some() || (self.cluster_version >= ClusterVersion::V4 && self.has_grantee(name))
    }

    /// Moves the grants and the owner of a table or view to its new name.
    pub(super) fn rename_grants(&mut self, from: &TableName, to: &TableName) {
        self.grants.rename(from, to);
        self.rename_in_policies(from, to);
        self.accounts.columns.rename(from, to);
        self.accounts.owners.rename(&Owned::Table(from.clone()), &Owned::Table(to.clone()));
    }

    pub(super) fn check_creator(&self, user: &str) -> Result<(), Error> {
        if self.user(user).is_none() && !self.is_subject(user) && user != ADMIN {
            return Err(no_user(user));
        }
        self.check_room_for(1 + self.default_grants().iter().filter(|grant| grant.on.creator == user).count())
    }

    pub(super) fn check_room_for(&self, more: usize) -> Result<(), Error> {
        let more = more.saturating_add(self.column_grants().count() + self.default_grants().len());
        if self.grants.0.values().map(|grants| grants.len()).sum::<usize>().saturating_add(more) > MAX_GRANTS {
            return Err(Error::invalid(format!("a cluster can have at most {MAX_GRANTS} grants; grant on schemas")));
        }
        Ok(())
    }

    /// Applies a command that may create `name`, and makes `user` the owner if it does. The same holds for
    /// replacing a view.
    pub(super) fn create_owned(&mut self, user: &str, name: TableName, command: Command, now_ms: u64) -> Applied {
        self.check_creator(user)?;
        let former_view = self.view(&name).cloned();
        let object = Securable::Table(name.clone());
        let existed = self.has_securable(&object);
        let outcome = self.execute(command, now_ms)?;
        if self.has_securable(&object) && !existed {
            self.record_creator(user, &name);
        } else if self.has_securable(&object) && self.view(&name) != former_view.as_ref() {
            self.record_author(user, &name);
        }
        Ok(outcome)
    }

    pub(super) fn forget_grants(&mut self, user: &str) {
        self.orphan_views(user, &|_| true);
        Arc::make_mut(&mut self.grants.0).remove(user);
        self.rename_function_owner(user, None);
    }

    /// A number that falls whenever something that has grants is dropped.
    pub(super) fn count_securables(&self) -> usize {
        let has_grants =
            !(self.grants.is_empty() && self.accounts.columns.is_empty() && self.default_grants().is_empty());
        if !has_grants && self.accounts.owners.is_empty() && self.policies.is_empty() {
            return 0;
        }
        let others = self.count_sequences() + self.enums().count();
        self.listed().count() + self.awaited.len() + self.views().count() + self.schema_names().count() + others
    }

    pub(super) fn forget_grants_on_dropped(&mut self) {
        self.forget_policies_on_dropped();
        self.forget_default_grants_on_dropped();
        let tables: BTreeSet<&TableName> = self.listed().map(|table| &table.name).collect();
        let kept = self.grants.filtered(&|_, (object, _)| {
            matches!(object, Securable::Table(name) if tables.contains(name)) || self.has_securable(object)
        });
        let columns = self.accounts.columns.filtered(&|name, _| tables.contains(name) || self.has_relation(name));
        let owners = self.accounts.owners.filtered(&|object, _| {
            matches!(object, Owned::Table(name) if tables.contains(name)) || self.has_owned(object)
        });
        (self.grants, self.accounts.columns, self.accounts.owners) = (kept, columns, owners);
    }

    /// The grants of now for a transaction that reads `snapshot`. A new grant on a name does not open the table that
    /// had the name then.
    pub(super) fn grants_as_of(&self, snapshot: &Self) -> Grants {
        if Arc::ptr_eq(&self.grants.0, &snapshot.grants.0) {
            return self.grants.clone();
        }
        let changed = self.names_changed_since(snapshot);
        self.grants.filtered(&|user, grant| {
            !matches!(&grant.0, Securable::Table(name) if changed.contains(name))
                || snapshot.grants.of(user).is_some_and(|former| former.contains(grant))
        })
    }

    /// The same for column grants and owners. A renamed column counts as a change too.
    pub(super) fn accounts_as_of(&self, snapshot: &Self) -> Accounts {
        let (mut accounts, former) = (self.accounts.clone(), &snapshot.accounts);
        let has_same_columns = Arc::ptr_eq(&accounts.columns, &former.columns);
        if has_same_columns && Arc::ptr_eq(&accounts.owners, &former.owners) && self.grants.is_same(&snapshot.grants) {
            return accounts;
        }
        let changed = self.names_changed_since(snapshot);
        accounts.columns = accounts.columns.filtered(&|table, grant| {
            has_same_columns
                || former.columns.on(table).any(|own| own == grant)
                || (!changed.contains(table) && self.columns_of(table) == snapshot.columns_of(table))
        });
        for name in changed {
            let object = Owned::Table(name.clone());
            // The former view must not lose its owner, or it would read as an admin.
            let owner = snapshot.owner(&object).filter(|_| snapshot.view(name).is_some());
            accounts.owners.set(&object, former.owners.of(&object).or(owner));
        }
        accounts
    }

    /// The names of `snapshot` that stand for something else now, or for nothing.
    fn names_changed_since<'a>(&self, snapshot: &'a Self) -> BTreeSet<&'a TableName> {
        snapshot
            .listed()
            .filter(|old| self.tables.get(&old.id).is_none_or(|now| now.name != old.name))
            .map(|old| &old.name)
            .chain(snapshot.views().filter(|old| self.view(&old.name) != Some(*old)).map(|old| &old.name))
            .collect()
    }
}
