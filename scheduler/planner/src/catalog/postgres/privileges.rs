//! The functions `has_…_privilege` and `pg_has_role`.
use ancho_control::state::{Access, EVERYONE, Owned, Privilege, is_temporary_schema};
use ancho_core::{
    error::{Condition, Error, Result},
    identity::Role,
};

use super::{
    lookups::{self, Class},
    model::{Catalog, Relation},
    value::Value,
};

/// The user whom a call asks about, and its other `count` arguments.
fn subject<'a>(catalog: &Catalog, arguments: &'a [Value], count: usize) -> Result<(Access, &'a [Value])> {
    match arguments {
        [user, rest @ ..] if rest.len() == count && user.text() == Some(EVERYONE) => {
            Ok((catalog.state.access_of(EVERYONE), rest))
        }
        [user, rest @ ..] if rest.len() == count => {
            let name = catalog.role_name(lookups::by_exact_name(catalog, Class::Role, user)?);
            Ok((catalog.access_of(name.map_or("", String::as_str)), rest))
        }
        _ => Ok((catalog.access.clone(), arguments)),
    }
}

/// Whether any privilege of a list `holds`. One `WITH GRANT OPTION` counts only if the user `may_grant`.
fn any_of(list: &Value, may_grant: bool, holds: &dyn Fn(&str) -> Option<bool>) -> Result<Value> {
    let mut found = false;
    for item in list.text().unwrap_or_default().to_uppercase().split(',').map(str::trim) {
        let plain = item.trim_end_matches(" WITH GRANT OPTION").trim_end_matches(" WITH ADMIN OPTION");
        let unknown =
            || Error::invalid(format!("{item:?} is no privilege of this object")).with(Condition::BadArgument);
        found |= holds(plain).ok_or_else(unknown)? && (plain == item || may_grant);
    }
    Ok(found.into())
}

/// Which part of a relation a call asks about.
#[derive(Clone, Copy)]
enum Part<'a> {
    Whole,
    AnyColumn,
    Column(&'a str),
}

fn on_relation(relation: &Relation, part: Part<'_>, access: &Access, list: &Value) -> Result<Value> {
    let table = &relation.name;
    any_of(list, access.has_role(Role::Admin) || access.is_assigned_owner(table), &|name| {
        let privilege = match (name, part) {
            ("SELECT" | "REFERENCES", _) => Privilege::Select,
            ("INSERT", _) => Privilege::Insert,
            ("UPDATE", _) => Privilege::Update,
            ("DELETE", Part::Whole) => Privilege::Delete,
            ("TRUNCATE", Part::Whole) => Privilege::Truncate,
            ("TRIGGER", Part::Whole) => Privilege::Alter,
            _ => return None,
        };
        Some(match part {
            _ if relation.is_built_in() => name == "SELECT",
            Part::Whole => access.holds(privilege, table),
            Part::AnyColumn => access.holds_on_any_column(privilege, table),
            Part::Column(column) => access.holds_on_column(privilege, table, column),
        })
    })
}

fn on_part(catalog: &Catalog, arguments: &[Value], part: Part<'_>) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    lookups::relation(catalog, &arguments[0])?
        .map_or(Ok(Value::Null), |table| on_relation(table, part, &access, &arguments[1]))
}

pub(super) fn on_table(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    on_part(catalog, arguments, Part::Whole)
}

pub(super) fn on_any_column(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    on_part(catalog, arguments, Part::AnyColumn)
}

pub(super) fn on_column(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 3)?;
    let Some(table) = lookups::relation(catalog, &arguments[0])? else { return Ok(Value::Null) };
    let Some(column) = lookups::column(table, &arguments[1])? else { return Ok(Value::Null) };
    on_relation(table, Part::Column(&column.name), &access, &arguments[2])
}

pub(super) fn on_sequence(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, rest) = subject(catalog, arguments, 2)?;
    let Some(relation) = lookups::relation(catalog, &rest[0])? else { return Ok(Value::Null) };
    let sequence = catalog
        .sequences
        .get(&relation.oid)
        .ok_or_else(|| crate::catalog::object_ids::not_a_sequence(&relation.name))?;
    any_of(&rest[1], access.has_role(Role::Admin), &|name| {
        let privilege =
            [Privilege::Usage, Privilege::Select, Privilege::Update].into_iter().find(|own| own.name() == name)?;
        Some(ancho_control::state::ClusterState::check_sequence_use(&access, sequence, &[privilege]).is_ok())
    })
}

pub(super) fn on_schema(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    let oid = lookups::by_exact_name(catalog, Class::Schema, &arguments[0])?;
    let Some(schema) = catalog.schema_name(oid) else { return Ok(Value::Null) };
    any_of(&arguments[1], access.owns_object(&Owned::Schema(schema.clone())), &|name| match name {
        "USAGE" => Some(schema == super::PG_CATALOG || crate::catalog::guard::is_schema_listed(&access, schema)),
        "CREATE" if is_temporary_schema(schema) => Some(access.may_create()),
        "CREATE" => Some(catalog.state.has_schema(schema) && access.holds_on_schema(Privilege::Create, schema)),
        _ => None,
    })
}

pub(super) fn on_database(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    lookups::check_database(&arguments[0])?;
    any_of(&arguments[1], access.has_role(Role::Admin), &|name| match name {
        "CONNECT" => Some(true),
        "CREATE" => Some(access.has_role(Role::Write)),
        "TEMP" | "TEMPORARY" => Some(access.may_create()),
        _ => None,
    })
}

pub(super) fn on_role(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    let role =
        catalog.role_name(lookups::by_exact_name(catalog, Class::Role, &arguments[0])?).map_or("", String::as_str);
    any_of(&arguments[1], catalog.state.may_grant_role(&access, role), &|name| match name {
        "USAGE" => Some(access.has_role(Role::Admin) || access.inherits(role)),
        "MEMBER" => Some(catalog.state.is_member(&access, role)),
        _ => None,
    })
}
