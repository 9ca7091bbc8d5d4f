//! Grants in PostgreSQL's terms: access lists, and the functions `has_…_privilege`.
use std::collections::BTreeMap;

use ancho_common::{
    error::{Condition, Error, Result},
    identity::Role,
};
use ancho_control::state::{Access, Privilege, Securable, is_temporary_schema};

use super::{
    lookups::{self, Class},
    model::{Catalog, Relation, quote_ident},
    value::Value,
};

const LETTERS: [(Privilege, char); 4] =
    [(Privilege::Insert, 'a'), (Privilege::Select, 'r'), (Privilege::Update, 'w'), (Privilege::Delete, 'd')];

/// By user.
type Grants<'a> = BTreeMap<&'a str, Vec<(Privilege, char)>>;

/// What the users that have a grant on a relation may do with it, by its OID.
pub(super) fn granted(catalog: &Catalog) -> BTreeMap<u32, Grants<'_>> {
    let mut all: BTreeMap<u32, Grants<'_>> = BTreeMap::new();
    for (user, object, _) in catalog.state.grants().filter(|(user, ..)| catalog.roles.contains_key(*user)) {
        if let Securable::Table(name) = object
            && let Some(oid) = catalog.by_name.get(name)
        {
            let access = catalog.access_of(user);
            let held = LETTERS.into_iter().filter(|(privilege, _)| access.holds(*privilege, name));
            all.entry(*oid).or_default().insert(user, held.collect());
        }
    }
    all
}

pub(super) fn acl(catalog: &Catalog, relation: &Relation, grants: &Grants<'_>) -> Vec<String> {
    let owner = quote_ident(catalog.role_name(relation.owner).map_or("", String::as_str));
    let items = grants.iter().map(|(user, held)| {
        format!("{}={}/{owner}", quote_ident(user), held.iter().map(|(_, letter)| *letter).collect::<String>())
    });
    items.collect()
}

/// The user whom a call asks about, and its other `count` arguments.
fn subject<'a>(catalog: &Catalog, arguments: &'a [Value], count: usize) -> Result<(Access, &'a [Value])> {
    match arguments {
        [user, rest @ ..] if rest.len() == count => {
            let name = catalog.role_name(lookups::by_exact_name(catalog, Class::Role, user)?);
            Ok((catalog.access_of(name.map_or("", String::as_str)), rest))
        }
        _ => Ok((catalog.access.clone(), arguments)),
    }
}

/// Whether any privilege of a list `holds`. Only admins may pass one on.
fn any_of(list: &Value, access: &Access, holds: &dyn Fn(&str) -> Option<bool>) -> Result<Value> {
    let mut found = false;
    for item in list.text().unwrap_or_default().to_uppercase().split(',').map(str::trim) {
        let plain = item.trim_end_matches(" WITH GRANT OPTION").trim_end_matches(" WITH ADMIN OPTION");
        let unknown =
            || Error::invalid(format!("{item:?} is no privilege of this object")).with(Condition::BadArgument);
        found |= holds(plain).ok_or_else(unknown)? && (plain == item || access.has_role(Role::Admin));
    }
    Ok(found.into())
}

fn on_relation(relation: &Relation, access: &Access, list: &Value) -> Result<Value> {
    any_of(list, access, &|name| {
        let privilege = match name {
            "SELECT" | "REFERENCES" => Privilege::Select,
            "INSERT" => Privilege::Insert,
            "UPDATE" => Privilege::Update,
            "DELETE" | "TRUNCATE" => Privilege::Delete,
            "TRIGGER" => Privilege::Alter,
            _ => return None,
        };
        Some(if relation.is_built_in() { name == "SELECT" } else { access.holds(privilege, &relation.name) })
    })
}

pub(super) fn on_table(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    lookups::relation(catalog, &arguments[0])?
        .map_or(Ok(Value::Null), |table| on_relation(table, &access, &arguments[1]))
}

pub(super) fn on_column(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 3)?;
    match lookups::relation(catalog, &arguments[0])? {
        Some(table) if lookups::column(table, &arguments[1])?.is_some() => on_relation(table, &access, &arguments[2]),
        _ => Ok(Value::Null),
    }
}

pub(super) fn on_schema(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    let oid = lookups::by_exact_name(catalog, Class::Schema, &arguments[0])?;
    let Some(schema) = catalog.schema_name(oid) else { return Ok(Value::Null) };
    any_of(&arguments[1], &access, &|name| match name {
        "USAGE" => Some(schema == super::PG_CATALOG || crate::catalog::guard::is_schema_listed(&access, schema)),
        "CREATE" if is_temporary_schema(schema) => Some(access.may_create()),
        "CREATE" => Some(catalog.state.has_schema(schema) && access.holds_on_schema(Privilege::Create, schema)),
        _ => None,
    })
}

pub(super) fn on_database(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    lookups::check_database(&arguments[0])?;
    any_of(&arguments[1], &access, &|name| match name {
        "CONNECT" => Some(true),
        "CREATE" => Some(access.has_role(Role::Write)),
        "TEMP" | "TEMPORARY" => Some(access.may_create()),
        _ => None,
    })
}

pub(super) fn on_role(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (access, arguments) = subject(catalog, arguments, 2)?;
    let role = catalog.role_name(lookups::by_exact_name(catalog, Class::Role, &arguments[0])?);
    let holds = access.has_role(Role::Admin) || role.is_some_and(|role| role == access.user());
    any_of(&arguments[1], &access, &|name| matches!(name, "USAGE" | "MEMBER").then_some(holds))
}
