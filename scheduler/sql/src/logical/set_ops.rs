//! `INTERSECT ALL` and `EXCEPT ALL`, which count how often a row is there.
//!
//! The engine makes a semi join of the one and an anti join of the other, which ask only whether a row is on the right side.
//! So the copies of a row are numbered on both sides, and the numbers are compared, too: the second copy of a row finds a
//! partner if the right side has two.
use std::sync::Arc;

use ancho_core::tree::PlanTree;
use ancho_semantics::{exact::set_operations::is_set_operation, workarounds::functions::row_number};
use datafusion::{
    common::{
        Column,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{
        Expr, ExprFunctionExt, ExprSchemable, Join, LogicalPlan, LogicalPlanBuilder, cast,
        type_coercion::binary::comparison_coercion,
    },
};

/// What the numbers are called on the left and on the right.
const NUMBERS: [&str; 2] = ["__ancho_copy", "__ancho_other_copy"];

/// The plan, as it comes from the parser, with the copies numbered. Output columns stay.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn number(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_plans_up(|node| match node {
        LogicalPlan::Join(join) if counts_copies(&join) => numbered(&join).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })
    .data()
}

/// Without ALL the left side is distinct; where it is so anyway, there are no copies.
fn counts_copies(join: &Join) -> bool {
    is_set_operation(join) && !matches!(join.left.as_ref(), LogicalPlan::Distinct(_))
}

fn numbered(join: &Join) -> Result<LogicalPlan> {
    // Values that are equal once they are compared are copies, whatever types they come in.
    // The keys, unlike the columns, are already cast where a float meets a decimal, and have the value of a `JSONB`.
    let mut compared = [Vec::new(), Vec::new()];
    for (a, b) in &join.on {
        let types = [a.get_type(join.left.schema())?, b.get_type(join.right.schema())?];
        let common = comparison_coercion(&types[0], &types[1]);
        for ((keys, key), own) in compared.iter_mut().zip([a, b]).zip(types) {
            keys.push(match &common {
                Some(common) if *common != own => cast(key.clone(), common.clone()),
                _ => key.clone(),
            });
        }
    }
    let [left, right] = compared;
    let (left, right) = (with_numbers(&join.left, left, NUMBERS[0])?, with_numbers(&join.right, right, NUMBERS[1])?);
    let [number, other] = NUMBERS.map(|name| Expr::Column(Column::from_name(name)));
    let on = join.on.iter().cloned().chain([(number, other)]).collect();
    let Join { join_type, join_constraint, null_equality, .. } = *join;
    let joined = Join::try_new(left, right, on, None, join_type, join_constraint, null_equality, false)?;
    LogicalPlanBuilder::from(LogicalPlan::Join(joined)).project(columns(&join.left))?.build()
}

fn columns(plan: &LogicalPlan) -> impl Iterator<Item = Expr> {
    plan.schema().columns().into_iter().map(Expr::Column)
}

fn with_numbers(plan: &Arc<LogicalPlan>, keys: Vec<Expr>, name: &str) -> Result<Arc<LogicalPlan>> {
    let number = row_number().partition_by(keys).build()?;
    let named = Expr::Column(Column::from_name(number.schema_name().to_string())).alias(name);
    let all = columns(plan).chain([named]);
    LogicalPlanBuilder::from(Arc::clone(plan)).window([number])?.project(all)?.build().map(Arc::new)
}
