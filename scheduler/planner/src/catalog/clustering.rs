//! `system.clustering_advice`. The counts behind it are in the schedulers' memory, so a scan gets them from its session.
use std::{fmt, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use ancho_exec::plan::layout_calls::Reorder;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, SchemaRef},
};
use datafusion::{datasource::TableProvider, error::Result, prelude::SessionConfig};
use futures::future::{BoxFuture, FutureExt, OptionFuture, join};

use super::{
    arrays::{self, numbers, optional_texts, texts},
    live,
    reorders::ReorderReports,
};
use crate::clustering::{
    advice::{Advice, advise_after},
    counts::Observed,
};

pub(super) const NAME: &str = "clustering_advice";

fn schema() -> SchemaRef {
    arrays::schema(&[
        ("table_schema", DataType::Utf8),
        ("table_name", DataType::Utf8),
        ("scans", DataType::UInt64),
        ("filtered_columns", DataType::Utf8),
        ("cluster_by", DataType::Utf8),
        ("statement", DataType::Utf8),
        ("note", DataType::Utf8),
    ])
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
    live::of_session(schema(), Box::new(fetch), move |(counts, reorders)| rows(&tables, &counts, &reorders))
}

fn fetch(session: &SessionConfig) -> Option<BoxFuture<'static, (Observed, Vec<Reorder>)>> {
    let counts = session.get_extension::<ObservedFilters>()?;
    let reorders = OptionFuture::from(session.get_extension::<ReorderReports>().map(|reports| (reports.0)()));
    Some(join((counts.0)(), reorders.map(Option::unwrap_or_default)).boxed())
}

fn rows(tables: &[Arc<Table>], observed: &Observed, reorders: &[Reorder]) -> Result<RecordBatch> {
    let counted = tables.iter().filter_map(|table| Some((table.as_ref(), observed.get(&table.id)?)));
    let all: Vec<(&Table, u64, Advice)> =
        counted.map(|(table, counts)| (table, counts.scans, advise_after(table, counts, reorders))).collect();
    let list = |items: Vec<String>| (!items.is_empty()).then(|| items.join(", "));
    let filtered = |advice: &Advice| advice.filtered.iter().map(|(name, count)| format!("{name} ({count})")).collect();
    let columns = vec![
        texts(&all, |(table, ..)| &table.name.schema),
        texts(&all, |(table, ..)| &table.name.table),
        numbers(&all, |(_, scans, _)| *scans),
        optional_texts(&all, |(.., advice)| list(filtered(advice))),
        optional_texts(&all, |(.., advice)| list(advice.columns.clone())),
        optional_texts(&all, |(.., advice)| advice.statement.as_deref()),
        texts(&all, |(.., advice)| &advice.note),
    ];
    Ok(RecordBatch::try_new(schema(), columns)?)
}
