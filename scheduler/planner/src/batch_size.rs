//! Chooses larger batches for queries over many narrow rows, and smaller ones for those that shuffle long values.
//!
//! The limits on value sizes count 8,192 rows as a batch, and batches are outside of the memory pool. So a plan keeps
//! that size if its rows can be wide: with many columns, nested values, computed strings, long stored strings or unknown
//! sources.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use ancho_core::tree::Tree;
use ancho_exec::plan::{
    exchange::is_packed, memory_settings::LARGE_BATCH_ROWS, scan::CayenneScanExec,
    stable_scan::small_table::SmallTableExec, write::PartitionWriteExec,
};
use ancho_types::json_paths::is_path;
use arrow::datatypes::{DataType, FieldRef, Schema};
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
use datafusion_distributed::{DistributedExt, DistributedLeafExec, NetworkBoundaryExt, NetworkShuffleExec};

use crate::distribute::topology::Topology;

/// Rows of the largest scan below which larger buffers only cost.
const MIN_SCANNED_ROWS: u64 = 4 * LARGE_BATCH_ROWS as u64;
/// Columns of an operator up to which its rows count as narrow.
const MAX_COLUMNS: usize = 64;
/// Stored bytes per row up to which a table's strings count as short.
const MAX_STORED_ROW_BYTES: u64 = 512;
/// Stored bytes of a partition that are not attributed to its rows.
const PARTITION_OVERHEAD_BYTES: u64 = 64 << 10;
/// Stored bytes from which a value is long. Decoded, it takes about twice as many.
const LONG_VALUE_BYTES: u64 = 64;
/// A shuffle copies each batch several times. With so few long values, the copies stay in the CPU's caches and in buffers
/// that the allocator reuses. Fewer would not fill half of the 1 MiB buffers into which Arrow coalesces strings.
const SMALL_BATCH_ROWS: usize = 4096;
/// Functions whose result is a part of an argument, or the same in another case.
const KEEP_STRINGS_SHORT: &[&str] =
    &["substr", "left", "right", "split_part", "btrim", "ltrim", "rtrim", "nullif", "lower", "upper"];

/// The configuration to execute `plan` with. Executors with little free memory ignore the larger size.
pub(crate) fn config_for(session: &SessionState, plan: &Arc<dyn ExecutionPlan>) -> SessionConfig {
    let topology = session.config().get_extension::<Topology>();
    if let Some(rows) = topology.and_then(|topology| batch_rows(plan, &topology.state)) {
        // Despite its name, this sets the batch size of every operator in every task.
        let mut config = session.config().clone();
        if config.set_distributed_shuffle_batch_size(rows).is_ok() {
            return config;
        }
    }
    session.config().clone()
}

/// `None` for the session's own size.
fn batch_rows(plan: &Arc<dyn ExecutionPlan>, state: &ClusterState) -> Option<usize> {
    if shuffles_long_values(plan, state) {
        return Some(SMALL_BATCH_ROWS);
    }
    (largest_scan_if_narrow(plan, state, true)? >= MIN_SCANNED_ROWS).then_some(LARGE_BATCH_ROWS)
}

/// Whether a query shuffles values without a fixed width, and most of the many rows that it scans have long ones.
fn shuffles_long_values(plan: &Arc<dyn ExecutionPlan>, state: &ClusterState) -> bool {
    let (mut open, mut scans, mut shuffles) = (vec![plan], Vec::<&CayenneScanExec>::new(), false);
    while let Some(node) = open.pop() {
        if node.is::<PartitionWriteExec>() {
            return false;
        }
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            open.push(leaf.original());
        } else if let Some(boundary) = node.as_network_boundary() {
            shuffles |= node.is::<NetworkShuffleExec>() && variable_columns(&node.schema()) > 0;
            open.extend(boundary.input_stage().local_plan());
        } else {
            scans.extend(node.downcast_ref::<CayenneScanExec>());
            open.extend(node.children());
        }
    }
    let (mut all, mut long) = (0_u64, 0_u64);
    for scan in scans.into_iter().filter(|scan| shuffles && scan.aggregate().is_none()) {
        let Some(table) = state.tables.get(&scan.source().table_id) else { continue };
        let (mut rows, mut bytes) = (0_u64, 0_u64);
        for stored in scan.source().partitions.iter().filter_map(|at| table.partitions.get(&at.scan.partition)) {
            rows = rows.saturating_add(stored.rows);
            bytes = bytes.saturating_add(stored.bytes.saturating_sub(PARTITION_OVERHEAD_BYTES));
        }
        all = all.saturating_add(rows);
        // The stored bytes say nothing about the values at a JSON path.
        let is_own_string = |field: &FieldRef| !has_fixed_width(field.data_type()) && !is_path(field.name());
        if scan.schema().fields().iter().any(is_own_string) && has_long_values(&table.schema.0, rows, bytes) {
            long = long.saturating_add(rows);
        }
    }
    long >= MIN_SCANNED_ROWS && long > all / 2
}

/// Whether the columns without a fixed width have long values on average, even if the others are not compressed.
fn has_long_values(schema: &Schema, rows: u64, stored_bytes: u64) -> bool {
    let fixed: usize = schema.fields().iter().filter_map(|field| field.data_type().primitive_width()).sum();
    stored_bytes > rows.saturating_mul(fixed as u64 + variable_columns(schema) as u64 * LONG_VALUE_BYTES)
}

/// The number of columns without a fixed width.
fn variable_columns(schema: &Schema) -> usize {
    schema.fields().iter().filter(|field| !has_fixed_width(field.data_type())).count()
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
            if all_stages || variable_columns(&node.schema()) > 0 {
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
    let reads_strings = variable_columns(&scan.schema()) > 0;
    let mut rows = 0_u64;
    for placed in &scan.source().partitions {
        let partition = table.partitions.get(&placed.scan.partition)?;
        let allowed = partition.rows.saturating_mul(MAX_STORED_ROW_BYTES).saturating_add(PARTITION_OVERHEAD_BYTES);
        if reads_strings && partition.bytes > allowed {
            return None;
        }
        rows = rows.saturating_add(partition.rows);
    }
    // The groups of a maintained aggregate are few, and so are changed rows.
    Some(if scan.aggregate().is_some() || scan.changes().is_some() { 0 } else { rows })
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;
    use datafusion::prelude::SessionContext;

    use super::*;

    #[test]
    fn values_are_long_by_the_stored_bytes_that_other_columns_leave_them() {
        for (numbers, strings, row_bytes, is_long) in
            [(1, 1, 100, true), (1, 1, 72, false), (5, 1, 100, false), (1, 2, 100, false), (1, 2, 200, true)]
        {
            let types = [vec![DataType::Int64; numbers], vec![DataType::Utf8View; strings]].concat();
            let schema = Schema::new(types.into_iter().map(|of| Field::new("c", of, true)).collect::<Vec<_>>());
            assert_eq!(has_long_values(&schema, 1000, 1000 * row_bytes), is_long, "{numbers}, {strings}, {row_bytes}");
        }
    }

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
