//! Tells a scan that only its first rows in some order are wanted, so that it reads their other columns late.
//!
//! Nothing of this travels: where a task runs, [`link`] finds each sort with a limit that gets all rows of one scan. The
//! streams of such a sort are merged under the same limit, so a task needs no more than its first rows over all streams.
use std::sync::Arc;

use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    physical_expr::PhysicalSortExpr,
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        ExecutionPlan,
        coop::CooperativeExec,
        projection::{ProjectionExec, update_expr},
        sorts::sort::SortExec,
    },
};
use datafusion_distributed::NetworkBoundaryExt;

use super::{pace::PacedExec, scan::CayenneScanExec};

/// Links the sorts and scans of a task's plan.
pub(super) fn link(plan: &Arc<dyn ExecutionPlan>) {
    let mut open = vec![plan];
    while let Some(node) = open.pop() {
        if let Some(sort) = node.downcast_ref::<SortExec>()
            && let Some(rows) = sort.fetch()
            && let Some((scan, order)) = sorted_scan(sort)
        {
            scan.want_only_first(&order, rows);
        } else if !node.is_network_boundary() {
            open.extend(node.children());
        }
    }
}

/// The scan whose rows all reach the sort, and the order over its output.
fn sorted_scan(sort: &SortExec) -> Option<(&CayenneScanExec, Vec<PhysicalSortExpr>)> {
    let (mut node, mut order) = (sort.input(), sort.expr().to_vec());
    loop {
        if let Some(scan) = node.downcast_ref::<CayenneScanExec>() {
            // The keys are evaluated twice.
            return order.iter().all(|key| !is_volatile(&key.expr)).then_some((scan, order));
        }
        if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
            for key in &mut order {
                key.expr = update_expr(&key.expr, projection.expr(), true).ok()??;
            }
        } else if !node.is::<PacedExec>() && !node.is::<BarrierExec>() && !node.is::<CooperativeExec>() {
            return None;
        }
        node = node.children().pop()?;
    }
}
