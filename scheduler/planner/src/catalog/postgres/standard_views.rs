//! The rows of `information_schema`, with PostgreSQL's type names. Views that are not named here have none.
use ancho_control::state::IdentityKind;
use ancho_core::postgres::Base;

use super::{
    PG_CATALOG, granted,
    model::{Catalog, Column, Kind, Relation, Rule},
    pg_tables::COLLATIONS,
    provider::{Rows, row},
    roles,
};
use crate::catalog::CATALOG;

pub(super) fn fill(view: &str, catalog: &Catalog, rows: &mut Rows) {
    match view {
        "schemata" => {
            for (name, oid) in &catalog.schemas {
                let owner = catalog.role_name(catalog.schema_owner(*oid));
                row!(rows, catalog_name: CATALOG, schema_name: name, schema_owner: owner);
            }
        }
        "character_sets" => row!(rows, character_set_name: "UTF8", character_repertoire: "UCS", form_of_use: "UTF8",
            default_collate_catalog: CATALOG),
        "information_schema_catalog_name" => row!(rows, catalog_name: CATALOG),
        "collations" => {
            for (_, name, _) in COLLATIONS {
                row!(rows, collation_catalog: CATALOG, collation_schema: PG_CATALOG, collation_name: name,
                    pad_attribute: "NO PAD");
            }
        }
        "sequences" => super::sequences::fill(view, catalog, rows),
        "view_table_usage" => view_table_usage(catalog, rows),
        "table_privileges" | "role_table_grants" | "column_privileges" | "role_column_grants" | "usage_privileges"
        | "role_usage_grants" => granted::fill(view, catalog, rows),
        "enabled_roles" | "applicable_roles" | "administrable_role_authorizations" => roles::fill(view, catalog, rows),
        "tables" | "views" | "columns" => {
            catalog.relations.values().for_each(|relation| of_relation(view, catalog, relation, rows));
        }
        _ => of_constraints(view, catalog, rows),
    }
}

fn view_table_usage(catalog: &Catalog, rows: &mut Rows) {
    for view in catalog.state.views().filter(|view| catalog.by_name.contains_key(&view.name)) {
        for read in view.reads.iter().filter(|read| catalog.by_name.contains_key(*read)) {
            row!(rows, view_catalog: CATALOG, view_schema: &view.name.schema, view_name: &view.name.table,
                table_catalog: CATALOG, table_schema: &read.schema, table_name: &read.table);
        }
    }
}

fn yes(holds: bool) -> &'static str {
    if holds { "YES" } else { "NO" }
}

fn of_relation(view: &str, catalog: &Catalog, relation: &Relation, rows: &mut Rows) {
    let (schema, name) = (&relation.name.schema, &relation.name.table);
    let kind = match relation.kind {
        Kind::Index { .. } | Kind::Sequence { .. } => return,
        // The standard has no materialized views.
        _ if relation.materializes.is_some() => return,
        Kind::Table { .. } if relation.name.is_temporary() => "LOCAL TEMPORARY",
        Kind::Table { .. } => "BASE TABLE",
        Kind::View(_) => "VIEW",
    };
    match (view, &relation.kind) {
        ("tables", _) => row!(rows, table_catalog: CATALOG, table_schema: schema, table_name: name, table_type: kind,
            is_insertable_into: yes(is_writable(relation)), is_typed: "NO"),
        ("views", Kind::View(_)) => row!(rows, table_catalog: CATALOG, table_schema: schema, table_name: name,
            view_definition: catalog.view_definition(relation), check_option: "NONE", is_updatable: "NO",
            is_insertable_into: "NO", is_trigger_updatable: "NO", is_trigger_deletable: "NO",
            is_trigger_insertable_into: "NO"),
        ("columns", _) => columns(catalog, relation, rows),
        _ => {}
    }
}

fn is_writable(relation: &Relation) -> bool {
    matches!(relation.kind, Kind::Table { .. }) && !relation.is_built_in() && relation.materializes.is_none()
}

/// Precision, radix and scale.
fn numeric(column: &Column) -> [Option<i32>; 3] {
    let declared = (column.modifier >= 4).then_some(column.modifier - 4);
    match column.pg_type.base {
        _ if column.pg_type.array => [None; 3],
        Base::Int2 | Base::Int4 | Base::Int8 => [Some(i32::from(column.pg_type.length()) * 8), Some(2), Some(0)],
        Base::Float4 => [Some(24), Some(2), None],
        Base::Float8 => [Some(53), Some(2), None],
        Base::Numeric => [declared.map(|bits| bits >> 16), Some(10), declared.map(|bits| bits & 0xffff)],
        _ => [None; 3],
    }
}

fn columns(catalog: &Catalog, relation: &Relation, rows: &mut Rows) {
    for (at, column) in relation.columns.iter().enumerate().filter(|(_, own)| catalog.sees_column(relation, own)) {
        let (pg_type, [precision, radix, scale]) = (column.pg_type, numeric(column));
        let of_enum = catalog.enum_of_column(column);
        let is_string = pg_type.category() == 'S' && of_enum.is_none();
        let scalar = if of_enum.is_some() { "USER-DEFINED".to_owned() } else { pg_type.sql_name(-1) };
        let length = (is_string && column.modifier >= 4).then_some(column.modifier - 4);
        let digits = match pg_type.category() {
            'D' if pg_type.base == Base::Date => Some(0),
            'D' | 'T' => Some(if column.modifier < 0 { 6 } else { column.modifier }),
            _ => None,
        };
        let (kind, sequence) = column.identity.unzip();
        row!(rows, table_catalog: CATALOG, table_schema: &relation.name.schema, table_name: &relation.name.table,
            column_name: &column.name, ordinal_position: at + 1, column_default: column.default.as_ref(),
            is_nullable: yes(!column.not_null),
            data_type: if pg_type.category() == 'A' { "ARRAY".to_owned() } else { scalar },
            character_maximum_length: length,
            character_octet_length: is_string.then(|| length.map_or(1 << 30, |length| length.saturating_mul(4))),
            numeric_precision: precision, numeric_precision_radix: radix, numeric_scale: scale,
            datetime_precision: digits, udt_catalog: CATALOG,
            udt_schema: of_enum.map_or(PG_CATALOG, |(own, _)| own.name.schema.as_str()),
            udt_name: of_enum.map_or_else(|| pg_type.name().into_owned(), |(own, array)| super::enums::internal_name(own, array)),
            dtd_identifier: (at + 1).to_string(), is_self_referencing: "NO",
            is_identity: yes(kind.is_some()),
            identity_generation: kind.map(|kind| if kind == IdentityKind::Always { "ALWAYS" } else { "BY DEFAULT" }),
            identity_start: sequence.map(|sequence| sequence.start.to_string()),
            identity_increment: sequence.map(|sequence| sequence.increment.to_string()),
            identity_maximum: sequence.map(|sequence| sequence.max.to_string()),
            identity_minimum: sequence.map(|sequence| sequence.min.to_string()),
            identity_cycle: yes(sequence.is_some_and(|sequence| sequence.cycle)),
            is_generated: if column.generated.is_some() { "ALWAYS" } else { "NEVER" },
            collation_name: catalog.declared_collation(relation, column),
            generation_expression: column.generated.as_ref().and_then(|_| catalog.expression_of(relation, column)),
            is_updatable: yes(is_writable(relation)));
    }
}

fn of_constraints(view: &str, catalog: &Catalog, rows: &mut Rows) {
    for constraint in catalog.constraints.values() {
        let (table, name) = (&catalog.relations[&constraint.table].name, &constraint.name);
        let (schema, is_foreign) = (&table.schema, matches!(constraint.rule, Rule::ForeignKey { .. }));
        let (kind, used_table, used_columns) = match &constraint.rule {
            Rule::PrimaryKey => ("PRIMARY KEY", table, &constraint.columns),
            Rule::Unique => ("UNIQUE", table, &constraint.columns),
            Rule::Check(_) => ("CHECK", table, &constraint.columns),
            Rule::ForeignKey { parent, key } => ("FOREIGN KEY", &catalog.relations[parent].name, &key.referenced),
        };
        let (is_deferrable, is_deferred) = if let Rule::ForeignKey { key, .. } = &constraint.rule {
            (key.is_deferrable(), key.is_initially_deferred())
        } else {
            (false, false)
        };
        match (view, &constraint.rule) {
            ("table_constraints", rule) => row!(rows, constraint_catalog: CATALOG, constraint_schema: schema,
                constraint_name: name, table_catalog: CATALOG, table_schema: schema, table_name: &table.table,
                constraint_type: kind, is_deferrable: yes(is_deferrable), initially_deferred: yes(is_deferred),
                enforced: yes(constraint.is_enforced), nulls_distinct: matches!(rule, Rule::Unique).then_some("YES")),
            ("check_constraints", Rule::Check(sql)) => row!(rows, constraint_catalog: CATALOG,
                constraint_schema: schema, constraint_name: name,
                check_clause: format!("({})", catalog.check_text(constraint, sql, false))),
            ("referential_constraints", Rule::ForeignKey { key, .. }) => row!(rows, constraint_catalog: CATALOG,
                constraint_schema: schema, constraint_name: name, unique_constraint_catalog: CATALOG,
                unique_constraint_schema: &used_table.schema,
                unique_constraint_name: catalog.relations.get(&constraint.index).map(|index| &index.name.table),
                match_option: if key.matches_full() { "FULL" } else { "NONE" },
                update_rule: key.on_update().sql(),
                delete_rule: key.on_delete().sql()),
            ("key_column_usage", Rule::PrimaryKey | Rule::Unique | Rule::ForeignKey { .. }) => {
                for (at, column) in constraint.columns.iter().enumerate() {
                    row!(rows, constraint_catalog: CATALOG, constraint_schema: schema, constraint_name: name,
                        table_catalog: CATALOG, table_schema: schema, table_name: &table.table, column_name: column,
                        ordinal_position: at + 1, position_in_unique_constraint: is_foreign.then_some(at + 1));
                }
            }
            ("constraint_column_usage", _) => {
                for column in used_columns {
                    row!(rows, table_catalog: CATALOG, table_schema: &used_table.schema, table_name: &used_table.table,
                        column_name: column, constraint_catalog: CATALOG, constraint_schema: schema,
                        constraint_name: name);
                }
            }
            _ => {}
        }
    }
}
