//! Sequences: their relations, the defaults that draw from them, and their rows.
use ancho_control::state::{ClusterState, FoundSequence, NamedSequence, Owned, Privilege, TableName};
use ancho_core::{
    error::Result,
    postgres::{Base, PgType},
};

use super::{
    dependencies::{PG_ATTRDEF, PG_CLASS},
    lookups,
    model::{Catalog, Column, Kind, Relation, Rule, hashed_oid},
    provider::{Rows, row},
    value::Value,
};
use crate::catalog::{
    CATALOG,
    object_ids::{name_outside_public, with_names},
};

const ANY: [Privilege; 3] = [Privilege::Usage, Privilege::Select, Privilege::Update];

impl Catalog {
    /// Comes after the tables.
    pub fn add_sequences(&mut self) {
        for found in self.state.sequences() {
            let column = found.column.as_ref().filter(|its| self.access.sees_column(&its.table_name, &its.column));
            let table = column.and_then(|its| self.by_name.get(&its.table_name).copied());
            let is_seen = table.is_some() || ClusterState::check_sequence_use(&self.access, &found, &ANY).is_ok();
            if is_seen && self.schemas.contains_key(&found.name.schema) {
                self.add_sequence(found, table);
            }
        }
        self.name_objects_in_expressions();
    }

    fn add_sequence(&mut self, found: FoundSequence, table: Option<u32>) {
        let mut owner = self.owner_of(&Owned::Sequence(found.name.clone()));
        let mut place = 0;
        if let (Some(its), Some(table)) = (&found.column, table.and_then(|oid| self.relations.get_mut(&oid))) {
            owner = table.owner;
            if let Some((at, column)) = table.columns.iter_mut().enumerate().find(|(_, own)| own.name == its.column) {
                place = at + 1;
                column.sequence.get_or_insert(found.id);
            }
        }
        let columns = [("last_value", Base::Int8), ("log_cnt", Base::Int8), ("is_called", Base::Bool)];
        let columns = columns.map(|(name, base)| Column { not_null: true, ..Column::new(name, base.into(), -1) });
        let (pg_type, options) = (PgType::of_type(&found.data_type), found.options);
        self.add(Relation {
            oid: found.id,
            name: found.name.clone(),
            kind: Kind::Sequence { table: table.unwrap_or(0), column: place, pg_type, options },
            owner,
            columns: columns.into(),
            materializes: None,
            is_populated: true,
            comment: found.stored.as_ref().and_then(|stored| stored.comment.clone()),
        });
        self.sequences.insert(found.id, found);
    }

    /// Replaces the IDs in defaults and checks, and notes which sequences the defaults depend on.
    fn name_objects_in_expressions(&mut self) {
        let shown = |sql: &String| {
            let sequence_name = |name: &TableName| match self.by_name.get(name).and_then(|oid| self.relations.get(oid))
            {
                Some(relation) => self.short_name(relation),
                None => name_outside_public(name),
            };
            Some(with_names(&self.state, sql, &|name| self.type_name(name), &sequence_name))
                .filter(|shown| shown != sql)
        };
        let mut columns = Vec::new();
        for relation in self.relations.values().filter(|relation| !relation.is_built_in()) {
            for (at, column) in relation.columns.iter().enumerate() {
                columns.extend(column.expression().and_then(shown).map(|text| (relation.oid, at, text)));
            }
        }
        let checks = self.constraints.iter().filter_map(|(oid, constraint)| match &constraint.rule {
            Rule::Check(sql) => Some((*oid, shown(sql)?)),
            _ => None,
        });
        for (oid, text) in Vec::from_iter(checks) {
            self.constraints.entry(oid).and_modify(|constraint| constraint.rule = Rule::Check(text));
        }
        for (oid, at, text) in columns {
            let Some(column) = self.relations.get_mut(&oid).map(|relation| &mut relation.columns[at]) else { continue };
            let Some(sql) = column.generated.as_mut().or(column.default.as_mut()) else { continue };
            let stored = std::mem::replace(sql, text);
            if stored.contains("'#") {
                column.draws_from =
                    self.sequences.keys().copied().filter(|id| stored.contains(&NamedSequence::call(*id))).collect();
            }
        }
    }

    /// `None` before the first draw, and for a user who may not read it.
    fn last_value(&self, sequence: &FoundSequence) -> Option<i64> {
        ClusterState::check_sequence_use(&self.access, sequence, &ANY[..2]).ok()?;
        self.state
            .sequence_position(&sequence.counter)
            .filter(|position| position.is_called)
            .map(|position| position.last)
    }
}

/// `pg_sequence_last_value`.
pub(super) fn last_value(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let sequence = lookups::relation(catalog, &arguments[0])?.and_then(|relation| catalog.sequences.get(&relation.oid));
    Ok(sequence.and_then(|sequence| catalog.last_value(sequence)).into())
}

/// The rows of `pg_sequence`, `pg_sequences` and `information_schema.sequences`, and those of `pg_depend` for their columns.
pub(super) fn fill(name: &str, catalog: &Catalog, rows: &mut Rows) {
    for (oid, found) in &catalog.sequences {
        let relation = &catalog.relations[oid];
        let Kind::Sequence { table, column, pg_type, options } = &relation.kind else { continue };
        let (schema, own_name) = (&found.name.schema, &found.name.table);
        match name {
            "pg_sequence" => row!(rows, seqrelid: *oid, seqtypid: pg_type.oid(), seqstart: options.start,
                seqincrement: options.increment, seqmax: options.max, seqmin: options.min, seqcache: 1_i64,
                seqcycle: options.cycle),
            "pg_sequences" => row!(rows, schemaname: schema, sequencename: own_name,
                sequenceowner: catalog.role_name(relation.owner), data_type: pg_type.oid(), start_value: options.start,
                min_value: options.min, max_value: options.max, increment_by: options.increment, cycle: options.cycle,
                cache_size: 1_i64, last_value: catalog.last_value(found)),
            "sequences" if !found.is_identity() => row!(rows, sequence_catalog: CATALOG, sequence_schema: schema,
                sequence_name: own_name, data_type: pg_type.sql_name(-1), numeric_precision: pg_type.length() * 8,
                numeric_precision_radix: 2_i32, numeric_scale: 0_i32, start_value: options.start.to_string(),
                minimum_value: options.min.to_string(), maximum_value: options.max.to_string(),
                increment: options.increment.to_string(), cycle_option: if options.cycle { "YES" } else { "NO" }),
            "pg_depend" if *table != 0 => row!(rows, classid: PG_CLASS, objid: *oid, refclassid: PG_CLASS,
                refobjid: *table, refobjsubid: *column, deptype: if found.is_identity() { 'i' } else { 'a' }),
            _ => {}
        }
    }
    for relation in catalog.relations.values().filter(|_| name == "pg_depend") {
        for column in &relation.columns {
            for sequence in &column.draws_from {
                row!(rows, classid: PG_ATTRDEF, objid: hashed_oid("default", relation.oid, &column.name),
                    refclassid: PG_CLASS, refobjid: *sequence, deptype: 'n');
            }
        }
    }
}
