//! What depends on what: `pg_depend`, and the rules of views that it names. `pg_dump` orders its output by them.
use ancho_control::state::{
    TableName,
    functions::{Bindings, bound_function},
};

use super::{
    model::{Catalog, Kind, Relation, Rule, hashed_oid},
    provider::{Rows, row},
};

pub(super) const PG_CLASS: u32 = 1259;
pub(super) const PG_CONSTRAINT: u32 = 2606;
pub(super) const PG_NAMESPACE: u32 = 2615;
pub(super) const PG_ATTRDEF: u32 = 2604;
const PG_PROC: u32 = 1255;
const PG_REWRITE: u32 = 2618;

/// The values of `deptype`.
const NORMAL: char = 'n';
const AUTOMATIC: char = 'a';
const INTERNAL: char = 'i';

/// The OID of the rule that stands for a view's query.
fn rule_oid(view: &Relation) -> u32 {
    hashed_oid("rule", view.oid, "")
}

/// The rows of `pg_rewrite`.
pub(super) fn rules(catalog: &Catalog, rows: &mut Rows) {
    for view in catalog.relations.values().filter(|relation| relation.query().is_some()) {
        row!(rows, oid: rule_oid(view), rulename: "_RETURN", ev_class: view.oid, ev_type: '1', ev_enabled: 'O',
            is_instead: true, ev_qual: "<>", ev_action: view.query());
    }
}

/// The tables that a view reads, and what its names mean.
pub(super) fn of_view(catalog: &Catalog, view: &Relation) -> Option<(Vec<TableName>, Bindings)> {
    if let Some(view) = catalog.state.view(&view.name) {
        return Some((view.reads.iter().cloned().collect(), view.bindings.clone()));
    }
    let query = catalog.state.table(&view.name)?.query()?;
    Some((query.reads.into_iter().map(|(schema, table)| TableName { schema, table }).collect(), query.bindings))
}

/// The rows of `pg_depend`, without those of sequences and types.
pub(super) fn fill(catalog: &Catalog, rows: &mut Rows) {
    let mut add = |(class, object): (u32, u32), (on_class, on): (u32, u32), column: usize, kind: char| {
        row!(rows, classid: class, objid: object, refclassid: on_class, refobjid: on, refobjsubid: column,
            deptype: kind);
    };
    for (oid, constraint) in &catalog.constraints {
        let own = (PG_CONSTRAINT, *oid);
        for column in catalog.relations[&constraint.table].positions(&constraint.columns) {
            add(own, (PG_CLASS, constraint.table), column, AUTOMATIC);
        }
        match &constraint.rule {
            Rule::PrimaryKey | Rule::Unique => add((PG_CLASS, constraint.index), own, 0, INTERNAL),
            Rule::ForeignKey { parent, key } => {
                for column in catalog.relations[parent].positions(&key.referenced) {
                    add(own, (PG_CLASS, *parent), column, NORMAL);
                }
                if constraint.index != 0 {
                    add(own, (PG_CLASS, constraint.index), 0, NORMAL);
                }
            }
            Rule::Check(_) => {}
        }
    }
    let keys = catalog.constraints.values().filter(|own| matches!(own.rule, Rule::PrimaryKey | Rule::Unique));
    let of_constraints = std::collections::HashSet::<u32>::from_iter(keys.map(|own| own.index));
    for relation in catalog.relations.values().filter(|relation| !relation.is_built_in()) {
        let own = (PG_CLASS, relation.oid);
        match &relation.kind {
            Kind::Index { .. } if of_constraints.contains(&relation.oid) => {}
            Kind::Index { table, keys, .. } => keys.iter().for_each(|at| add(own, (PG_CLASS, *table), *at, AUTOMATIC)),
            _ => add(own, (PG_NAMESPACE, catalog.namespace(relation)), 0, NORMAL),
        }
        for (at, column) in relation.columns.iter().enumerate().filter(|(_, column)| column.expression().is_some()) {
            let kind = if column.generated.is_some() { INTERNAL } else { AUTOMATIC };
            add((PG_ATTRDEF, hashed_oid("default", relation.oid, &column.name)), own, at + 1, kind);
        }
        let Some((reads, bindings)) = relation.query().and_then(|_| of_view(catalog, relation)) else { continue };
        let rule = (PG_REWRITE, rule_oid(relation));
        add(rule, own, 0, INTERNAL);
        for read in reads.iter().filter_map(|name| catalog.relations.get(catalog.by_name.get(name)?)) {
            if !read.is_built_in() {
                add(rule, (PG_CLASS, read.oid), 0, NORMAL);
            }
        }
        for called in bindings.iter().filter_map(|(key, schema)| bound_function(key, schema)) {
            if let Some((oid, _)) = catalog.functions.iter().find(|(_, function)| function.signature() == called) {
                add(rule, (PG_PROC, *oid), 0, NORMAL);
            }
        }
    }
    for (oid, function) in &catalog.functions {
        add((PG_PROC, *oid), (PG_NAMESPACE, catalog.schemas[&function.name.schema]), 0, NORMAL);
    }
}
