//! `system.clustering_advice`. The counts behind it are in the schedulers' memory, so a scan gets them from its session.
use std::{fmt, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray, UInt64Array},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{datasource::TableProvider, error::Result};
use futures::future::BoxFuture;

use crate::clustering::{
    advice::{Advice, advise},
    counts::Observed,
};

pub(super) const NAME: &str = "clustering_advice";

pub(super) fn schema() -> SchemaRef {
    let columns = [
        ("table_schema", DataType::Utf8),
        ("table_name", DataType::Utf8),
        ("scans", DataType::UInt64),
        ("filtered_columns", DataType::Utf8),
        ("cluster_by", DataType::Utf8),
        ("statement", DataType::Utf8),
        ("note", DataType::Utf8),
    ];
    Arc::new(Schema::new(columns.map(|(name, data_type)| Field::new(name, data_type, true)).to_vec()))
}

/// In a session: fetches the filter counts of all schedulers.
pub struct ObservedFilters(Box<dyn Fn() -> BoxFuture<'static, Observed> + Send + Sync>);

impl ObservedFilters {
    /// `fetch` is called for each scan of the system table.
    pub fn new(fetch: impl Fn() -> BoxFuture<'static, Observed> + Send + Sync + 'static) -> Self {
        Self(Box::new(fetch))
    }
}

impl fmt::Debug for ObservedFilters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ObservedFilters")
    }
}

/// Has a row for each table that was scanned. `state` is the part that the user may see.
pub(super) fn table(state: &ClusterState) -> Arc<dyn TableProvider> {
    let tables: Vec<Arc<Table>> = state.listed().cloned().collect();
    super::live::table(schema(), |fetch: &ObservedFilters| (fetch.0)(), move |counts: Observed| rows(&tables, &counts))
}

fn rows(tables: &[Arc<Table>], observed: &Observed) -> Result<RecordBatch> {
    let counted = tables.iter().filter_map(|table| Some((table.as_ref(), observed.get(&table.id)?)));
    let all: Vec<(&Table, u64, Advice)> =
        counted.map(|(table, counts)| (table, counts.scans, advise(table, counts))).collect();
    let text = |of: &dyn Fn(&Table, &Advice) -> Option<String>| -> ArrayRef {
        Arc::new(all.iter().map(|(table, _, advice)| of(table, advice)).collect::<StringArray>())
    };
    let list = |items: Vec<String>| (!items.is_empty()).then(|| items.join(", "));
    let columns: Vec<ArrayRef> = vec![
        text(&|table, _| Some(table.name.schema.clone())),
        text(&|table, _| Some(table.name.table.clone())),
        Arc::new(UInt64Array::from_iter_values(all.iter().map(|(_, scans, _)| *scans))),
        text(&|_, advice| list(advice.filtered.iter().map(|(name, count)| format!("{name} ({count})")).collect())),
        text(&|_, advice| list(advice.columns.clone())),
        text(&|_, advice| advice.statement.clone()),
        text(&|_, advice| Some(advice.note.clone())),
    ];
    Ok(RecordBatch::try_new(schema(), columns)?)
}
