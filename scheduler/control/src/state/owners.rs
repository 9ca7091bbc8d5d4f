//! Who owns what. What has no recorded owner belongs to the admins.
//!
//! The owner of a table or view has the grant [`Privilege::Owner`], and a function names its own. A user who creates a table
//! by the role write is only recorded as its creator, so that taking the role away still ends all rights on it.
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error, Result},
    identity::{ADMIN, Credential, Identity, Role},
    release::ClusterVersion,
    spec::query::{QueryOwner, StoredQuery},
};
use serde::{Deserialize, Serialize};

use super::{
    access::Access,
    cluster::{ClusterState, Table, TableName},
    functions::{FunctionChange, Signature},
    grants::{GrantChange, Privilege, Securable},
    roles::no_role,
    schemas::ObjectChange,
    views::DropBehavior,
};

/// The creator of a view that has lost its owner. It must not come to read as an admin.
pub(super) const NOBODY: &str = "";

/// What can have an owner.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Owned {
    /// A table, dataset or view.
    Table(TableName),
    Schema(String),
    Sequence(TableName),
    Type(TableName),
    Function(Signature),
}

impl Owned {
    /// The schema that it is in.
    #[must_use]
    pub fn schema(&self) -> Option<&str> {
        match self {
            Self::Schema(_) => None,
            Self::Table(name) | Self::Sequence(name) | Self::Type(name) | Self::Function(Signature { name, .. }) => {
                Some(&name.schema)
            }
        }
    }
}

impl fmt::Display for Owned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table(name) => write!(f, "table {name}"),
            Self::Schema(name) => write!(f, "schema {name}"),
            Self::Sequence(name) => write!(f, "sequence {name}"),
            Self::Type(name) => write!(f, "type {name}"),
            Self::Function(signature) => write!(f, "function {}", signature.name),
        }
    }
}

/// The owners of schemas, sequences and types, and the creators of tables and views.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Owners(#[serde(with = "super::pairs")] BTreeMap<Owned, String>);

impl Owners {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn of(&self, object: &Owned) -> Option<&str> {
        self.0.get(object).map(String::as_str)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Owned, &str)> {
        self.0.iter().map(|(object, owner)| (object, owner.as_str()))
    }

    /// Those that `keep` is true for; the same allocation if that is all, since the access version compares it.
    pub(super) fn filtered(self: &Arc<Self>, keep: &dyn Fn(&Owned, &str) -> bool) -> Arc<Self> {
        if self.iter().all(|(object, owner)| keep(object, owner)) {
            return Arc::clone(self);
        }
        let kept = self.iter().filter(|(object, owner)| keep(object, owner));
        Arc::new(Self(kept.map(|(object, owner)| (object.clone(), owner.to_owned())).collect()))
    }

    pub(super) fn set(self: &mut Arc<Self>, object: &Owned, owner: Option<&str>) {
        if self.of(object) != owner {
            let all = &mut Arc::make_mut(self).0;
            match owner {
                Some(owner) => all.insert(object.clone(), owner.to_owned()),
                None => all.remove(object),
            };
        }
    }

    pub(super) fn rename(self: &mut Arc<Self>, from: &Owned, to: &Owned) {
        if let Some(owner) = self.of(from).map(str::to_owned) {
            self.set(from, None);
            self.set(to, Some(&owner));
        }
    }
}

impl ClusterState {
    #[must_use]
    pub fn has_owned(&self, object: &Owned) -> bool {
        match object {
            Owned::Table(name) => self.has_relation(name),
            Owned::Schema(name) => self.has_schema(name),
            Owned::Function(signature) => self.function(signature).is_some(),
            Owned::Sequence(name) => self.sequence_named(name).is_some_and(|own| own.column.is_none()),
            Owned::Type(name) => self.enum_named(name).is_some(),
        }
    }

    /// The recorded owner or creator.
    #[must_use]
    pub fn owner(&self, object: &Owned) -> Option<&str> {
        let recorded = self.accounts.owners.of(object).filter(|owner| *owner != NOBODY);
        match object {
            Owned::Table(name) => recorded.or_else(|| self.granted_owners(name).next()),
            Owned::Function(signature) => self.function(signature)?.owner.as_deref(),
            Owned::Schema(_) | Owned::Sequence(_) | Owned::Type(_) => recorded,
        }
    }

    /// Whether a user is an admin, or has the privileges of the owner.
    #[must_use]
    pub fn is_owner(&self, access: &Access, object: &Owned) -> bool {
        match object {
            Owned::Table(name) => access.owns(name),
            _ => access.has_role(Role::Admin) || self.owner(object).is_some_and(|owner| access.inherits(owner)),
        }
    }

    /// Everything that has a recorded owner or creator.
    #[must_use]
    pub fn all_owners(&self) -> BTreeMap<Owned, &str> {
        let mut all = BTreeMap::new();
        for (user, object, privilege) in self.grants() {
            if let (Securable::Table(name), Privilege::Owner) = (object, privilege) {
                all.entry(Owned::Table(name.clone())).or_insert(user);
            }
        }
        for function in self.functions() {
            all.extend(function.owner.as_deref().map(|owner| (Owned::Function(function.signature()), owner)));
        }
        // A sequence that has come to belong to a column has the owner of its table.
        let counts = |object: &Owned| !matches!(object, Owned::Sequence(_)) || self.has_owned(object);
        let recorded = self.accounts.owners.iter().filter(|(object, owner)| *owner != NOBODY && counts(object));
        all.extend(recorded.map(|(object, owner)| (object.clone(), owner)));
        all
    }

    #[must_use]
    pub fn objects_of(&self, roles: &BTreeSet<String>) -> Vec<Owned> {
        self.all_owners().into_iter().filter(|(_, owner)| roles.contains(*owner)).map(|(object, _)| object).collect()
    }

    /// Before cluster version 4, each user who replaced a view became an owner too.
    pub(super) fn granted_owners<'a>(&'a self, name: &TableName) -> impl Iterator<Item = &'a str> + use<'a> {
        let owned = (Securable::Table(name.clone()), Privilege::Owner);
        self.grants.by_user().filter(move |(_, grants)| grants.contains(&owned)).map(|(user, _)| user.as_str())
    }

    pub(super) fn set_owner(&mut self, object: &Owned, owner: &str) -> Result<()> {
        if !self.has_role(owner) {
            return Err(no_role(owner));
        }
        if !self.has_owned(object) {
            return Err(Error::not_found(format!("{object} does not exist")));
        }
        match object {
            Owned::Table(name) => {
                self.check_room_for(1)?;
                self.set_query_owner(name, owner)?;
                self.take_ownership(name);
                self.accounts.owners.set(object, Some(owner).filter(|owner| *owner == ADMIN));
                if owner != ADMIN {
                    self.grants.of_mut(owner).insert((Securable::Table(name.clone()), Privilege::Owner));
                }
            }
            Owned::Function(signature) => self.set_function_owner(signature, owner),
            Owned::Schema(_) | Owned::Sequence(_) | Owned::Type(_) => self.accounts.owners.set(object, Some(owner)),
        }
        Ok(())
    }

    /// A materialized view reads as the user in its definition, so that one who replaces it reads as nobody else.
    fn set_query_owner(&mut self, name: &TableName, owner: &str) -> Result<()> {
        let Some(table) = self.table(name).filter(|table| table.is_materialized_view()) else { return Ok(()) };
        let mut table = Table::clone(table);
        if let Some(dataset) = &mut table.dataset {
            let id = self.user(owner).map_or(owner, |user| user.id.as_str()).to_owned();
            let identity = Identity { name: owner.to_owned(), role: None, id, credential: Credential::External };
            let Identity { name, id, .. } = identity.claiming(self.recorded_claims(owner).iter().map(String::as_str));
            let owner = (owner != ADMIN).then_some(QueryOwner { name, id, role: None });
            let mut spec = dataset.spec()?;
            let query = StoredQuery { owner, ..spec.query().unwrap_or_default() };
            spec.set_query(&query)?;
            dataset.definition = spec.definition();
        }
        self.tables.insert(table.id, Arc::new(table));
        Ok(())
    }

    fn take_ownership(&mut self, name: &TableName) {
        let owned = (Securable::Table(name.clone()), Privilege::Owner);
        self.grants = self.grants.filtered(&|_, grant| *grant != owned);
    }

    /// Who owns what a user creates in a schema. A claimed role that allows it does, so that the right ends with the claim.
    #[must_use]
    pub fn creator_in<'a>(&self, access: &'a Access, schema: &str) -> &'a str {
        let user = access.user();
        if access.has_role(Role::Admin) && self.user(user).is_none() {
            return ADMIN;
        }
        let may_create = |name: &&str| self.access_of(name).holds_on_schema(Privilege::Create, schema);
        let mut candidates = [user].into_iter().chain(access.claimed_roles().iter().map(String::as_str));
        candidates.find(may_create).unwrap_or(user)
    }

    /// Gives a new table or view its owner and its default privileges.
    pub(super) fn record_creator(&mut self, user: &str, name: &TableName) {
        self.record_author(user, name);
        self.grant_defaults(user, name);
    }

    /// Notes who has created a table or view, or replaced a view. A view reads with its owner's privileges, so one who
    /// lacks them takes it over, and the former owner keeps the privileges on it.
    pub(super) fn record_author(&mut self, user: &str, name: &TableName) {
        if user == ADMIN {
            return;
        }
        let (object, securable) = (Owned::Table(name.clone()), Securable::Table(name.clone()));
        if self.cluster_version < ClusterVersion::V4 {
            self.grants.of_mut(user).insert((securable, Privilege::Owner));
            return;
        }
        let access = self.access_of(user);
        if self.owner(&object).is_some() && access.owns(name) {
            return;
        }
        let kept = self.storable_privileges(Privilege::OF_TABLES.into());
        for former in self.granted_owners(name).map(str::to_owned).collect::<Vec<_>>() {
            self.grants.of_mut(&former).extend(kept.iter().map(|privilege| (securable.clone(), *privilege)));
        }
        self.take_ownership(name);
        // The state does not know the role that a JWT names.
        let is_by_claim = self.is_subject(user) && !access.holds_on_schema(Privilege::Create, &name.schema);
        let is_by_role = access.has_role(Role::Write) || is_by_claim;
        self.accounts.owners.set(&object, is_by_role.then_some(user));
        if !is_by_role {
            self.grants.of_mut(user).insert((securable, Privilege::Owner));
        }
    }

    /// The views whose owner was dropped, or lost them by `REVOKE ALL`.
    pub fn views_without_owner(&self) -> impl Iterator<Item = &TableName> {
        let plain = self.accounts.owners.iter().filter_map(|(object, owner)| match object {
            Owned::Table(name) if owner == NOBODY && self.owner(object).is_none() => Some(name),
            _ => None,
        });
        plain.chain(self.listed().filter(|table| self.has_lost_query_owner(table)).map(|table| &table.name))
    }

    /// Whether it is a materialized view of a user who was dropped. A user of that name since then has another ID.
    pub(super) fn has_lost_query_owner(&self, table: &Table) -> bool {
        let Some(owner) = table.query().and_then(|query| query.owner) else { return false };
        let is_stored = owner.role.is_none() && owner.name != ADMIN && !self.is_subject(&owner.name);
        is_stored && self.users().all(|(_, user)| user.id != owner.id)
    }

    /// Comes before a user's ownership of these objects ends without a successor.
    pub(super) fn orphan_views(&mut self, user: &str, is_meant: &dyn Fn(&Securable) -> bool) {
        let Some(grants) = self.grants.of(user).filter(|_| self.cluster_version >= ClusterVersion::V4).cloned() else {
            return;
        };
        for (object, privilege) in grants.iter() {
            if let (Securable::Table(name), Privilege::Owner) = (object, privilege)
                && is_meant(object)
                && self.view(name).is_some()
                && self.granted_owners(name).all(|owner| owner == user)
            {
                self.accounts.owners.set(&Owned::Table(name.clone()), Some(NOBODY));
            }
        }
    }

    pub(super) fn rename_owner(&mut self, name: &str, to: Option<&str>) {
        let owned = self.accounts.owners.iter().filter(|(_, owner)| *owner == name);
        for object in owned.map(|(object, _)| object.clone()).collect::<Vec<_>>() {
            let is_view = matches!(&object, Owned::Table(name) if self.view(name).is_some());
            self.accounts.owners.set(&object, to.or(is_view.then_some(NOBODY)));
        }
    }

    /// Drops what the roles own, and with `revokes` takes their privileges.
    pub(super) fn drop_owned(&mut self, roles: &BTreeSet<String>, cascade: bool, revokes: bool) -> Result<()> {
        self.check_roles(roles)?;
        let (mut relations, mut functions, mut schemas) = (Vec::new(), BTreeSet::new(), Vec::new());
        let mut others = Vec::new();
        for object in self.objects_of(roles) {
            match object {
                Owned::Table(name) => relations.push(name),
                Owned::Function(signature) => drop(functions.insert(signature)),
                Owned::Schema(name) => schemas.push(name),
                other => others.push(other),
            }
        }
        let dependents = self.views_dropped_with(&relations, DropBehavior::Cascade)?;
        if let Some(view) = dependents.iter().find(|view| !cascade && !relations.contains(view)) {
            let text = format!("view {view} depends on what is to be dropped; drop it first, or write CASCADE");
            return Err(Error::invalid(text).with(Condition::HasDependents));
        }
        for name in dependents.iter().chain(&relations) {
            self.remove_any_view(name);
        }
        for name in &relations {
            self.drop_table(name, true)?;
        }
        self.change_functions(FunctionChange::Drop { functions, if_exists: true, cascade })?;
        for object in self.objects_of(roles) {
            self.drop_sequence_or_type(&object)?;
        }
        for object in &others {
            self.drop_sequence_or_type(object)?;
        }
        self.change_objects(ObjectChange::DropSchemas { names: schemas, if_exists: true, cascade })?;
        self.forget_grants_on_dropped();
        for role in roles.iter().filter(|_| revokes) {
            let held = self.grants.of(role).cloned().unwrap_or_default();
            let (objects, privileges) = held.iter().cloned().unzip();
            self.change_grants(&GrantChange { revoke: true, privileges, objects, users: [role.clone()].into() })?;
            self.rename_column_grantee(role, None);
            self.rename_in_default_grants(role, None);
            self.set_claims(role, BTreeSet::new())?;
            self.accounts.file_readers.remove(role);
            self.forget_user_in_dropped(role);
            self.replace_in_policies(role, None);
        }
        Ok(())
    }
}
