//! The rows of `pg_catalog`. Tables that are not named here have none.
use std::collections::{BTreeSet, HashMap, HashSet};

use ancho_control::state::{
    IdentityKind,
    details::{METHODS, ReplicaIdentity},
};
use ancho_core::postgres::{Base, PgType};

use super::{
    dependencies::{self, PG_CLASS, PG_CONSTRAINT, PG_NAMESPACE},
    granted::Granted,
    indexes,
    lookups::{function_oid, type_functions},
    model::{Catalog, DATABASE_OID, DATABASE_OWNER, Kind, PG_CATALOG_OID, Rule, collation, hashed_oid, letter},
    provider::{Rows, row},
    roles, routines,
};
use crate::catalog::CATALOG;

const HEAP: u32 = 2;
const TABLESPACE: u32 = 1663;
pub(super) const UTF8: i64 = 6;
/// The OID, name and provider of each collation. All compare bytes.
pub(super) const COLLATIONS: [(u32, &str, char); 4] =
    [(100, "default", 'd'), (950, "C", 'c'), (951, "POSIX", 'c'), (962, "ucs_basic", 'c')];

/// Another one is listed while a column declares it, so that a dump names it. It compares bytes too.
fn collation_oid(name: &str) -> u32 {
    COLLATIONS.iter().find(|own| own.1 == name).map_or_else(|| hashed_oid("collation", 0, name), |own| own.0)
}

pub(super) fn fill(table: &str, catalog: &Catalog, rows: &mut Rows) {
    match table {
        "pg_am" => {
            row!(rows, oid: HEAP, amname: "heap", amtype: 't');
            for (name, oid) in METHODS {
                row!(rows, oid: oid, amname: name, amtype: 'i');
            }
        }
        "pg_attrdef" => defaults(catalog, rows),
        "pg_attribute" => attributes(catalog, rows),
        "pg_class" => classes(catalog, rows),
        "pg_collation" => {
            let tunings = catalog.details.values().flat_map(|details| details.columns.values());
            let declared =
                tunings.filter_map(|tuning| tuning.collation.as_deref()).map(|name| (collation_oid(name), name, 'c'));
            for (oid, name, provider) in declared.chain(COLLATIONS).collect::<BTreeSet<_>>() {
                row!(rows, oid: oid, collname: name, collnamespace: PG_CATALOG_OID, collowner: DATABASE_OWNER,
                    collprovider: provider, collisdeterministic: true, collencoding: -1_i32);
            }
        }
        "pg_constraint" => constraints(catalog, rows),
        "pg_database" => row!(rows, oid: DATABASE_OID, datname: CATALOG, datdba: catalog.default_owner, encoding: UTF8,
            datlocprovider: 'c', datallowconn: true, datconnlimit: -1_i32, dattablespace: TABLESPACE, datcollate: "C",
            datctype: "C.UTF-8"),
        "pg_default_acl" => super::granted::defaults(catalog, rows),
        "pg_depend" => {
            dependencies::fill(catalog, rows);
            super::sequences::fill(table, catalog, rows);
            super::enums::fill(table, catalog, rows);
        }
        "pg_sequence" | "pg_sequences" => super::sequences::fill(table, catalog, rows),
        "pg_enum" => super::enums::fill(table, catalog, rows),
        "pg_index" => indexes::fill(catalog, rows),
        "pg_opclass" => indexes::classes(catalog, rows),
        "pg_rewrite" => dependencies::rules(catalog, rows),
        "pg_description" => {
            descriptions(catalog, rows);
            super::policies::descriptions(catalog, rows);
            super::enums::fill(table, catalog, rows);
        }
        "pg_language" => row!(rows, oid: routines::SQL, lanname: "sql", lanowner: DATABASE_OWNER, lanpltrusted: true),
        "pg_namespace" => {
            let grants = Granted::of(catalog);
            for (name, oid) in &catalog.schemas {
                let owner = catalog.schema_owner(*oid);
                row!(rows, oid: *oid, nspname: name, nspowner: owner, nspacl: grants.schema_list(name, owner));
            }
        }
        "pg_policy" | "pg_policies" => super::policies::fill(table, catalog, rows),
        "pg_proc" => {
            for (oid, name) in type_functions() {
                row!(rows, oid: *oid, proname: name, pronamespace: PG_CATALOG_OID, proowner: DATABASE_OWNER,
                    prokind: 'f');
            }
            routines::fill(catalog, rows);
        }
        "pg_roles" | "pg_authid" | "pg_user" | "pg_shadow" | "pg_group" | "pg_auth_members" => {
            roles::fill(table, catalog, rows)
        }
        "pg_locks" => super::connection::locks(catalog, rows),
        "pg_settings" => super::connection::settings(catalog, rows),
        "pg_tablespace" => row!(rows, oid: TABLESPACE, spcname: "pg_default", spcowner: DATABASE_OWNER),
        "pg_type" => {
            types(rows);
            super::enums::fill(table, catalog, rows);
        }
        _ => relations_of_one_kind(table, catalog, rows),
    }
}

fn indexed_tables(catalog: &Catalog) -> HashSet<u32> {
    let kinds = catalog.relations.values().map(|relation| &relation.kind);
    kinds.filter_map(|kind| if let Kind::Index { table, .. } = kind { Some(*table) } else { None }).collect()
}

fn classes(catalog: &Catalog, rows: &mut Rows) {
    let (indexed, grants) = (indexed_tables(catalog), Granted::of(catalog));
    let (mut checks, mut linked) = (HashMap::<u32, usize>::new(), HashSet::<u32>::new());
    for constraint in catalog.constraints.values() {
        match &constraint.rule {
            Rule::Check(_) => *checks.entry(constraint.table).or_default() += 1,
            // psql looks for foreign keys only where there are triggers.
            Rule::ForeignKey { parent, .. } => linked.extend([constraint.table, *parent]),
            Rule::PrimaryKey | Rule::Unique => {}
        }
    }
    for (oid, relation) in &catalog.relations {
        let (kind, method, tuples) = match &relation.kind {
            Kind::Table { rows, .. } if relation.materializes.is_some() => ('m', HEAP, *rows),
            Kind::Table { rows, .. } => ('r', HEAP, *rows),
            Kind::View(_) => ('v', 0, 0),
            Kind::Index { form, .. } => ('i', indexes::method_oid(&form.method), 0),
            Kind::Sequence { .. } => ('S', 0, 1),
        };
        let details = catalog.details.get(oid);
        let (options, table) = match &relation.kind {
            Kind::Index { form, table, .. } => (Some(&form.options), catalog.details.get(table)),
            Kind::Sequence { table, .. } => (None, catalog.details.get(table)),
            _ => (details.map(|details| &details.options), details),
        };
        let persistence = match table.is_some_and(|details| details.is_unlogged) {
            _ if relation.name.is_temporary() => 't',
            true => 'u',
            false => 'p',
        };
        let identity = match details.and_then(|details| details.replica_identity.as_ref()) {
            Some(ReplicaIdentity::Full) => 'f',
            Some(ReplicaIdentity::Index(_)) => 'i',
            None if method == HEAP => 'd',
            None | Some(ReplicaIdentity::Nothing) => 'n',
        };
        let (is_secured, is_forced) = catalog.row_security(&relation.name);
        // `relpages` stays 0: there are no pages, and clients that see some scan by ranges of `ctid`.
        row!(rows, oid: *oid, relname: &relation.name.table, relnamespace: catalog.namespace(relation),
            relowner: relation.owner, relam: method, reltuples: tuples,
            relhasindex: indexed.contains(oid), relpersistence: persistence, relhasrules: relation.query().is_some(),
            relkind: kind, relnatts: relation.columns.len(), relchecks: checks.get(oid).copied().unwrap_or(0),
            relhastriggers: linked.contains(oid), relispopulated: relation.is_populated,
            relreplident: identity, reloptions: options.filter(|options| !options.is_empty()).cloned(),
            relacl: grants.relation_list(relation), relrowsecurity: is_secured, relforcerowsecurity: is_forced);
    }
}

fn relations_of_one_kind(name: &str, catalog: &Catalog, rows: &mut Rows) {
    let indexed = indexed_tables(catalog);
    for (oid, relation) in &catalog.relations {
        let (schema, own_name) = (&relation.name.schema, &relation.name.table);
        let owner = || catalog.role_name(relation.owner);
        match (name, &relation.kind) {
            ("pg_matviews", _) if relation.materializes.is_some() => row!(rows, schemaname: schema,
                matviewname: own_name, matviewowner: owner(), hasindexes: indexed.contains(oid),
                ispopulated: relation.is_populated, definition: catalog.view_definition(relation)),
            ("pg_tables", _) if relation.materializes.is_some() => {}
            ("pg_tables", Kind::Table { .. }) => row!(rows, schemaname: schema, tablename: own_name,
                tableowner: owner(), hasindexes: indexed.contains(oid), hasrules: false, hastriggers: false,
                rowsecurity: catalog.row_security(&relation.name).0),
            ("pg_stat_user_tables", Kind::Table { rows: count, .. }) if !relation.is_built_in() => {
                row!(rows, relid: *oid, schemaname: schema, relname: own_name, n_live_tup: *count);
            }
            ("pg_views", Kind::View(_)) => row!(rows, schemaname: schema, viewname: own_name, viewowner: owner(),
                definition: catalog.view_definition(relation)),
            ("pg_indexes", Kind::Index { table, .. }) => row!(rows, schemaname: schema, indexname: own_name,
                tablename: &catalog.relations[table].name.table, indexdef: catalog.index_definition(relation, false)),
            _ => {}
        }
    }
}

fn attributes(catalog: &Catalog, rows: &mut Rows) {
    let grants = Granted::of(catalog);
    for (oid, relation) in &catalog.relations {
        for (at, column) in relation.columns.iter().enumerate().filter(|(_, own)| catalog.sees_column(relation, own)) {
            let identity = column.identity.map_or("", |(kind, _)| if kind == IdentityKind::Always { "a" } else { "d" });
            // An enum value takes the room of an OID, and has no collation.
            let of_enum = catalog.enum_of_column(column).map(|(_, array)| PgType { base: Base::Oid, array });
            let pg_type = of_enum.unwrap_or(column.pg_type);
            let tuning = catalog.details.get(oid).and_then(|details| details.columns.get(&column.name));
            row!(rows, attrelid: *oid, attname: &column.name, atttypid: catalog.type_of(column),
                attstattarget: tuning.and_then(|tuning| tuning.statistics).unwrap_or(-1),
                attcompression: tuning.and_then(|tuning| tuning.compression).map(String::from).unwrap_or_default(),
                attoptions: tuning.map(|tuning| tuning.options.clone()).filter(|options| !options.is_empty()),
                attlen: pg_type.length(), attnum: at + 1, attndims: i32::from(pg_type.array), attcacheoff: -1_i32,
                atttypmod: column.modifier, attbyval: is_by_value(pg_type), attalign: alignment(pg_type),
                attstorage: tuning.and_then(|tuning| tuning.storage).unwrap_or_else(|| storage(pg_type)),
                attnotnull: column.not_null, atthasdef: column.expression().is_some(),
                attidentity: identity, attgenerated: if column.generated.is_some() { "s" } else { "" },
                attacl: grants.column_list(relation, column), attislocal: true,
                attcollation: catalog.declared_collation(relation, column).map_or(collation(pg_type), collation_oid));
        }
    }
}

fn defaults(catalog: &Catalog, rows: &mut Rows) {
    for (oid, relation) in &catalog.relations {
        for (at, column) in relation.columns.iter().enumerate() {
            if let Some(sql) = catalog.expression_of(relation, column).filter(|_| catalog.sees_column(relation, column))
            {
                row!(rows, oid: hashed_oid("default", *oid, &column.name), adrelid: *oid, adnum: at + 1, adbin: sql);
            }
        }
    }
}

fn constraints(catalog: &Catalog, rows: &mut Rows) {
    for (oid, constraint) in &catalog.constraints {
        let table = &catalog.relations[&constraint.table];
        let (kind, check, foreign) = match &constraint.rule {
            Rule::PrimaryKey => ('p', None, None),
            Rule::Unique => ('u', None, None),
            Rule::Check(sql) => ('c', Some(sql), None),
            Rule::ForeignKey { parent, key } => ('f', None, Some((&catalog.relations[parent], key))),
        };
        row!(rows, oid: *oid, conname: &constraint.name, connamespace: catalog.namespace(table), contype: kind,
            condeferrable: foreign.is_some_and(|(_, key)| key.is_deferrable()),
            condeferred: foreign.is_some_and(|(_, key)| key.is_initially_deferred()),
            convalidated: constraint.is_validated, conrelid: table.oid, conindid: constraint.index,
            confrelid: foreign.map_or(0, |(parent, _)| parent.oid),
            confupdtype: foreign.map_or(' ', |(_, key)| letter(key.on_update())),
            confdeltype: foreign.map_or(' ', |(_, key)| letter(key.on_delete())),
            confmatchtype: foreign.map_or(' ', |(_, key)| if key.matches_full() { 'f' } else { 's' }),
            conislocal: true, connoinherit: check.is_none(),
            conkey: table.positions(&constraint.columns),
            confkey: foreign.map(|(parent, key)| parent.positions(&key.referenced)),
            conbin: check.map(|sql| catalog.check_text(constraint, sql, false)));
    }
}

fn descriptions(catalog: &Catalog, rows: &mut Rows) {
    for oid in catalog.schemas.values() {
        if let Some(text) = catalog.schema_comment(*oid) {
            row!(rows, objoid: *oid, classoid: PG_NAMESPACE, description: text);
        }
    }
    for oid in catalog.constraints.keys() {
        if let Some(text) = catalog.constraint_comment(*oid) {
            row!(rows, objoid: *oid, classoid: PG_CONSTRAINT, description: text);
        }
    }
    for (oid, relation) in &catalog.relations {
        let of_columns =
            relation.columns.iter().map(|own| if catalog.sees_column(relation, own) { &own.comment } else { &None });
        let comments = [&relation.comment].into_iter().chain(of_columns);
        for (position, text) in comments.enumerate().filter(|(_, text)| text.is_some()) {
            row!(rows, objoid: *oid, classoid: PG_CLASS, objsubid: position, description: text.as_ref());
        }
    }
}

fn types(rows: &mut Rows) {
    for pg_type in PgType::all() {
        let function = |suffix: &str| function_oid(&pg_type.function(suffix));
        row!(rows, oid: pg_type.oid(), typname: pg_type.name().into_owned(), typnamespace: PG_CATALOG_OID,
            typowner: DATABASE_OWNER, typlen: pg_type.length(), typbyval: is_by_value(pg_type),
            typtype: if matches!(pg_type.base, Base::Void | Base::Unknown) { 'p' } else { 'b' },
            typcategory: pg_type.category(), typisdefined: true, typdelim: ',',
            typelem: pg_type.element().map_or(0, PgType::oid), typarray: pg_type.array_type().map_or(0, PgType::oid),
            typinput: function("in"), typoutput: function("out"), typreceive: function("recv"),
            typsend: function("send"), typalign: alignment(pg_type), typstorage: storage(pg_type), typtypmod: -1_i32,
            typcollation: collation(pg_type));
    }
}

fn is_by_value(pg_type: PgType) -> bool {
    (1..=8).contains(&pg_type.length())
}

fn alignment(pg_type: PgType) -> char {
    match pg_type.length() {
        1 => 'c',
        2 => 's',
        8 => 'd',
        _ => 'i',
    }
}

fn storage(pg_type: PgType) -> char {
    match pg_type.length() {
        _ if pg_type == PgType::from(Base::Numeric) => 'm',
        -1 => 'x',
        _ => 'p',
    }
}
