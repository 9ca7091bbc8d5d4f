//! Enum types and their array types: their names, and their rows.
use std::sync::Arc;

use ancho_control::state::{EnumType, Owned, TableName};
use datafusion::common::TableReference;

use super::{
    dependencies::{PG_CLASS, PG_NAMESPACE},
    lookups::function_oid,
    model::{Catalog, Column, Kind, hashed_oid, quote_ident},
    provider::{Rows, row},
};
use crate::catalog::object_ids::find_enum;

const PG_TYPE: u32 = 1247;

impl Catalog {
    fn enums(&self) -> impl Iterator<Item = &Arc<EnumType>> {
        self.state.enums().filter(|own| self.schemas.contains_key(&own.name.schema))
    }

    /// The type with this OID, or the elements of the array type with it; and whether it is the latter.
    pub fn enum_of(&self, oid: u32) -> Option<(&Arc<EnumType>, bool)> {
        let own = self.state.enum_type(oid & !1).filter(|own| self.schemas.contains_key(&own.name.schema))?;
        Some((own, oid != own.id))
    }

    /// That of a column, if it is of such a type.
    pub fn enum_of_column(&self, column: &Column) -> Option<(&Arc<EnumType>, bool)> {
        self.enum_of(column.enum_type? + u32::from(column.pg_type.array))
    }

    /// The OID of a column's type.
    pub fn type_of(&self, column: &Column) -> u32 {
        self.enum_of_column(column).map_or(column.pg_type.oid(), |(own, is_array)| own.id + u32::from(is_array))
    }

    pub fn is_type_in_path(&self, name: &TableName) -> bool {
        let first = find_enum(&self.state, &self.scope, &TableReference::bare(name.table.as_str()));
        first.is_some_and(|first| first.name == *name) && self.search_path(false).contains(&name.schema.as_str())
    }

    /// With its schema only if it needs one.
    pub fn type_name(&self, name: &TableName) -> String {
        let own = quote_ident(&name.table);
        if self.is_type_in_path(name) { own } else { format!("{}.{own}", quote_ident(&name.schema)) }
    }

    /// As `format_type` gives it.
    pub fn enum_name(&self, oid: u32) -> Option<String> {
        self.enum_of(oid).map(|(own, is_array)| self.type_name(&own.name) + if is_array { "[]" } else { "" })
    }

    /// The OID of a type that is written as in SQL.
    pub fn find_enum(&self, text: &str) -> Option<u32> {
        let element = text.trim().strip_suffix("[]");
        let own = find_enum(&self.state, &self.scope, &TableReference::parse_str(element.unwrap_or(text).trim()))?;
        self.enum_of(own.id).map(|_| own.id + u32::from(element.is_some()))
    }
}

/// `typname`.
pub(super) fn internal_name(own: &EnumType, is_array: bool) -> String {
    format!("{}{}", if is_array { "_" } else { "" }, own.name.table)
}

/// Their rows in `pg_type`, `pg_enum`, `pg_depend` and `pg_description`.
pub(super) fn fill(table: &str, catalog: &Catalog, rows: &mut Rows) {
    for own in catalog.enums() {
        let (oid, schema) = (own.id, catalog.schemas[&own.name.schema]);
        match table {
            "pg_type" => {
                let owner = catalog.owner_of(&Owned::Type(own.name.clone()));
                for (is_array, stem) in [(false, "enum"), (true, "array")] {
                    let function = |suffix: &str| function_oid(&format!("{stem}_{suffix}"));
                    row!(rows, oid: oid + u32::from(is_array), typname: internal_name(own, is_array),
                        typnamespace: schema, typowner: owner, typlen: if is_array { -1_i32 } else { 4 },
                        typbyval: !is_array, typtype: if is_array { 'b' } else { 'e' },
                        typcategory: if is_array { 'A' } else { 'E' }, typisdefined: true, typdelim: ',',
                        typelem: if is_array { oid } else { 0 }, typarray: if is_array { 0 } else { oid + 1 },
                        typinput: function("in"), typoutput: function("out"), typreceive: function("recv"),
                        typsend: function("send"), typalign: 'i', typstorage: if is_array { 'x' } else { 'p' },
                        typtypmod: -1_i32);
                }
            }
            "pg_enum" => {
                for (at, label) in own.labels.iter().enumerate() {
                    row!(rows, oid: hashed_oid("label", oid, label), enumtypid: oid, enumsortorder: at + 1, enumlabel: label);
                }
            }
            "pg_depend" => {
                row!(rows, classid: PG_TYPE, objid: oid, refclassid: PG_NAMESPACE, refobjid: schema, deptype: 'n');
                row!(rows, classid: PG_TYPE, objid: oid + 1, refclassid: PG_TYPE, refobjid: oid, deptype: 'i');
            }
            "pg_description" if own.comment.is_some() => {
                row!(rows, objoid: oid, classoid: PG_TYPE, description: own.comment.as_ref());
            }
            _ => {}
        }
    }
    let with_columns = catalog.relations.values().filter(|own| matches!(own.kind, Kind::Table { .. } | Kind::View(_)));
    for relation in with_columns.filter(|_| table == "pg_depend") {
        for (at, column) in relation.columns.iter().enumerate().filter(|(_, own)| catalog.enum_of_column(own).is_some())
        {
            row!(rows, classid: PG_CLASS, objid: relation.oid, objsubid: at + 1, refclassid: PG_TYPE,
                refobjid: catalog.type_of(column), deptype: 'n');
        }
    }
}
