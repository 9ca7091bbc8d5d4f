//! The logical nodes that cut partitions into pieces and drop the copies again, and their physical plans.
use std::{
    cmp::Ordering,
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_exec::plan::window_pieces::{COPY_COLUMN, Cutting, WindowPiecesExec};
use ancho_macros::async_trait;
use datafusion::{
    catalog::Session,
    common::{DFSchema, DFSchemaRef, internal_datafusion_err},
    error::Result,
    logical_expr::{
        Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
        physical_planning_context::PhysicalPlanningContext,
    },
    physical_expr::expressions::{col, not},
    physical_plan::{ExecutionPlan, filter::FilterExecBuilder},
    physical_planner::{ExtensionPlanner, PhysicalPlanner},
};

use crate::optimizer::join_selection::with_names;

/// The rows with their pieces, and the copies.
pub(super) fn cut(input: LogicalPlan, cutting: Cutting) -> Result<LogicalPlan> {
    let fields = cutting.schema(input.schema().as_arrow());
    let mut tables: Vec<_> = input.schema().iter().map(|(table, _)| table.cloned()).collect();
    tables.resize(fields.fields().len(), None);
    let schema = Arc::new(DFSchema::from_field_specific_qualified_schema(tables, &fields)?);
    Ok(extension(Pieces { input, step: Step::Cut(cutting), schema }))
}

pub(super) fn without_copies(input: LogicalPlan) -> LogicalPlan {
    let schema = Arc::clone(input.schema());
    extension(Pieces { input, step: Step::DropCopies, schema })
}

fn extension(node: Pieces) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(node) })
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
enum Step {
    Cut(Cutting),
    DropCopies,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Pieces {
    input: LogicalPlan,
    step: Step,
    schema: DFSchemaRef,
}

// The schema follows from the other fields.
impl PartialOrd for Pieces {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (&self.step, &self.input).partial_cmp(&(&other.step, &other.input))
    }
}

impl UserDefinedLogicalNodeCore for Pieces {
    fn name(&self) -> &'static str {
        match self.step {
            Step::Cut(_) => "WindowPieces",
            Step::DropCopies => "DropCopies",
        }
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
        f.write_str(UserDefinedLogicalNodeCore::name(self))
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let input = inputs.pop().ok_or_else(|| internal_datafusion_err!("the pieces of a window need one input"))?;
        Ok(Self { input, step: self.step.clone(), schema: Arc::clone(&self.schema) })
    }
}

/// Plans both nodes.
#[derive(Debug)]
pub(crate) struct PiecesPlanner;

#[async_trait]
impl ExtensionPlanner for PiecesPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (Some(pieces), [input]) = (node.as_any().downcast_ref::<Pieces>(), inputs) else { return Ok(None) };
        physical(&pieces.step, with_names(Arc::clone(input), pieces.input.schema())?).map(Some)
    }
}

fn physical(step: &Step, input: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    if let Step::Cut(cutting) = step {
        return Ok(Arc::new(WindowPiecesExec::try_new(input, cutting.clone())?));
    }
    let schema = input.schema();
    // A filter with a projection takes over no condition from above, which could fail on the results of a copy.
    let columns = Some((0..schema.fields().len()).collect());
    let filter = FilterExecBuilder::new(not(col(COPY_COLUMN, &schema)?)?, input).apply_projection(columns)?;
    Ok(Arc::new(filter.with_default_selectivity(100).build()?))
}
