//! Chooses larger batches for queries over many narrow rows.
//!
//! The limits on value sizes count 8,192 rows as a batch, and batches are outside of the memory pool. So a plan keeps
//! that size if its rows can be wide: with many columns, nested values, computed strings, long stored strings or unknown
//! sources.
use std::sync::Arc;

use ancho_common::{
    plan::{
        exchange::is_packed, memory_settings::LARGE_BATCH_ROWS, scan::CayenneScanExec,
        stable_scan::small_table::SmallTableExec, write::PartitionWriteExec,
    },
    tree::Tree,
};
use ancho_control::state::ClusterState;
use arrow::datatypes::DataType;
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    execution::SessionState,
    physical_expr::{PhysicalExpr, ScalarFunctionExpr},
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode},
    },
    prelude::SessionConfig,
};
use datafusion_distributed::{DistributedExt, DistributedLeafExec, NetworkBoundaryExt};

use crate::distribute::topology::Topology;

/// Rows of the largest scan below which larger buffers only cost.
const MIN_SCANNED_ROWS: u64 = 4 * LARGE_BATCH_ROWS as u64;
/// Columns of an operator up to which its rows count as narrow.
const MAX_COLUMNS: usize = 64;
/// Stored bytes per row up to which a table's strings count as short.
const MAX_STORED_ROW_BYTES: u64 = 512;
/// Stored bytes of a partition that are not attributed to its rows.
const PARTITION_OVERHEAD_BYTES: u64 = 64 << 10;
/// Functions whose result is a part of an argument, or the same in another case.
const KEEP_STRINGS_SHORT: &[&str] =
    &["substr", "left", "right", "split_part", "btrim", "ltrim", "rtrim", "nullif", "lower", "upper"];

/// The configuration to execute `plan` with. Executors with little free memory ignore the larger size.
pub(crate) fn config_for(session: &SessionState, plan: &Arc<dyn ExecutionPlan>) -> SessionConfig {
    let topology = session.config().get_extension::<Topology>();
    let rows = topology.and_then(|topology| largest_scan_if_narrow(plan, &topology.state, true));
    if rows.is_some_and(|rows| rows >= MIN_SCANNED_ROWS) {
        // Despite its name, this sets the batch size of every operator in every task.
        let mut config = session.config().clone();
        if config.set_distributed_shuffle_batch_size(LARGE_BATCH_ROWS).is_ok() {
            return config;
        }
    }
    session.config().clone()
}

/// Whether no row of a stage can be wide.
pub(crate) fn has_narrow_rows(stage: &Arc<dyn ExecutionPlan>, state: &ClusterState) -> bool {
    largest_scan_if_narrow(stage, state, false).is_some()
}

/// The rows of the plan's largest scan, unless some of its rows can be wide. Without `all_stages`, a lower stage counts only
/// if it sends strings.
fn largest_scan_if_narrow(plan: &Arc<dyn ExecutionPlan>, state: &ClusterState, all_stages: bool) -> Option<u64> {
    let (mut open, mut largest) = (vec![Arc::clone(plan)], 0_u64);
    while let Some(node) = open.pop() {
        if !keeps_rows_narrow(node.as_ref()) {
            return None;
        }
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            open.push(Arc::clone(leaf.original()));
        } else if let Some(table) = node.downcast_ref::<SmallTableExec>() {
            rows_if_narrow(table.original()?, state)?;
        } else if let Some(boundary) = node.as_network_boundary() {
            if all_stages || !node.schema().fields().iter().all(|field| has_fixed_width(field.data_type())) {
                open.push(Arc::clone(boundary.input_stage().local_plan()?));
            }
        } else if node.children().is_empty() {
            largest = largest.max(rows_if_narrow(node.downcast_ref::<CayenneScanExec>()?, state)?);
        } else {
            open.extend(node.children().into_iter().cloned());
        }
    }
    Some(largest)
}

fn keeps_rows_narrow(node: &dyn ExecutionPlan) -> bool {
    let is_narrow = |data_type: &DataType| {
        has_fixed_width(data_type) || matches!(data_type, DataType::Utf8View | DataType::BinaryView)
    };
    let schema = node.schema();
    if node.is::<PartitionWriteExec>()
        || schema.fields().len() > MAX_COLUMNS
        || !(is_packed(&schema) || schema.fields().iter().all(|field| is_narrow(field.data_type())))
    {
        return false;
    }
    // It merges states, and evaluates no argument.
    let is_final = |node: &AggregateExec| matches!(node.mode(), AggregateMode::Final | AggregateMode::FinalPartitioned);
    if node.downcast_ref::<AggregateExec>().is_some_and(is_final) {
        return true;
    }
    let mut grows = false;
    let searched = node.apply_expressions(&mut |root| {
        grows |= root.exists(|expr| Ok(may_grow(expr)))?;
        Ok(if grows { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    searched.is_ok() && !grows
}

fn has_fixed_width(data_type: &DataType) -> bool {
    data_type.is_primitive() || matches!(data_type, DataType::Boolean | DataType::Null)
}

/// Whether the expression is a call whose result can be larger than its arguments. One without arguments, such as a
/// parameter of a generic plan, counts as a literal.
fn may_grow(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let call = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| !call.args().is_empty());
    call.is_some_and(|call| !has_fixed_width(call.return_type()) && !KEEP_STRINGS_SHORT.contains(&call.name()))
}

/// The rows of a scan's partitions, unless it reads strings from wide rows.
fn rows_if_narrow(scan: &CayenneScanExec, state: &ClusterState) -> Option<u64> {
    let table = state.tables.get(&scan.source().table_id)?;
    let reads_strings = !scan.schema().fields().iter().all(|field| has_fixed_width(field.data_type()));
    let mut rows = 0_u64;
    for placed in &scan.source().partitions {
        let partition = table.partitions.get(&placed.scan.partition)?;
        let allowed = partition.rows.saturating_mul(MAX_STORED_ROW_BYTES).saturating_add(PARTITION_OVERHEAD_BYTES);
        if reads_strings && partition.bytes > allowed {
            return None;
        }
        rows = rows.saturating_add(partition.rows);
    }
    // A maintained aggregate returns groups, which are few.
    Some(if scan.aggregate().is_some() { 0 } else { rows })
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use super::*;

    #[tokio::test]
    async fn nested_values_and_computed_strings_are_wide() {
        let context = SessionContext::new();
        for (column, narrow) in [
            ("abs(value) + 1", true),
            ("substr(CAST(value AS VARCHAR), 1, 2)", true),
            ("upper(btrim(CAST(value AS VARCHAR)))", true),
            ("repeat(CAST(value AS VARCHAR), 100)", false),
            ("length(repeat(CAST(value AS VARCHAR), 100))", false),
            ("struct(value)", false),
        ] {
            let query = context.sql(&format!("SELECT {column} FROM range(3)")).await.unwrap();
            let plan = query.create_physical_plan().await.unwrap();
            let is_wide = plan.exists(|node| Ok(!keeps_rows_narrow(node.as_ref()))).unwrap();
            assert_eq!(!is_wide, narrow, "{column}");
            // Nothing is known about the rows of a source that is not a table.
            assert_eq!(largest_scan_if_narrow(&plan, &ClusterState::default(), true), None);
        }
    }
}
