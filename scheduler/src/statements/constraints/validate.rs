//! Adds a constraint to a table that may have rows.
//!
//! A constraint is first enforced for new rows, then verified for the stored ones, and then marked as validated or taken
//! back. Writes go on meanwhile, and none can slip between the steps.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    ids::TableId,
    sql_text::quoted_identifier,
};
use ancho_control::state::{ClusterState, Command, Constraint, ConstraintChange, Table};
use ancho_frontend::caller::Caller;
use ancho_planner::options::PlanOptions;
use futures::FutureExt;

use super::{
    alter::{add_index, unchanged},
    declare::{Declared, Rule, Shape, name_taken},
};
use crate::context::StatementContext;

type Editor<'a> = &'a (dyn Fn(&ClusterState, &Table, &mut ConstraintChange) -> Result<()> + Sync);

pub(super) fn table_of(state: &ClusterState, id: TableId) -> Result<&Arc<Table>> {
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
        let condition = super::text::parse(&format!("{} IS NOT NULL", quoted_identifier(column)))?;
        let name = Some(format!("{}_{column}_not_null", table.name.table));
        self.add_constraint(table.id, &Declared { name, rule: Rule::Check(Box::new(condition)) }, false).await
    }

    /// Adds a constraint, and with `indexed` an index of the same name over its columns.
    pub(crate) async fn add_constraint(&self, id: TableId, declared: &Declared, indexed: bool) -> Result<()> {
        let state = self.state().await?;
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
            let mut change = unchanged(&state, table)?;
            edit(&state, table, &mut change)?;
            self.define(Command::AlterConstraints(Box::new(change)), &Caller::default()).await?;
            Ok(())
        }))
        .await
    }
}
