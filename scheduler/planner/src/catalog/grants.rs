//! `system.grants`: the roles and the privileges of each user.
use std::collections::BTreeSet;

use ancho_control::state::{ClusterState, Privilege, Securable};
use ancho_core::clock::now_ms;

use super::{
    arrays::{Columns, text_columns},
    users::role_name,
};

const COLUMNS: [&str; 5] = ["grantee", "object_type", "table_schema", "table_name", "privilege_type"];

/// The columns of the table, with their names.
pub(super) fn columns(state: &ClusterState) -> Columns {
    let roles = state
        .users()
        .filter_map(|(name, user)| Some([Some(name.as_str()), Some("role"), None, None, Some(role_name(user.role?))]));
    let sequences: BTreeSet<_> = state.sequences().into_iter().map(|sequence| sequence.name).collect();
    let privileges = state.grants().map(|(user, object, privilege)| {
        let (kind, schema, table) = match object {
            Securable::Schema(schema) => ("schema", schema.as_str(), None),
            Securable::Table(name) => {
                let kind = match state.view(name) {
                    Some(_) => "view",
                    None if sequences.contains(name) => "sequence",
                    None => "table",
                };
                (kind, name.schema.as_str(), Some(name.table.as_str()))
            }
        };
        [Some(user), Some(kind), Some(schema), table, Some(privilege.name())]
    });
    let unowned = state.views_without_owner().map(|name| {
        [None, Some("view"), Some(name.schema.as_str()), Some(name.table.as_str()), Some(Privilege::Owner.name())]
    });
    // Dropped tables may share a name.
    let mut remembered = BTreeSet::new();
    let now = now_ms();
    for (user, dropped, privilege) in state.dropped_grants() {
        if dropped.expires_ms() > now {
            let (schema, table) = (dropped.table.name.schema.as_str(), dropped.table.name.table.as_str());
            remembered.insert([user, "dropped table", schema, table, privilege.name()].map(Some));
        }
    }
    let files = state.file_readers().map(|user| [Some(user), Some("files"), None, None, Some("READ FILES")]);
    // The table keeps its five columns, so these name the role or the column beside the privilege.
    let members = state.memberships().map(|(member, role, is_admin)| {
        [Some(member), Some(if is_admin { "role with admin option" } else { "role" }), None, None, Some(role)]
    });
    let of_dropped = state.dropped_column_grants().filter(|(dropped, _)| dropped.expires_ms() > now);
    let on_columns: BTreeSet<_> = state
        .column_grants()
        .map(|(table, own)| ("column", table, own))
        .chain(of_dropped.map(|(dropped, own)| ("dropped table", &dropped.table.name, own)))
        .map(|(kind, table, own)| (kind, table, &own.grantee, format!("{} ({})", own.privilege.name(), own.column)))
        .collect();
    let columns = on_columns.iter().map(|(kind, table, grantee, shown)| {
        [grantee.as_str(), *kind, table.schema.as_str(), table.table.as_str(), shown.as_str()].map(Some)
    });
    let rows: Vec<[Option<&str>; 5]> =
        roles.chain(members).chain(privileges).chain(unowned).chain(columns).chain(remembered).chain(files).collect();
    text_columns(COLUMNS, &rows)
}
