//! Keeps the rows of a shuffle on their executor if a key is their bucket column.
//!
//! Operators rely only on this: the shuffles that meet in a stage choose task and stream by one function of their keys.
//! The rule changes that function for all of them at once, so that the task is the reader of one key's bucket. An input
//! that is there already joins the stage, below a local repartition. The others are shuffled to the buckets.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::ClusterState;
use ancho_exec::plan::{
    bucket_route::{BucketRoute, tokens},
    scan::CayenneScanExec,
};
use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    error::Result,
    physical_expr::{Partitioning, PhysicalExpr},
    physical_plan::{
        coalesce_partitions::CoalescePartitionsExec,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode},
        repartition::RepartitionExec,
        union::UnionExec,
    },
};
use datafusion_distributed::{NetworkBoundary, NetworkBoundaryExt, NetworkBroadcastExec, NetworkShuffleExec, Stage};

use super::{Plan, map_children, with_children};
use crate::optimizer::{
    bucket_lineage::{bucketed_scan, key_column},
    bucket_owners::BucketOwners,
};

pub(super) struct Shuffles<'a> {
    pub(super) state: &'a ClusterState,
    /// Inputs may be shuffled to the buckets of others.
    pub(super) one_side: bool,
}

/// The shuffles whose rows stay where they are, and the route of the others.
struct Choice<'a> {
    local: Vec<&'a Plan>,
    route: BucketRoute,
}

impl Shuffles<'_> {
    /// Rewrites a node of a stage of so many tasks, bottom-up.
    pub(super) fn rewrite(&self, node: &Plan, tasks: usize) -> Result<Plan> {
        let tasks = node.as_network_boundary().map_or(tasks, |boundary| boundary.input_stage().task_count());
        let ignores_partitioning = node.is_network_boundary() || node.is::<UnionExec>();
        map_children(node, &|child| {
            let child = self.rewrite(child, tasks)?;
            // The library would strip a repartition at the head of a stage.
            let applies = ignores_partitioning && tasks > 1 && !child.is_network_boundary();
            match applies.then(|| self.choose(&meeting_shuffles(&child)?, tasks)).flatten() {
                Some(choice) => apply(&child, &choice),
                None => Ok(Arc::clone(&child)),
            }
        })
    }

    /// Follows the buckets of the largest table that qualifies.
    fn choose<'a>(&self, shuffles: &[Shuffle<'a>], tasks: usize) -> Option<Choice<'a>> {
        let first = shuffles.first()?;
        let types = |shuffle: &Shuffle<'_>| {
            shuffle.keys.iter().map(|key| key.data_type(&shuffle.input.schema()).ok()).collect::<Vec<_>>()
        };
        let mut placed = Vec::new();
        for shuffle in shuffles.iter().filter(|shuffle| shuffle.stage.task_count() == tasks) {
            placed.extend(shuffle.keys.iter().enumerate().filter_map(|(position, key)| {
                let scan = bucketed_scan(shuffle.input, key_column(key, shuffle.input)?)?;
                Some((shuffle.node, position, scan, BucketOwners::of(scan.source())?))
            }));
        }
        if placed.is_empty()
            || shuffles.iter().any(|other| other.streams != first.streams || types(other) != types(first))
        {
            return None;
        }
        placed.sort_by_key(|(_, _, scan, _)| scan.source().statistics.num_rows.get_value().copied());
        placed.iter().rev().find_map(|(_, key, scan, owners)| {
            let (mut owners, mut local) = (owners.clone(), Vec::new());
            for (node, _, _, other) in placed.iter().rev().filter(|(_, position, ..)| position == key) {
                if let Some(merged) = owners.merged(other) {
                    owners = merged;
                    local.push(*node);
                }
            }
            if local.len() < shuffles.len() && !(self.one_side && self.is_even(scan)?) {
                return None;
            }
            let route = BucketRoute {
                key: *key as u32,
                hash_version: owners.hash_version,
                tasks: owners.tasks(scan.slots()?)?,
                streams: first.streams as u32,
                tokens: tokens(tasks * first.streams)?,
            };
            Some(Choice { local, route })
        })
    }

    /// Whether no executor of the query reads over 1.5 times its share. Otherwise shuffling all inputs is faster.
    fn is_even(&self, scan: &CayenneScanExec) -> Option<bool> {
        let table = self.state.tables.get(&scan.source().table_id)?;
        let mut rows: BTreeMap<_, u64> = scan.slots()?.iter().map(|slot| (slot, 0)).collect();
        for placed in &scan.source().partitions {
            *rows.get_mut(&placed.owner)? += table.partitions.get(&placed.scan.partition)?.rows;
        }
        let total: u64 = rows.values().sum();
        Some(total > 0 && 2 * rows.values().max()? * rows.len() as u64 <= 3 * total)
    }
}

struct Shuffle<'a> {
    node: &'a Plan,
    stage: &'a Stage,
    input: &'a Plan,
    keys: &'a [Arc<dyn PhysicalExpr>],
    /// Of each consumer.
    streams: usize,
}

impl<'a> Shuffle<'a> {
    fn of(node: &'a Plan) -> Option<Self> {
        let stage = node.downcast_ref::<NetworkShuffleExec>()?.input_stage();
        let input = stage.local_plan()?.downcast_ref::<RepartitionExec>()?.input();
        let Partitioning::Hash(keys, streams) = &node.properties().partitioning else { return None };
        Some(Self { node, stage, input, keys, streams: *streams })
    }

    fn routed(&self, route: &BucketRoute) -> Result<Plan> {
        let boundary = to_buckets(self.input, self.stage, self.keys, route)?;
        Ok(Arc::new(BarrierExec::partitioned_by(boundary, self.keys.to_vec())))
    }
}

fn repartition(input: &Plan, keys: Vec<Arc<dyn PhysicalExpr>>, outputs: usize) -> Result<Plan> {
    Ok(Arc::new(RepartitionExec::try_new(Arc::clone(input), Partitioning::Hash(keys, outputs))?))
}

/// A shuffle along `route` of the rows that `input` makes in `stage`.
pub(super) fn to_buckets(
    input: &Plan,
    stage: &Stage,
    keys: &[Arc<dyn PhysicalExpr>],
    route: &BucketRoute,
) -> Result<Plan> {
    let key = vec![route.shuffle_key(keys)];
    // A boundary takes its number of streams from a head with one consumer.
    let head = repartition(input, key.clone(), route.streams as usize)?;
    let boundary: Plan = NetworkShuffleExec::try_new(head, stage.task_count())?.with_input_stage(stage.clone())?;
    with_children(&boundary, vec![repartition(input, key, route.tokens.len())?])
}

/// The shuffles that feed `top`; `None` if anything else does, apart from broadcasts.
fn meeting_shuffles(top: &Plan) -> Option<Vec<Shuffle<'_>>> {
    let (mut open, mut found) = (vec![top], Vec::new());
    while let Some(node) = open.pop() {
        if node.is_network_boundary() {
            found.push(Shuffle::of(node)?);
        } else if !is_broadcast(node) {
            let is_join = node.is::<HashJoinExec>() || node.is::<NestedLoopJoinExec>() || node.is::<CrossJoinExec>();
            open.extend(Some(node.children()).filter(|children| is_join || children.len() == 1)?);
        }
    }
    Some(found)
}

fn is_broadcast(node: &Plan) -> bool {
    let merge = node.downcast_ref::<CoalescePartitionsExec>();
    merge.is_some_and(|merge| merge.input().is::<NetworkBroadcastExec>())
}

fn apply(node: &Plan, choice: &Choice<'_>) -> Result<Plan> {
    if let Some(shuffle) = Shuffle::of(node) {
        return match choice.local.iter().any(|local| Arc::ptr_eq(local, node)) {
            true => repartition(shuffle.input, shuffle.keys.to_vec(), shuffle.streams),
            false => shuffle.routed(&choice.route),
        };
    }
    if is_broadcast(node) {
        return Ok(Arc::clone(node));
    }
    let node = map_children(node, &|child| apply(child, choice))?;
    match node.downcast_ref::<HashJoinExec>().filter(|join| *join.partition_mode() == PartitionMode::Partitioned) {
        // Its dynamic filter would now reach a scan, and make each stream wait for all others.
        Some(join) => join.builder().reset_state().build_exec(),
        None => Ok(node),
    }
}
