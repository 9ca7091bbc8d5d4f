//! Finds the scans of a logical plan, and what they read.
use ancho_core::tree::PlanTree;
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    datasource::{DefaultTableSource, TableProvider},
    error::Result,
    logical_expr::{LogicalPlan, TableScan},
};

/// What a scan reads, if it is of this type.
pub(crate) fn provider<T: TableProvider>(scan: &TableScan) -> Option<&T> {
    scan.source.downcast_ref::<DefaultTableSource>()?.table_provider.downcast_ref()
}

pub(crate) fn reads<T: TableProvider>(scan: &TableScan) -> bool {
    provider::<T>(scan).is_some()
}

/// Visits each scan, also those of subqueries.
pub(crate) fn for_each_scan(plan: &LogicalPlan, mut visit: impl FnMut(&TableScan)) -> Result<()> {
    let walk = plan.apply_plans(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            visit(scan);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    walk.map(drop)
}
