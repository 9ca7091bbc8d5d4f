//! The versions of tables that an attempt depends on. They are known before its subqueries run or any scan starts.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::Table;
use ancho_core::ids::TableId;
use datafusion::{datasource::source_as_provider, error::Result, logical_expr::LogicalPlan};
use parking_lot::Mutex;

use crate::{catalog::federation::stored_table, scans::for_each_scan};

/// An attempt adds its plans to the one that its session has.
#[derive(Debug, Default)]
pub struct UsedTables(Mutex<BTreeMap<(TableId, u64), Arc<Table>>>);

impl UsedTables {
    /// Each table as it is read. With time travel, there may be several versions of one.
    #[must_use]
    pub fn tables(&self) -> Vec<Arc<Table>> {
        self.0.lock().values().cloned().collect()
    }

    pub(super) fn add(&self, plan: &LogicalPlan) -> Result<()> {
        for_each_scan(plan, |scan| {
            if let Ok(provider) = source_as_provider(&scan.source)
                && let Some(table) = stored_table(provider.as_ref())
            {
                self.0.lock().entry((table.id, table.version)).or_insert_with(|| Arc::clone(table));
            }
        })
    }
}
