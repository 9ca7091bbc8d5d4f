//! How long a scan keeps its source open.
use std::{fmt::Debug, sync::Arc};

use ancho_exec::plan::pace::EndOfTask;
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

#[cfg(test)]
mod tests {
    use ancho_core::error::Result;
    use ancho_exec::plan::running::RunningQueries;
    use ancho_macros::async_trait;
    use ancho_sources::table::{ScanRequest, SourceTable};
    use arrow::datatypes::{Schema, SchemaRef};
    use bytes::Bytes;
    use datafusion::{
        logical_expr::{Expr, TableProviderFilterPushDown},
        prelude::{SessionConfig, SessionContext},
    };

    use super::*;

    #[derive(Debug)]
    struct Table;

    #[async_trait]
    impl SourceTable for Table {
        fn schema(&self) -> SchemaRef {
            Arc::new(Schema::empty())
        }

        fn pushdown(&self, _: &Expr) -> TableProviderFilterPushDown {
            TableProviderFilterPushDown::Unsupported
        }

        async fn splits(&self, _: ScanRequest<'_>) -> Result<Vec<Bytes>> {
            Ok(Vec::new())
        }
    }

    #[tokio::test]
    async fn a_scan_holds_its_table_until_it_is_dropped_or_its_query_ends() {
        for query_ends in [false, true] {
            let (table, query): (SourceTableRef, _) = (Arc::new(Table), RunningQueries::default().begin());
            let config = SessionConfig::new().with_extension(Arc::new(EndOfTask(query.end())));
            let held = held_for_query(&SessionContext::new_with_config(config).state(), &table);
            tokio::task::yield_now().await;
            assert_eq!(Arc::strong_count(&table), 2);
            if query_ends {
                drop(query);
            } else {
                drop(held);
            }
            tokio::task::yield_now().await;
            assert_eq!(Arc::strong_count(&table), 1);
        }
    }
}
