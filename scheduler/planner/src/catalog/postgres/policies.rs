//! Row policies, of the tables that the user sees.
use ancho_control::state::{
    EVERYONE, TableName,
    policies::{PolicyCommand, RowCondition},
};

use super::{
    model::{Catalog, hashed_oid},
    provider::{Rows, row},
};
use crate::catalog::policies::text;

const PG_POLICY: u32 = 3256;

impl Catalog {
    /// Each with the OID of its policy.
    pub fn policy_comments(&self) -> impl Iterator<Item = (u32, &str)> {
        self.state.policies().filter_map(|(table, name, policy)| {
            Some((hashed_oid("policy", *self.by_name.get(table)?, name), policy.comment.as_deref()?))
        })
    }

    /// Whether row security is enabled for a table, and whether it is forced.
    pub fn row_security(&self, table: &TableName) -> (bool, bool) {
        self.state.row_security(table).map_or((false, false), |security| (security.is_enabled, security.is_forced))
    }
}

/// Their rows of `pg_description`.
pub(super) fn descriptions(catalog: &Catalog, rows: &mut Rows) {
    for (oid, text) in catalog.policy_comments() {
        row!(rows, objoid: oid, classoid: PG_POLICY, description: text);
    }
}

pub(super) fn fill(name: &str, catalog: &Catalog, rows: &mut Rows) {
    let shown = |condition: &RowCondition| format!("({})", text(condition));
    for (table, own_name, policy) in catalog.state.policies() {
        let Some(oid) = catalog.by_name.get(table).copied() else { continue };
        let (using, check) = (policy.using.as_ref().map(shown), policy.check.as_ref().map(shown));
        // Other users are not listed for one who is no admin.
        let roles = policy.roles.iter().filter(|role| *role == EVERYONE || catalog.roles.contains_key(*role));
        if name == "pg_policies" {
            let kind = if policy.is_permissive { "PERMISSIVE" } else { "RESTRICTIVE" };
            row!(rows, schemaname: &table.schema, tablename: &table.table, policyname: own_name, permissive: kind,
                roles: Vec::from_iter(roles), cmd: policy.command.keyword(), qual: using, with_check: check);
            continue;
        }
        let command = match policy.command {
            PolicyCommand::All => '*',
            PolicyCommand::Select => 'r',
            PolicyCommand::Insert => 'a',
            PolicyCommand::Update => 'w',
            PolicyCommand::Delete => 'd',
        };
        let roles = Vec::from_iter(roles.map(|role| catalog.roles.get(role).copied().unwrap_or(0)));
        row!(rows, oid: hashed_oid("policy", oid, own_name), polname: own_name, polrelid: oid, polcmd: command,
            polpermissive: policy.is_permissive, polroles: roles, polqual: using, polwithcheck: check);
    }
}
