//! Two tables exchange their names.
//!
//! What is kept by name stays with the name: views, grants, the owner and policies. What is kept by ID or in the table goes
//! with the rows: constraints, indexes, sequences, comments and history.
use std::sync::Arc;

use ancho_core::error::{Condition, Error, Result};

use super::{ClusterState, Table, TableName, lookup::still_loading, schemas::check_move};

impl ClusterState {
    pub(super) fn exchange_tables(&mut self, first: &TableName, second: &TableName, if_exists: bool) -> Result<()> {
        if if_exists && !self.has_relation(first) {
            return Ok(());
        }
        let (first, second) = (self.exchangeable(first)?, self.exchangeable(second)?);
        if first.id == second.id {
            return Err(Error::invalid(format!("table {} cannot be swapped with itself", first.name)));
        }
        check_move(&first.name, &second.name)?;
        let pairs = [(&first, &second), (&second, &first)];
        pairs.iter().try_for_each(|(table, successor)| self.check_successor(table, successor))?;
        for (table, other) in pairs {
            let mut moved = Table::clone(table);
            if table.name.schema != other.name.schema {
                self.move_sequences(&mut moved, &other.name);
            }
            moved.name = other.name.clone();
            self.tables.insert(moved.id, Arc::new(moved));
        }
        Ok(())
    }

    fn exchangeable(&self, name: &TableName) -> Result<Arc<Table>> {
        self.check_no_view(name)?;
        let refused = |why: &str| Error::unsupported(format!("{name} cannot be swapped: {why}"));
        if self.is_materialized_view(name) {
            let why = "it is a materialized view; write CREATE OR REPLACE MATERIALIZED VIEW";
            return Err(refused(why).with(Condition::WrongObjectType));
        }
        if self.is_dataset(name) {
            return Err(refused("it is a dataset, which is named by its spec; apply the spec with another source"));
        }
        let table = self.table(name).ok_or_else(|| Error::unknown_table(name))?;
        if table.load.is_some() {
            return Err(still_loading(table));
        }
        Ok(Arc::clone(table))
    }

    /// Checks that `successor` can take the name of `table`, and `table` can do without it.
    fn check_successor(&self, table: &Table, successor: &Table) -> Result<()> {
        let (name, other) = (&table.name, &successor.name);
        let refused = |why: String| {
            Err(Error::invalid(format!("table {name} cannot be swapped: {why}")).with(Condition::HasDependents))
        };
        let is_secured = |name: &TableName| self.row_security(name).is_some_and(|own| own.is_enabled);
        if is_secured(name) && !is_secured(other) {
            return refused(format!(
                "its rows would lose their row-level security; run ALTER TABLE {other} ENABLE ROW LEVEL SECURITY first"
            ));
        }
        for child in self.listed().filter(|child| child.id != table.id) {
            if let Some((key, ..)) = self.foreign_keys(child.id).find(|(.., parent)| parent.id == table.id) {
                return refused(format!(
                    "foreign key {key} of table {} references it; drop the key, and add it again after the swap",
                    child.name
                ));
            }
        }
        let columns = table.schema.0.fields().iter().map(|field| field.name());
        for column in columns.filter(|column| successor.schema.0.index_of(column).is_err()) {
            let lacks = format!("column {column}, which table {other} lacks; add the column");
            if self.accounts.columns.on(name).any(|grant| grant.column == *column) {
                return refused(format!("a grant names its {lacks}, or revoke the grant"));
            }
            let mut policies = self.policies();
            if let Some((of, policy, _)) =
                policies.find(|(.., policy)| policy.conditions().any(|own| own.reads_column(name, column)))
            {
                return refused(format!("policy {policy} of table {of} reads its {lacks}, or alter the policy"));
            }
        }
        Ok(())
    }
}
