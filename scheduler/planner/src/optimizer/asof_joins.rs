//! Makes the searched input of an `ASOF JOIN` its build side, where DataFusion has chosen by size.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::asof::{is_marked, searches_left};
use datafusion::{
    common::{
        JoinType,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    error::Result,
    physical_plan::{
        ExecutionPlan,
        joins::{HashJoinExec, NestedLoopJoinExec, PartitionMode, utils::JoinFilter},
    },
};

pub(super) fn rewrite(plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
    let must_swap = |kind: &JoinType, filter: Option<&JoinFilter>| {
        filter.is_some_and(|own| is_marked(own) && !searches_left(*kind, own))
    };
    let mode =
        if config.execution.target_partitions > 1 { PartitionMode::Partitioned } else { PartitionMode::CollectLeft };
    plan.transform_up(|node| {
        let swapped = match (node.downcast_ref::<HashJoinExec>(), node.downcast_ref::<NestedLoopJoinExec>()) {
            (Some(join), _) if must_swap(join.join_type(), join.filter()) => join.swap_inputs(mode)?,
            (_, Some(join)) if must_swap(join.join_type(), join.filter()) => join.swap_inputs()?,
            _ => return Ok(Transformed::no(node)),
        };
        Ok(Transformed::yes(swapped))
    })
    .data()
}
