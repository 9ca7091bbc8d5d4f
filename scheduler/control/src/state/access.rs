//! What one user may do in one state: the built-in role, and the grants to the user, to its roles and to `PUBLIC`.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    identity::{ADMIN, Identity, Role},
    release::ClusterVersion,
};

use super::{
    cluster::{ClusterState, TableName},
    column_grants::{ColumnGrant, ColumnGrants},
    file_readers::EVERYONE,
    grants::{Grants, Privilege, Securable, UserGrants},
    owners::{NOBODY, Owned, Owners},
    policies::{Judged, PolicyCommand},
    roles::no_role,
    users::Accounts,
    views::View,
    written::Written,
};

/// The roles and the grants of a user.
#[derive(Debug, Clone)]
pub struct Access {
    user: String,
    role: Option<Role>,
    /// Whose privileges it has, its own name included.
    inherited: BTreeSet<String>,
    bypasses_policies: bool,
    /// As it does before cluster version 5.
    delete_allows_truncate: bool,
    /// The cluster state has the user.
    is_stored: bool,
    /// The roles that a JWT names.
    claimed: Vec<String>,
    /// Of each inherited role, and of `PUBLIC`.
    grants: Vec<Arc<UserGrants>>,
    columns: Arc<ColumnGrants>,
    owners: Arc<Owners>,
}

/// Equal for two states only if they have the same users, roles, grants, owners and policies.
///
/// It compares allocations, which it keeps alive. A counter would repeat in the states that transactions derive.
#[derive(Clone)]
pub struct AccessVersion {
    accounts: Accounts,
    grants: Grants,
    policies: Arc<super::policies::Policies>,
}

impl PartialEq for AccessVersion {
    fn eq(&self, other: &Self) -> bool {
        let (own, theirs) = (&self.accounts, &other.accounts);
        self.grants.is_same(&other.grants)
            && Arc::ptr_eq(&self.policies, &other.policies)
            && Arc::ptr_eq(&own.users, &theirs.users)
            && Arc::ptr_eq(&own.roles, &theirs.roles)
            && Arc::ptr_eq(&own.columns, &theirs.columns)
            && Arc::ptr_eq(&own.owners, &theirs.owners)
    }
}

impl std::fmt::Debug for AccessVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessVersion").finish_non_exhaustive()
    }
}

impl Access {
    /// Whether the user is this role or has its privileges. Everyone has those of `PUBLIC`.
    #[must_use]
    pub fn inherits(&self, role: &str) -> bool {
        role == EVERYONE || self.inherited.contains(role)
    }

    /// Admins and roles with `BYPASSRLS` do, even where row security is forced.
    #[must_use]
    pub fn bypasses_policies(&self) -> bool {
        self.bypasses_policies || self.has_role(Role::Admin)
    }

    /// Whether the user is an admin, or owns a table or view. Its creator does while having the role write.
    #[must_use]
    pub fn owns(&self, name: &TableName) -> bool {
        self.has_role(Role::Admin) || name.is_temporary() || self.is_assigned_owner(name) || self.is_creator(name)
    }

    /// Whether the user owns a table or view other than by the role write.
    #[must_use]
    pub fn is_assigned_owner(&self, name: &TableName) -> bool {
        self.is_granted(&(Securable::Table(name.clone()), Privilege::Owner))
    }

    fn is_creator(&self, name: &TableName) -> bool {
        self.is_recorded_owner(&Owned::Table(name.clone())) && self.has_role(Role::Write)
    }

    fn is_recorded_owner(&self, object: &Owned) -> bool {
        self.owners.of(object).is_some_and(|owner| self.inherited.contains(owner))
    }

    /// As [`owns`](Self::owns), also for schemas, sequences and types. A function names its owner itself.
    #[must_use]
    pub fn owns_object(&self, object: &Owned) -> bool {
        match object {
            Owned::Table(name) => self.owns(name),
            _ => self.has_role(Role::Admin) || self.is_recorded_owner(object),
        }
    }

    fn is_granted(&self, grant: &(Securable, Privilege)) -> bool {
        self.grants.iter().any(|grants| grants.contains(grant))
    }

    fn all_grants(&self) -> impl Iterator<Item = &(Securable, Privilege)> {
        self.grants.iter().flat_map(|grants| grants.iter())
    }

    fn has_column_grant(&self, name: &TableName, is_meant: &dyn Fn(&ColumnGrant) -> bool) -> bool {
        self.columns.on(name).any(|grant| is_meant(grant) && self.inherits(&grant.grantee))
    }

    /// Whether the user has a privilege on a column, or on all of its table.
    #[must_use]
    pub fn holds_on_column(&self, privilege: Privilege, name: &TableName, column: &str) -> bool {
        self.holds(privilege, name)
            || self.has_column_grant(name, &|grant| grant.privilege == privilege && grant.column == column)
    }

    #[must_use]
    pub fn holds_on_any_column(&self, privilege: Privilege, name: &TableName) -> bool {
        self.holds(privilege, name) || self.has_column_grant(name, &|grant| grant.privilege == privilege)
    }

    /// # Errors
    /// `PermissionDenied`, naming the privilege, and the column unless that is hidden.
    pub fn require_column(&self, privilege: Privilege, name: &TableName, column: &str) -> Result<()> {
        let needs = || match self.sees_column(name, column) {
            true => format!("{} on column {column} of table {name}", privilege.name()),
            false => format!("{} on table {name}, or on each column that the statement uses", privilege.name()),
        };
        self.unless(self.holds_on_column(privilege, name, column), needs)
    }

    /// # Errors
    /// `PermissionDenied` without the privilege on the table or on one of its columns.
    pub fn require_any_column(&self, privilege: Privilege, name: &TableName) -> Result<()> {
        if self.holds_on_any_column(privilege, name) { Ok(()) } else { self.require(privilege, name) }
    }

    /// Whether listings show a column: with any privilege on it, or on all of its table.
    #[must_use]
    pub fn sees_column(&self, name: &TableName, column: &str) -> bool {
        self.sees_all_columns(name) || self.has_column_grant(name, &|grant| grant.column == column)
    }

    /// `DELETE` and `TRUNCATE` cannot be granted on columns, so they show no further one to a user who has column grants.
    #[must_use]
    pub fn sees_all_columns(&self, name: &TableName) -> bool {
        let counts = |privilege: Privilege| {
            !matches!(privilege, Privilege::Delete | Privilege::Truncate) || !self.has_column_grant(name, &|_| true)
        };
        Privilege::OF_TABLES.iter().any(|privilege| self.holds(*privilege, name) && counts(*privilege))
    }

    /// Whether there is a table or view of which the user sees only some columns.
    #[must_use]
    pub fn has_hidden_columns(&self) -> bool {
        self.columns.iter().any(|(name, grant)| self.inherits(&grant.grantee) && !self.sees_all_columns(name))
    }

    /// Whether a view that has lost its owner reads with it.
    #[must_use]
    pub fn is_nobody(&self) -> bool {
        self.user == NOBODY && !self.has_role(Role::Admin)
    }

    /// `USAGE`, `SELECT` or `UPDATE` on a sequence. On its schema, `INSERT` stands for `USAGE`.
    #[must_use]
    pub(super) fn holds_on_sequence(&self, privilege: Privilege, name: &TableName) -> bool {
        let on_schema = if privilege == Privilege::Usage { Privilege::Insert } else { privilege };
        self.holds_on_schema(on_schema, &name.schema)
            || name.is_temporary()
            || self.is_granted(&(Securable::Table(name.clone()), privilege))
            || self.is_recorded_owner(&Owned::Sequence(name.clone()))
    }

    /// The roles that the user's JWT names.
    #[must_use]
    pub fn claimed_roles(&self) -> &[String] {
        &self.claimed
    }
}

impl Access {
    /// That of the scheduler itself, and of all clients without authentication.
    #[must_use]
    pub fn unrestricted() -> Self {
        Self {
            user: String::new(),
            role: Some(Role::Admin),
            inherited: BTreeSet::new(),
            bypasses_policies: false,
            delete_allows_truncate: false,
            is_stored: false,
            claimed: Vec::new(),
            grants: Vec::new(),
            columns: Arc::default(),
            owners: Arc::default(),
        }
    }

    /// The user's name; after `SET ROLE`, that of the role.
    #[must_use]
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The user's name, if the cluster state has the user.
    pub(super) fn stored_user(&self) -> Option<&str> {
        self.is_stored.then_some(self.user())
    }

    /// Whether the user has this role or a higher one.
    #[must_use]
    pub fn has_role(&self, role: Role) -> bool {
        self.role >= Some(role)
    }

    /// Whether the user has a privilege on all of a table or view. A session reaches only its own temporary tables.
    #[must_use]
    pub fn holds(&self, privilege: Privilege, name: &TableName) -> bool {
        let granted = |privilege| self.is_granted(&(Securable::Table(name.clone()), privilege));
        self.holds_on_schema(privilege, &name.schema)
            || name.is_temporary()
            || granted(privilege)
            || granted(Privilege::Owner)
            || (privilege == Privilege::Truncate && self.delete_allows_truncate && self.holds(Privilege::Delete, name))
    }

    /// Whether the user has a privilege on all of a schema.
    #[must_use]
    pub fn holds_on_schema(&self, privilege: Privilege, schema: &str) -> bool {
        self.has_role(role_with(privilege)) || self.is_granted_on_schema(privilege, schema)
    }

    /// The same, other than by a built-in role.
    #[must_use]
    pub fn is_granted_on_schema(&self, privilege: Privilege, schema: &str) -> bool {
        self.is_granted(&(Securable::Schema(schema.to_owned()), privilege))
            || (Privilege::OF_SCHEMAS.contains(&privilege) && self.is_recorded_owner(&Owned::Schema(schema.to_owned())))
    }

    /// Whether the user may replace or drop a function.
    #[must_use]
    pub fn may_drop_function(&self, function: &super::functions::Function) -> bool {
        self.holds_on_schema(Privilege::Drop, &function.name.schema)
            || function.owner.as_deref().is_some_and(|owner| self.inherits(owner))
    }

    /// Whether the user may create tables in some schema, and so temporary ones too.
    #[must_use]
    pub fn may_create(&self) -> bool {
        self.has_role(Role::Write)
            || self.all_grants().any(|(_, privilege)| *privilege == Privilege::Create)
            || self.owners.iter().any(|(object, owner)| matches!(object, Owned::Schema(_)) && self.inherits(owner))
    }

    /// Whether listings show a table or view: with any privilege on it, or on one of its columns.
    #[must_use]
    pub fn sees(&self, name: &TableName) -> bool {
        self.sees_all_columns(name) || self.has_column_grant(name, &|_| true)
    }

    /// Whether listings show a schema: with any privilege on it or in it.
    #[must_use]
    pub fn sees_schema(&self, schema: &str) -> bool {
        self.has_role(Role::Read)
            || self.columns.iter().any(|(table, grant)| table.schema == schema && self.inherits(&grant.grantee))
            || self.owners.iter().any(|(object, owner)| {
                self.inherits(owner)
                    && match object {
                        Owned::Schema(name) => name == schema,
                        Owned::Table(_) => false,
                        other => other.schema() == Some(schema),
                    }
            })
            || self.all_grants().any(|(object, _)| match object {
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
            false => {
                Err(Error::permission_denied(format!("permission denied: user {} needs {}", self.user(), needs())))
            }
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
        | Privilege::Truncate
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
        // The built-in user and the subjects of JWTs are not stored.
        let is_stored = self.user(&identity.name).is_some_and(|user| user.id == identity.id);
        let is_known = is_stored || identity.id == ADMIN || self.is_subject(&identity.name);
        // A claim cannot make its subject a user.
        let is_group = |name: &&str| !self.role_attributes(name).can_login;
        let claimed = identity.claimed_roles().filter(is_group).map(str::to_owned).collect();
        Ok(Access { is_stored, ..self.assemble(&identity.name, role, is_known, claimed) })
    }

    /// With `is_known`, the grants to the name count.
    fn assemble(&self, name: &str, own: Option<Role>, is_known: bool, claimed: Vec<String>) -> Access {
        let first = is_known.then_some(name).into_iter().chain(claimed.iter().map(String::as_str));
        let inherited = self.roles_above(first.collect(), true);
        // As PostgreSQL's `SUPERUSER`, the role admin is not inherited.
        let of_groups = inherited.iter().filter_map(|group| self.user(group)?.role).filter(|role| *role != Role::Admin);
        let role = own.max(of_groups.max());
        let grantees = inherited.iter().map(String::as_str).chain([EVERYONE]);
        let grants = grantees.filter_map(|grantee| self.grants.of(grantee).cloned()).collect();
        let bypasses_policies = is_known && self.role_attributes(name).bypasses_policies;
        Access {
            user: name.to_owned(),
            role,
            inherited,
            bypasses_policies,
            delete_allows_truncate: self.cluster_version < ClusterVersion::V5,
            is_stored: self.user(name).is_some(),
            claimed,
            grants,
            columns: Arc::clone(&self.accounts.columns),
            owners: Arc::clone(&self.accounts.owners),
        }
    }

    #[must_use]
    pub fn access_version(&self) -> AccessVersion {
        AccessVersion {
            accounts: self.accounts.clone(),
            grants: self.grants.clone(),
            policies: Arc::clone(&self.policies),
        }
    }

    /// The user and all roles that it is a member of, also without inheriting from them.
    #[must_use]
    pub fn memberships_of(&self, access: &Access) -> BTreeSet<String> {
        self.roles_above(access.inherited.iter().map(String::as_str).collect(), false)
    }

    /// Whether a user may become a role with `SET ROLE`.
    #[must_use]
    pub fn is_member(&self, access: &Access, role: &str) -> bool {
        access.has_role(Role::Admin) || self.memberships_of(access).contains(role)
    }

    /// Whether a user may grant and revoke a role. Only admins pass on one that leads to the role admin.
    #[must_use]
    pub fn may_grant_role(&self, access: &Access, role: &str) -> bool {
        let is_admin = |name: &String| self.user(name).is_some_and(|user| user.role == Some(Role::Admin));
        access.has_role(Role::Admin)
            || (self.administer(&self.memberships_of(access), role)
                && !self.roles_above(vec![role], false).iter().any(is_admin))
    }

    /// What a user may do after `SET ROLE`.
    ///
    /// # Errors
    /// `NotFound`; `PermissionDenied` unless the user is a member.
    pub fn assume_role(&self, access: Access, role: &str) -> Result<Access> {
        if access.user() == role {
            return Ok(access);
        }
        if !self.has_role(role) {
            return Err(no_role(role));
        }
        access.unless(self.is_member(&access, role), || format!("to be a member of role {role}"))?;
        Ok(self.access_of(role))
    }

    /// Checks that a user may read all of a table or view. A view needs an owner who still
    /// reads what it reads, or it would outlast a `REVOKE` or `DROP USER`. The role read may read all of that anyway.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_read(&self, access: &Access, name: &TableName) -> Result<()> {
        access.require(Privilege::Select, name).or_else(|denial| self.check_read_sequence(access, name, denial))?;
        self.check_view_owners(access, name)
    }

    /// As [`check_read`](Self::check_read), but one column is enough. The binder checks those that are used.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_read_some(&self, access: &Access, name: &TableName) -> Result<()> {
        let checked = access.require_any_column(Privilege::Select, name);
        checked.or_else(|denial| self.check_read_sequence(access, name, denial))?;
        self.check_view_owners(access, name)
    }

    fn check_read_sequence(&self, access: &Access, name: &TableName, denial: Error) -> Result<()> {
        self.sequence_named(name)
            .map_or(Err(denial), |own| Self::check_sequence_use(access, &own, &[Privilege::Select]))
    }

    fn check_view_owners(&self, access: &Access, name: &TableName) -> Result<()> {
        if access.has_role(Role::Read) {
            return Ok(());
        }
        let (mut pending, mut seen) = (vec![name.clone()], BTreeSet::new());
        let orphaned = |kind: &str, name: &TableName| {
            Error::permission_denied(format!(
                "permission denied: view {name} has lost its owner; give it one with ALTER {kind} … OWNER TO"
            ))
        };
        while let Some(name) = pending.pop() {
            if self.table(&name).is_some_and(|table| self.has_lost_query_owner(table)) {
                return Err(orphaned("MATERIALIZED VIEW", &name));
            }
            let Some(view) = self.view(&name).filter(|_| seen.insert(name.clone())) else { continue };
            let mut owners: Vec<Access> = self.granted_owners(&name).map(|user| self.as_owner(user, access)).collect();
            if owners.is_empty() {
                owners.push(self.view_access(&name, access));
            }
            for read in self.read_through(view, access).into_iter().filter(|read| self.has_relation(read)) {
                if owners.iter().any(Access::is_nobody) {
                    return Err(orphaned("VIEW", &name));
                }
                let checked = owners.iter().try_for_each(|owner| owner.require_any_column(Privilege::Select, read));
                checked.map_err(|error| error.context(&format!("view {name} reads with its owner's privileges")))?;
                pending.push(read.clone());
            }
        }
        Ok(())
    }

    /// The tables and views that a view names, and those that the policies for its owner lead to.
    fn read_through<'a>(&'a self, view: &'a View, caller: &Access) -> BTreeSet<&'a TableName> {
        let mut found = BTreeSet::from_iter(&view.reads);
        if found.iter().all(|name| self.row_security(name).is_none()) {
            return found;
        }
        let owner = self.view_access(&view.name, caller);
        let mut open = Vec::from_iter(&view.reads);
        while let Some(name) = open.pop() {
            let Some(security) = self.restriction(&owner, name) else { continue };
            for condition in security.conditions(&owner, PolicyCommand::Select, Judged::Stored).into_iter().flatten() {
                open.extend(condition.reads().filter(|read| found.insert(*read)));
            }
        }
        found
    }

    /// With whose rights a view reads. A temporary one reads with the caller's.
    #[must_use]
    pub fn view_access(&self, name: &TableName, caller: &Access) -> Access {
        if name.is_temporary() {
            return caller.clone();
        }
        if let Some(owner) = self.granted_owners(name).next() {
            return self.as_owner(owner, caller);
        }
        let Some(creator) = self.accounts.owners.of(&Owned::Table(name.clone())) else {
            return Access::unrestricted();
        };
        let mut access = self.as_owner(creator, caller);
        if creator == NOBODY {
            // Only callers with this role get so far.
            access.role = Some(Role::Read);
        } else if self.is_subject(creator) && caller.user() != creator {
            // The state does not know the built-in role that a JWT names. It was write when the view was created.
            access.role = access.role.max(Some(Role::Write));
        }
        access
    }

    /// What the owner of a view may do. The user of a JWT has the roles that it names: those of now if that is the caller.
    fn as_owner(&self, owner: &str, caller: &Access) -> Access {
        match self.is_subject(owner) {
            true if caller.user() == owner => caller.clone(),
            true => self.assemble(owner, None, true, self.recorded_claims(owner)),
            false => self.access_of(owner),
        }
    }

    /// Checks that a user may read local files with `what`.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_read_files(&self, access: &Access, what: &str) -> Result<()> {
        let is_granted = self.file_readers().any(|reader| access.inherits(reader));
        access.unless(is_granted || access.has_role(Role::Admin), || format!("the privilege READ FILES for {what}"))
    }

    /// What a user or role may do; only what `PUBLIC` may if there is none of this name.
    #[must_use]
    pub fn access_of(&self, name: &str) -> Access {
        let role = if name == ADMIN { Some(Role::Admin) } else { self.user(name).and_then(|user| user.role) };
        self.assemble(name, role, self.has_role(name), Vec::new())
    }

    fn hide_column_comments(&mut self, access: &Access) {
        let names: Vec<_> = self.tables.values().map(|table| (table.id, table.name.clone())).collect();
        let objects = self.objects_mut();
        for (id, name) in names.iter().filter(|(_, name)| !access.sees_all_columns(name)) {
            if let Some(comments) = objects.comments.get_mut(id) {
                comments.columns.retain(|column, _| access.sees_column(name, column));
            }
        }
        let views = objects.views.values_mut().flat_map(|views| views.values_mut());
        for view in views.filter(|view| access.sees(&view.name) && !access.sees_all_columns(&view.name)) {
            let name = view.name.clone();
            Arc::make_mut(view).comments.columns.retain(|column, _| access.sees_column(&name, column));
        }
    }

    /// The part of the state that system tables and listings may show a user who is not an admin.
    #[must_use]
    pub fn visible_to(&self, access: &Access) -> Self {
        let sees = |name: &TableName| !name.is_temporary() && access.sees(name);
        let mut visible = self.clone();
        visible.grants = self.grants.filtered(&|user, _| access.inherits(user));
        visible.accounts = self.accounts.only(access);
        visible.undo.dropped.values_mut().for_each(|dropped| dropped.show_only_to(access));
        visible.tables.retain(|_, table| sees(&table.name));
        if !access.has_role(Role::Read) {
            visible.awaited.retain(|name, _| sees(&TableName::of_dataset(name)));
            visible.undo.dropped.retain(|_, dropped| dropped.is_managed_by(access));
            visible.hide_column_comments(access);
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
        visible.hide_statistics(access);
        visible
    }
}
