//! What the statement of a request needs, kept so that each attempt checks it on the state that it reads.
use std::collections::BTreeSet;

use ancho_common::{
    dialect::SqlDialect,
    error::{Error, Result},
    identity::Role,
    spec::settings::keeps_repeats,
};
use ancho_control::state::{Access, ClusterState, Privilege, TableName, functions::Signature};
use ancho_frontend::request::Principal;

/// What a client may do in `state`.
pub(crate) fn access_of(principal: &Principal, state: &ClusterState) -> Result<Access> {
    match principal {
        Principal::User(user) => state.access(user),
        Principal::Local | Principal::Anonymous => Ok(Access::unrestricted()),
        other => Err(Error::permission_denied(format!("{} has no privileges", other.name()))),
    }
}

/// One condition for running a statement. Reading what does not exist passes, so the statement reports it as missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Need {
    /// A role, for what is named.
    Role(Role, &'static str),
    /// A privilege on a table or view.
    Table(Privilege, TableName),
    /// A privilege on all of a schema.
    Schema(Privilege, String),
    /// Any privilege on a table or view, to see its definition.
    Definition(TableName),
    /// `SELECT` on a table if one of the names is that of a column of it.
    Columns(TableName, BTreeSet<String>),
    /// `UPDATE` on a table if a row that is added to it replaces the stored one of its key.
    Upsert(TableName),
    /// To create a table or view of this name.
    Create(TableName),
    /// To replace or drop a function, if it exists.
    Function(Signature),
}

impl Need {
    /// # Errors
    /// `PermissionDenied`, naming what the user lacks.
    pub(crate) fn check(&self, access: &Access, state: &ClusterState, dialect: SqlDialect) -> Result<()> {
        match self {
            Self::Role(role, what) => access.require_role(*role, what),
            Self::Table(Privilege::Select, name) | Self::Definition(name) if !state.has_relation(name) => Ok(()),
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
            Self::Columns(name, mentioned) => {
                let mut columns = state.table(name).into_iter().flat_map(|table| table.schema.0.fields().iter());
                match columns.any(|column| mentioned.contains(&column.name().to_lowercase())) {
                    true => access.require(Privilege::Select, name),
                    false => Ok(()),
                }
            }
            Self::Upsert(name) => match state.table(name) {
                // A duplicate key is an error there, but a source may hold a row that the table lacks.
                Some(table) if dialect.is_postgresql() && !table.writes().reach_source() => Ok(()),
                Some(table) if !table.primary_key.is_empty() && !keeps_repeats(&table.params) => {
                    let why = "a new row replaces the stored one of its key, unless INSERT says ON CONFLICT DO NOTHING";
                    access.require(Privilege::Update, name).map_err(|error| error.context(why))
                }
                _ => Ok(()),
            },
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

/// What is known of the request's statement once it is parsed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Permit {
    /// Checked on every state that the statement reads.
    pub(crate) needs: Vec<Need>,
    /// The table whose rows the statement changes, which its plan scans even without `SELECT`.
    pub(crate) target: Option<TableName>,
    /// Its event in the audit log, if it is recorded.
    pub(crate) event: Option<&'static str>,
}
