//! Tells the analyzer which columns may have infinite dates or timestamps.
use std::sync::Arc;

use ancho_common::{calendar::infinity, plan::source_scan::provider::SourceProvider};
use datafusion::datasource::{MemTable, TableProvider};

use super::shared::table::SharedTable;
use crate::catalog::table::{self, AnchoTable};

/// Files and most other sources count as finite unless their statistics say otherwise, so that their filters are pushed down.
pub(super) fn may_be_infinite(source: &Arc<dyn TableProvider>, column: usize) -> bool {
    if let Some(stored) = source.downcast_ref::<AnchoTable>() {
        return table::may_be_infinite(stored.table(), column);
    }
    let greatest =
        source.statistics().and_then(|all| all.column_statistics.get(column)?.max_value.get_value()?.to_array().ok());
    greatest.is_some_and(|bound| infinity::occurs_in(&bound)) || source.downcast_ref::<SharedTable>().is_some_and(SharedTable::has_infinite_times)
        || source.downcast_ref::<SourceProvider>().is_some_and(|remote| remote.0.has_infinite_times())
        // It stands for the rows of any write.
        || source.downcast_ref::<MemTable>().is_some()
}
