//! Tells the analyzer which columns may have infinite dates or timestamps.
use std::sync::Arc;

use ancho_common::plan::source_scan::provider::SourceProvider;
use datafusion::datasource::{MemTable, TableProvider};

use super::shared::table::SharedTable;
use crate::catalog::table::{self, AnchoTable};

/// Files and most other sources count as finite, so that their filters are pushed down.
pub(super) fn may_be_infinite(source: &Arc<dyn TableProvider>, column: usize) -> bool {
    source.downcast_ref::<AnchoTable>().is_some_and(|stored| table::may_be_infinite(stored.table(), column))
        || source.downcast_ref::<SharedTable>().is_some_and(SharedTable::has_infinite_times)
        || source.downcast_ref::<SourceProvider>().is_some_and(|remote| remote.0.has_infinite_times())
        // It stands for the rows of any write.
        || source.downcast_ref::<MemTable>().is_some()
}
