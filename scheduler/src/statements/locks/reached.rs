//! The tables that a statement reaches through another object, so that it needs no privilege on them.
use std::collections::BTreeSet;

use ancho_control::state::{Access, ClusterState, DropBehavior, ObjectChange, TableName, locks::LockMode};

use crate::statements::{
    catalog::CatalogStatement, materialized::Materialized, statement::Statement, truncate::referencing,
};

/// The materialized view whose query the statement runs again.
pub(super) fn refreshed(statement: &Statement) -> Option<&TableName> {
    let Statement::Catalog(statement) = statement else { return None };
    match statement.as_ref() {
        CatalogStatement::Materialized(Materialized::Refresh { name, with_data: true }) => Some(name),
        _ => None,
    }
}

/// The tables and views that it reaches, and the mode in which it uses them.
pub(super) fn reached(statement: &Statement, state: &ClusterState, access: &Access) -> (BTreeSet<TableName>, LockMode) {
    if let Some(query) = refreshed(statement).and_then(|name| state.table(name)?.query()) {
        return (TableName::read_by(&query), LockMode::AccessShare);
    }
    let changed = match statement {
        Statement::Object(statement) => statement.changed_tables(state, access),
        Statement::Change(truncate) if truncate.cascades() => {
            let named = truncate.truncations().into_iter().flatten().filter_map(|one| one.table().ok());
            BTreeSet::from_iter(referencing(state, named.collect()))
        }
        Statement::Catalog(statement) => with_dependents(state, dropped_with_cascade(statement, state)),
        _ => BTreeSet::new(),
    };
    (changed, LockMode::AccessExclusive)
}

fn dropped_with_cascade(statement: &CatalogStatement, state: &ClusterState) -> BTreeSet<TableName> {
    match statement {
        CatalogStatement::DropTables { names, behavior: DropBehavior::Cascade, .. }
        | CatalogStatement::Materialized(Materialized::Drop { names, behavior: DropBehavior::Cascade, .. }) => {
            names.iter().cloned().collect()
        }
        CatalogStatement::Change(change) => match change.as_ref() {
            ObjectChange::DropViews { names, behavior: DropBehavior::Cascade, .. } => names.iter().cloned().collect(),
            ObjectChange::DropSchemas { names, cascade: true, .. } => {
                let all = state.listed().map(|table| &table.name).chain(state.views().map(|view| &view.name));
                all.filter(|name| names.contains(&name.schema)).cloned().collect()
            }
            _ => BTreeSet::new(),
        },
        _ => BTreeSet::new(),
    }
}

/// Adds the views that go with these tables and views, and the tables whose defaults draw from their sequences.
fn with_dependents(state: &ClusterState, mut dropped: BTreeSet<TableName>) -> BTreeSet<TableName> {
    let sequences = Vec::from_iter(dropped.iter().filter_map(|name| state.table(name)).flat_map(|own| own.sequences()));
    let views = state.dependent_views(&dropped);
    let drawing = sequences.iter().flat_map(|sequence| state.columns_drawing(sequence));
    dropped.extend(drawing.map(|(table, _)| table.name.clone()).chain(views));
    dropped
}
