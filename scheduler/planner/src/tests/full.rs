//! Plans over 10 TB on 100 executors. `docs/performance/large-clusters.md` has the printed figures.
use std::sync::Arc;

use ancho_control::{
    sessions::scale::warehouse::{self, EXECUTORS},
    state::TableName,
};
use ancho_core::tree::Tree;
use ancho_exec::plan::{scan::CayenneScanExec, session::plan_key};
use ancho_semantics::sealed::encode_plan;
use ancho_sql::{parse::parse_query, passes::of_query};
use arrow::datatypes::Schema;
use datafusion::{
    common::tree_node::Transformed,
    execution::TaskContext,
    physical_plan::{ExecutionPlan, empty::EmptyExec},
};
use datafusion_distributed::{DistributedLeafExec, MaybeEncoded, NetworkBoundaryExt, NetworkShuffleExec, Stage};

use super::{physical_in, sessions};
use crate::{attempt::Attempt, lookup::LookupPlan, optimizer::stages::load::streams_of, options::PlanOptions};

const CORES: u32 = 32;
/// The address of one producer in the plan of its consumer. Only a running query has those.
const ADDRESS_BYTES: usize = 32;
const BY_KEY: &str = "select o_totalprice from orders where o_orderkey = 7";

type Plan = Arc<dyn ExecutionPlan>;

/// What a plan sends to the executors.
#[derive(Debug, Default)]
struct Figures {
    partitions: usize,
    shuffles: usize,
    tasks: usize,
    widest_stage: usize,
    /// Between all pairs of tasks.
    network_streams: usize,
    bytes: usize,
    largest_task_bytes: usize,
}

impl Figures {
    /// Adds the stages below a node, whose own has so many tasks.
    fn add(&mut self, node: &Plan, mut tasks: usize, context: &TaskContext) {
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            self.partitions += leaf.original().downcast_ref::<CayenneScanExec>().unwrap().source().partitions.len();
            return;
        }
        if let Some(stage) = node.as_network_boundary().map(|boundary| boundary.input_stage()) {
            let is_shuffle = node.is::<NetworkShuffleExec>();
            // A stream of a shuffle comes from every producer; any other from one.
            let streams = node.properties().partitioning.partition_count();
            self.network_streams += tasks * streams * if is_shuffle { stage.task_count() } else { 1 };
            self.shuffles += usize::from(is_shuffle);
            tasks = stage.task_count();
            self.tasks += tasks;
            self.widest_stage = self.widest_stage.max(tasks);
            for task in 0..tasks {
                let bytes = task_bytes(stage.local_plan().unwrap(), task, context);
                self.bytes += bytes;
                self.largest_task_bytes = self.largest_task_bytes.max(bytes);
            }
        }
        for child in node.children() {
            self.add(child, tasks, context);
        }
    }
}

/// Encodes one task of a stage as it travels: with its own partitions, and without the stages below.
fn task_bytes(stage: &Plan, task: usize, context: &TaskContext) -> usize {
    let mut addresses = 0;
    let own = Arc::clone(stage).transform_down(|node| {
        if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
            return Ok(Transformed::yes(Arc::clone(&leaf.variants()[task])));
        }
        let Some(boundary) = node.as_network_boundary() else { return Ok(Transformed::no(node)) };
        let mut below = boundary.input_stage().clone();
        addresses += below.task_count();
        if let Stage::Local(below) = &mut below {
            let streams = below.plan.properties().partitioning.partition_count();
            below.plan = Arc::new(EmptyExec::new(below.plan.schema()).with_partitions(streams));
        }
        let cut: Plan = boundary.with_input_stage(below)?;
        Ok(Transformed::yes(cut))
    });
    let encoded = encode_plan(MaybeEncoded::Decoded(own.unwrap().data), context).unwrap();
    let MaybeEncoded::Encoded(bytes) = encoded else { panic!("the plan is not encoded") };
    bytes.len() + addresses * ADDRESS_BYTES
}

#[tokio::test]
async fn a_task_stays_small_over_ten_terabytes() {
    let mut state = warehouse::state().unwrap();
    for executor in state.executors.values_mut() {
        (executor.plan_key, executor.streams) = (plan_key(), CORES);
    }
    // The choice among replicas differs from query to query.
    let options = PlanOptions { any_replica: false, ..PlanOptions::default() };
    let (state, sessions) = (Arc::new(state), sessions(None));
    let (session, running) = sessions.open(&state, options).unwrap();
    let context = session.task_ctx();
    for (sql, partitions, shuffles) in [
        ("select sum(l_quantity) from lineitem where l_shipdate < date '1995-01-01'", 4096, 0),
        ("select l_quantity, o_totalprice from lineitem join orders on l_orderkey = o_orderkey", 4096 + 1024, 0),
        ("select l_quantity, p_retailprice from lineitem join part on l_partkey = p_partkey", 4096 + 256, 1),
        ("select l_quantity, ps_supplycost from lineitem join partsupp on l_suppkey = ps_suppkey", 4096 + 1024, 2),
        (BY_KEY, 1, 0),
    ] {
        let plan = physical_in(&sessions, &state, sql, options).await.unwrap();
        let mut figures = Figures::default();
        figures.add(&plan, 1, &context);
        println!("{sql}\n  {} streams in a task; {figures:?}", streams_of(&plan));
        assert_eq!((figures.partitions, figures.shuffles), (partitions, shuffles));
        assert_eq!(figures.widest_stage, partitions.min(EXECUTORS));
        assert!(figures.tasks <= (shuffles + 1) * figures.widest_stage && streams_of(&plan) <= CORES as usize);
        // Two streams for each pair of tasks in a shuffle, not one for each core.
        assert!(figures.network_streams <= shuffles * 2 * EXECUTORS * EXECUTORS + CORES as usize * EXECUTORS);
        assert!(figures.largest_task_bytes < 32 << 10);
    }

    let (attempt, orders) = (Attempt::new(session, running), state.table(&TableName::public("orders")).unwrap());
    let logical = attempt.logical(of_query(parse_query(BY_KEY).unwrap()).unwrap(), None).await.unwrap();
    let scan = LookupPlan::of(attempt.session(), logical, &Schema::empty(), Some(orders)).unwrap().scan.unwrap();
    assert!(scan.suits(orders));
    assert_eq!(scan.split(orders, &[]).unwrap().len(), 1, "the short path asks one partition");
}
