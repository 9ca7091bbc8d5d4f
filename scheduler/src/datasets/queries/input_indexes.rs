//! Keeps the automatic indexes of a view's inputs as its refreshes need them.
use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command},
};
use ancho_core::ids::TableId;
use ancho_planner::{attempt::Attempt, incremental::Incremental};
use futures::future::BoxFuture;

use crate::context::StatementContext;

/// A view that is not `incremental` needs none. An index changes no result, so a failure is only logged: the next refresh
/// tries again.
pub(crate) fn ensure<'a>(
    reader: &'a StatementContext,
    (state, attempt): (&'a ClusterState, &'a Attempt),
    view: TableId,
    incremental: Option<&'a Incremental>,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        // Its tables may have columns that are not committed.
        let inputs = incremental.map(Incremental::tables).unwrap_or_default();
        if reader.transaction().is_some_and(|own| inputs.iter().any(|table| own.redefines(table.id))) {
            return;
        }
        let has = state.input_indexes(view);
        let needed = match incremental {
            Some(incremental) => incremental.indexes(attempt, has).await,
            None => Ok(Vec::new()),
        };
        let indexes = match needed {
            Ok(indexes) => indexes,
            Err(failure) => return tracing::warn!(%view, error = %failure.error, "a view gets no indexes"),
        };
        if indexes != has
            && let Err(error) = propose(reader.node(), Command::SetInputIndexes { view, indexes }).await
        {
            tracing::info!(%view, %error, "the indexes of a view's inputs stay as they are");
        }
    })
}
