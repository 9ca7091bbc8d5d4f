//! Parses statements with the names of the session: its search path and its temporary schema.
use std::sync::Arc;

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, ObjectChange, TableName},
};
use ancho_core::{error::Result, ignored, sql_text::Text};
use ancho_planner::catalog::{
    names::{Names, of_parts},
    object_name,
};

use super::statement::Statement;
use crate::context::StatementContext;

impl StatementContext {
    /// Parses a statement, and gives each name of a table or view its schema.
    pub(crate) fn parse(&self, sql: &Text, state: &ClusterState) -> Result<Statement> {
        let parse = || self.with_names(state, |names| Statement::parse_in(sql, names));
        self.dialect().parse(|| ignored::collect(&self.request.notices, parse))
    }

    /// The same for a statement that is to run, which is also authorized.
    pub(crate) async fn parsed(&self, sql: &Text) -> Result<Statement> {
        let state = self.state_for_names().await?;
        let statement = self.parse(sql, &state)?;
        self.admit(&statement).await?;
        Ok(statement)
    }

    /// The table that a client names outside SQL: the one that exists, or else a new one.
    pub(crate) fn named_table(&self, parts: &[&str], state: &ClusterState) -> Result<TableName> {
        self.with_names(state, |names| {
            let mut name = of_parts(parts);
            names.existing(&mut name)?;
            object_name(&name)
        })
    }

    /// Creates the session's temporary schema if `name` is to be its first table or view.
    pub(crate) async fn provide_schema(&self, name: &TableName) -> Result<()> {
        let Some(session) = self.request.session.as_ref().filter(|_| name.is_temporary()) else { return Ok(()) };
        session.hold("a temporary table or view")?;
        let state = self.node().linearizable().await?;
        let name = self.temporary.keep(session);
        if !state.has_schema(&name) {
            let create = ObjectChange::CreateTemporarySchema { name, scheduler: self.node().node_id() };
            Box::pin(propose(self.node(), Command::ChangeObjects(Box::new(create)))).await?;
        }
        Ok(())
    }

    /// With one schema to search, any state will do, which saves a round trip.
    async fn state_for_names(&self) -> Result<Arc<ClusterState>> {
        if self.scope().depends_on_state() { self.state().await } else { Ok(self.node().state()) }
    }

    fn with_names<T>(&self, state: &ClusterState, work: impl FnOnce(&Names<'_>) -> T) -> T {
        let temporary = self.request.session.as_ref().map(|session| self.temporary.name(session));
        work(&Names::Session { state, scope: &self.scope(), temporary: temporary.as_deref() })
    }
}
