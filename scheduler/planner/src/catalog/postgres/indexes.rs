//! Indexes as PostgreSQL's catalog shows them, whether they are in use or only stored.
use std::collections::BTreeMap;

use ancho_control::state::details::{IndexForm, Key, METHODS, ReplicaIdentity};
use ancho_core::postgres::{Base, PgType};

use super::{
    model::{Catalog, Column, DATABASE_OWNER, Kind, PG_CATALOG_OID, Relation, collation, hashed_oid, quote_ident},
    provider::{Rows, row},
};

pub(super) fn method_oid(name: &str) -> u32 {
    METHODS.iter().find(|(known, _)| *known == name).map_or(0, |(_, oid)| *oid)
}

/// The columns of an index, each with its position in the table; 0 for an expression, whose type is not known.
pub(super) fn columns(table: &Relation, form: &IndexForm) -> (Vec<usize>, Vec<Column>) {
    let keys = form.keys.iter().map(|key| (key.value.label(), key.value.as_column().is_some()));
    let all = keys.chain(form.included.iter().map(|name| (name.clone(), true)));
    all.map(|(name, is_column)| {
        match table.columns.iter().enumerate().find(|(_, column)| is_column && column.name == name) {
            Some((at, column)) => (at + 1, Column::new(&name, column.pg_type, column.modifier)),
            None => (0, Column::new(&name, Base::Text.into(), -1)),
        }
    })
    .unzip()
}

impl Catalog {
    pub fn index_definition(&self, index: &Relation, is_pretty: bool) -> Option<String> {
        let Kind::Index { table, is_unique, form, .. } = &index.kind else { return None };
        let table = self.relations.get(table)?;
        Some(format!(
            "CREATE {}INDEX {} ON {} {}",
            if *is_unique { "UNIQUE " } else { "" },
            quote_ident(&index.name.table),
            if is_pretty { self.short_name(table) } else { table.full_name() },
            form.sql(quote_ident)
        ))
    }
}

/// The column or expression at a position of an index, which counts from 1.
pub(super) fn element(index: &Relation, position: i64, is_pretty: bool) -> Option<String> {
    let Kind::Index { form, .. } = &index.kind else { return None };
    let key = form.keys.get(usize::try_from(position).ok()?.checked_sub(1)?);
    let wrapped = |sql: String| if sql.starts_with('(') && !is_pretty { format!("({sql})") } else { sql };
    key.map(|key| wrapped(key.value.sql(quote_ident))).or_else(|| Some(quote_ident(&index.column_at(position)?.name)))
}

/// The OID and name of a key's operator class, and whether that is the default for its type.
fn class(form: &IndexForm, key: &Key, pg_type: PgType) -> (u32, String, bool) {
    let default = match pg_type.base {
        _ if pg_type.array => "array_ops".to_owned(),
        Base::VarChar => "text_ops".to_owned(),
        _ => format!("{}_ops", pg_type.name()),
    };
    let name = key.class.as_deref().and_then(|class| class.rsplit('.').next()).unwrap_or(&default).to_owned();
    let is_default = name == default;
    (hashed_oid("operator class", method_oid(&form.method), &name), name, is_default)
}

/// The rows of `pg_index`.
pub(super) fn fill(catalog: &Catalog, rows: &mut Rows) {
    for (oid, index) in &catalog.relations {
        let Kind::Index { table, keys, is_unique, is_primary, form } = &index.kind else { continue };
        let (name, details) = (&index.name.table, catalog.details.get(table));
        let typed = || form.keys.iter().zip(&index.columns);
        let order = |key: &Key| i16::from(key.is_descending) + 2 * i16::from(key.has_nulls_first);
        let computed = form.keys.iter().filter(|key| key.value.as_column().is_none());
        let identity = details.and_then(|details| details.replica_identity.as_ref());
        row!(rows, indexrelid: *oid, indrelid: *table, indnatts: keys.len(), indnkeyatts: form.keys.len(),
            indisunique: *is_unique, indisprimary: *is_primary, indimmediate: true, indisvalid: true, indisready: true,
            indislive: true, indkey: keys.clone(),
            indisclustered: details.is_some_and(|details| details.clustered_on.as_ref() == Some(name)),
            indisreplident: matches!(identity, Some(ReplicaIdentity::Index(own)) if own == name),
            indclass: Vec::from_iter(typed().map(|(key, column)| class(form, key, column.pg_type).0)),
            indoption: Vec::from_iter(form.keys.iter().map(order)),
            indcollation: Vec::from_iter(typed().map(|(_, column)| collation(column.pg_type))),
            indexprs: computed.map(|key| key.value.sql(quote_ident)).reduce(|all, next| format!("{all}, {next}")),
            indpred: form.predicate.as_ref().map(|predicate| predicate.sql(quote_ident)));
    }
}

/// The rows of `pg_opclass`: the classes that indexes have.
pub(super) fn classes(catalog: &Catalog, rows: &mut Rows) {
    let mut all = BTreeMap::new();
    for index in catalog.relations.values() {
        let Kind::Index { form, .. } = &index.kind else { continue };
        for (key, column) in form.keys.iter().zip(&index.columns) {
            let (oid, name, is_default) = class(form, key, column.pg_type);
            all.insert(oid, (name, is_default, method_oid(&form.method), column.pg_type.oid()));
        }
    }
    for (oid, (name, is_default, method, type_oid)) in all {
        row!(rows, oid: oid, opcmethod: method, opcname: name, opcnamespace: PG_CATALOG_OID, opcowner: DATABASE_OWNER,
            opcintype: type_oid, opcdefault: is_default);
    }
}
