//! What a write does with the stored rows of its target, which decides the policies that apply to them.
use std::collections::BTreeSet;

use ancho_control::state::{ClusterState, Table, TableName};
use ancho_planner::catalog::policies::{Action, Intent};
use datafusion::{
    logical_expr::sqlparser::ast::{OnInsert, Statement as Sql},
    sql::parser::Statement as DfStatement,
};

use super::columns;
use crate::{
    permit::{Declared, Mentions, Written},
    statements::{dml::insert::updates_rows, statement::Statement},
};

impl Declared {
    /// `None` unless the statement is a write of `target`.
    pub(super) fn of(statement: &Statement, target: &TableName) -> Option<Self> {
        match statement {
            Statement::Explain { inner, .. } => Self::of(inner, target),
            Statement::Insert(DfStatement::Statement(sql)) => {
                let Sql::Insert(insert) = sql.as_ref() else { return None };
                let action = if updates_rows(insert) { Action::Update } else { Action::Probe };
                let reads = match insert.returning.is_some() || insert.on.is_some() {
                    true => columns::read_by_insert(insert, target),
                    false => Mentions::default(),
                };
                let reads_inserted =
                    matches!(&insert.on, Some(OnInsert::OnConflict(on)) if on.conflict_target.is_some());
                Some(Self { action, reads, reads_inserted, assigned: None })
            }
            Statement::Change(change) => {
                let Some(sql) = change.statement() else {
                    return Some(Self {
                        action: Action::Probe,
                        reads: Mentions::default(),
                        reads_inserted: false,
                        assigned: None,
                    });
                };
                let reads = columns::read_by_change(&sql, &change.with_definitions(sql.clone()).ok()?, target);
                let (action, assigned) = match &sql {
                    Sql::Update(update) => (Action::Update, Some(columns::assigned(&update.assignments))),
                    Sql::Delete(_) => (Action::Delete, None),
                    _ => (Action::Merge, None),
                };
                let reads_inserted = matches!(&sql, Sql::Merge(merge) if merge.output.is_some());
                Some(Self { action, reads, reads_inserted, assigned })
            }
            _ => None,
        }
    }

    pub(super) fn on(&self, table: TableName, state: &ClusterState) -> Intent {
        let changed = match (&self.assigned, state.table(&table)) {
            (Some(Written::Named(names)), Some(own)) => changed(names, own),
            _ => None,
        };
        let reads = !self.reads.columns(&table, state).is_empty();
        // The join of a `MERGE` reads only stored rows.
        let reads_inserted = self.reads_inserted || (reads && self.action != Action::Merge);
        Intent { action: self.action, reads, reads_inserted, changed, table }
    }
}

/// The columns that assignments to `names` may change. `None` unless each is the plain name of one.
fn changed(names: &[String], table: &Table) -> Option<BTreeSet<String>> {
    let mut all = BTreeSet::from_iter(table.generation().ok()?.expressions.into_keys());
    for name in names {
        let columns = table.schema.0.fields().iter().map(|field| field.name());
        let meant = Vec::from_iter(columns.filter(|column| column.to_lowercase() == name.to_lowercase()).cloned());
        all.extend(Some(meant).filter(|meant| !meant.is_empty())?);
    }
    Some(all)
}
