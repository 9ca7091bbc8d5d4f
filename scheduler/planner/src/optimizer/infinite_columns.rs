//! Tells the analyzer which columns may have infinite dates or timestamps.
use std::sync::Arc;

use ancho_exec::plan::source_scan::provider::SourceProvider;
use datafusion::datasource::{MemTable, TableProvider};

use super::shared::table::SharedTable;
use crate::catalog::{
    changes::ChangedRows,
    table::{self, AnchoTable},
};

/// A finite column keeps the casts and operators that pruning and sources know.
pub(super) fn may_be_infinite(source: &Arc<dyn TableProvider>, column: usize) -> bool {
    if let Some(stored) = source.downcast_ref::<AnchoTable>() {
        return table::may_be_infinite(stored.table(), column);
    }
    if let Some(SourceProvider(source)) = source.downcast_ref() {
        // Lists and structs have no bounds.
        let is_nested = source.schema().fields().get(column).is_some_and(|field| field.data_type().is_nested());
        return is_nested || source.has_infinite_times();
    }
    source.downcast_ref::<SharedTable>().is_some_and(SharedTable::has_infinite_times)
        // No bounds enclose removed rows.
        || source.downcast_ref::<ChangedRows>().is_some()
        // It stands for the rows of any write.
        || source.downcast_ref::<MemTable>().is_some()
}
