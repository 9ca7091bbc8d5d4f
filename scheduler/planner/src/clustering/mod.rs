//! Advice on clustering, and what executors order their partitions by: the filters of the statements that ran.
//!
//! * `filters` – which columns a scan restricts to a small part of their values
//! * [`counts`] – how often that happened on this scheduler, in bounded memory
//! * [`advice`] – the columns to cluster by, and the statement that does it
pub(crate) mod advice;
pub mod counts;
mod filters;

use std::{rc::Rc, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use ancho_exec::plan::scan::CayenneScanExec;
use ancho_types::json_paths::is_path;
use datafusion::{
    physical_expr::{PhysicalExpr, expressions::Column},
    physical_plan::{ExecutionPlan, joins::HashJoinExec, sorts::sort::SortExec},
};
use datafusion_distributed::{DistributedLeafExec, NetworkBoundaryExt};

use self::{counts::FilterCounts, filters::Restricted};

/// Counts the scans of a distributed plan that is about to run.
pub(crate) fn observe(plan: &Arc<dyn ExecutionPlan>, state: &ClusterState, counts: &FilterCounts) {
    let mut open: Vec<(Arc<dyn ExecutionPlan>, Rc<Vec<String>>)> = vec![(Arc::clone(plan), Rc::default())];
    while let Some((node, mut keys)) = open.pop() {
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            if let Some(scan) = leaf.original().downcast_ref::<CayenneScanExec>()
                && let Some(table) = state.tables.get(&scan.source().table_id)
                && !table.name.is_temporary()
                && scan.changes().is_none()
            {
                count(scan, table, &keys, counts);
            }
        } else if let Some(stage) = node.as_network_boundary().and_then(|edge| edge.input_stage().local_plan()) {
            open.push((Arc::clone(stage), keys));
        } else {
            for column in pruning_keys(&node).into_iter().filter_map(|key| key.downcast_ref::<Column>()) {
                Rc::make_mut(&mut keys).push(column.name().to_owned());
            }
            open.extend(node.children().into_iter().map(|child| (Arc::clone(child), Rc::clone(&keys))));
        }
    }
}

/// The keys by which a join or a top-k makes the scans below it skip zones.
fn pruning_keys(node: &Arc<dyn ExecutionPlan>) -> Vec<&Arc<dyn PhysicalExpr>> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return join.on().iter().flat_map(|(left, right)| [left, right]).collect();
    }
    let top_k = node.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_some());
    top_k.map(|sort| &sort.expr().first().expr).into_iter().collect()
}

/// The `keys` above the scan are matched by name. A wrong match only keeps an order as it is.
fn count(scan: &CayenneScanExec, table: &Table, keys: &[String], counts: &FilterCounts) {
    let Some(Restricted { mut selective, wide: mut others }) = filters::restricted_columns(scan, table) else {
        counts.add(table.id, &[]);
        return;
    };
    // No order can be by a JSON path.
    selective.retain(|name| !is_path(name));
    counts.add(table.id, &selective);
    let schema = &scan.source().schema;
    others.extend(keys.iter().map(String::as_str).filter(|key| schema.column_with_name(key).is_some()));
    others.retain(|name| !is_path(name));
    others.sort_unstable();
    others.dedup();
    // Maintained aggregates read no rows.
    if scan.aggregate().is_none() && selective.len() + others.len() > 0 {
        counts.add_unreported(scan.source(), &selective, &others);
    }
}
