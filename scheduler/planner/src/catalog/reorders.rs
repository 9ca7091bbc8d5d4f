//! `system.reorders`: the orders that partitions took on for their scans. A scan gets them from its session.
use std::{collections::HashMap, fmt, sync::Arc};

use ancho_control::state::{ClusterState, TableName};
use ancho_core::ids::TableId;
use ancho_exec::plan::layout_calls::Reorder;
use arrow::array::RecordBatch;
use datafusion::{datasource::TableProvider, error::Result};
use futures::future::BoxFuture;

use super::arrays::{batch, numbers, optional_texts, texts, times};

pub(super) const NAME: &str = "reorders";

type Names = HashMap<TableId, TableName>;

/// In a session: asks the executors.
pub struct ReorderReports(pub Box<dyn Fn() -> BoxFuture<'static, Vec<Reorder>> + Send + Sync>);

impl fmt::Debug for ReorderReports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReorderReports")
    }
}

/// `state` is the part that the user may see.
pub(super) fn table(state: &ClusterState) -> Result<Arc<dyn TableProvider>> {
    let names: Names = state.listed().map(|table| (table.id, table.name.clone())).collect();
    let schema = rows(&names, &[])?.schema();
    Ok(super::live::table(schema, |fetch: &ReorderReports| (fetch.0)(), move |all: Vec<Reorder>| rows(&names, &all)))
}

fn rows(names: &Names, reorders: &[Reorder]) -> Result<RecordBatch> {
    let all: Vec<(&TableName, &Reorder)> =
        reorders.iter().filter_map(|reorder| Some((names.get(&reorder.table)?, reorder))).collect();
    batch(vec![
        ("table_schema", texts(&all, |(name, _)| &name.schema)),
        ("table_name", texts(&all, |(name, _)| &name.table)),
        ("partition_id", numbers(&all, |(_, reorder)| reorder.partition.0)),
        ("sorted_by", texts(&all, |(_, reorder)| reorder.columns.join(", "))),
        ("former_order", optional_texts(&all, |(_, reorder)| reorder.former.as_deref())),
        ("reason", texts(&all, |(_, reorder)| reason(reorder))),
        ("changes", numbers(&all, |(_, reorder)| reorder.changes)),
        ("changed_at", times(&all, |(_, reorder)| reorder.changed_ms)),
    ])
}

fn reason(reorder: &Reorder) -> String {
    let Reorder { columns, scans, skippable_rows, rows, .. } = reorder;
    let column = columns.first().map_or("", String::as_str);
    format!(
        "{scans} scans filtered on {column} and would have skipped about {skippable_rows} rows; {rows} are rewritten"
    )
}
