//! Changes that concern stored rows, and so take several steps: a new constraint, and a new column with a default.
//!
//! A constraint is first enforced for new rows, then verified for the stored ones, and then marked as validated or taken
//! back. Writes go on meanwhile, and none can slip between the steps.
//!
//! A column with a default is filled under a working name and then renamed, so that under its own name it is never seen
//! without its values, whatever step is the last.
use std::sync::Arc;

use ancho_common::{
    alter::ColumnChange,
    error::{Error, Result},
    ids::{TableId, WriteId},
};
use ancho_control::state::{ClusterState, Command, Constraint, ConstraintChange, Table};
use ancho_frontend::caller::Caller;
use ancho_planner::options::PlanOptions;
use arrow::datatypes::FieldRef;

use super::{
    alter::{add_index, column_command, unchanged},
    declare::{Declared, Shape, name_taken},
};
use crate::{context::QueryEngine, statements::dml};

type Editor<'a> = &'a (dyn Fn(&ClusterState, &Table, &mut ConstraintChange) -> Result<()> + Sync);

/// Between a column's name and the 32 hexadecimal digits that end its working name.
const INCOMPLETE: &str = "__incomplete_";

/// Unique, so that a statement never renames a column that another one is still filling.
fn working_name(column: &str) -> String {
    format!("{column}{INCOMPLETE}{:032x}", WriteId::new().0.as_u128())
}

fn is_working_name(name: &str, column: &str) -> bool {
    let digits = name.strip_prefix(column).and_then(|rest| rest.strip_prefix(INCOMPLETE));
    digits.is_some_and(|digits| digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

fn table_of(state: &ClusterState, id: TableId) -> Result<&Arc<Table>> {
    state.tables.get(&id).ok_or_else(|| Error::not_found("the table was dropped while it was altered"))
}

fn altered(table: &Table) -> Error {
    Error::invalid(format!("table {} was altered by another statement meanwhile; run this one again", table.name))
}

impl QueryEngine {
    /// Adds a constraint, and with `indexed` an index of the same name over its columns.
    pub(crate) async fn add_constraint(&self, id: TableId, declared: &Declared, indexed: bool) -> Result<()> {
        let state = self.node().linearizable().await?;
        let table = table_of(&state, id)?;
        let mut trial = unchanged(&state, table)?;
        let attempt = self.attempt(&state, PlanOptions::default())?;
        let resolved = Box::pin(declared.resolve(attempt.session(), Shape::of(table), &trial.constraints)).await?;
        let (name, constraint) = (&resolved.0, &resolved.1);
        let declare = |_: &ClusterState, now: &Table, change: &mut ConstraintChange| {
            if now.schema != table.schema {
                return Err(altered(now));
            }
            // The same one, not validated, is what an interrupted statement left.
            match change.constraints.named.insert(name.clone(), constraint.clone()) {
                Some(other) if other != *constraint => Err(name_taken(&now.name, name)),
                _ => Ok(()),
            }
        };
        let confirm = |state: &ClusterState, now: &Table, change: &mut ConstraintChange| {
            let pending = change.constraints.named.get_mut(name).filter(|pending| *pending == constraint);
            pending.ok_or_else(|| altered(now))?.validated = true;
            if indexed { add_index(state, now, change, name, &constraint.columns) } else { Ok(()) }
        };
        // What is bound to fail does so before writers notice anything.
        declare(&state, table, &mut trial)?;
        confirm(&state, table, &mut trial)?;
        let verified = self.verify_stored(id, name, constraint, None).await?;
        self.edit_constraints(id, &declare).await?;
        let outcome = match self.verify_stored(id, name, constraint, Some(verified)).await {
            Ok(_) => self.edit_constraints(id, &confirm).await,
            Err(error) => Err(error),
        };
        let Err(error) = outcome else { return Ok(()) };
        let withdraw = |_: &ClusterState, _: &Table, change: &mut ConstraintChange| {
            change.constraints.named.retain(|other, found| other != name || found.validated);
            Ok(())
        };
        Err(match self.edit_constraints(id, &withdraw).await {
            Ok(()) => error,
            Err(_) => error.context(&format!("constraint {name} may remain in force for new rows; drop it")),
        })
    }

    /// Verifies the rows of the table's newest version, unless that is `verified`, and returns that version.
    async fn verify_stored(
        &self,
        id: TableId,
        name: &str,
        constraint: &Constraint,
        verified: Option<u64>,
    ) -> Result<u64> {
        Box::pin(self.attempts(|state, _| async move {
            let table = table_of(&state, id)?;
            if verified != Some(table.version) && table.rows() > 0 {
                self.writer().verify(table, &Arc::default(), name, constraint, None).await?;
            }
            Ok(table.version)
        }))
        .await
    }

    async fn edit_constraints(&self, id: TableId, edit: Editor<'_>) -> Result<()> {
        Box::pin(self.write_attempts(|state, _| async move {
            let table = table_of(&state, id)?;
            let mut change = unchanged(&state, table)?;
            edit(&state, table, &mut change)?;
            self.define(Command::AlterConstraints(Box::new(change)), &Caller::default()).await?;
            Ok(())
        }))
        .await
    }

    /// Adds a column, writes its default to the stored rows and adds its constraints. If a step fails, the column is dropped.
    pub(crate) async fn add_column(
        &self,
        id: TableId,
        (column, default): (&FieldRef, Option<&str>),
        constraints: &[Declared],
        caller: &Caller,
    ) -> Result<()> {
        let name = column.name();
        let state = self.node().linearizable().await?;
        let columns = Arc::clone(&table_of(&state, id)?.schema.0);
        for field in columns.fields() {
            if is_working_name(field.name(), name) {
                self.change_column(id, &ColumnChange::Drop { name: field.name().clone() }).await?;
            }
        }
        let first_name = if default.is_some() { working_name(name) } else { name.clone() };
        let add = |_: &ClusterState, _: &Table, change: &mut ConstraintChange| {
            change.constraints.defaults.extend(default.map(|sql| (first_name.clone(), sql.to_owned())));
            let column = column.as_ref().clone().with_name(first_name.as_str());
            change.column = Some((ColumnChange::Add { column }, WriteId::new()));
            Ok(())
        };
        self.edit_constraints(id, &add).await?;
        if default.is_some() {
            let filled = async {
                Box::pin(self.fill_column(id, &first_name, &caller.unnamed())).await?;
                self.change_column(id, &ColumnChange::Rename { name: first_name.clone(), to: name.clone() }).await
            };
            if let Err(error) = filled.await {
                return Err(self.withdraw_column(id, &first_name, error).await);
            }
        }
        for declared in constraints {
            if let Err(error) = Box::pin(self.add_constraint(id, declared, false)).await {
                return Err(self.withdraw_column(id, name, error).await);
            }
        }
        Ok(())
    }

    /// Drops a column that could not be completed because of `error`, and returns what to report.
    async fn withdraw_column(&self, id: TableId, name: &str, error: Error) -> Error {
        match self.change_column(id, &ColumnChange::Drop { name: name.to_owned() }).await {
            Ok(()) => error,
            Err(_) => error.context(&format!("column {name} may remain and is incomplete; drop it")),
        }
    }

    async fn change_column(&self, id: TableId, change: &ColumnChange) -> Result<()> {
        Box::pin(self.write_attempts(|state, _| async move {
            let command = column_command(&state, table_of(&state, id)?, change.clone())?;
            self.define(command, &Caller::default()).await?;
            Ok(())
        }))
        .await
    }

    async fn fill_column(&self, id: TableId, column: &str, caller: &Caller) -> Result<u64> {
        let state = self.node().linearizable().await?;
        let table = table_of(&state, id)?;
        if table.rows() == 0 {
            return Ok(0);
        }
        // The privilege to alter the table covers the scan of its rows.
        self.permit.lock().target = Some(table.name.clone());
        self.change(&dml::backfill(table, column)?, None, caller).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_working_name_belongs_to_one_statement_and_one_column() {
        let name = working_name("size");
        assert_ne!(name, working_name("size"));
        assert!(is_working_name(&name, "size"));
        assert!(!is_working_name(&name, "siz"));
        for own in ["size", "size__incomplete_", "size__incomplete_2024"] {
            assert!(!is_working_name(own, "size"), "{own}");
        }
    }
}
