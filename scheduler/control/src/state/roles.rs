//! Roles as groups: their attributes and members. A role is a user who may not log in, so both share names and grants.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error, Result},
    identity::{ADMIN, JWT_PREFIX, Role},
    limits::too_large,
    release::ClusterVersion,
};
use serde::{Deserialize, Serialize};

use super::{
    access::Access,
    apply::Applied,
    cluster::ClusterState,
    column_grants::ColumnGrantChange,
    command::Outcome,
    default_grants::DefaultGrantChange,
    file_readers::EVERYONE,
    grants::GrantChange,
    owners::Owned,
    schemas::ObjectChange,
    users::{UserChange, check_not_built_in},
};

/// Most memberships in a cluster.
const MAX_MEMBERSHIPS: usize = 100_000;
/// Longest name of a JWT's user, in bytes.
const MAX_SUBJECT_NAME_BYTES: usize = 259;
/// `GRANT` and `SET ROLE` give these names another meaning.
const RESERVED: [&str; 3] = ["none", "read", "write"];

/// The default is what `CREATE USER` gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleAttributes {
    pub can_login: bool,
    /// It has the privileges of its roles without `SET ROLE`.
    pub inherits: bool,
    pub bypasses_policies: bool,
}

impl Default for RoleAttributes {
    fn default() -> Self {
        Self { can_login: true, inherits: true, bypasses_policies: false }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Roles {
    /// Only those that are not the default.
    attributes: BTreeMap<String, RoleAttributes>,
    /// For each member its roles, and whether it may grant them to others.
    memberships: BTreeMap<String, BTreeMap<String, bool>>,
    /// For the user of a JWT, the claimed roles with which that user's views read.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    claims: BTreeMap<String, BTreeSet<String>>,
}

/// A part of a statement about roles, owners or privileges. All parts of a statement are applied, or none.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessChange {
    User(UserChange),
    Grants(GrantChange),
    Columns(ColumnGrantChange),
    Defaults(DefaultGrantChange),
    /// The roles that a user's JWT names now.
    Claims {
        user: String,
        roles: BTreeSet<String>,
    },
    /// `None` keeps an attribute.
    Attributes {
        role: String,
        can_login: Option<bool>,
        inherits: Option<bool>,
        bypasses_policies: Option<bool>,
    },
    /// With `admin_option`, a revocation takes only that.
    Members {
        revoke: bool,
        roles: BTreeSet<String>,
        members: BTreeSet<String>,
        admin_option: bool,
    },
    Rename {
        role: String,
        to: String,
    },
    /// Refused while the role owns something or has a privilege.
    Drop {
        role: String,
    },
    SetOwner {
        object: Owned,
        owner: String,
    },
    CreateSchema {
        name: String,
        owner: String,
    },
    ReassignOwned {
        roles: BTreeSet<String>,
        to: String,
    },
    DropOwned {
        roles: BTreeSet<String>,
        cascade: bool,
        /// The roles also lose their privileges on the objects of others.
        revokes: bool,
    },
}

impl Roles {
    pub(super) fn is_empty(&self) -> bool {
        self.attributes.is_empty() && self.memberships.is_empty() && self.claims.is_empty()
    }

    /// Without the other members and their roles.
    pub(super) fn only(&self, is_shown: &dyn Fn(&str) -> bool) -> Self {
        let mut shown = self.clone();
        shown.attributes.retain(|name, _| is_shown(name));
        shown.memberships.retain(|name, _| is_shown(name));
        shown.claims.retain(|name, _| is_shown(name));
        shown
    }

    fn of(&self, member: &str) -> impl Iterator<Item = (&String, &bool)> {
        self.memberships.get(member).into_iter().flatten()
    }

    fn mentions(&self, name: &str) -> bool {
        self.attributes.contains_key(name)
            || self.memberships.iter().any(|(member, roles)| member == name || roles.contains_key(name))
            || self.claims.values().any(|roles| roles.contains(name))
    }

    /// Moves everything about a role to another name, or forgets it.
    fn rename(&mut self, name: &str, to: Option<&str>) {
        rename_key(&mut self.attributes, name, to);
        rename_key(&mut self.memberships, name, to);
        self.memberships.retain(|_, roles| {
            rename_key(roles, name, to);
            !roles.is_empty()
        });
        self.claims.retain(|_, roles| {
            if roles.remove(name) {
                roles.extend(to.map(str::to_owned));
            }
            !roles.is_empty()
        });
    }
}

pub(super) fn rename_key<T>(map: &mut BTreeMap<String, T>, name: &str, to: Option<&str>) {
    if let (Some(value), Some(to)) = (map.remove(name), to) {
        map.insert(to.to_owned(), value);
    }
}

/// The error for a role that is missing.
#[must_use]
pub fn no_role(name: &str) -> Error {
    Error::not_found(format!("role {name} does not exist")).with(Condition::UnknownObject)
}

/// Checks the name of a new role, beyond what holds for users too.
///
/// # Errors
/// `Invalid` for a reserved name.
pub fn check_role_name(name: &str) -> Result<()> {
    if RESERVED.contains(&name) || name == EVERYONE || name.starts_with("pg_") {
        return Err(Error::invalid(format!("the role name {name} is reserved")).with(Condition::ReservedName));
    }
    Ok(())
}

impl ClusterState {
    /// Whether it names a user, a role or the user of a JWT. Those are not stored, so any such name counts.
    #[must_use]
    pub fn has_role(&self, name: &str) -> bool {
        name == ADMIN || self.user(name).is_some() || self.is_subject(name)
    }

    /// As [`has_role`](Self::has_role), or `PUBLIC`.
    #[must_use]
    pub fn has_grantee(&self, name: &str) -> bool {
        self.has_role(name) || (name == EVERYONE && self.cluster_version >= ClusterVersion::V4)
    }

    pub(super) fn is_subject(&self, name: &str) -> bool {
        self.cluster_version >= ClusterVersion::V4
            && name.strip_prefix(JWT_PREFIX).is_some_and(|subject| !subject.is_empty())
            && name.len() <= MAX_SUBJECT_NAME_BYTES
            && !name.contains(char::is_control)
    }

    #[must_use]
    pub fn role_attributes(&self, name: &str) -> RoleAttributes {
        self.accounts.roles.attributes.get(name).copied().unwrap_or_default()
    }

    /// Every membership: member, role, and whether the member may grant it.
    pub fn memberships(&self) -> impl Iterator<Item = (&str, &str, bool)> {
        self.accounts.roles.memberships.iter().flat_map(|(member, roles)| {
            roles.iter().map(move |(role, is_admin)| (member.as_str(), role.as_str(), *is_admin))
        })
    }

    /// The roles that a user's JWT named when they were last recorded. A claim cannot make its subject a user.
    pub(super) fn recorded_claims(&self, user: &str) -> Vec<String> {
        let roles = self.accounts.roles.claims.get(user).into_iter().flatten();
        roles.filter(|role| !self.role_attributes(role).can_login).cloned().collect()
    }

    /// What lets the views of a JWT's user read with the roles that it names, unless they do already.
    #[must_use]
    pub fn changed_claims(&self, access: &Access) -> Option<AccessChange> {
        let (user, roles) = (access.user(), BTreeSet::from_iter(access.claimed_roles().iter().cloned()));
        let is_new = self.is_subject(user) && !self.recorded_claims(user).iter().eq(&roles);
        (is_new && !access.has_role(Role::Admin)).then(|| AccessChange::Claims { user: user.to_owned(), roles })
    }

    pub(super) fn set_claims(&mut self, user: &str, roles: BTreeSet<String>) -> Result<()> {
        self.check_room_for_members(roles.len())?;
        let claims = &mut Arc::make_mut(&mut self.accounts.roles).claims;
        if roles.is_empty() {
            claims.remove(user);
        } else {
            claims.insert(user.to_owned(), roles);
        }
        Ok(())
    }

    fn check_room_for_members(&self, more: usize) -> Result<()> {
        let claimed: usize = self.accounts.roles.claims.values().map(BTreeSet::len).sum();
        if (self.memberships().count() + claimed).saturating_add(more) > MAX_MEMBERSHIPS {
            return Err(too_large(format!("a cluster can have at most {MAX_MEMBERSHIPS} memberships of roles")));
        }
        Ok(())
    }

    /// These roles and all that they belong to. With `only_inherited`, the search stops at a role with `NOINHERIT`.
    pub(super) fn roles_above<'a>(&'a self, mut open: Vec<&'a str>, only_inherited: bool) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        while let Some(name) = open.pop() {
            if found.insert(name.to_owned()) && (!only_inherited || self.role_attributes(name).inherits) {
                open.extend(self.accounts.roles.of(name).map(|(role, _)| role.as_str()));
            }
        }
        found
    }

    /// Whether one of these members holds a role `WITH ADMIN OPTION`.
    pub(super) fn administer(&self, members: &BTreeSet<String>, role: &str) -> bool {
        members.iter().any(|member| self.accounts.roles.of(member).any(|(own, is_admin)| own == role && *is_admin))
    }

    pub(super) fn change_access(&mut self, changes: Vec<AccessChange>, now_ms: u64) -> Applied {
        *self = self.after_access_changes(changes, now_ms)?;
        Ok(Outcome::Done)
    }

    /// The state after these changes. A refusal has its SQLSTATE here, which the log does not keep.
    ///
    /// # Errors
    /// That of the first change that is refused.
    pub fn after_access_changes(&self, changes: Vec<AccessChange>, now_ms: u64) -> Result<Self> {
        let mut next = self.clone();
        for change in changes {
            next.change_one(change, now_ms)?;
        }
        Ok(next)
    }

    fn change_one(&mut self, change: AccessChange, now_ms: u64) -> Result<()> {
        match change {
            AccessChange::User(change) => self.change_users(change, now_ms).map(drop),
            AccessChange::Grants(change) => self.change_grants(&change).map(drop),
            AccessChange::Columns(change) => self.change_column_grants(&change),
            AccessChange::Defaults(change) => self.change_default_grants(&change),
            AccessChange::Claims { user, roles } => self.set_claims(&user, roles),
            AccessChange::Attributes { role, can_login, inherits, bypasses_policies } => {
                self.check_stored(&role)?;
                let former = self.role_attributes(&role);
                let attributes = RoleAttributes {
                    can_login: can_login.unwrap_or(former.can_login),
                    inherits: inherits.unwrap_or(former.inherits),
                    bypasses_policies: bypasses_policies.unwrap_or(former.bypasses_policies),
                };
                let all = &mut Arc::make_mut(&mut self.accounts.roles).attributes;
                if attributes == RoleAttributes::default() {
                    all.remove(&role);
                } else {
                    all.insert(role, attributes);
                }
                Ok(())
            }
            AccessChange::Members { revoke, roles, members, admin_option } => {
                self.change_members(revoke, &roles, &members, admin_option)
            }
            AccessChange::Rename { role, to } => {
                self.check_stored(&role)?;
                check_role_name(&to)?;
                self.rename_user(&role, &to)
            }
            AccessChange::Drop { role } => {
                self.check_stored(&role)?;
                if let Some(dependent) = self.first_dependent(&role) {
                    let text =
                        format!("role {role} cannot be dropped: it {dependent}; use REASSIGN OWNED or DROP OWNED");
                    return Err(Error::invalid(text).with(Condition::HasDependents));
                }
                self.change_users(UserChange::Drop { name: role, if_exists: false }, now_ms).map(drop)
            }
            AccessChange::SetOwner { object, owner } => self.set_owner(&object, &owner),
            AccessChange::CreateSchema { name, owner } => {
                self.change_objects(ObjectChange::CreateSchema { name: name.clone(), if_not_exists: false })?;
                self.set_owner(&Owned::Schema(name), &owner)
            }
            AccessChange::ReassignOwned { roles, to } => {
                self.check_roles(roles.iter().chain([&to]))?;
                self.objects_of(&roles).iter().try_for_each(|object| self.set_owner(object, &to))
            }
            AccessChange::DropOwned { roles, cascade, revokes } => self.drop_owned(&roles, cascade, revokes),
        }
    }

    fn check_stored(&self, role: &str) -> Result<()> {
        check_not_built_in(role)?;
        self.user(role).map(drop).ok_or_else(|| no_role(role))
    }

    pub(super) fn check_roles<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Result<()> {
        names.into_iter().find(|name| !self.has_role(name)).map_or(Ok(()), |name| Err(no_role(name)))
    }

    /// Why a role cannot be dropped.
    fn first_dependent(&self, role: &str) -> Option<String> {
        if let Some(object) = self.objects_of(&BTreeSet::from([role.to_owned()])).first() {
            return Some(format!("owns {object}"));
        }
        let granted = self.grants.of(role).and_then(|grants| grants.first()).map(|(object, _)| object.to_string());
        let on_column = || self.column_grants().find(|(_, grant)| grant.grantee == role);
        let granted = granted.or_else(|| on_column().map(|(table, _)| format!("table {table}")));
        let named = || self.policies().find(|(.., policy)| policy.roles.contains(role));
        let by_policy = || named().map(|(table, name, _)| format!("is named by policy {name} of table {table}"));
        let in_defaults = self.default_grants().iter().any(|grant| grant.names(role));
        let by_default = || in_defaults.then(|| "is named by default privileges".to_owned());
        granted.map(|object| format!("has privileges on {object}")).or_else(by_policy).or_else(by_default)
    }

    fn change_members(
        &mut self,
        revoke: bool,
        roles: &BTreeSet<String>,
        members: &BTreeSet<String>,
        admin_option: bool,
    ) -> Result<()> {
        roles.iter().try_for_each(|role| self.check_stored(role))?;
        self.check_roles(members)?;
        self.check_room_for_members(if revoke { 0 } else { roles.len().saturating_mul(members.len()) })?;
        for role in roles {
            let above = self.roles_above(vec![role.as_str()], false);
            if let Some(member) = members.intersection(&above).next().filter(|_| !revoke) {
                let text = format!("role {role} is a member of role {member}, and membership cannot form a cycle");
                return Err(Error::invalid(text).with(Condition::BadGrant));
            }
            let all = &mut Arc::make_mut(&mut self.accounts.roles).memberships;
            for member in members {
                let own = all.entry(member.clone()).or_default();
                match (revoke, admin_option) {
                    (false, _) => *own.entry(role.clone()).or_default() |= admin_option,
                    (true, true) => own.get_mut(role).into_iter().for_each(|is_admin| *is_admin = false),
                    (true, false) => drop(own.remove(role)),
                }
            }
            all.retain(|_, own| !own.is_empty());
        }
        Ok(())
    }

    /// Moves the attributes, memberships, owned objects and column grants of a user to another name, or forgets them.
    pub(super) fn rename_in_roles(&mut self, name: &str, to: Option<&str>) {
        if self.accounts.roles.mentions(name) {
            Arc::make_mut(&mut self.accounts.roles).rename(name, to);
        }
        self.rename_owner(name, to);
        self.rename_column_grantee(name, to);
        self.rename_in_default_grants(name, to);
        self.replace_in_policies(name, to);
    }
}
