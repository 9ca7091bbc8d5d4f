//! Limits on the size of a logical plan, which bound the memory that planning takes.
use ancho_common::limits::{too_complex, watch};
use arrow::datatypes::DataType;
use datafusion::{
    common::tree_node::{TreeNode, TreeNodeRecursion},
    error::Result,
    logical_expr::{Expr, LogicalPlan},
};

/// Most operators of a plan.
const MAX_OPERATORS: usize = 100_000;
/// Most fields within the type of one column.
const MAX_NESTED_FIELDS: usize = 10_000;

/// Stops at the first excess, so it is quick also where shared parts make a plan huge.
pub(super) fn check(plan: &LogicalPlan) -> Result<()> {
    let max_expressions = super::max_tokens();
    let (mut operators, mut expressions, mut constants) = (0, 0, 0);
    plan.apply_with_subqueries(|node| {
        operators += 1;
        within(operators, MAX_OPERATORS, "operators")?;
        if matches!(node, LogicalPlan::Projection(_)) {
            node.schema().fields().iter().try_for_each(|field| count_fields(field.data_type(), &mut 0))?;
        }
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                expressions += 1;
                if let Expr::Literal(value, _) = part {
                    constants += value.size().saturating_sub(size_of_val(value)) as u64;
                }
                within(expressions, max_expressions, "expressions for this scheduler's --memory")?;
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(watch::measured_constants(constants)?)
}

fn count_fields(data_type: &DataType, count: &mut usize) -> Result<()> {
    *count += 1;
    within(*count, MAX_NESTED_FIELDS, "nested fields in a column")?;
    match data_type {
        DataType::Struct(fields) => fields.iter().try_for_each(|field| count_fields(field.data_type(), count)),
        DataType::List(field)
        | DataType::LargeList(field)
        | DataType::FixedSizeList(field, _)
        | DataType::Map(field, _) => count_fields(field.data_type(), count),
        _ => Ok(()),
    }
}

fn within(value: usize, limit: usize, what: &str) -> Result<()> {
    if value <= limit {
        return Ok(());
    }
    Err(too_complex(format!("the plan of the statement exceeds the limit of {limit} {what}")).into())
}
