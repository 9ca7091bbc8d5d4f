//! Joins, aggregates and windows on the bucket column need no shuffle: equal keys already meet on one executor.
//!
//! The rule runs after all others and after the slot list is stamped. It looks for a partitioned hash join, a window or a
//! final aggregate, whose inputs are hash repartitions above row-wise nodes above scans, where the keys include the bucket
//! column of every scan, and every bucket that the scans have in common lies on one executor in all of them. It
//! then drops the repartitions and makes each scan's streams out of whole buckets: bucket `b` is read by the same
//! stream of the same slot in every scan. Where large buckets are too few for the streams, it leaves the repartitions,
//! and `stages` makes them local.
//!
//! The streams then follow the stored bucket hash, not the engine's own. Both are called "hash partitioning" by the
//! engine, so the rule must never leave a node that pairs the one with the other: it rewrites a node only where nothing
//! above relies on how its output is spread until the next exchange ([`Spread`]), and rewrites everything below that
//! belongs together or nothing.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_exec::plan::scan::CayenneScanExec;
use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    common::{
        JoinSide,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    error::Result,
    execution::SessionState,
    physical_expr::{Distribution, Partitioning, PhysicalExpr},
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties, ReplaceChildrenOptions,
        aggregates::{AggregateExec, AggregateMode},
        coalesce_partitions::CoalescePartitionsExec,
        filter::FilterExec,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode},
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
        union::UnionExec,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};

use super::{
    bucket_lineage::{column_index, join_sources, key_column},
    bucket_owners::BucketOwners,
};

/// A bucket of fewer rows is not worth splitting over streams.
const MIN_SPLIT_ROWS: usize = 32_768;

/// Whether the session's plans may rely on where buckets are.
pub(super) fn is_on(session: &SessionState) -> bool {
    session.physical_optimizers().iter().any(|rule| rule.name() == ColocateBuckets.name())
}

/// See the module.
#[derive(Debug)]
pub struct ColocateBuckets;

impl PhysicalOptimizerRule for ColocateBuckets {
    fn name(&self) -> &'static str {
        "ancho_colocate_buckets"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        rewrite(plan, Spread::Free)
    }
}

/// Whether a node above relies on how a node's output is spread over streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Spread {
    /// Nothing does, up to the next exchange.
    Free,
    /// Something may.
    Fixed,
}

fn rewrite(plan: Arc<dyn ExecutionPlan>, spread: Spread) -> Result<Arc<dyn ExecutionPlan>> {
    if spread == Spread::Free
        && let Some((colocated, buckets)) = colocated(&plan)?
        && !buckets.need_splitting()
    {
        // Below, only what ends in an exchange of its own (build sides) is still open.
        return rewrite_children(buckets.assign_streams(colocated)?, Spread::Fixed);
    }
    rewrite_children(plan, spread)
}

fn rewrite_children(plan: Arc<dyn ExecutionPlan>, spread: Spread) -> Result<Arc<dyn ExecutionPlan>> {
    let children = plan.children();
    if children.is_empty() {
        return Ok(plan);
    }
    let mut changed = false;
    let mut rewritten = Vec::with_capacity(children.len());
    for (index, child) in children.into_iter().enumerate() {
        let new = rewrite(Arc::clone(child), below(&plan, index, spread))?;
        changed |= !Arc::ptr_eq(child, &new);
        rewritten.push(new);
    }
    if changed { with_children(plan, rewritten) } else { Ok(plan) }
}

fn with_children(
    plan: Arc<dyn ExecutionPlan>,
    children: Vec<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    plan.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
}

/// What the children of a node may assume.
fn below(plan: &Arc<dyn ExecutionPlan>, child: usize, spread: Spread) -> Spread {
    if plan.is::<RepartitionExec>() || plan.is::<CoalescePartitionsExec>() || plan.is::<SortPreservingMergeExec>() {
        return Spread::Free;
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return match (join.partition_mode(), child) {
            // The build side of a broadcast join ends in a gather.
            (PartitionMode::CollectLeft, 0) => Spread::Free,
            (PartitionMode::CollectLeft, _) => spread,
            _ => Spread::Fixed,
        };
    }
    if plan.is::<NestedLoopJoinExec>() || plan.is::<CrossJoinExec>() {
        return if child == 0 { Spread::Free } else { spread };
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return match aggregate.mode() {
            AggregateMode::Partial => spread,
            _ => Spread::Fixed,
        };
    }
    if plan.is::<UnionExec>() || is_row_wise(plan) { spread } else { Spread::Fixed }
}

/// Nodes that handle each row, or each stream, on its own.
fn is_row_wise(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<FilterExec>()
        || plan.is::<ProjectionExec>()
        || plan.is::<SortExec>()
        || matches!(
            plan.name(),
            "BarrierExec" | "CooperativeExec" | "CoalesceBatchesExec" | "LocalLimitExec" | "GlobalLimitExec"
        )
}

/// How the streams of a rewritten subtree are made. Two subtrees may be joined without a shuffle if these agree.
#[derive(Debug, Clone)]
pub struct Buckets {
    owners: BucketOwners,
    streams: usize,
    /// Of all its scans.
    rows: usize,
}

impl Buckets {
    fn merged(&self, other: &Self) -> Option<Self> {
        let owners = self.owners.merged(&other.owners).filter(|_| self.streams == other.streams)?;
        Some(Self { owners, streams: self.streams, rows: self.rows.saturating_add(other.rows) })
    }

    fn need_splitting(&self) -> bool {
        self.rows >= self.owners.occupied() * MIN_SPLIT_ROWS && self.owners.are_too_few_for(self.streams)
    }

    /// Gives a bucket the same stream in all scans of the subtree. Its build sides are not rewritten yet.
    fn assign_streams(&self, plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
        let streams: Arc<[usize]> = self.owners.streams(self.streams).into();
        plan.transform_up(|node| {
            Ok(match node.downcast_ref::<CayenneScanExec>().filter(|scan| scan.bucketed_columns().is_some()) {
                Some(scan) => Transformed::yes(Arc::new(scan.with_bucket_streams(Arc::clone(&streams))) as _),
                None => Transformed::no(node),
            })
        })
        .data()
    }
}

/// A subtree without its shuffles, and how its streams are made.
pub type Rewritten = (Arc<dyn ExecutionPlan>, Buckets);

/// The node without its shuffles, if that is possible.
fn colocated(plan: &Arc<dyn ExecutionPlan>) -> Result<Option<Rewritten>> {
    if plan.downcast_ref::<HashJoinExec>().is_some_and(|j| *j.partition_mode() == PartitionMode::Partitioned) {
        return join_in_place(plan, None);
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>()
        && matches!(aggregate.mode(), AggregateMode::FinalPartitioned | AggregateMode::SinglePartitioned)
    {
        let groups: Vec<usize> = (0..aggregate.group_expr().expr().len()).collect();
        return bucketed(plan, &groups);
    }
    match window_keys(plan) {
        Some(keys) => bucketed(plan, &keys),
        None => Ok(None),
    }
}

/// The columns by which all functions of a window are partitioned; `None` for any other node.
fn window_keys(plan: &Arc<dyn ExecutionPlan>) -> Option<Vec<usize>> {
    let bounded = plan.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    let functions = bounded.or_else(|| plan.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr))?;
    let keys = functions.first()?.partition_by().iter();
    let shared = keys.filter(|key| functions.iter().all(|function| function.partition_by().contains(key)));
    Some(shared.filter_map(column_index).collect())
}

fn column_indices<'a>(exprs: impl IntoIterator<Item = &'a Arc<dyn PhysicalExpr>>) -> Option<Vec<usize>> {
    exprs.into_iter().map(column_index).collect()
}

/// `plan` with streams made of whole buckets, where one of `keys` (output columns of `plan`) holds the bucket column. On
/// the way down, the keys that cannot hold it are left behind.
fn bucketed(plan: &Arc<dyn ExecutionPlan>, keys: &[usize]) -> Result<Option<Rewritten>> {
    if keys.is_empty() {
        return Ok(None);
    }
    let among = |columns: &[usize]| -> Vec<usize> { keys.iter().copied().filter(|k| columns.contains(k)).collect() };
    if let Some(scan) = plan.downcast_ref::<CayenneScanExec>() {
        return Ok(scan_buckets(scan, keys));
    }
    if let Some(repartition) = plan.downcast_ref::<RepartitionExec>() {
        let Partitioning::Hash(exprs, _) = repartition.partitioning() else { return Ok(None) };
        let columns: Vec<usize> = exprs.iter().filter_map(column_index).collect();
        // Rows that are equal in the columns of this exchange must be equal in the bucket column.
        return bucketed(repartition.input(), &among(&columns));
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let mapped: Vec<usize> = match filter.projection() {
            Some(projection) => keys.iter().filter_map(|k| projection.get(*k).copied()).collect(),
            None => keys.to_vec(),
        };
        return through(plan, filter.input(), &mapped);
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let mapped: Vec<usize> =
            keys.iter().filter_map(|k| key_column(&projection.expr().get(*k)?.expr, projection.input())).collect();
        return through(plan, projection.input(), &mapped);
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return aggregate_buckets(plan, aggregate, keys);
    }
    if let Some(hash_join) = plan.downcast_ref::<HashJoinExec>() {
        return match hash_join.partition_mode() {
            PartitionMode::Partitioned => join_in_place(plan, Some(keys)),
            PartitionMode::CollectLeft => probe_buckets(plan, hash_join, keys),
            PartitionMode::Auto => Ok(None),
        };
    }
    let children = plan.children();
    let [child] = children.as_slice() else { return Ok(None) };
    if let Some(partition_keys) = window_keys(plan) {
        return through(plan, child, &among(&partition_keys));
    }
    let sorts_streams =
        plan.downcast_ref::<SortExec>().is_some_and(|s| s.preserve_partitioning() && s.fetch().is_none());
    if sorts_streams || matches!(plan.name(), "BarrierExec" | "CooperativeExec" | "CoalesceBatchesExec") {
        return through(plan, child, keys);
    }
    Ok(None)
}

fn through(plan: &Arc<dyn ExecutionPlan>, child: &Arc<dyn ExecutionPlan>, keys: &[usize]) -> Result<Option<Rewritten>> {
    let Some((child, buckets)) = bucketed(child, keys)? else { return Ok(None) };
    Ok(Some((with_children(Arc::clone(plan), vec![child])?, buckets)))
}

fn scan_buckets(scan: &CayenneScanExec, keys: &[usize]) -> Option<Rewritten> {
    let column = scan.source().layout.as_ref()?.column;
    if scan.bucketed_columns().is_some() || !keys.iter().any(|k| scan.projection().get(*k) == Some(&column)) {
        return None;
    }
    let rows = scan.source().statistics.num_rows.get_value().copied().unwrap_or(0);
    let buckets = Buckets { owners: BucketOwners::of(scan.source())?, streams: scan.streams(), rows };
    Some((Arc::new(scan.with_buckets(keys.to_vec())), buckets))
}

fn aggregate_buckets(
    plan: &Arc<dyn ExecutionPlan>,
    aggregate: &AggregateExec,
    keys: &[usize],
) -> Result<Option<Rewritten>> {
    // Grouping sets put rows of one bucket under several keys, some of them NULL.
    if !aggregate.group_expr().is_single()
        || !matches!(
            aggregate.mode(),
            AggregateMode::Partial | AggregateMode::FinalPartitioned | AggregateMode::SinglePartitioned
        )
    {
        return Ok(None);
    }
    let groups = aggregate.group_expr().expr();
    let mapped: Vec<usize> = keys.iter().filter_map(|k| column_index(&groups.get(*k)?.0)).collect();
    through(plan, aggregate.input(), &mapped)
}

/// A broadcast join keeps the spread of its probe side, unless it emits rows of the build side on their own.
fn probe_buckets(plan: &Arc<dyn ExecutionPlan>, join: &HashJoinExec, keys: &[usize]) -> Result<Option<Rewritten>> {
    let sources = keys.iter().flat_map(|k| join_sources(join, *k));
    let keys: Vec<usize> = sources.filter(|(side, _)| *side == JoinSide::Right).map(|(_, column)| column).collect();
    let Some((probe, buckets)) = bucketed(join.right(), &keys)? else { return Ok(None) };
    Ok(Some((with_children(Arc::clone(plan), vec![Arc::clone(join.left()), probe])?, buckets)))
}

/// A partitioned join without its shuffles; `None` if it needs them. `keys`, if something above relies on them, are output columns that must
/// then still hold the bucket column.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn join(plan: &Arc<dyn ExecutionPlan>, keys: Option<&[usize]>) -> Result<Option<Rewritten>> {
    let Some((plan, buckets)) = join_in_place(plan, keys)? else { return Ok(None) };
    Ok(Some((buckets.assign_streams(plan)?, buckets)))
}

/// As [`join`], before buckets have their streams.
fn join_in_place(plan: &Arc<dyn ExecutionPlan>, keys: Option<&[usize]>) -> Result<Option<Rewritten>> {
    let Some(join) = plan.downcast_ref::<HashJoinExec>() else { return Ok(None) };
    // NULL anywhere in the other side matters to these, wherever it is stored.
    if join.null_aware {
        return Ok(None);
    }
    let (Some(left_keys), Some(right_keys)) =
        (column_indices(join.on().iter().map(|(l, _)| l)), column_indices(join.on().iter().map(|(_, r)| r)))
    else {
        return Ok(None);
    };
    let Some((left, left_buckets)) = bucketed(join.left(), &left_keys)? else { return Ok(None) };
    let Some((right, right_buckets)) = bucketed(join.right(), &right_keys)? else { return Ok(None) };
    let Some(buckets) = left_buckets.merged(&right_buckets) else { return Ok(None) };
    if !same_position(&left, &left_keys, &right, &right_keys) {
        return Ok(None);
    }
    let (left_on, right_on) = join.on().iter().cloned().unzip();
    let (left, right) = (partitioned_by(left, left_on), partitioned_by(right, right_on));
    // Without its dynamic filter, which would route rows by the engine's own hash.
    let rebuilt =
        join.builder().reset_state().with_new_children(vec![left, right])?.recompute_properties().build_exec()?;
    if let Some(keys) = keys
        && !bucket_output(&rebuilt).is_some_and(|columns| keys.iter().any(|k| columns.contains(k)))
    {
        return Ok(None);
    }
    Ok(Some((rebuilt, buckets)))
}

/// Rows that are spread by one of the keys are spread by all, but DataFusion wants an input to name exactly those.
fn partitioned_by(input: Arc<dyn ExecutionPlan>, keys: Vec<Arc<dyn PhysicalExpr>>) -> Arc<dyn ExecutionPlan> {
    let required = Distribution::KeyPartitioned(keys.clone());
    match input.output_partitioning().satisfaction(&required, input.equivalence_properties(), false).is_satisfied() {
        true => input,
        false => Arc::new(BarrierExec::partitioned_by(input, keys)),
    }
}

/// The bucket columns of both sides are compared with each other, not each with some other key.
fn same_position(
    left: &Arc<dyn ExecutionPlan>,
    left_keys: &[usize],
    right: &Arc<dyn ExecutionPlan>,
    right_keys: &[usize],
) -> bool {
    let (Some(left), Some(right)) = (bucket_output(left), bucket_output(right)) else { return false };
    left_keys.iter().zip(right_keys).any(|(l, r)| left.contains(l) && right.contains(r))
}

/// Output columns of a rewritten subtree that hold its bucket column.
fn bucket_output(plan: &Arc<dyn ExecutionPlan>) -> Option<Vec<usize>> {
    if let Some(scan) = plan.downcast_ref::<CayenneScanExec>() {
        let column = scan.source().layout.as_ref()?.column;
        return Some(positions(scan.projection().iter().copied(), &[column]));
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let inner = bucket_output(filter.input())?;
        return Some(match filter.projection() {
            Some(projection) => positions(projection.iter().copied(), &inner),
            None => inner,
        });
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let inner = bucket_output(projection.input())?;
        let shown = projection.expr().iter().map(|p| key_column(&p.expr, projection.input()).unwrap_or(usize::MAX));
        return Some(positions(shown, &inner));
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let inner = bucket_output(aggregate.input())?;
        let shown = aggregate.group_expr().expr().iter().map(|(e, _)| column_index(e).unwrap_or(usize::MAX));
        return Some(positions(shown, &inner));
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let partitioned = *join.partition_mode() == PartitionMode::Partitioned;
        let left = if partitioned { bucket_output(join.left())? } else { Vec::new() };
        let right = bucket_output(join.right())?;
        let is_bucket = |(side, column): (JoinSide, usize)| match side {
            JoinSide::Left => left.contains(&column),
            _ => right.contains(&column),
        };
        let outputs = 0..join.schema().fields().len();
        return Some(outputs.filter(|output| join_sources(join, *output).into_iter().any(is_bucket)).collect());
    }
    match plan.children().as_slice() {
        [child] => bucket_output(child),
        _ => None,
    }
}

fn positions(shown: impl Iterator<Item = usize>, wanted: &[usize]) -> Vec<usize> {
    shown.enumerate().filter(|(_, column)| wanted.contains(column)).map(|(output, _)| output).collect()
}
