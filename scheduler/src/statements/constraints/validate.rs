//! Adds a constraint to a table that may have rows.
//!
//! A constraint is first enforced for new rows, then verified for the stored ones, and then marked as validated or taken
//! back. Writes go on meanwhile, and none can slip between the steps. A transaction verifies what it sees, and
//! its commit fails if a concurrent write might violate the constraint.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Command, Constraint, ConstraintChange, ConstraintKind, Table};
use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use ancho_planner::{catalog::collations, options::PlanOptions};
use futures::FutureExt;

use super::{
    alter::{add_index, unchanged},
    declare::{Declared, Shape, name_taken},
    names::{Named, find, no_constraint},
};
use crate::context::StatementContext;

type Editor<'a> = &'a (dyn Fn(&ClusterState, &Table, &mut ConstraintChange) -> Result<()> + Sync);

pub(crate) fn table_of(state: &ClusterState, id: TableId) -> Result<&Arc<Table>> {
    state.tables.get(&id).ok_or_else(|| Error::not_found("the table was dropped while it was altered"))
}

fn altered(table: &Table) -> Error {
    Error::invalid(format!("table {} was altered by another statement meanwhile; run this one again", table.name))
}

impl StatementContext {
    /// `SET NOT NULL`. Earlier versions may hold NULL, so the column's type stays and a `CHECK` keeps it out.
    pub(crate) async fn set_not_null(&self, table: &Table, column: &str) -> Result<()> {
        if !Shape::of(table).column(column)?.is_nullable() || table.not_null_check(column).is_some() {
            return Ok(());
        }
        self.add_constraint(table.id, &Declared::not_null(table, &table.constraints()?, column)?, false).await
    }

    /// `ADD CHECK … NOT VALID`: only new rows must satisfy it.
    pub(crate) async fn add_unvalidated(&self, id: TableId, declared: &Declared) -> Result<()> {
        let state = self.state().await?;
        let table = table_of(&state, id)?;
        let attempt = self.attempt(&state, PlanOptions::default())?;
        let session = collations::over_row(attempt.session(), collations::declared(table));
        let (name, constraint) = declared.resolve(&session, Shape::of(table), &table.constraints()?).boxed().await?;
        let declare = |state: &ClusterState, now: &Table, change: &mut ConstraintChange| {
            if now.schema != table.schema {
                return Err(altered(now));
            }
            if find(state, now, &name)?.is_some() {
                return Err(name_taken(&now.name, &name));
            }
            change.constraints.named.insert(name.clone(), constraint.clone());
            Ok(())
        };
        self.edit_constraints(id, &declare).await
    }

    /// `VALIDATE CONSTRAINT`. The constraint holds for new rows already, so no write can slip in.
    pub(crate) async fn validate_constraint(&self, id: TableId, name: &str) -> Result<()> {
        let state = self.state().await?;
        let table = table_of(&state, id)?;
        let found = find(&state, table, name)?.ok_or_else(|| no_constraint(table, name))?;
        let constraint = match (found, table.constraints()?.named.remove(name)) {
            (Named::ForeignKey(_), _) => return self.validate_foreign_key(id, name).boxed().await,
            (_, Some(constraint)) if !constraint.validated => constraint,
            (_, Some(Constraint { check: Some(_), .. })) => return Ok(()),
            _ => {
                let text = format!("constraint {name} of table {} is neither a CHECK nor a FOREIGN KEY", table.name);
                return Err(Error::invalid(text).with(Condition::WrongObjectType));
            }
        };
        self.verify_stored(id, name, &constraint, None).await?;
        let confirm = |_: &ClusterState, now: &Table, change: &mut ConstraintChange| {
            let pending = change.constraints.named.get_mut(name).filter(|pending| pending.check == constraint.check);
            pending.ok_or_else(|| altered(now))?.validated = true;
            Ok(())
        };
        self.edit_constraints(id, &confirm).await
    }

    /// Adds a constraint, and with `indexed` an index of the same name over its columns.
    pub(crate) async fn add_constraint(&self, id: TableId, declared: &Declared, indexed: bool) -> Result<()> {
        let state = self.state().await?;
        let table = table_of(&state, id)?;
        let mut trial = unchanged(table)?;
        let attempt = self.attempt(&state, PlanOptions::default())?;
        let session = collations::over_row(attempt.session(), collations::declared(table));
        let resolved = Box::pin(declared.resolve(&session, Shape::of(table), &trial.constraints)).await?;
        let (name, constraint) = (&resolved.0, &resolved.1);
        let declare = |state: &ClusterState, now: &Table, change: &mut ConstraintChange| {
            if now.schema != table.schema {
                return Err(altered(now));
            }
            if matches!(find(state, now, name)?, Some(Named::PrimaryKey | Named::ForeignKey(_))) {
                return Err(name_taken(&now.name, name));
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
        let is_taken = find(&state, table, name)?.is_some() && trial.constraints.named.get(name) != Some(constraint);
        if is_taken && constraint.kind() == ConstraintKind::Unique && table.has_index(name) {
            return Err(Error::already_exists(format!("index {name} already exists")).naming(&name));
        }
        declare(&state, table, &mut trial)?;
        confirm(&state, table, &mut trial)?;
        let verified = self.verify_stored(id, name, constraint, None).await?;
        if self.transaction().is_some() {
            return self.define(Command::AlterConstraints(Box::new(trial)), &Caller::default()).await.map(drop);
        }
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
            if self.transaction().is_some() {
                self.verify_seen(table, name, constraint).await?;
            } else if verified != Some(table.version) && table.rows() > 0 {
                let (caller, staged) = (self.caller(), Arc::default());
                caller
                    .unless_gone(self.writer().verify(table, &staged, name, constraint, None, self.workload()).boxed())
                    .await?;
            }
            Ok(table.version)
        }))
        .await
    }

    async fn edit_constraints(&self, id: TableId, edit: Editor<'_>) -> Result<()> {
        Box::pin(self.write_attempts(|state, _| async move {
            let table = table_of(&state, id)?;
            let mut change = unchanged(table)?;
            edit(&state, table, &mut change)?;
            self.define(Command::AlterConstraints(Box::new(change)), &Caller::default()).await?;
            Ok(())
        }))
        .await
    }
}
