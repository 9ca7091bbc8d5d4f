//! Runs the statements about savepoints, prepared statements and the reset of a session.
use ancho_control::state::{Command, ObjectChange, TableName};
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::Text,
};
use ancho_frontend::{
    caller::Caller,
    session::commands::{Deallocate, SessionCommand},
};
use futures::FutureExt;

use super::Setter;
use crate::context::StatementContext;

impl StatementContext {
    pub(super) async fn run_session_command(&self, command: SessionCommand) -> Result<()> {
        match (command, self.transaction()) {
            (SessionCommand::Savepoint(name), Some(transaction)) => transaction.save(name),
            (SessionCommand::Release(name), Some(transaction)) => transaction.release(&name),
            // Inside a transaction, `in_turn` runs `ROLLBACK TO`.
            (SessionCommand::Savepoint(_) | SessionCommand::Release(_) | SessionCommand::RollBackTo(_), _) => {
                Err(Error::invalid("savepoints exist only inside a transaction").with(Condition::NoTransaction))
            }
            (SessionCommand::Prepare(name, statement), _) => {
                let planned =
                    self.for_request(&self.request).plan_statement(&Text::new(&statement.sql), None).boxed().await;
                planned.map_err(|error| statement.located(error))?;
                self.session()?.prepare(name, statement)
            }
            (SessionCommand::Deallocate(which), _) => self.session()?.deallocate(&which),
            (SessionCommand::DiscardAll, Some(_)) => {
                Err(Error::invalid("DISCARD ALL cannot run inside a transaction").with(Condition::ActiveTransaction))
            }
            (SessionCommand::DiscardAll, None) => {
                self.reset_role()?;
                self.drop_temporary().await?;
                self.locks.unlock_all(self.session()?);
                self.session()?.deallocate(&Deallocate::All)?;
                self.session()?.forget_values();
                self.reset_all()
            }
            (SessionCommand::DiscardTemporary, _) => Box::pin(self.drop_temporary()).await,
            (SessionCommand::SetConstraints { names, defers }, _) => self.set_constraints(&names, defers).boxed().await,
            (SessionCommand::SetCustom { name, value, is_local }, _) => {
                self.assign(&name, value, is_local, Setter::Statement).await
            }
            (SessionCommand::ShowCustom(_), _) => Err(Error::invalid("this statement yields rows; run it as a query")),
            (SessionCommand::DiscardSequences, _) => {
                self.request.session.iter().for_each(ancho_frontend::session::Session::forget_values);
                Ok(())
            }
            (SessionCommand::Nothing, _) => Ok(()),
        }
    }

    /// Empties the session's temporary schema.
    async fn drop_temporary(&self) -> Result<()> {
        let Some(name) = self.temporary.of(self.session()?) else { return Ok(()) };
        let (state, is_in) = (self.state().await?, |member: &TableName| member.schema == name);
        if !state.listed().any(|table| is_in(&table.name)) && !state.views().any(|view| is_in(&view.name)) {
            return Ok(());
        }
        let drop = ObjectChange::DropSchemas { names: vec![name.clone()], if_exists: true, cascade: true };
        for change in [drop, ObjectChange::CreateTemporarySchema { name, scheduler: self.node().node_id() }] {
            self.define(Command::ChangeObjects(Box::new(change)), &Caller::default()).boxed().await?;
        }
        Ok(())
    }
}
