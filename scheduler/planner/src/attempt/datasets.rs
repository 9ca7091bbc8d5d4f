//! Replaces the scans of [`DatasetTable`]s by scans of stored rows or of sources.
//!
//! Most are replaced before optimization. One with `on_zero_results: use_source` stays until the optimizer has pushed its
//! filters down, and a query for one stored row that passes them decides it.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{ids::TableId, tree::PlanTree};
use datafusion::{
    common::{
        TableReference,
        tree_node::{Transformed, TransformedResult},
    },
    datasource::{TableProvider, provider_as_source},
    error::Result,
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, TableScan, cast, expr_rewriter::unnormalize_col, ident, lit,
        utils::conjunction,
    },
};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::Attempt;
use crate::{
    catalog::{
        federation::{DatasetTable, Route, SOURCE_SCHEMA, not_ready},
        table::AnchoTable,
    },
    refusal::PlanResult,
    scans::for_each_scan,
};

/// The sources that an attempt has opened. All its scans of a dataset read one state, which lasts while this is held.
pub(super) type OpenSources = Arc<Mutex<Vec<(TableId, Arc<dyn TableProvider>)>>>;

type Scans = Vec<(TableScan, DatasetTable)>;

/// The scans of such datasets, each once.
pub(super) fn find(plan: &LogicalPlan) -> Result<Scans> {
    let mut found = Scans::new();
    for_each_scan(plan, |scan| {
        if let Some(dataset) = DatasetTable::of(scan)
            && found.iter().all(|(known, _)| known != scan)
        {
            found.push((scan.clone(), dataset));
        }
    })?;
    Ok(found)
}

fn replace(plan: LogicalPlan, replacements: &HashMap<TableScan, LogicalPlan>) -> Result<LogicalPlan> {
    plan.transform_plans_up(|node| {
        let replacement = match &node {
            LogicalPlan::TableScan(scan) if DatasetTable::of(scan).is_some() => replacements.get(scan).cloned(),
            _ => None,
        };
        Ok(replacement.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

fn filtered(rows: LogicalPlanBuilder, filters: impl IntoIterator<Item = Expr>) -> Result<LogicalPlanBuilder> {
    match conjunction(filters.into_iter().map(unnormalize_col)) {
        Some(filter) => rows.filter(filter),
        None => Ok(rows),
    }
}

fn stored(dataset: &DatasetTable) -> Arc<dyn TableProvider> {
    Arc::new(AnchoTable::for_clients(Arc::clone(&dataset.table)))
}

fn reading(scan: &TableScan, provider: Arc<dyn TableProvider>) -> LogicalPlan {
    LogicalPlan::TableScan(TableScan { source: provider_as_source(provider), ..scan.clone() })
}

impl Attempt {
    /// Replaces `scans`, those of a plan that is not optimized yet, unless they may fall back.
    pub(super) fn route_datasets(&self, plan: LogicalPlan, scans: Scans) -> BoxFuture<'_, PlanResult<LogicalPlan>> {
        Box::pin(async move {
            let mut replacements = HashMap::new();
            for (scan, dataset) in scans {
                let rows = match dataset.route {
                    Route::Source => self.source_rows(&scan, &dataset).await?.build()?,
                    Route::NotReady => return Err(not_ready(&dataset.table).into()),
                    Route::Stored => self.unexpired(reading(&scan, stored(&dataset)), &dataset)?,
                    Route::StoredOrSource => {
                        let undecided = Arc::new(DatasetTable { expires: false, ..dataset.clone() });
                        self.unexpired(reading(&scan, undecided), &dataset)?
                    }
                };
                replacements.insert(scan, rows);
            }
            Ok(replace(plan, &replacements)?)
        })
    }

    /// Replaces the scans that are left in an optimized plan.
    pub(super) fn fall_back(&self, plan: LogicalPlan) -> BoxFuture<'_, PlanResult<LogicalPlan>> {
        Box::pin(async move {
            let mut replacements = HashMap::new();
            for (scan, dataset) in find(&plan)? {
                let probe = first_stored_row(&scan, &dataset)?;
                let found = self.collect(probe).await?;
                let rows = if found.iter().any(|batch| batch.num_rows() > 0) {
                    reading(&scan, stored(&dataset))
                } else {
                    let source = self.source_rows(&scan, &dataset).await?;
                    self.session.optimize(&narrowed(source, &scan)?)?
                };
                replacements.insert(scan, rows);
            }
            Ok(replace(plan, &replacements)?)
        })
    }

    fn unexpired(&self, rows: LogicalPlan, dataset: &DatasetTable) -> PlanResult<LogicalPlan> {
        if !dataset.expires {
            return Ok(rows);
        }
        let filter = dataset.sources.unexpired(&self.session, &dataset.spec, &dataset.schema)?;
        Ok(filtered(LogicalPlanBuilder::from(rows), filter)?.build()?)
    }

    /// The rows of the source that retention would keep, with the dataset's columns and the scan's name.
    async fn source_rows(&self, scan: &TableScan, dataset: &DatasetTable) -> PlanResult<LogicalPlanBuilder> {
        let DatasetTable { table, spec, sources, schema, .. } = dataset;
        let known = self.sources.lock().iter().find(|(id, _)| *id == table.id).map(|(_, source)| Arc::clone(source));
        let source = match known {
            Some(source) => source,
            None => {
                let source = sources.open(&self.session, spec, table).await?;
                self.sources.lock().push((table.id, Arc::clone(&source)));
                // The limit on planning time applies to one poll, and inspecting files is not planning.
                tokio::task::yield_now().await;
                source
            }
        };
        let rows = in_stored_columns(source, dataset)?.alias(scan.table_name.clone())?;
        Ok(filtered(rows, sources.retained(&self.session, spec, schema)?)?)
    }
}

fn in_stored_columns(source: Arc<dyn TableProvider>, dataset: &DatasetTable) -> Result<LogicalPlanBuilder> {
    let own = source.schema();
    let mut columns = Vec::new();
    for field in dataset.schema.fields() {
        let (name, data_type) = (field.name(), field.data_type());
        let is_converted = own.field_with_name(name)?.data_type() != data_type;
        columns.push(if is_converted { cast(ident(name), data_type.clone()).alias(name) } else { ident(name) });
    }
    let name = TableReference::partial(SOURCE_SCHEMA, dataset.table.name.table.as_str());
    LogicalPlanBuilder::scan(name, provider_as_source(source), None)?.project(columns)
}

/// One row of any partition that passes the scan's filters.
fn first_stored_row(scan: &TableScan, dataset: &DatasetTable) -> Result<LogicalPlan> {
    let rows = LogicalPlanBuilder::scan(scan.table_name.clone(), provider_as_source(stored(dataset)), None)?;
    filtered(rows, scan.filters.iter().cloned())?.project([lit(true)])?.limit(0, Some(1))?.build()
}

/// All rows of a table, reduced to what the scan asks for.
fn narrowed(rows: LogicalPlanBuilder, scan: &TableScan) -> Result<LogicalPlan> {
    let mut rows = filtered(rows, scan.filters.iter().cloned())?;
    if scan.fetch.is_some() {
        rows = rows.limit(0, scan.fetch)?;
    }
    rows.project(scan.projected_schema.columns().into_iter().map(Expr::Column))?.build()
}
