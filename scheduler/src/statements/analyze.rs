//! `ANALYZE`: refreshes this scheduler's optimizer statistics.
use ancho_control::state::{
    TableName,
    lookup::{existing, still_loading},
};
use ancho_core::error::Result;
use ancho_planner::statistics;

use crate::context::StatementContext;

impl StatementContext {
    /// Analyzes one table, or all that can be queried.
    pub(super) async fn analyze(&self, name: Option<&TableName>) -> Result<u64> {
        self.attempts(|state, attempt| async move {
            let tables = match name {
                Some(name) => vec![existing(&state, name)?],
                None => state
                    .listed()
                    .filter(|t| t.load.is_none() && !t.name.is_pinned_copy() && t.name.outbox_owner().is_none())
                    .cloned()
                    .collect(),
            };
            for table in &tables {
                // Queries read the pinned copy of a table that has one.
                let table = state.pinned_copy(table).unwrap_or(table);
                if table.load.is_some() {
                    return Err(still_loading(table).into());
                }
                statistics::analyze(&attempt, &state.as_stored(table)).await?;
            }
            Ok(0)
        })
        .await
    }
}
