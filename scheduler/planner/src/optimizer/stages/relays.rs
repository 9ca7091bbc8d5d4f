//! Sends a small input of a join through the scheduler, where every task would otherwise call every producer.
//!
//! The scheduler gathers the rows, and then broadcasts or shuffles them as the producers would have. That takes one call for
//! each producer and one for each consumer, instead of one for each pair.
use std::{cell::Cell, sync::Arc};

use ancho_control::state::ClusterState;
use ancho_exec::plan::{
    exchange::{SendExec, Sending},
    scan::{CayenneScanExec, estimated_width},
};
use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    error::Result,
    physical_plan::{
        coalesce_partitions::CoalescePartitionsExec, coop::CooperativeExec, joins::HashJoinExec,
        projection::ProjectionExec, repartition::RepartitionExec,
    },
};
use datafusion_distributed::{
    BroadcastExec, DistributedLeafExec, NetworkBoundary, NetworkBoundaryExt, NetworkCoalesceExec, NetworkShuffleExec,
    Stage,
};

use super::{
    Plan,
    estimates::Estimates,
    map_children,
    tasks::{SCHEDULER_ROWS, groups_rows, passes_rows_on},
    with_children,
};
use crate::batch_size::has_narrow_rows;

/// Most bytes of a relayed broadcast. The scheduler holds all of it and cannot spill it, so no estimate may decide this.
const MAX_BROADCAST_BYTES: usize = 16 << 20;

/// A relay is a further hop, so it must at least halve the calls.
const fn pays(producers: usize, consumers: usize) -> bool {
    producers * consumers >= 2 * (producers + consumers)
}

/// The plan with relays. The tasks of its stages must be final.
pub(super) fn rewrite(plan: &Plan, estimates: &Estimates<'_>, state: &ClusterState) -> Result<Plan> {
    let (mut open, mut last_stage, mut most_tasks) = (vec![plan], 0_usize, 1_usize);
    while let Some(node) = open.pop() {
        if let Some(stage) = node.as_network_boundary().map(|boundary| boundary.input_stage()) {
            last_stage = last_stage.max(stage.num());
            most_tasks = most_tasks.max(stage.task_count());
        }
        open.extend(node.children());
    }
    if !pays(most_tasks, most_tasks) {
        return Ok(Arc::clone(plan));
    }
    Relays { estimates, state, last_stage: Cell::new(last_stage) }.rewrite(plan, 1)
}

struct Relays<'a> {
    estimates: &'a Estimates<'a>,
    state: &'a ClusterState,
    /// The highest number that a stage has.
    last_stage: Cell<usize>,
}

impl Relays<'_> {
    /// Rewrites a node of a stage of so many tasks, bottom-up.
    fn rewrite(&self, node: &Plan, tasks: usize) -> Result<Plan> {
        let below = node.as_network_boundary().map_or(tasks, |boundary| boundary.input_stage().task_count());
        let node = map_children(node, &|child| self.rewrite(child, below))?;
        let rows = node.downcast_ref::<HashJoinExec>().and_then(|join| self.estimates.side_rows(join));
        let Some(rows) = rows else { return Ok(node) };
        let (mut inputs, mut is_changed) = (Vec::new(), false);
        for (input, rows) in node.children().into_iter().zip(rows) {
            let new = if rows <= SCHEDULER_ROWS { self.relayed(input, tasks)? } else { Arc::clone(input) };
            is_changed |= !Arc::ptr_eq(&new, input);
            inputs.push(new);
        }
        if is_changed { with_children(&node, inputs) } else { Ok(node) }
    }

    /// An input of a join, with a relay if its rows come straight from another stage.
    fn relayed(&self, input: &Plan, consumers: usize) -> Result<Plan> {
        let Some(boundary) = input.as_network_boundary() else {
            let keeps_rows = input.is::<BarrierExec>()
                || input.is::<CooperativeExec>()
                || input.is::<ProjectionExec>()
                || input.is::<CoalescePartitionsExec>();
            if keeps_rows {
                return map_children(input, &|child| self.relayed(child, consumers));
            }
            return Ok(Arc::clone(input));
        };
        let Stage::Local(old) = boundary.input_stage() else { return Ok(Arc::clone(input)) };
        let applies = pays(old.tasks, consumers) && (input.is::<NetworkShuffleExec>() || is_surely_small(&old.plan));
        let Some(rows) = dealt_rows(&old.plan).filter(|rows| applies && has_narrow_rows(rows, self.state)) else {
            return Ok(Arc::clone(input));
        };
        let mut producers = old.clone();
        producers.plan = in_one_stream(Arc::clone(rows));
        let gather = NetworkCoalesceExec::try_new(Arc::clone(&producers.plan), producers.tasks, 1)?;
        let gather: Plan = gather.with_input_stage(Stage::Local(producers))?;

        // A single task that scans nothing runs in the scheduler.
        let mut relay = old.clone();
        relay.plan = with_children(&old.plan, vec![in_one_stream(Arc::new(CoalescePartitionsExec::new(gather)))])?;
        relay.tasks = 1;
        relay.num = self.last_stage.get() + 1;
        self.last_stage.set(relay.num);
        let relayed: Plan = boundary.with_input_stage(Stage::Local(relay))?;
        Ok(relayed)
    }
}

/// The input of a stage's head, if the consumers cannot tell when it is replaced by one stream in any order.
fn dealt_rows(head: &Plan) -> Option<&Plan> {
    match head.downcast_ref::<BroadcastExec>() {
        Some(broadcast) => (broadcast.input_partition_count() == 1).then_some(broadcast.input()),
        None => {
            head.downcast_ref::<RepartitionExec>().filter(|head| !head.preserve_order()).map(RepartitionExec::input)
        }
    }
}

/// Whether a stage broadcasts rows of one scan, which would be few enough even if its filters passed them all.
fn is_surely_small(head: &Plan) -> bool {
    let width: usize = head.schema().fields().iter().map(|field| estimated_width(field.data_type())).sum();
    head.is::<BroadcastExec>() && most_rows(head).is_some_and(|rows| rows.saturating_mul(width) <= MAX_BROADCAST_BYTES)
}

/// The stored rows of the one scan below a node; `None` if the node can have more.
fn most_rows(node: &Plan) -> Option<usize> {
    if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
        let scan = leaf.original().downcast_ref::<CayenneScanExec>()?;
        return scan.source().statistics.num_rows.get_value().copied();
    }
    let adds_no_rows = passes_rows_on(node)
        || groups_rows(node)
        || node.is::<CoalescePartitionsExec>()
        || node.is::<NetworkShuffleExec>();
    if adds_no_rows { most_rows(node.children().pop()?) } else { None }
}

/// Each batch would be a message.
fn in_one_stream(rows: Plan) -> Plan {
    Arc::new(SendExec::new(rows, Sending { streams: 1, concatenates: true, packs: false }))
}
