//! Join filters: the keys of a hash join's build side, if stored as integers, filter the scans on its probe side.
//!
//! [`insert`] puts a [`JoinKeysExec`] above the build side of each join that has such a scan in its own stage. Only that
//! node travels. Where the task runs, `link` finds the scans again and gives them empty filters, which the node fills
//! when its input ends. A join polls its probe side only after that. No scan waits for a filter: a file that is opened
//! earlier is read in full, and so is every file if the memory pool has no room for the filter.
//!
//! A broadcast join has one set of keys for all streams. A join whose streams read whole buckets has one for each stream.
//! In any other, the streams of a task collect one set together, and wait for each other at their end. If the build side
//! ends in a local repartition, they do so below it.
//!
//! Where the scanned table has a primary key or a secondary index, keys of any type take the same way, and the scan looks
//! them up. A join in which NULLs match publishes its keys only if none is NULL.
mod collect;
mod dense_keys;
mod index_keys;
mod targets;

use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_types::key_filter::KeyFilter;
use datafusion::{
    common::{
        NullEquality,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, execution_plan::replace_children_if_necessary, joins::HashJoinExec,
        repartition::RepartitionExec,
    },
};

pub use self::index_keys::MAX_LOOKUP_ROWS;
pub use self::{
    collect::JoinKeysExec,
    index_keys::{IndexLookup, MAX_INDEX_KEYS, PublishedKeys, TableIndex},
};
use self::{collect::Subscription, index_keys::IndexSubscription};

/// A join's filter on one column of a scan. Rows that it rejects may be left out.
#[derive(Debug, Clone)]
pub struct ScanFilter {
    /// The column, by its index in the table.
    pub column: usize,
    /// The only stream that it holds for, in a scan whose streams read fixed partitions; `None` for all streams.
    pub stream: Option<usize>,
    /// Whether the scan needs the smallest and largest key. Otherwise the join's dynamic filter brings them.
    pub bounds: bool,
    /// The keys, once the build side is complete.
    pub keys: Arc<KeyFilter>,
}

/// The distributed plan, with a [`JoinKeysExec`] wherever a scan can use the keys, as a filter or with one of `indexes`.
///
/// # Errors
/// Only what rebuilding a join can raise.
pub fn insert(plan: Arc<dyn ExecutionPlan>, indexes: &[TableIndex]) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| {
        let Some(join) = node.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(node)) };
        let usable = index_keys::targets(join, indexes);
        if usable.is_empty() && targets::of(join).iter().all(|target| dense_keys::cover(join, target)) {
            return Ok(Transformed::no(node));
        }
        let used = indexes.iter().filter(|index| usable.iter().any(|target| target.index == *index)).cloned();
        let repartition = join.left().downcast_ref::<RepartitionExec>();
        let keys = JoinKeysExec::new(Arc::clone(repartition.map_or(join.left(), RepartitionExec::input)));
        let mut build: Arc<dyn ExecutionPlan> = Arc::new(keys.with_indexes(used.collect()));
        if repartition.is_some() {
            build = replace_children_if_necessary(Arc::clone(join.left()), vec![build])?;
        }
        let children = vec![build, Arc::clone(join.right())];
        replace_children_if_necessary(node, children).map(Transformed::yes)
    })
    .data()
}

/// Connects a join's [`JoinKeysExec`] to the scans. Call it before each stream of the join is executed; it acts once.
pub(super) fn link(node: &Arc<dyn ExecutionPlan>) {
    let Some(join) = node.downcast_ref::<HashJoinExec>() else { return };
    let repartition = targets::build_repartition(join);
    let build = targets::unpaced(repartition.map_or(join.left(), RepartitionExec::input));
    if let Some(collector) = build.downcast_ref::<JoinKeysExec>() {
        if !targets::is_per_stream(join) && build.output_partitioning().partition_count() > 1 {
            collector.merge_streams();
        }
        if join.null_equality() == NullEquality::NullEqualsNull {
            collector.match_nulls();
        }
        collector.subscribe_once(|| subscribe(join));
        collector.subscribe_indexes_once(|| subscribe_indexes(join, collector.indexes()));
    }
}

fn key_sets(join: &HashJoinExec) -> usize {
    if targets::is_per_stream(join) { join.left().output_partitioning().partition_count() } else { 1 }
}

fn subscribe(join: &HashJoinExec) -> Vec<Subscription> {
    let bounds = join.dynamic_expressions_produced().is_empty();
    let per_stream = targets::is_per_stream(join);
    let mut subscriptions = Vec::new();
    for target in targets::of(join) {
        for stream in 0..key_sets(join) {
            let keys = Arc::new(KeyFilter::default());
            subscriptions.push(Subscription { stream, column: target.build, keys: Arc::clone(&keys) });
            let stream = per_stream.then_some(stream);
            target.scan.add_join_filter(ScanFilter { column: target.table_column, stream, bounds, keys });
        }
    }
    subscriptions
}

fn subscribe_indexes(join: &HashJoinExec, indexes: &[TableIndex]) -> Vec<IndexSubscription> {
    let per_stream = targets::is_per_stream(join);
    let mut subscriptions = Vec::new();
    for target in index_keys::targets(join, indexes) {
        for stream in 0..key_sets(join) {
            let keys = Arc::<PublishedKeys>::default();
            subscriptions.push(IndexSubscription { stream, keys: target.keys.clone(), published: Arc::clone(&keys) });
            let stream = per_stream.then_some(stream);
            target.scan.add_index_lookup(IndexLookup { columns: target.columns.clone(), stream, keys });
        }
    }
    subscriptions
}
