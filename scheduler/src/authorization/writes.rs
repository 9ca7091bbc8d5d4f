//! The row policies that restrict a statement's write.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table};
use ancho_core::error::{Error, Result};
use ancho_planner::{
    attempt::Attempt, catalog::policies::WriteRules, distribute::topology::Topology, options::PlanOptions,
};

use crate::{
    context::StatementContext,
    write::{
        WriteKind,
        policies::{Attempts, RowPolicy},
    },
};

impl Attempts for StatementContext {
    fn new_attempt(&self, state: &Arc<ClusterState>, options: PlanOptions) -> Result<Attempt> {
        self.attempt(state, options)
    }
}

impl StatementContext {
    /// `None` unless policies restrict the user in this table. Refuses the writes that they cannot be enforced on.
    pub(crate) fn row_policy(
        &self,
        attempt: &Attempt,
        table: &Table,
        kind: WriteKind<'_>,
    ) -> Result<Option<Arc<RowPolicy>>> {
        let Some(rules) = WriteRules::of(attempt.session(), &table.name)? else { return Ok(None) };
        let topology = attempt.session().config().get_extension::<Topology>();
        let state = Arc::clone(&topology.ok_or_else(|| Error::internal("a write is planned outside a query"))?.state);
        if kind.overwrites() {
            state.check_whole_table(&self.access(&state)?, &table.name, "INSERT OVERWRITE")?;
        }
        // A write by key could replace a row of the source that the policies hide.
        if table.writes().reach_source() {
            return Err(Error::unsupported(format!(
                "a write under row policies is not supported for table {}, which writes to its source",
                table.name
            )));
        }
        Ok(Some(Arc::new(RowPolicy::new(rules, Box::new(self.clone()), state, (table, kind.form()))?)))
    }

    /// The same for rows that a client sends.
    pub(crate) fn ingestion_policy(&self, state: &ClusterState, table: &Table) -> Result<Option<Arc<RowPolicy>>> {
        if state.row_security(&table.name).is_none() {
            return Ok(None);
        }
        self.row_policy(&self.attempt(&Arc::new(state.clone()), PlanOptions::default())?, table, WriteKind::Append)
    }
}
