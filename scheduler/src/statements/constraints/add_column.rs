//! `ADD COLUMN` as the only change of a statement, outside a transaction.
//!
//! A column whose stored rows all get one value is one entry of the log. Any other is filled under a working name, which
//! clients do not see, and then renamed. The leader removes working columns that nobody fills.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, CommentTarget, ObjectChange, Table, TableName},
};
use ancho_core::{
    alter::{ColumnChange, is_working_name},
    dialect::folded,
    duty::Wakeups,
    error::{Error, Result},
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use datafusion::logical_expr::sqlparser::ast::ColumnDef;

use super::{alter::column_command, options, validate::table_of};
use crate::{
    context::StatementContext,
    statements::{
        alter::{NewColumn, Plan, check_change},
        dml,
    },
};

/// How often the leader looks for abandoned working columns.
const SWEEP_EVERY: Duration = Duration::from_secs(2);

fn working_columns(table: &Table) -> Vec<String> {
    let names = table.schema.0.fields().iter().map(|field| field.name());
    names.filter(|name| table.dataset.is_none() && is_working_name(name)).cloned().collect()
}

impl StatementContext {
    /// Adds a column with its values, constraints and comment. If a step fails, the column is dropped. Returns whether the
    /// request's ID is recorded.
    pub(crate) async fn add_column(
        &self,
        (id, table_name): (TableId, &TableName),
        column: &NewColumn,
        caller: &Caller,
    ) -> Result<bool> {
        let name = &folded(&column.definition.name);
        let filling = self.working_columns.begin(name);
        let (working, unnamed) = (&filling.name, &caller.unnamed());
        let begun = Box::pin(self.write_attempts(|state, attempt| async move {
            let state = Box::pin(self.without_working_columns(state, id)).await?;
            let table = table_of(&state, id)?;
            if column.if_not_exists && table.schema.0.column_with_name(name).is_some() {
                return Ok(None);
            }
            let rest = Box::pin(Plan::first_step(attempt.session(), (&state, table), column, working)).await?;
            let is_last = !rest.fills && rest.constraints.is_empty();
            self.define(rest.command.clone(), if is_last { caller } else { unnamed }).await?;
            Ok(Some((rest, is_last)))
        }));
        let Some((rest, is_recorded)) = begun.await? else { return Ok(false) };
        if rest.fills {
            let filled = async {
                Box::pin(self.fill_column(id, working, unnamed)).await?;
                self.change_column(id, &ColumnChange::Rename { name: working.clone(), to: name.clone() }).await
            };
            if let Err(mut error) = filled.await {
                // If this fails too, the leader removes it.
                let _ = self.change_column(id, &ColumnChange::Drop { name: working.clone() }).await;
                error.message = error.message.replace(working, name);
                return Err(error);
            }
        }
        for declared in &rest.constraints {
            if let Err(error) = Box::pin(self.add_constraint(id, declared, false)).await {
                return Err(match self.change_column(id, &ColumnChange::Drop { name: name.clone() }).await {
                    Ok(()) => error,
                    Err(_) => error.context(&format!("column {name} may remain without its constraints; drop it")),
                });
            }
        }
        Box::pin(self.comment_columns(table_name, std::slice::from_ref(&column.definition))).await?;
        Ok(is_recorded)
    }

    /// Sets the comments of new columns.
    pub(crate) async fn comment_columns(&self, table: &TableName, columns: &[ColumnDef]) -> Result<()> {
        for (column, text) in options::comments(columns) {
            let context = format!("column {column} was created, but its comment was not set");
            let target = CommentTarget::Column(table.clone(), column);
            let comment = ObjectChange::Comment { target, text: Some(text), if_exists: true };
            let proposed = Box::pin(self.define(Command::ChangeObjects(Box::new(comment)), &Caller::default())).await;
            proposed.map_err(|error| error.context(&context))?;
        }
        Ok(())
    }

    /// A state in which the table has no working column, since that must stay the last.
    pub(crate) async fn without_working_columns(
        &self,
        mut state: Arc<ClusterState>,
        id: TableId,
    ) -> Result<Arc<ClusterState>> {
        loop {
            let table = table_of(&state, id)?;
            let Some(name) = working_columns(table).pop() else { return Ok(state) };
            if self.working_columns.in_use().await.contains(&name) {
                let text = format!("another statement is adding a column to table {}; try again after it", table.name);
                return Err(Error::conflict(text));
            }
            self.drop_abandoned(&state, table, name).await?;
            state = self.node().linearizable().await?;
        }
    }

    /// Refused if the table was altered after `state`, as by the rename that completes the column.
    async fn drop_abandoned(&self, state: &ClusterState, table: &Table, name: String) -> Result<()> {
        let change = ColumnChange::Drop { name };
        check_change(state, table, &change)?;
        Box::pin(propose(self.node(), column_command(state, table, change)?)).await?;
        tracing::info!(table = %table.name, "removed the working column of an interrupted statement");
        Ok(())
    }

    /// The leader's duty: removes abandoned working columns.
    pub(crate) async fn sweep_working_columns(self: Arc<Self>) {
        let (mut wakeups, mut suspects) = (Wakeups::new(self.node().watch(), SWEEP_EVERY), BTreeSet::new());
        loop {
            let (state, earlier) = (wakeups.next().await, std::mem::take(&mut suspects));
            for table in state.tables.values() {
                let Some(name) = working_columns(table).pop() else { continue };
                wakeups.again_if(true);
                if self.working_columns.in_use().await.contains(&name) {
                    continue;
                }
                // One missed answer does not end a statement.
                suspects.insert(name.clone());
                if earlier.contains(&name)
                    && let Err(error) = self.drop_abandoned(&state, table, name).await
                {
                    tracing::debug!(table = %table.name, %error, "an abandoned column could not be removed");
                }
            }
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
        let state = self.state().await?;
        let table = table_of(&state, id)?;
        if table.rows() == 0 {
            return Ok(0);
        }
        // The privilege to alter the table covers the scan of its rows.
        self.permit.lock().target = Some(table.name.clone());
        // The client did not write this statement.
        let filled = self.bypassing_policies().change(&dml::backfill(table, column)?, None, caller).await;
        filled.map_err(|error| error.at_position(None))
    }
}
