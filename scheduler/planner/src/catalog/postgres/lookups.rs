//! From the names of objects to their OIDs, and back. What the user may not see does not exist.
use std::{collections::BTreeMap, sync::LazyLock};

use ancho_control::state::TEMPORARY_SCHEMA;
use ancho_core::{
    error::{Condition, Error, Result},
    postgres::{Base, PgType},
};
use datafusion::common::TableReference;

use super::{
    model::{Catalog, Column, DATABASE_OID, Relation, hashed_oid, quote_ident},
    routines,
    value::Value,
};
use crate::catalog::CATALOG;

/// Longer names are not parsed.
const MAX_NAME_BYTES: usize = 2048;

#[derive(Debug, Clone, Copy)]
pub(super) enum Class {
    Relation,
    Type,
    Schema,
    Role,
    Function,
}

pub(super) fn function_oid(name: &str) -> u32 {
    hashed_oid("function", 0, name)
}

/// The functions that `pg_type` names. Drivers choose their decoders by them.
pub(super) fn type_functions() -> &'static BTreeMap<u32, String> {
    static ALL: LazyLock<BTreeMap<u32, String>> = LazyLock::new(|| {
        let names = PgType::all().flat_map(|pg_type| ["in", "out", "recv", "send"].map(|end| pg_type.function(end)));
        let names = names.chain(["in", "out", "recv", "send"].map(|end| format!("enum_{end}")));
        names.map(|name| (function_oid(&name), name)).collect()
    });
    &ALL
}

/// The object with a name that is written as in SQL.
pub(super) fn find(catalog: &Catalog, class: Class, name: &Value) -> Option<u32> {
    let text = name.text().filter(|text| text.len() <= MAX_NAME_BYTES)?;
    let name = TableReference::parse_str(text);
    match (class, name.schema()) {
        (Class::Type, _) => type_named(text).map(PgType::oid).or_else(|| catalog.find_enum(text)),
        _ if name.catalog().is_some_and(|database| database != CATALOG) => None,
        (Class::Relation, None) => catalog.find_unqualified(name.table()),
        (Class::Relation, Some(TEMPORARY_SCHEMA)) => catalog.find(catalog.scope.temporary.as_ref()?, name.table()),
        (Class::Relation, Some(schema)) => catalog.find(schema, name.table()),
        (Class::Schema, None) => catalog.schemas.get(name.table()).copied(),
        (Class::Role, None) => catalog.roles.get(name.table()).copied(),
        (Class::Function, schema @ (None | Some(super::PG_CATALOG))) => {
            let built_in = Some(function_oid(name.table())).filter(|oid| type_functions().contains_key(oid));
            built_in.or_else(|| routines::find(catalog, schema, name.table()))
        }
        (Class::Function, schema) => routines::find(catalog, schema, name.table()),
        _ => None,
    }
}

fn type_named(text: &str) -> Option<PgType> {
    let text = text.trim().to_lowercase();
    let plain = match text.split_once('(') {
        Some((before, rest)) => format!("{}{}", before.trim_end(), rest.split_once(')')?.1),
        None => text,
    };
    match plain.as_str() {
        "char" => Some(Base::BpChar.into()),
        _ => PgType::from_name(plain.replace('"', "").trim_start_matches("pg_catalog.")),
    }
}

/// An OID as it is, or that of a name which must exist.
pub(super) fn resolve(catalog: &Catalog, class: Class, value: &Value) -> Result<u32> {
    value.oid().or_else(|| find(catalog, class, value)).ok_or_else(|| {
        let name = value.int().map_or_else(|| value.text().unwrap_or_default().to_owned(), |oid| oid.to_string());
        let missing = |what: &str| format!("{what} {} does not exist", name.chars().take(200).collect::<String>());
        match class {
            Class::Relation => Error::not_found(missing("relation")),
            Class::Schema => Error::not_found(missing("schema")).with(Condition::UnknownSchema),
            Class::Type => Error::invalid(missing("type")).naming(&name).with(Condition::UnknownObject),
            Class::Role => Error::invalid(missing("role")).with(Condition::UnknownObject),
            Class::Function => Error::invalid(missing("function")).naming(&name).with(Condition::UnknownFunction),
        }
    })
}

/// The same for a name that is neither quoted nor folded.
pub(super) fn by_exact_name(catalog: &Catalog, class: Class, value: &Value) -> Result<u32> {
    resolve(catalog, class, &value.text().map_or_else(|| value.clone(), |name| quote_ident(name).into()))
}

/// The name of an object, or the number if there is none.
pub(super) fn name(catalog: &Catalog, class: Class, value: &Value) -> Option<String> {
    let oid = value.oid()?;
    let name = match class {
        _ if oid == 0 => Some("-".to_owned()),
        Class::Relation => catalog.relations.get(&oid).map(|relation| catalog.short_name(relation)),
        Class::Type => PgType::from_oid(oid).map(|pg_type| pg_type.sql_name(-1)).or_else(|| catalog.enum_name(oid)),
        Class::Schema => catalog.schema_name(oid).map(|name| quote_ident(name)),
        Class::Role => catalog.role_name(oid).map(|name| quote_ident(name)),
        Class::Function => type_functions().get(&oid).cloned().or_else(|| routines::name(catalog, oid)),
    };
    Some(name.unwrap_or_else(|| oid.to_string()))
}

/// An unknown name is an error, and an unknown OID is not.
pub(super) fn relation<'a>(catalog: &'a Catalog, value: &Value) -> Result<Option<&'a Relation>> {
    Ok(catalog.relations.get(&resolve(catalog, Class::Relation, value)?))
}

/// The same for a column and its position.
pub(super) fn column<'a>(relation: &'a Relation, value: &Value) -> Result<Option<&'a Column>> {
    let Some(name) = value.text() else { return Ok(value.int().and_then(|position| relation.column_at(position))) };
    let missing = || Error::invalid(format!("{} has no column {name}", relation.name)).with(Condition::UnknownColumn);
    relation.columns.iter().find(|column| column.name == name).map(Some).ok_or_else(missing)
}

pub(super) fn check_database(value: &Value) -> Result<()> {
    match value.text() == Some(CATALOG) || value.oid() == Some(DATABASE_OID) {
        true => Ok(()),
        false => Err(Error::not_found(format!("that database does not exist; the only one is {CATALOG}"))),
    }
}
