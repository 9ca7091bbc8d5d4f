//! The scans of a view's tables: their present rows, their former rows and their change.
//!
//! A dataset with a retention period also changes with the time, since its queries do not see expired rows.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::Table;
use ancho_core::{ids::TableId, tree::PlanTree};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    datasource::provider_as_source,
    error::Result,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScan},
};

use super::{
    plans::union,
    rules::{of_linear, weighted},
};
use crate::{
    attempt::Attempt,
    catalog::{
        changes::{TableChanges, input_of},
        federation::{DatasetTable, Route},
        table::AnchoTable,
    },
    scans::provider,
};

/// What has happened to the tables since the last refresh.
#[derive(Debug, Default)]
pub struct Inputs {
    pub changes: BTreeMap<TableId, TableChanges>,
    /// For each dataset with a retention period: the rows that had not expired then, and those that have not now.
    pub unexpired: BTreeMap<TableId, (Expr, Expr)>,
}

/// The table whose stored rows a scan reads, all or those that have not expired.
pub(super) fn table_of(scan: &TableScan) -> Option<&Arc<Table>> {
    input_of(scan).or_else(|| expiring(scan))
}

fn expiring(scan: &TableScan) -> Option<&Arc<Table>> {
    provider::<DatasetTable>(scan).filter(|dataset| dataset.route == Route::Stored).map(|dataset| &dataset.table)
}

fn map_scans(plan: LogicalPlan, map: &dyn Fn(&TableScan) -> Result<Option<LogicalPlan>>) -> Result<LogicalPlan> {
    let mapped = plan.transform_plans_up(|node| {
        let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
        Ok(map(scan)?.map_or(Transformed::no(node), Transformed::yes))
    });
    mapped.data()
}

/// The plan over all stored rows, expired or not.
pub(super) fn with_expired(plan: LogicalPlan) -> Result<LogicalPlan> {
    map_scans(plan, &|scan| {
        let source =
            expiring(scan).map(|table| provider_as_source(Arc::new(AnchoTable::for_clients(Arc::clone(table)))));
        Ok(source.map(|source| LogicalPlan::TableScan(TableScan { source, ..scan.clone() })))
    })
}

/// The optimized plan of the scan's columns in the stored rows that pass a condition.
fn passing(attempt: &Attempt, scan: &TableScan, table: &Arc<Table>, condition: Expr) -> Result<LogicalPlan> {
    let source = provider_as_source(Arc::new(AnchoTable::for_clients(Arc::clone(table))));
    let rows = LogicalPlanBuilder::scan(scan.table_name.clone(), source, None)?.filter(condition)?;
    let rows = rows.project(scan.projected_schema.columns().into_iter().map(Expr::Column))?;
    Ok(attempt.optimized(rows.build()?)?)
}

impl Inputs {
    fn expiry<'a>(&'a self, scan: &'a TableScan) -> Option<(&'a Arc<Table>, &'a (Expr, Expr))> {
        expiring(scan).and_then(|table| Some((table, self.unexpired.get(&table.id)?)))
    }

    fn changes_of(&self, scan: &TableScan) -> Option<&TableChanges> {
        self.changes.get(&input_of(scan)?.id)
    }

    /// An analyzed plan as it can run.
    pub(super) fn present(&self, attempt: &Attempt, plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.unexpired.is_empty() {
            return Ok(plan);
        }
        map_scans(plan, &|scan| {
            self.expiry(scan).map(|(table, (_, now))| passing(attempt, scan, table, now.clone())).transpose()
        })
    }

    /// The plan as it was at the last refresh.
    pub(super) fn former(&self, attempt: &Attempt, plan: LogicalPlan) -> Result<LogicalPlan> {
        map_scans(plan, &|scan| match self.expiry(scan) {
            Some((table, (then, _))) => self.former(attempt, passing(attempt, scan, table, then.clone())?).map(Some),
            None => self.changes_of(scan).map(|changes| changes.old_rows(scan)).transpose(),
        })
    }

    /// The change of a scan; `None` if it has none.
    pub(super) fn change(&self, attempt: &Attempt, scan: &TableScan) -> Result<Option<LogicalPlan>> {
        let Some((table, (then, now))) = self.expiry(scan) else {
            return self.changes_of(scan).map(|changes| changes.changed_rows(scan)).transpose();
        };
        let expired = self.former(attempt, passing(attempt, scan, table, then.clone().and(!now.clone()))?)?;
        let written = self.change_of_rows(attempt, &passing(attempt, scan, table, now.clone())?)?;
        union([weighted(expired, -1)?].into_iter().chain(written).collect())
    }

    /// The change of what [`passing`] returns.
    fn change_of_rows(&self, attempt: &Attempt, node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        match (node, node.inputs().first()) {
            (LogicalPlan::TableScan(scan), _) => self.change(attempt, scan),
            (_, Some(input)) => self.change_of_rows(attempt, input)?.map(|change| of_linear(node, change)).transpose(),
            (_, None) => Ok(None),
        }
    }
}
