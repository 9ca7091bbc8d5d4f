//! What the statement of a request needs, kept so that each attempt checks it on the state that it reads.
use std::collections::BTreeSet;

use ancho_control::state::{Access, ClusterState, Owned, Privilege, Table, TableName, functions::Signature};
use ancho_core::{alter::visible, dialect::SqlDialect, error::Result, identity::Role, release::ClusterVersion};
use ancho_frontend::request::{Principal, RequestContext};
use ancho_planner::catalog::policies::Action;

/// Whether a client's plain insert may replace stored rows, and so needs `UPDATE` too.
pub(crate) fn replaces(state: &ClusterState, table: &Table, dialect: SqlDialect) -> bool {
    let version = state.cluster_version();
    // Until finalize, as in the last release, whose schedulers serve the same tables.
    table.replaces_rows(version) == Some(true) && (version >= ClusterVersion::V5 || !dialect.is_postgresql())
}

/// The role of this name, if it is read, write or admin.
pub(crate) fn built_in_role(name: &str) -> Option<Role> {
    match name {
        "read" => Some(Role::Read),
        "write" => Some(Role::Write),
        "admin" => Some(Role::Admin),
        _ => None,
    }
}

/// What a client may do in `state`, whichever role its session has taken.
pub(crate) fn login_access(principal: &Principal, state: &ClusterState) -> Result<Access> {
    match principal {
        Principal::User(user) => state.access(user),
        Principal::Local | Principal::Anonymous => Ok(Access::unrestricted()),
    }
}

/// What a request may do in `state`. Its role is checked each time: it may come from a cookie, or have been revoked.
pub(crate) fn access_of(request: &RequestContext, state: &ClusterState) -> Result<Access> {
    let mut access = login_access(&request.principal, state)?;
    if request.session_user() != request.principal.name() {
        access.require_role(Role::Admin, "SET SESSION AUTHORIZATION")?;
        access = state.assume_role(access, request.session_user())?;
    }
    if request.current_user() != request.session_user() {
        access = state.assume_role(access, request.current_user())?;
    }
    Ok(access)
}

/// Whether a request may lack a privilege: it is authenticated, or has taken a role.
pub(crate) fn is_restricted(request: &RequestContext) -> bool {
    let own = request.principal.name();
    !matches!(request.principal, Principal::Local | Principal::Anonymous)
        || request.session_user() != own
        || request.current_user() != own
}

/// The columns that a statement sets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Written {
    All,
    /// So many from the start.
    First(usize),
    /// In any case. A name that is no column needs the privilege on the whole table.
    Named(Vec<String>),
}

/// The names by which a statement may read the table that it writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Mentions {
    /// In lower case.
    pub(crate) names: BTreeSet<String>,
    /// Mentions of the table's name or alias. Each stands for a whole row, unless a column has exactly that name.
    pub(crate) rows: BTreeSet<String>,
    /// It has a wildcard.
    pub(crate) is_whole: bool,
}

/// The names of the columns of a table that statements can name.
fn column_names(state: &ClusterState, name: &TableName) -> Vec<String> {
    let Some(columns) = state.columns_of(name).map(visible) else { return Vec::new() };
    columns.fields().iter().map(|field| field.name().clone()).collect()
}

impl Written {
    fn check(&self, privilege: Privilege, name: &TableName, access: &Access, state: &ClusterState) -> Result<()> {
        access.require_any_column(privilege, name)?;
        let all = column_names(state, name);
        let require = |column: &String| access.require_column(privilege, name, column);
        match self {
            Self::All => all.iter().try_for_each(require),
            Self::First(count) => {
                // Values may be given without the generated columns.
                let generated = state.table(name).map(|table| table.generation()).transpose()?;
                let is_given =
                    |column: &&String| generated.as_ref().is_none_or(|own| !own.expressions.contains_key(*column));
                all.iter().filter(is_given).take(*count).try_for_each(require)
            }
            Self::Named(names) => names.iter().try_for_each(|written| {
                let mut columns =
                    all.iter().filter(|column| column.to_lowercase() == written.to_lowercase()).peekable();
                if columns.peek().is_none() { access.require(privilege, name) } else { columns.try_for_each(require) }
            }),
        }
    }
}

impl Mentions {
    /// The columns of a table that they may mean.
    pub(crate) fn columns(&self, name: &TableName, state: &ClusterState) -> Vec<String> {
        let all = column_names(state, name);
        let is_whole = self.is_whole || self.rows.iter().any(|row| !all.contains(row));
        let is_named = |column: &String| self.names.contains(&column.to_lowercase()) || self.rows.contains(column);
        all.into_iter().filter(|column| is_whole || is_named(column)).collect()
    }

    fn check(&self, name: &TableName, access: &Access, state: &ClusterState) -> Result<()> {
        if access.holds(Privilege::Select, name) {
            return Ok(());
        }
        for column in self.columns(name, state) {
            access.require_any_column(Privilege::Select, name)?;
            access.require_column(Privilege::Select, name, &column)?;
        }
        Ok(())
    }
}

/// One condition for running a statement. Reading what does not exist passes, so the statement reports it as missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Need {
    /// A role, for what is named.
    Role(Role, &'static str),
    /// A privilege on all of a table or view.
    Table(Privilege, TableName),
    /// `SELECT` on a column of a table or view. The binder checks those that are used.
    Read(TableName),
    /// `UPDATE` on a column of a table or view, for `FOR UPDATE` and `FOR SHARE`.
    LockRows(TableName),
    /// `INSERT` or `UPDATE` on these columns.
    Write(Privilege, TableName, Written),
    /// To own what privileges are granted on.
    Grantor(Owned),
    /// To grant and revoke a role.
    RoleAdmin(String),
    /// A privilege on all of a table or view, to see all of its definition.
    WholeDefinition(TableName),
    /// A privilege on all of a schema.
    Schema(Privilege, String),
    /// Any privilege on a table or view, to see its definition.
    Definition(TableName),
    /// `SELECT` on the columns that a write reads from its table.
    Columns(TableName, Mentions),
    /// `UPDATE` on a table if a row that is added to it replaces the stored one of its key.
    Upsert(TableName),
    /// To create a table or view of this name.
    Create(TableName),
    /// The role write, or to own the schema.
    DropSchema(String),
    /// To own a table, in order to change its row security.
    Policies(TableName),
    /// To own a table that has row security, for what concerns all its rows.
    AllRows(TableName, &'static str),
    /// To replace or drop a function, if it exists.
    Function(Signature),
    /// To own a table or view whose definition changes, if a policy or a view over a protected table depends on it.
    Redefine(TableName),
}

impl Need {
    /// # Errors
    /// `PermissionDenied`, naming what the user lacks.
    pub(crate) fn check(&self, access: &Access, state: &ClusterState, dialect: SqlDialect) -> Result<()> {
        self.check_privileges(access, state, dialect)?;
        let check_table = |name: &TableName| {
            state.check_redefinition(access, &|object| matches!(object, Owned::Table(own) if own == name))
        };
        match self {
            Self::Redefine(name) | Self::Table(Privilege::Drop, name) if state.has_relation(name) => check_table(name),
            // Views and policies find a new table by the name of a former one.
            Self::Create(name) if !state.has_relation(name) => check_table(name),
            Self::Function(signature) => {
                state.check_redefinition(access, &|object| matches!(object, Owned::Function(own) if own == signature))
            }
            Self::DropSchema(name) if !access.owns_object(&Owned::Schema(name.clone())) => state
                .check_redefinition(access, &|object| {
                    object.schema() == Some(name.as_str()) && state.has_owned(object)
                }),
            _ => Ok(()),
        }
    }

    fn check_privileges(&self, access: &Access, state: &ClusterState, dialect: SqlDialect) -> Result<()> {
        match self {
            Self::Redefine(_) => Ok(()),
            Self::Role(role, what) => access.require_role(*role, what),
            Self::Table(Privilege::Select, name)
            | Self::Read(name)
            | Self::LockRows(name)
            | Self::Definition(name)
            | Self::WholeDefinition(name)
                if !state.has_relation(name) =>
            {
                Ok(())
            }
            Self::Policies(name) => {
                access.unless(access.owns(name) || !state.has_relation(name), || format!("to own table {name}"))
            }
            Self::AllRows(name, what) => state.check_whole_table(access, name, what),
            Self::Table(privilege @ (Privilege::Alter | Privilege::Drop), name)
                if state.restriction(access, name).is_some() && !access.owns(name) =>
            {
                access.require(*privilege, name)?;
                state.check_whole_table(access, name, privilege.name())
            }
            Self::Read(name) => state.check_read_some(access, name),
            Self::LockRows(name) => access.require_any_column(Privilege::Update, name),
            Self::Write(privilege, name, columns) => Self::Table(*privilege, name.clone())
                .check(access, state, dialect)
                .or_else(|_| columns.check(*privilege, name, access, state)),
            // What the role write has created may show any table.
            Self::Grantor(Owned::Table(name)) if access.is_assigned_owner(name) => Ok(()),
            Self::Grantor(object) => {
                let is_owner = !matches!(object, Owned::Table(_)) && state.is_owner(access, object);
                access
                    .unless(is_owner || access.has_role(Role::Admin), || format!("the role admin, or to own {object}"))
            }
            Self::RoleAdmin(role) => access.unless(state.may_grant_role(access, role), || {
                format!("the role admin, or ADMIN OPTION on role {role}")
            }),
            Self::WholeDefinition(name) => {
                let part = if access.sees(name) { "all columns of " } else { "" };
                access.unless(access.sees_all_columns(name), || format!("a privilege on {part}table {name}"))
            }
            Self::Table(Privilege::Select, name) => state.check_read(access, name),
            // For `DROP … IF EXISTS` and `CREATE OR REPLACE` of what the user is about to create.
            Self::Table(_, name)
                if access.holds_on_schema(Privilege::Create, &name.schema) && !state.has_relation(name) =>
            {
                Ok(())
            }
            Self::Table(Privilege::Drop, name) if state.is_dataset(name) && !state.is_materialized_view(name) => {
                access.require_role(Role::Admin, "dropping or replacing a dataset")
            }
            Self::Table(privilege, name) => access.require(*privilege, name),
            Self::Definition(name) => access.unless(access.sees(name), || format!("a privilege on table {name}")),
            Self::Schema(privilege, schema) => access.unless(access.holds_on_schema(*privilege, schema), || {
                format!("{} on schema {schema}", privilege.name())
            }),
            Self::Columns(name, mentions) => mentions.check(name, access, state),
            Self::Upsert(name) => match state.table(name) {
                // A source may hold a row that the table lacks.
                Some(table)
                    if replaces(state, table, dialect)
                        || (table.writes().reach_source()
                            && table.replaces_rows(state.cluster_version()).is_some()) =>
                {
                    let why = "a new row replaces the stored one of its key, unless INSERT says ON CONFLICT DO NOTHING";
                    access.require(Privilege::Update, name).map_err(|error| error.context(why))
                }
                _ => Ok(()),
            },
            Self::DropSchema(name) if access.owns_object(&Owned::Schema(name.clone())) => Ok(()),
            Self::DropSchema(schema) => {
                access.require_role(Role::Write, "DROP SCHEMA")?;
                let mut secured = state.all_row_security().map(|(name, _)| name).filter(|name| name.schema == *schema);
                secured.try_for_each(|name| state.check_whole_table(access, name, "DROP SCHEMA"))
            }
            Self::Function(signature) => {
                let is_allowed = state.function(signature).is_none_or(|function| access.may_drop_function(function));
                let name = &signature.name;
                access.unless(is_allowed, || format!("to own function {name}, or DROP on schema {}", name.schema))
            }
            Self::Create(name) if name.is_temporary() => {
                access.unless(access.may_create(), || "CREATE on a schema for temporary tables and views".to_owned())
            }
            Self::Create(name) => Self::Schema(Privilege::Create, name.schema.clone()).check(access, state, dialect),
        }
    }
}

/// What a write does with stored rows, as far as the text tells it.
#[derive(Debug, Clone)]
pub(crate) struct Declared {
    pub(crate) action: Action,
    pub(crate) reads: Mentions,
    /// It names a key in `ON CONFLICT`, or is a `MERGE` with `RETURNING`.
    pub(crate) reads_inserted: bool,
    /// The columns that a plain `UPDATE` sets.
    pub(crate) assigned: Option<Written>,
}

/// What is known of the request's statement once it is parsed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Permit {
    /// Checked on every state that the statement reads.
    pub(crate) needs: Vec<Need>,
    /// The table whose rows the statement changes, which its plan scans even without `SELECT`.
    pub(crate) target: Option<TableName>,
    /// What it does with them.
    pub(crate) intent: Option<Declared>,
    /// Its event in the audit log, if it is recorded.
    pub(crate) event: Option<&'static str>,
}
