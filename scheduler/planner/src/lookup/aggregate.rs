//! An aggregate that a maintained one answers: what the owners are asked, and how their states are merged.
use std::sync::{Arc, LazyLock};

use ancho_control::state::Table;
use ancho_core::{error::Result, ids::TableId, table_options::aggregates::MAINTAINED_AGGREGATES};
use ancho_exec::plan::{aggregate_scan::AggregateScan, scan::CayenneScanExec};
use arrow::{array::RecordBatch, compute::concat_batches, datatypes::SchemaRef};
use datafusion::{
    datasource::memory::MemorySourceConfig,
    error::DataFusionError,
    execution::{SessionState, SessionStateBuilder, TaskContext},
    logical_expr::LogicalPlan,
    physical_expr::aggregate::AggregateFunctionExpr,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy},
        common::collect,
    },
    physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner},
};

use crate::optimizer::maintained::UseMaintainedAggregates;

/// A session's own would keep its state of the cluster in memory. Callers bound the input, so no pool is needed.
static CONTEXT: LazyLock<Arc<TaskContext>> = LazyLock::new(Arc::default);

/// Whether the table declares maintained aggregates.
#[must_use]
pub fn has_aggregates(table: &Table) -> bool {
    table.params.contains_key(MAINTAINED_AGGREGATES)
}

/// See the module.
#[derive(Debug)]
pub struct MaintainedScan {
    /// What it reads.
    pub table: TableId,
    /// How owners are asked.
    pub aggregate: Arc<AggregateScan>,
    /// The columns of the partial states.
    pub states: SchemaRef,
    group_by: Arc<PhysicalGroupBy>,
    calls: Vec<Arc<AggregateFunctionExpr>>,
    /// The rows that the calls were planned for.
    input: SchemaRef,
}

impl MaintainedScan {
    /// `None` unless an unfiltered view of `table` answers this optimized aggregate.
    pub(super) async fn of(session: &SessionState, node: &LogicalPlan, table: &Table) -> Option<Self> {
        let builder = SessionStateBuilder::new_from_existing(session.clone());
        let session = builder.with_physical_optimizer_rules(vec![Arc::new(UseMaintainedAggregates)]).build();
        let plan = DefaultPhysicalPlanner::default().create_physical_plan(node, &session).await.ok()?;
        let merge = plan.downcast_ref::<AggregateExec>()?;
        // A roll-up merges on the owners first, which saves nothing here.
        let reduced =
            merge.input().downcast_ref::<AggregateExec>().filter(|a| *a.mode() == AggregateMode::PartialReduce);
        let states = reduced.map_or(merge.input(), AggregateExec::input);
        let scan = states.downcast_ref::<CayenneScanExec>().filter(|scan| scan.source().table_id == table.id)?;
        let aggregate = scan.aggregate().filter(|aggregate| aggregate.predicates.is_empty())?;
        Some(Self {
            table: table.id,
            aggregate: Arc::clone(aggregate),
            states: scan.schema(),
            group_by: Arc::new(merge.group_expr().clone()),
            calls: merge.aggr_expr().to_vec(),
            input: merge.input_schema(),
        })
    }

    /// The result of the final aggregate, as the ordinary path computes it.
    ///
    /// # Errors
    /// A total does not fit its type.
    pub async fn merge(&self, states: Vec<RecordBatch>) -> Result<RecordBatch> {
        let merge = AggregateExec::try_new(
            AggregateMode::Final,
            Arc::clone(&self.group_by),
            self.calls.clone(),
            vec![None; self.calls.len()],
            MemorySourceConfig::try_new_exec(&[states], Arc::clone(&self.states), None)?,
            Arc::clone(&self.input),
        )?;
        let batches = collect(merge.execute(0, Arc::clone(&CONTEXT))?).await?;
        Ok(concat_batches(&merge.schema(), &batches).map_err(DataFusionError::from)?)
    }
}
