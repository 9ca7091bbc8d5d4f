//! How long a scan keeps its source open.
use std::{fmt::Debug, sync::Arc};

use ancho_common::plan::pace::EndOfTask;
use ancho_sources::table::SourceTableRef;
use datafusion::{catalog::Session, common::runtime::SpawnedTask};

/// Keeps `table` alive until the result is dropped or the session's query ends.
///
/// datafusion-distributed frees the plan of an ended task only when another arrives, and a table may hold a lock in its source.
pub(crate) fn held_for_query(session: &dyn Session, table: &SourceTableRef) -> Arc<dyn Debug + Send + Sync> {
    let table = Arc::clone(table);
    let Some(end) = session.config().get_extension::<EndOfTask>() else { return Arc::new(table) };
    Arc::new(SpawnedTask::spawn(async move {
        end.0.cancelled().await;
        drop(table);
    }))
}
