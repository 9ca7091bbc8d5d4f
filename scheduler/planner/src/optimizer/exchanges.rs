//! Makes the exchanges of a finished plan send fewer messages and bytes. Stages and their tasks stay as they are.
//!
//! By itself a boundary has one encoder and one batch buffer for each stream of each pair of tasks. A *narrow* exchange has
//! only a few: a shuffle then finds a row's task first and its stream there, and a gather merges in each producer.
use std::sync::Arc;

use ancho_exec::plan::{
    bucket_route::in_two_steps,
    exchange::{ReceiveExec, SendExec, Sending, can_pack},
    pace::PacedExec,
    pacing::with_turns,
};
use ancho_semantics::workarounds::barrier::BarrierExec;
use datafusion::{
    error::Result,
    physical_expr::{Partitioning, expressions::lit},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, InputOrderMode, PlanProperties,
        aggregates::{AggregateExec, AggregateMode},
        coalesce_partitions::CoalescePartitionsExec,
        execution_plan::{EmissionType, replace_children_if_necessary},
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::sort_preserving_merge::SortPreservingMergeExec,
    },
};
use datafusion_distributed::{
    BroadcastExec, DistributedConfig, DistributedExec, NetworkBoundary, NetworkBoundaryExt, NetworkBroadcastExec,
    NetworkCoalesceExec, NetworkShuffleExec, Stage,
};

use super::cost::size::largest_input;
use super::{hints::is_enabled, rules::Origin};

pub(super) const NARROW: &str = "ancho_narrow_exchanges";
pub(super) const MERGE_GROUPS: &str = "ancho_merge_partial_groups";
pub(super) const PACK: &str = "ancho_pack_rows";

/// Fewest streams of a task for which a further step pays.
const MIN_STREAMS: usize = 8;
/// Fewest streams of all executors together for narrow exchanges.
const MIN_CLUSTER_STREAMS: usize = 64;
/// Streams of a task for each that crosses the network in a narrow exchange, which has at least two.
const STREAMS_PER_LANE: usize = 16;
/// Streams of a task for each thread that hashes the rows it receives.
const STREAMS_PER_HASHER: usize = 2;
/// Most pairs of streams in a producer whose timers may be sent to the scheduler.
const MAX_TIMERS: usize = 64;
/// A smaller result does not pay for two more nodes.
const MIN_RESULT_ROWS: f64 = 20_000.0;
/// On one host, packing pays where most rows of a table this large change their process.
const MIN_LOCAL_ROWS: f64 = 1e6;
const MIN_LOCAL_TASKS: usize = 3;
/// A further key of the first step. With the same hash in both steps, most streams would stay empty.
const SALT: i32 = 0x5bd1_e995;

type Plan = Arc<dyn ExecutionPlan>;

pub(super) fn rewrite(plan: Plan, origin: &Origin<'_>) -> Result<Plan> {
    if !plan.is::<DistributedExec>() {
        return Ok(plan);
    }
    let config = DistributedConfig::from_session_config(origin.session.config())?;
    let exchanges =
        Exchanges { origin, executors: config.max_tasks_per_stage, crosses_hosts: config.compression != "none" };
    exchanges.rewrite(&plan, Consumer { tasks: 1, operator: &plan, is_result: true })
}

struct Exchanges<'a> {
    origin: &'a Origin<'a>,
    executors: usize,
    crosses_hosts: bool,
}

/// What reads a node.
#[derive(Clone, Copy)]
struct Consumer<'a> {
    tasks: usize,
    /// The nearest node above that is no pace.
    operator: &'a Plan,
    /// All its rows are rows of the result.
    is_result: bool,
}

/// A boundary, whose stage has been rewritten to `head`.
struct Exchange<'a> {
    boundary: &'a Plan,
    stage: &'a Stage,
    head: &'a Plan,
    consumer: Consumer<'a>,
    packs: bool,
}

impl Exchanges<'_> {
    fn has(&self, rule: &str) -> bool {
        is_enabled(self.origin.session, rule)
    }

    fn is_large(&self, consumer: Consumer<'_>) -> bool {
        let Origin { logical, estimator, .. } = self.origin;
        (consumer.is_result && estimator.rows(logical) >= MIN_RESULT_ROWS)
            || (consumer.tasks >= MIN_LOCAL_TASKS && largest_input(logical).is_some_and(|rows| rows >= MIN_LOCAL_ROWS))
    }

    /// It depends on nothing else, so that both inputs of a join send a key to the same task.
    fn narrowed(&self, streams: usize) -> usize {
        let pays = streams >= MIN_STREAMS && streams * self.executors >= MIN_CLUSTER_STREAMS && self.has(NARROW);
        if pays { (streams / STREAMS_PER_LANE).max(2) } else { streams }
    }

    fn rewrite(&self, node: &Plan, consumer: Consumer<'_>) -> Result<Plan> {
        let stage = node.as_network_boundary().map(|boundary| boundary.input_stage());
        let below = Consumer {
            tasks: stage.map_or(consumer.tasks, Stage::task_count),
            operator: if node.is::<PacedExec>() { consumer.operator } else { node },
            is_result: consumer.is_result && keeps_all_rows(node),
        };
        let children = node.children().into_iter().map(|child| self.rewrite(child, below));
        let children = children.collect::<Result<Vec<_>>>()?;
        if let (Some(stage), [head]) = (stage, children.as_slice()) {
            let packs = can_pack(&node.schema()) && self.has(PACK) && (self.crosses_hosts || self.is_large(consumer));
            let exchange = Exchange { boundary: node, stage, head, consumer, packs };
            let changed = if node.is::<NetworkShuffleExec>() {
                self.shuffle(&exchange)?
            } else if node.is::<NetworkCoalesceExec>() {
                self.gather(&exchange)?
            } else {
                broadcast(&exchange)?
            };
            if let Some(changed) = changed {
                return Ok(changed);
            }
        }
        replace_children_if_necessary(Arc::clone(node), children)
    }

    fn shuffle(&self, exchange: &Exchange<'_>) -> Result<Option<Plan>> {
        let Exchange { boundary, stage, head, consumer, packs } = *exchange;
        let Partitioning::Hash(keys, streams) = boundary.output_partitioning().clone() else { return Ok(None) };
        let input = head.downcast_ref::<RepartitionExec>().map_or(head, RepartitionExec::input);
        let lanes = self.narrowed(streams);
        let (inputs, outputs) = (streams_of(input), lanes * consumer.tasks);
        let is_wide = (inputs >= MIN_STREAMS || inputs * outputs > MAX_TIMERS) && self.has(NARROW);
        if lanes == streams && !packs && !is_wide {
            return Ok(None);
        }
        // Each partition has one lock, so many threads need more partitions than a few consumers have.
        let partitions = outputs * (inputs / outputs).max(1);
        let (first_keys, keys) =
            if lanes < streams { in_two_steps(&keys, lit(SALT), lanes, partitions)? } else { (keys.clone(), keys) };
        let mut rows = repartition(input, Partitioning::Hash(first_keys, partitions))?;
        let mut concatenates = partitions > outputs;
        if inputs >= MIN_STREAMS
            && self.has(MERGE_GROUPS)
            && let Some(merged) = merge_groups(input, &rows)
        {
            (rows, concatenates) = (merged, true);
        }
        let send: Plan = Arc::new(SendExec::new(rows, Sending { streams: outputs as u64, concatenates, packs }));
        // The boundary takes only its schema and its number of streams from this node.
        let shape = repartition(&send, Partitioning::Hash(vec![lit(SALT)], lanes))?;
        let received = exchange.receive(&NetworkShuffleExec::try_new(shape, stage.task_count())?, send)?;
        Ok(Some(if lanes < streams {
            // Whole batches are dealt out first, or the few streams that receive rows would hash them all.
            let dealt = repartition(&received, Partitioning::RoundRobinBatch(streams / STREAMS_PER_HASHER))?;
            repartition(&dealt, Partitioning::Hash(keys, streams))?
        } else {
            received
        }))
    }

    fn gather(&self, exchange: &Exchange<'_>) -> Result<Option<Plan>> {
        let Exchange { stage, head, consumer, packs, .. } = *exchange;
        let (mut rows, mut streams) = (Arc::clone(head), streams_of(head));
        let lanes = self.narrowed(streams);
        if let Some(merge) = consumer.operator.downcast_ref::<SortPreservingMergeExec>().filter(|_| lanes < streams) {
            let merge = SortPreservingMergeExec::new(merge.expr().clone(), rows).with_fetch(consumer.operator.fetch());
            (rows, streams) = (with_turns(&(Arc::new(merge) as Plan)), 1);
        } else if consumer.operator.is::<CoalescePartitionsExec>() {
            streams = lanes;
        }
        if consumer.tasks > 1 || (streams == streams_of(head) && !packs) {
            return Ok(None);
        }
        // The first rows of a streaming stage must not wait for more.
        let concatenates = streams < streams_of(&rows) && rows.pipeline_behavior() == EmissionType::Final;
        let send: Plan = Arc::new(SendExec::new(rows, Sending { streams: streams as u64, concatenates, packs }));
        exchange.receive(&NetworkCoalesceExec::try_new(Arc::clone(&send), stage.task_count(), 1)?, send).map(Some)
    }
}

/// Rows are packed once for all consumers.
fn broadcast(exchange: &Exchange<'_>) -> Result<Option<Plan>> {
    let Some(head) = exchange.head.downcast_ref::<BroadcastExec>().filter(|_| exchange.packs) else { return Ok(None) };
    let sending = Sending { streams: head.input_partition_count() as u64, concatenates: true, packs: true };
    let send: Plan = Arc::new(SendExec::new(Arc::clone(head.input()), sending));
    let shape = Arc::new(BroadcastExec::new(Arc::clone(&send), 1));
    let boundary = NetworkBroadcastExec::try_new(shape, exchange.stage.task_count())?;
    exchange.receive(&boundary, Arc::new(BroadcastExec::new(send, head.consumer_task_count()))).map(Some)
}

impl Exchange<'_> {
    /// Reads the same stage with a new head, through a new boundary.
    fn receive(&self, boundary: &dyn NetworkBoundary, head: Plan) -> Result<Plan> {
        let mut stage = self.stage.clone();
        if let Stage::Local(stage) = &mut stage {
            stage.plan = head;
        }
        let boundary: Plan = boundary.with_input_stage(stage)?;
        let mut properties = Arc::clone(self.boundary.properties());
        if streams_of(&boundary) != streams_of(self.boundary) {
            let partitioning = Partitioning::UnknownPartitioning(streams_of(&boundary));
            properties = Arc::new(PlanProperties::clone(&properties).with_partitioning(partitioning));
        }
        Ok(Arc::new(ReceiveExec::new(boundary, properties)))
    }
}

/// Whether the stage with this head sends one state for each group, instead of one from each stream. It needs the rules
/// [`NARROW`] and [`MERGE_GROUPS`].
pub(super) fn sends_merged_groups(head: &Plan) -> bool {
    let input = head.downcast_ref::<RepartitionExec>().map(RepartitionExec::input);
    input.is_some_and(|input| streams_of(input) >= MIN_STREAMS && merge_groups(input, head).is_some())
}

/// If `input` is a partial aggregate, merges the states that its streams have of one group. Lists would not shrink.
fn merge_groups(mut input: &Plan, partitioned: &Plan) -> Option<Plan> {
    while input.is::<PacedExec>() || input.is::<BarrierExec>() {
        input = input.children().pop()?;
    }
    let partial = input.downcast_ref::<AggregateExec>()?;
    let calls = partial.aggr_expr();
    if *partial.mode() != AggregateMode::Partial
        || partial.limit_options().is_some()
        || calls.iter().any(|call| !call.order_bys().is_empty())
        || input.schema().fields().iter().any(|field| field.data_type().is_nested())
    {
        return None;
    }
    let merged = AggregateExec::try_new(
        AggregateMode::PartialReduce,
        partial.group_expr().as_final(),
        calls.to_vec(),
        vec![None; calls.len()],
        Arc::clone(partitioned),
        partial.input_schema(),
    );
    let fits =
        |node: &AggregateExec| node.schema() == input.schema() && *node.input_order_mode() == InputOrderMode::Linear;
    let merged: Plan = Arc::new(merged.ok().filter(fits)?);
    Some(with_turns(&merged))
}

fn keeps_all_rows(node: &Plan) -> bool {
    node.fetch().is_none()
        && (node.is::<DistributedExec>()
            || node.is::<CoalescePartitionsExec>()
            || node.is::<SortPreservingMergeExec>()
            || node.is::<ProjectionExec>()
            || node.is::<PacedExec>())
}

fn streams_of(node: &Plan) -> usize {
    node.output_partitioning().partition_count()
}

fn repartition(input: &Plan, partitioning: Partitioning) -> Result<Plan> {
    Ok(Arc::new(RepartitionExec::try_new(Arc::clone(input), partitioning)?))
}
