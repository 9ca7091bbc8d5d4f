//! Sends the strings of a result to the scheduler as bytes, and validates them there a batch at a time.
//!
//! Arrow's decoder validates string views one by one, which takes longer than all else that it does.
use std::sync::Arc;

use ancho_core::ipc::string_views;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, FieldRef, Schema},
};
use datafusion::{
    error::Result,
    logical_expr::{ColumnarValue, Volatility, create_udf},
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{CastExpr, Column},
    },
    physical_plan::{
        ExecutionPlan, coalesce_partitions::CoalescePartitionsExec, execution_plan::replace_children_if_necessary,
        projection::ProjectionExec, sorts::sort_preserving_merge::SortPreservingMergeExec,
    },
};
use datafusion_distributed::{DistributedExec, NetworkBoundary, NetworkCoalesceExec, Stage};

use super::pace::PacedExec;

type Plan = Arc<dyn ExecutionPlan>;
type Expression = Arc<dyn PhysicalExpr>;

/// The function that makes strings of the bytes again. It runs only in the process that has planned it.
pub const FUNCTION: &str = "ancho_validate_utf8";

/// Rewrites a plan whose result the scheduler only merges, if that has strings and `is_large`.
///
/// # Errors
/// Only what rebuilding a node can raise.
pub fn send_as_bytes(plan: Plan, is_large: &dyn Fn() -> bool) -> Result<Plan> {
    let schema = plan.schema();
    let is_string = |field: &FieldRef| *field.data_type() == DataType::Utf8View;
    if plan.fetch().is_some() || !schema.fields().iter().any(is_string) {
        return Ok(plan);
    }
    if plan.is::<DistributedExec>()
        || plan.is::<CoalescePartitionsExec>()
        || plan.is::<SortPreservingMergeExec>()
        || plan.is::<PacedExec>()
    {
        let children = plan.children().into_iter().map(|child| send_as_bytes(Arc::clone(child), is_large));
        let children = children.collect::<Result<Vec<_>>>()?;
        return replace_children_if_necessary(plan, children);
    }
    let stage = plan.downcast_ref::<NetworkCoalesceExec>().map(|boundary| boundary.input_stage().clone());
    let Some(Stage::Local(mut stage)) = stage.filter(|_| is_large()) else { return Ok(plan) };

    let project = |input: Plan, convert: &dyn Fn(Expression, &FieldRef) -> Expression| -> Result<Plan> {
        let columns = schema.fields().iter().enumerate().map(|(index, field)| {
            let column: Expression = Arc::new(Column::new(field.name(), index));
            (if is_string(field) { convert(column, field) } else { column }, field.name().clone())
        });
        Ok(Arc::new(ProjectionExec::try_new(columns, input)?))
    };
    stage.plan = project(Arc::clone(&stage.plan), &as_bytes)?;
    let boundary = NetworkCoalesceExec::try_new(Arc::clone(&stage.plan), stage.tasks, 1)?;
    let boundary: Plan = boundary.with_input_stage(Stage::Local(stage))?;
    project(boundary, &as_strings)
}

fn as_bytes(column: Expression, _: &FieldRef) -> Expression {
    Arc::new(CastExpr::new(column, DataType::BinaryView, None))
}

fn as_strings(column: Expression, field: &FieldRef) -> Expression {
    fn call(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
        let bytes = RecordBatch::try_from_iter([("", arguments[0].to_array(1)?)])?;
        let schema = Arc::new(Schema::new(vec![Field::new("", DataType::Utf8View, true)]));
        Ok(ColumnarValue::Array(Arc::clone(string_views::checked(&bytes, &schema)?.column(0))))
    }
    let function =
        create_udf(FUNCTION, vec![DataType::BinaryView], DataType::Utf8View, Volatility::Immutable, Arc::new(call));
    Arc::new(ScalarFunctionExpr::new(FUNCTION, Arc::new(function), vec![column], Arc::clone(field), Arc::default()))
}
