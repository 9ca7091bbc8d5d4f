//! Queries whose result is the union of their results over the partitions of one table.
use std::sync::Arc;

use ancho_control::state::{Table, undo::Point};
use ancho_core::{
    error::{Error, Result},
    fingerprint::Fingerprint,
    ids::PartitionId,
    tree::Tree,
};
use datafusion::{
    common::tree_node::Transformed,
    datasource::provider_as_source,
    logical_expr::{Expr, LogicalPlan, TableScan, Volatility},
};

use super::Attempt;
use crate::catalog::{
    table::{AnchoTable, OnlyPartitions, scanned_table},
    time_travel::{self, Moment},
};

/// Such a query, at one version of its table.
#[derive(Debug)]
pub struct Divisible {
    pub plan: LogicalPlan,
    pub version: u64,
    /// Those that had been written to by then, in order.
    pub partitions: Vec<PartitionId>,
    /// Equal for two plannings of a query if they give the same rows for each partition.
    pub basis: Fingerprint,
}

impl Attempt {
    /// The query at `version`, or at the one that it reads now. `None` if it is not divisible.
    ///
    /// # Errors
    /// Those of time travel, so a grant on a view does not open former versions of its table.
    pub async fn divisible(&self, plan: LogicalPlan, version: Option<u64>) -> Result<Option<Divisible>> {
        let Some(table) = scanned(&plan).filter(|table| !table.name.is_temporary()) else { return Ok(None) };
        let (is_first, version) = (version.is_none(), version.unwrap_or(table.version));
        let past = time_travel::open(&self.session, &table.name, &Moment::Point(Point::Version(version))).await?;
        let Some(former) = past.rows.downcast_ref::<AnchoTable>().map(AnchoTable::table) else {
            return Err(Error::not_found(format!(
                "the executors no longer serve version {version} of table {}",
                table.name
            )));
        };
        if former.schema.0 != table.schema.0 || (is_first && former.id != table.id) {
            return Ok(None);
        }
        let written: Vec<_> = former.partitions.values().filter(|p| p.version > 0).map(|p| (p.id, p.version)).collect();
        let basis = Fingerprint::of(&format!("{} {written:?}", plan.display_indent_schema()), None)?;
        let source = provider_as_source(Arc::clone(&past.rows));
        let plan = plan.transform_up(|node| {
            Ok(match node {
                LogicalPlan::TableScan(scan) => {
                    Transformed::yes(LogicalPlan::TableScan(TableScan { source: Arc::clone(&source), ..scan }))
                }
                other => Transformed::no(other),
            })
        })?;
        Ok(Some(Divisible {
            plan: plan.data,
            version,
            partitions: written.into_iter().map(|(id, _)| id).collect(),
            basis,
        }))
    }

    /// Has its scans skip all other partitions.
    pub fn restrict_to(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        self.session.config_mut().set_extension(Arc::new(OnlyPartitions(partitions.collect())));
    }
}

/// The table of a plan that only filters and projects its rows.
fn scanned(mut node: &LogicalPlan) -> Option<Arc<Table>> {
    loop {
        if node.expressions().iter().any(|expr| expr.exists(|part| Ok(is_per_statement(part))).unwrap_or(true)) {
            return None;
        }
        node = match node {
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() => return scanned_table(scan).cloned(),
            _ => return None,
        };
    }
}

/// Whether its value is fixed once for each statement, like that of `now()`, and so could differ between parts.
fn is_per_statement(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => call.func.signature().volatility == Volatility::Stable,
        Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_) | Expr::SetComparison(_) => true,
        _ => false,
    }
}
