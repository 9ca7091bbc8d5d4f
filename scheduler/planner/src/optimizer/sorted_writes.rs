//! The rule `ancho_spread_sorted_writes`. A write with `ORDER BY` is planned as one stream in the scheduler, but only
//! the order within each partition is stored. So the rows are shuffled by their bucket, and each stream sorts and writes
//! its own. Without enough buckets, the streams sort their rows and the scheduler only merges them.
use std::sync::Arc;

use ancho_core::{
    partition::{Partitioner, functions, hash::HASH_VERSION},
    tree::Tree,
};
use ancho_exec::plan::{changes::WriteForm, write::PartitionWriteExec};
use datafusion::{
    common::{
        internal_err,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    error::Result,
    physical_expr::{
        LexOrdering, Partitioning, PhysicalExpr, ScalarFunctionExpr,
        expressions::{Column, lit},
    },
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        ExecutionPlan,
        coalesce_partitions::CoalescePartitionsExec,
        projection::{ProjectionExec, update_expr},
        repartition::RepartitionExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
    },
};

use crate::distribute::partitioners::bucket_layout;

/// One stream sorts a whole bucket, so fewer would give up more parallelism than the merge costs.
const MIN_BUCKETS: u32 = 8;

type Plan = Arc<dyn ExecutionPlan>;

pub(super) fn rewrite(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    if config.execution.target_partitions < 2 {
        return Ok(plan);
    }
    plan.transform_down(|node| {
        let Some(write) = node.downcast_ref::<PartitionWriteExec>() else { return Ok(Transformed::no(node)) };
        let rewritten = spread(write, config)?;
        Ok(rewritten.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

fn spread(write: &PartitionWriteExec, config: &ConfigOptions) -> Result<Option<Plan>> {
    let (mut node, mut projections) = (write.children()[0], Vec::new());
    while let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        projections.push(projection);
        node = projection.input();
    }
    let Some((order, rows)) = global_sort(node) else { return Ok(None) };
    let sorted = |input: Plan| Arc::new(SortExec::new(order.clone(), input).with_preserve_partitioning(true)) as Plan;
    let mut input: Plan = match bucket(write, &projections, rows, config)? {
        Some(bucket) => {
            let by_bucket = Partitioning::Hash(vec![bucket], config.execution.target_partitions);
            sorted(Arc::new(RepartitionExec::try_new(Arc::clone(rows), by_bucket)?))
        }
        None => Arc::new(SortPreservingMergeExec::new(order.clone(), sorted(Arc::clone(rows)))),
    };
    for projection in projections.iter().rev() {
        input = Arc::new(ProjectionExec::try_new(projection.expr().to_vec(), input)?);
    }
    Ok(Some(Arc::new(PartitionWriteExec::checked(input, Arc::clone(write.target()), Arc::clone(&write.checks))?)))
}

/// The order and the unsorted input, if `node` ends a sort of all rows of several streams.
fn global_sort(node: &Plan) -> Option<(&LexOrdering, &Plan)> {
    let below = node.children().pop().filter(|below| node.fetch().is_none() && below.fetch().is_none())?;
    if let Some(merge) = node.downcast_ref::<SortPreservingMergeExec>() {
        return Some((merge.expr(), below.downcast_ref::<SortExec>()?.input()));
    }
    Some((node.downcast_ref::<SortExec>()?.expr(), below.downcast_ref::<CoalescePartitionsExec>()?.input()))
}

/// The bucket that each of `rows` is written to. `projections` lead from the write down to them.
fn bucket(
    write: &PartitionWriteExec,
    projections: &[&ProjectionExec],
    rows: &Plan,
    config: &ConfigOptions,
) -> Result<Option<Arc<dyn PhysicalExpr>>> {
    let target = write.target();
    let partitioner = Partitioner::try_new(Arc::clone(&target.schema), &target.partition_spec)?;
    let Some((_, layout)) = bucket_layout(&partitioner) else { return Ok(None) };
    if target.form != WriteForm::Rows
        || layout.buckets < MIN_BUCKETS
        || layout.hash_version != HASH_VERSION
        || write.checks.generated.contains(layout.column)
    {
        return Ok(None);
    }
    // The value is computed before the shuffle, and again for the write.
    let mut value: Arc<dyn PhysicalExpr> =
        Arc::new(Column::new(write.children()[0].schema().field(layout.column).name(), layout.column));
    for projection in projections {
        let Some(below) = update_expr(&value, projection.expr(), true)? else { return Ok(None) };
        value = below;
    }
    if is_volatile(&value) {
        return Ok(None);
    }
    let Some(function) = functions::all().into_iter().find(|function| function.name() == "bucket") else {
        return internal_err!("the function bucket is missing");
    };
    let schema = rows.schema();
    let arguments = vec![lit(i64::from(layout.buckets)), value];
    Ok(Some(Arc::new(ScalarFunctionExpr::try_new(function, arguments, &schema, Arc::new(config.clone()))?)))
}
