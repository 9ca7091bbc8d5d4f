//! Advice on clustering, from the filters of the statements that ran.
//!
//! * `filters` – which columns a scan restricts to a small part of their values
//! * [`counts`] – how often that happened on this scheduler, in bounded memory
//! * [`advice`] – the columns to cluster by, and the statement that does it
pub mod advice;
pub mod counts;
mod filters;

use std::sync::Arc;

use ancho_common::plan::scan::CayenneScanExec;
use ancho_control::state::ClusterState;
use datafusion::physical_plan::ExecutionPlan;
use datafusion_distributed::{DistributedLeafExec, NetworkBoundaryExt};

use self::counts::FilterCounts;

/// Counts the scans of a distributed plan that is about to run.
pub(crate) fn observe(plan: &Arc<dyn ExecutionPlan>, state: &ClusterState, counts: &FilterCounts) {
    let mut open = vec![Arc::clone(plan)];
    while let Some(node) = open.pop() {
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            if let Some(scan) = leaf.original().downcast_ref::<CayenneScanExec>()
                && let Some(table) = state.tables.get(&scan.source().table_id)
                && !table.name.is_temporary()
            {
                counts.add(table.id, &filters::selective_columns(scan, table));
            }
        } else if let Some(stage) = node.as_network_boundary().and_then(|edge| edge.input_stage().local_plan()) {
            open.push(Arc::clone(stage));
        } else {
            open.extend(node.children().into_iter().cloned());
        }
    }
}
