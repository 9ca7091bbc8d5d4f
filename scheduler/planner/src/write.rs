//! The end of a write's plan: a logical node over the rows to write, and its physical form.
//!
//! The physical node stands below the last gather of the plan, so that rows are routed by the tasks that produce them,
//! on all executors, rather than through the scheduler.
use std::{
    cmp::Ordering,
    collections::BTreeSet,
    fmt::{self, Formatter},
    hash::{Hash, Hasher},
    sync::{Arc, LazyLock},
};

use ancho_control::state::{Partition, Table};
use ancho_core::ids::PartitionId;
use ancho_exec::plan::{
    changes::WriteForm,
    row_checks::RowChecks,
    scan::CayenneScanExec,
    write::{PartitionWriteExec, WriteTarget, checked_output_schema},
};
use ancho_macros::async_trait;
use datafusion::{
    catalog::Session,
    common::{DFSchema, DFSchemaRef},
    error::{DataFusionError, Result},
    execution::context::QueryPlanner,
    logical_expr::{
        Distinct, Expr, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
        physical_planning_context::PhysicalPlanningContext,
    },
    physical_plan::ExecutionPlan,
    physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner},
};

use crate::{
    distribute::topology::{FEW_PARTITIONS, Topology},
    file_write::FileWriteNode,
    optimizer::{hot_windows::PiecesPlanner, join_selection::ChosenJoinPlanner},
};

/// Writes the rows of its input.
#[derive(Clone)]
pub struct WriteNode {
    input: LogicalPlan,
    target: Arc<WriteTarget>,
    checks: Arc<RowChecks>,
    schema: DFSchemaRef,
}

// Short, because the library puts it into error texts.
impl fmt::Debug for WriteNode {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "write to table {}", self.target.table)
    }
}

impl WriteNode {
    /// The rows of `input` into `target`.
    ///
    /// # Errors
    /// Never; the library's signature allows it.
    pub fn try_new(input: LogicalPlan, target: Arc<WriteTarget>) -> Result<Self> {
        Self::checked(input, target, Arc::default())
    }

    /// As [`try_new`](Self::try_new), for a table with constraints.
    pub fn checked(input: LogicalPlan, target: Arc<WriteTarget>, checks: Arc<RowChecks>) -> Result<Self> {
        let schema = Arc::new(DFSchema::try_from(checked_output_schema(&checks).as_ref().clone())?);
        Ok(Self { input, target, checks, schema })
    }
}

impl PartialEq for WriteNode {
    fn eq(&self, other: &Self) -> bool {
        self.input == other.input && self.target.write_id == other.target.write_id
    }
}

impl Eq for WriteNode {}

impl Hash for WriteNode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.input.hash(state);
        self.target.write_id.hash(state);
    }
}

impl PartialOrd for WriteNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.target.write_id.partial_cmp(&other.target.write_id)
    }
}

impl UserDefinedLogicalNodeCore for WriteNode {
    fn name(&self) -> &'static str {
        "AnchoWrite"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "AnchoWrite: table={}", self.target.table)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let input = inputs.pop().ok_or_else(|| DataFusionError::Internal("a write needs one input".into()))?;
        Ok(Self { input, ..self.clone() })
    }
}

#[derive(Debug)]
struct WritePlanner;

#[async_trait]
impl ExtensionPlanner for WritePlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if let (Some(files), [input]) = (node.as_any().downcast_ref::<FileWriteNode>(), inputs) {
            return Ok(Some(files.physical(input)));
        }
        let (Some(write), [input]) = (node.as_any().downcast_ref::<WriteNode>(), inputs) else { return Ok(None) };
        let topology = session.config().get_extension::<Topology>();
        let routed = topology.and_then(|topology| with_routes(&topology, &write.target, input));
        let target = routed.map_or_else(|| Arc::clone(&write.target), Arc::new);
        Ok(Some(Arc::new(PartitionWriteExec::checked(Arc::clone(input), target, Arc::clone(&write.checks))?)))
    }
}

/// The target with the routes that its tasks cannot ask for, those of the partitions that rows to delete may come from. A
/// small table gets all, which saves the tasks a call.
fn with_routes(topology: &Topology, target: &WriteTarget, input: &Arc<dyn ExecutionPlan>) -> Option<WriteTarget> {
    let state = &topology.state;
    let table = state.tables.get(&target.table_id).filter(|_| target.routes.is_empty())?;
    let is_small = table.partitions.len() <= FEW_PARTITIONS;
    let partitions: Vec<&Partition> = if target.form == WriteForm::Rows {
        // Asking for any other tells why it takes no rows.
        let is_ready = |partition: &&Partition| state.owners_are_ready(partition);
        is_small.then(|| table.partitions.values().filter(is_ready).collect())?
    } else if !is_small && let Some(scanned) = scanned_partitions(input, table) {
        scanned.iter().filter_map(|id| table.partitions.get(id)).collect()
    } else {
        table.partitions.values().filter(|partition| state.serving_primary(partition).is_some()).collect()
    };
    let routes = partitions.into_iter().filter_map(|partition| state.route_to(partition)).collect();
    Some(WriteTarget { routes, ..target.clone() })
}

/// The partitions of a table that a plan reads with the names of their rows; `None` if it has no such scan.
fn scanned_partitions(plan: &Arc<dyn ExecutionPlan>, table: &Table) -> Option<BTreeSet<PartitionId>> {
    let mut scanned: Option<BTreeSet<PartitionId>> = None;
    let mut pending = vec![plan];
    while let Some(plan) = pending.pop() {
        if let Some(scan) = plan.downcast_ref::<CayenneScanExec>() {
            let source = scan.source();
            if source.table_id == table.id && ancho_core::row_ids::are_in(&source.schema) {
                scanned.get_or_insert_default().extend(source.partitions.iter().map(|placed| placed.scan.partition));
            }
        }
        pending.extend(plan.children());
    }
    scanned
}

/// Whether an `ORDER BY` decides the order of the plan's rows. Only the scheduler sees them in that order.
#[must_use]
pub fn is_sorted(mut plan: &LogicalPlan) -> bool {
    use LogicalPlan::{Filter, Limit, Projection, Sort, SubqueryAlias, Unnest};
    loop {
        plan = match (plan, plan.inputs().as_slice()) {
            (Projection(_) | SubqueryAlias(_) | Filter(_) | Limit(_) | Unnest(_), &[input]) => input,
            (LogicalPlan::Distinct(Distinct::On(distinct)), _) => return distinct.sort_expr.is_some(),
            _ => return matches!(plan, Sort(_)),
        };
    }
}

/// The rows of `plan` without its final `ORDER BY`, if it has one and no limit depends on it.
#[must_use]
pub fn without_final_sort(plan: &LogicalPlan) -> Option<LogicalPlan> {
    match plan {
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
            Some(without_final_sort(&sort.input).unwrap_or_else(|| sort.input.as_ref().clone()))
        }
        LogicalPlan::Projection(projection) => {
            let input = Arc::new(without_final_sort(&projection.input)?);
            let mut projection = projection.clone();
            projection.input = input;
            Some(LogicalPlan::Projection(projection))
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let input = Arc::new(without_final_sort(&alias.input)?);
            let mut alias = alias.clone();
            alias.input = input;
            Some(LogicalPlan::SubqueryAlias(alias))
        }
        _ => None,
    }
}

/// The default planner plus Ancho's write and its choices for joins and windows; the distribution library wraps it.
#[derive(Debug)]
pub struct AnchoQueryPlanner;

#[async_trait]
impl QueryPlanner for AnchoQueryPlanner {
    async fn create_physical_plan(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        static PLANNER: LazyLock<DefaultPhysicalPlanner> = LazyLock::new(|| {
            DefaultPhysicalPlanner::with_extension_planners(vec![
                Arc::new(WritePlanner),
                Arc::new(ChosenJoinPlanner),
                Arc::new(PiecesPlanner),
            ])
        });
        PLANNER.create_physical_plan(plan, session).await
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::{LogicalPlanBuilder, col, lit};

    use super::*;

    #[test]
    fn only_a_sort_that_chooses_no_rows_is_removed() {
        let rows = LogicalPlanBuilder::values(vec![vec![lit(2)], vec![lit(1)]]).unwrap();
        let sorted = rows.clone().sort_by([col("column1")]).unwrap();
        let renamed = |plan: LogicalPlanBuilder| {
            plan.alias("t").unwrap().project([col("column1").alias("k")]).unwrap().build().unwrap()
        };
        assert_eq!(without_final_sort(&renamed(sorted.clone())), Some(renamed(rows.clone())));
        assert_eq!(without_final_sort(&renamed(sorted.limit(0, Some(1)).unwrap())), None);
        assert_eq!(without_final_sort(&renamed(rows)), None);
    }
}
