//! Users, roles, their members and the owners of objects.
//!
//! Everyone sees the roles that cannot log in. Only admins see other users.
use std::collections::BTreeSet;

use ancho_control::state::{EVERYONE, Owned};
use ancho_core::identity::{ADMIN, Role};

use super::{
    model::{Catalog, DATABASE_OWNER},
    provider::{Rows, row},
};

/// The names of clients without authentication.
const UNNAMED: [&str; 2] = ["anonymous", "system"];
const HIDDEN: &str = "********";

impl Catalog {
    pub fn add_roles(&mut self) {
        let state = std::sync::Arc::clone(&self.state);
        let (is_admin, user) = (self.access.has_role(Role::Admin), self.scope.user.clone());
        let is_unnamed = UNNAMED.contains(&user.as_str());
        let is_group = |name: &str| !state.role_attributes(name).can_login;
        let stored = state.users().map(|(name, _)| name.as_str());
        let mut names: BTreeSet<&str> = stored.filter(|name| is_admin || is_group(name)).collect();
        let own = state.memberships_of(&self.access);
        names.extend(own.iter().map(String::as_str).chain([user.as_str()]));
        if is_admin {
            // The users of JWTs are known only by what names them.
            names.extend(state.grants().map(|(grantee, ..)| grantee));
            names.extend(state.column_grants().map(|(_, grant)| grant.grantee.as_str()));
            names.extend(state.policies().flat_map(|(.., policy)| policy.roles.iter().map(String::as_str)));
            names.extend(state.memberships().map(|(member, ..)| member));
            names.extend(state.default_grants().iter().flat_map(|own| [own.on.creator.as_str(), own.grantee.as_str()]));
            names.extend(state.all_owners().into_values());
            names.insert(ADMIN);
        }
        for name in names.into_iter().filter(|name| *name != EVERYONE && !(is_unnamed && *name == ADMIN)) {
            if !self.roles.contains_key(name) {
                let oid = self.new_oid("role", 0, name);
                self.roles.insert(name.to_owned(), oid);
            }
        }
        if is_admin && (is_unnamed || state.users().all(|(name, _)| is_group(name))) {
            self.default_owner = self.roles[&user];
        }
        let oid = |owner: &str| self.roles.get(owner).copied();
        self.owners =
            state.all_owners().into_iter().filter_map(|(object, owner)| Some((object, oid(owner)?))).collect();
    }

    pub fn owner_of(&self, object: &Owned) -> u32 {
        self.owners.get(object).copied().unwrap_or(self.default_owner)
    }

    /// Member, role, and whether the member may grant it.
    fn memberships(&self) -> impl Iterator<Item = (&str, &str, bool)> {
        let is_shown = |name: &str| self.roles.contains_key(name);
        let claimed = self.access.claimed_roles().iter().map(|role| (self.scope.user.as_str(), role.as_str(), false));
        self.state.memberships().chain(claimed).filter(move |(member, role, _)| is_shown(member) && is_shown(role))
    }

    /// Whether the user has the privileges of a role.
    pub fn is_enabled(&self, role: &str) -> bool {
        self.access.has_role(Role::Admin) || self.access.inherits(role)
    }
}

pub(super) fn fill(table: &str, catalog: &Catalog, rows: &mut Rows) {
    match table {
        "pg_auth_members" => {
            for (member, role, is_admin) in catalog.memberships() {
                row!(rows, roleid: catalog.roles[role], member: catalog.roles[member],
                    grantor: catalog.default_owner, admin_option: is_admin);
            }
        }
        "applicable_roles" | "administrable_role_authorizations" => {
            let is_listed = |is_admin: bool| is_admin || table == "applicable_roles";
            for (member, role, is_admin) in catalog.memberships() {
                if catalog.is_enabled(member) && is_listed(is_admin) {
                    row!(rows, grantee: member, role_name: role, is_grantable: if is_admin { "YES" } else { "NO" });
                }
            }
        }
        _ => catalog.roles.iter().for_each(|(name, oid)| of_role(table, catalog, name, *oid, rows)),
    }
}

fn of_role(table: &str, catalog: &Catalog, name: &str, oid: u32, rows: &mut Rows) {
    let attributes = catalog.state.role_attributes(name);
    let is_admin = catalog.access_of(name).has_role(Role::Admin);
    let can_login = attributes.can_login && oid != DATABASE_OWNER;
    let bypasses = attributes.bypasses_policies || (is_admin && catalog.state.user(name).is_none());
    match table {
        // No table shows a hash.
        "pg_roles" | "pg_authid" => row!(rows, oid: oid, rolname: name, rolsuper: is_admin,
            rolinherit: attributes.inherits, rolcreaterole: is_admin, rolcanlogin: can_login, rolbypassrls: bypasses,
            rolconnlimit: -1_i32, rolpassword: (table == "pg_roles").then_some(HIDDEN)),
        "pg_user" | "pg_shadow" if can_login => row!(rows, usename: name, usesysid: oid, usecreatedb: false,
            usesuper: is_admin, userepl: false, usebypassrls: bypasses, passwd: (table == "pg_user").then_some(HIDDEN)),
        "pg_group" if !can_login => {
            let members = catalog.memberships().filter(|(_, role, _)| *role == name);
            row!(rows, groname: name, grosysid: oid,
                grolist: Vec::from_iter(members.map(|(member, ..)| catalog.roles[member])));
        }
        "enabled_roles" if catalog.is_enabled(name) => row!(rows, role_name: name),
        _ => {}
    }
}
