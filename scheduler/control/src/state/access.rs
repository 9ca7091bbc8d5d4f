//! What one user may do in one state: the role, and the grants on top of it.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    identity::{Identity, Role},
};

use super::{
    cluster::{ClusterState, TableName},
    grants::{Privilege, Securable, UserGrants},
    written::Written,
};

/// The role and the grants of a user.
#[derive(Debug, Clone)]
pub struct Access {
    user: String,
    /// The cluster state has the user.
    is_stored: bool,
    role: Option<Role>,
    grants: Arc<UserGrants>,
}

impl Access {
    /// That of the scheduler itself, and of all clients without authentication.
    #[must_use]
    pub fn unrestricted() -> Self {
        Self { user: String::new(), is_stored: false, role: Some(Role::Admin), grants: Arc::default() }
    }

    /// The user's name.
    #[must_use]
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The name under which the user can have grants.
    pub(super) fn stored_user(&self) -> Option<&str> {
        self.is_stored.then_some(self.user.as_str())
    }

    /// Whether the user has this role or a higher one.
    #[must_use]
    pub fn has_role(&self, role: Role) -> bool {
        self.role >= Some(role)
    }

    /// Whether the user has a privilege on a table or view. A session reaches only its own temporary tables.
    #[must_use]
    pub fn holds(&self, privilege: Privilege, name: &TableName) -> bool {
        let granted = |privilege| self.grants.contains(&(Securable::Table(name.clone()), privilege));
        self.holds_on_schema(privilege, &name.schema)
            || name.is_temporary()
            || granted(privilege)
            || granted(Privilege::Owner)
    }

    /// Whether the user has a privilege on all of a schema.
    #[must_use]
    pub fn holds_on_schema(&self, privilege: Privilege, schema: &str) -> bool {
        self.has_role(role_with(privilege)) || self.grants.contains(&(Securable::Schema(schema.to_owned()), privilege))
    }

    /// Whether the user may replace or drop a function.
    #[doc(hidden)]
    #[must_use]
    pub fn may_drop_function(&self, function: &super::functions::Function) -> bool {
        self.holds_on_schema(Privilege::Drop, &function.name.schema)
            || (self.is_stored && function.owner.as_ref() == Some(&self.user))
    }

    /// Whether the user may create tables in some schema, and so temporary ones too.
    #[must_use]
    pub fn may_create(&self) -> bool {
        self.has_role(Role::Write) || self.grants.iter().any(|(_, privilege)| *privilege == Privilege::Create)
    }

    /// Whether listings show a table or view, and its columns: with any privilege on it.
    #[must_use]
    pub fn sees(&self, name: &TableName) -> bool {
        Privilege::OF_TABLES.iter().any(|privilege| self.holds(*privilege, name))
    }

    /// Whether listings show a schema: with any privilege on it or in it.
    #[must_use]
    pub fn sees_schema(&self, schema: &str) -> bool {
        self.has_role(Role::Read)
            || self.grants.iter().any(|(object, _)| match object {
                Securable::Schema(name) => name == schema,
                Securable::Table(name) => name.schema == schema,
            })
    }

    /// Checks that the user has a role.
    ///
    /// # Errors
    /// `PermissionDenied`, naming `what` needs it.
    pub fn require_role(&self, role: Role, what: &str) -> Result<()> {
        let name = match role {
            Role::Read => "read",
            Role::Write => "write",
            Role::Admin => "admin",
        };
        self.unless(self.has_role(role), || format!("the role {name} for {what}"))
    }

    /// Checks a privilege on a table or view.
    ///
    /// # Errors
    /// `PermissionDenied`, naming both.
    pub fn require(&self, privilege: Privilege, name: &TableName) -> Result<()> {
        self.unless(self.holds(privilege, name), || format!("{} on table {name}", privilege.name()))
    }

    /// Refuses unless `is_allowed`, saying what the user `needs`.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn unless(&self, is_allowed: bool, needs: impl FnOnce() -> String) -> Result<()> {
        match is_allowed {
            true => Ok(()),
            false => Err(Error::permission_denied(format!("permission denied: user {} needs {}", self.user, needs()))),
        }
    }
}

/// The role that has a privilege everywhere.
fn role_with(privilege: Privilege) -> Role {
    match privilege {
        Privilege::Select | Privilege::Usage => Role::Read,
        Privilege::Insert
        | Privilege::Update
        | Privilege::Delete
        | Privilege::Alter
        | Privilege::Drop
        | Privilege::Create
        | Privilege::Owner => Role::Write,
    }
}

impl ClusterState {
    /// What a client may do in this state.
    ///
    /// # Errors
    /// `Unauthenticated` if its user or credential is gone.
    pub fn access(&self, identity: &Identity) -> Result<Access> {
        let role = self.current_role(identity)?;
        // The built-in user and the subjects of JWTs are not stored, and have only a role.
        let is_stored = self.user(&identity.name).is_some_and(|user| user.id == identity.id);
        let grants = self.grants.of(&identity.name).filter(|_| is_stored).cloned().unwrap_or_default();
        Ok(Access { user: identity.name.clone(), is_stored, role, grants })
    }

    /// Checks that a user may read a table or view. A view that a user without the role write created needs that user
    /// to still read what it reads, or it would outlast a `REVOKE`. The role read may read all of that anyway.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_read(&self, access: &Access, name: &TableName) -> Result<()> {
        access.require(Privilege::Select, name)?;
        if access.has_role(Role::Read) {
            return Ok(());
        }
        let (mut pending, mut seen) = (vec![name.clone()], BTreeSet::new());
        while let Some(name) = pending.pop() {
            let Some(view) = self.view(&name).filter(|_| seen.insert(name.clone())) else { continue };
            let mut owners = self.owners(&name);
            if name.is_temporary() {
                owners.push(access.clone());
            }
            for read in view.reads.iter().filter(|read| self.has_relation(read)) {
                let checked = owners.iter().try_for_each(|owner| owner.require(Privilege::Select, read));
                checked.map_err(|error| error.context(&format!("view {name} reads with its owner's privileges")))?;
                pending.push(read.clone());
            }
        }
        Ok(())
    }

    /// Checks that a user may read local files with `what`.
    ///
    /// # Errors
    /// `PermissionDenied`.
    #[doc(hidden)]
    pub fn check_read_files(&self, access: &Access, what: &str) -> Result<()> {
        let is_granted = self.accounts.file_readers.include(access.is_stored.then_some(access.user.as_str()));
        access.unless(is_granted || access.has_role(Role::Admin), || format!("the privilege READ FILES for {what}"))
    }

    /// What a stored user may do; nothing if there is none of this name.
    #[doc(hidden)]
    #[must_use]
    pub fn access_of(&self, name: &str) -> Access {
        let grants =
            self.grants.by_user().find(|(user, _)| user.as_str() == name).map(|(_, grants)| Arc::clone(grants));
        let role = self.user(name).and_then(|user| user.role);
        Access { user: name.to_owned(), is_stored: true, role, grants: grants.unwrap_or_default() }
    }

    fn owners(&self, name: &TableName) -> Vec<Access> {
        let owned = (Securable::Table(name.clone()), Privilege::Owner);
        let owners = self.grants.by_user().filter(|(_, grants)| grants.contains(&owned));
        let access = |(user, grants): (&String, &Arc<UserGrants>)| Access {
            user: user.clone(),
            is_stored: true,
            role: self.user(user).and_then(|user| user.role),
            grants: Arc::clone(grants),
        };
        owners.map(access).collect()
    }

    /// The part of the state that system tables and listings may show a user who is not an admin.
    #[must_use]
    pub fn visible_to(&self, access: &Access) -> Self {
        let sees = |name: &TableName| !name.is_temporary() && access.sees(name);
        let mut visible = self.clone();
        visible.grants = self.grants.filtered(&|user, _| access.is_stored && user == access.user);
        visible.accounts = self.accounts.only(Some(access.user.as_str()).filter(|_| access.is_stored));
        visible.tables.retain(|_, table| sees(&table.name));
        if !access.has_role(Role::Read) {
            visible.awaited.retain(|name, _| sees(&TableName::of_dataset(name)));
            visible.undo.dropped.retain(|_, dropped| dropped.is_managed_by(access));
            let objects = visible.objects_mut();
            objects.schemas.retain(|schema, _| access.sees_schema(schema));
            objects.views.values_mut().for_each(|views| views.retain(|_, view| sees(&view.name)));
            visible.written = Written::default();
            for (request, record) in self.written.latest() {
                if record.table.is_some_and(|id| visible.tables.contains_key(&id)) {
                    visible.written.push(request.clone(), record.clone(), self.cluster_version);
                }
            }
        }
        visible
    }
}
