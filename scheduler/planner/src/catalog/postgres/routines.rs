//! Functions in the language SQL, as PostgreSQL's catalog shows them.
use ancho_control::state::functions::{Function, FunctionType, Volatility};
use ancho_core::{dialect::SqlDialect, error::Result, postgres::PgType, text_types::ENUM_SCHEMA};

use super::{
    model::{Catalog, quote_ident},
    provider::{Rows, row},
    value::Value,
};
use crate::catalog::{
    functions,
    object_ids::{name_outside_public, with_names},
};

/// The OID of the language SQL.
pub(super) const SQL: u32 = 14;

fn type_name(data_type: &FunctionType) -> String {
    PgType::from_oid(data_type.oid).map_or_else(|| data_type.sql.clone(), |pg_type| pg_type.sql_name(-1))
}

/// As `information_schema` names it.
pub(in crate::catalog) fn standard_type_name(data_type: &FunctionType) -> String {
    let is_array = PgType::from_oid(data_type.oid).is_some_and(|pg_type| pg_type.category() == 'A');
    let is_enum = data_type.sql.starts_with(ENUM_SCHEMA);
    if is_array || (is_enum && data_type.sql.ends_with("[]")) {
        "ARRAY".to_owned()
    } else if is_enum {
        "USER-DEFINED".to_owned()
    } else {
        type_name(data_type)
    }
}

/// Signatures store enum types by their IDs.
fn with_type_names(catalog: &Catalog, sql: &str) -> String {
    with_names(&catalog.state, sql, &|name| catalog.type_name(name), &name_outside_public)
}

/// Their rows of `pg_proc`.
pub(super) fn fill(catalog: &Catalog, rows: &mut Rows) {
    for (oid, function) in &catalog.functions {
        let owner = function.owner.as_ref().and_then(|owner| catalog.roles.get(owner));
        let names = Vec::from_iter(function.parameters.iter().map(|own| own.name.clone().unwrap_or_default()));
        let names = names.iter().any(|name| !name.is_empty()).then_some(names);
        let volatility = match function.volatility {
            Volatility::Immutable => 'i',
            Volatility::Stable => 's',
            Volatility::Volatile => 'v',
        };
        row!(rows, oid: *oid, proname: &function.name.table, pronamespace: catalog.schemas[&function.name.schema],
            proowner: owner.copied().unwrap_or(catalog.default_owner), prolang: SQL, prokind: 'f',
            proisstrict: function.is_strict, provolatile: volatility, proparallel: 'u', procost: 100_i32,
            pronargs: function.parameters.len(), prorettype: function.returns.oid,
            proargtypes: function.parameter_types(), proargnames: names,
            prosrc: SqlDialect::of_stored(&function.sql).1);
    }
}

fn described(catalog: &Catalog, oid: &Value, text: fn(&Function) -> String) -> Result<Value> {
    Ok(oid
        .oid()
        .and_then(|oid| catalog.functions.get(&oid))
        .map(|function| with_type_names(catalog, &text(function)))
        .into())
}

pub(super) fn definition(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    described(catalog, &arguments[0], |own| functions::definition(own, SqlDialect::of_stored(&own.sql).1))
}

pub(super) fn result(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    described(catalog, &arguments[0], |function| type_name(&function.returns))
}

pub(super) fn parameters(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    described(catalog, &arguments[0], |function| functions::parameter_list(function, &type_name))
}

/// All other functions are in `pg_catalog`.
pub(super) fn is_visible(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let function = arguments[0].oid().and_then(|oid| catalog.functions.get(&oid));
    Ok(function.is_none_or(|function| is_in_path(catalog, function)).into())
}

fn is_in_path(catalog: &Catalog, function: &Function) -> bool {
    let mut signature = function.signature();
    let first = catalog.search_path(false).into_iter().find(|schema| {
        signature.name.schema = (*schema).to_owned();
        catalog.state.function(&signature).is_some()
    });
    first == Some(function.name.schema.as_str())
}

/// The OID of the only function with this name.
pub(super) fn find(catalog: &Catalog, schema: Option<&str>, name: &str) -> Option<u32> {
    let mut found = catalog.functions.iter().filter(|(_, own)| {
        own.name.table == name && schema.map_or_else(|| is_in_path(catalog, own), |schema| own.name.schema == schema)
    });
    found.next().filter(|_| found.next().is_none()).map(|(oid, _)| *oid)
}

/// With its schema only if it needs one.
pub(super) fn name(catalog: &Catalog, oid: u32) -> Option<String> {
    let function = catalog.functions.get(&oid)?;
    let own = quote_ident(&function.name.table);
    Some(if is_in_path(catalog, function) { own } else { format!("{}.{own}", quote_ident(&function.name.schema)) })
}
