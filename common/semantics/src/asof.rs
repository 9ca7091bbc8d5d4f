//! The markers by which an `ASOF JOIN` passes through DataFusion, which has no such join.
//!
//! It is planned as a left join whose filter has [`NEAREST`] around the inequality. Like any left join, it allows no filter
//! from above on its right input, so it must stay one. The marker is volatile, since a tie may go either way; that also
//! keeps rules from copying the join or grouping its inputs. Only Ancho's join operator can evaluate it.
//!
//! The right and full forms are full joins. Their marker also takes a column of the searched input, which may be swapped.
use std::sync::Arc;

use ancho_core::error::Error;
use arrow::datatypes::DataType;
use datafusion::{
    common::{JoinSide, JoinType, ScalarValue, tree_node::Transformed},
    error::Result,
    logical_expr::{
        ColumnarValue, Expr, Join, LogicalPlan, ScalarFunctionArgs, ScalarUDF, Signature, Volatility,
        utils::split_conjunction,
    },
    physical_expr::{PhysicalExpr, ScalarFunctionExpr, utils},
    physical_plan::joins::utils::JoinFilter,
};

use crate::udf::Udf;

/// What the parser adds to the condition of an `ASOF JOIN`. Its argument is `true`, or the inequality.
pub const INNER: &str = "__ancho_asof_inner";
/// The same for all other forms, which are parsed with their own join type.
pub const LEFT: &str = "__ancho_asof_left";
/// What both become once the inequality is known.
pub const NEAREST: &str = "ancho_asof";

/// The marker of one of these names.
#[must_use]
pub fn function(name: &'static str) -> Arc<ScalarUDF> {
    Udf::new(name, Signature::variadic_any(Volatility::Volatile), |_| Ok(DataType::Boolean), invoke).function()
}

#[must_use]
pub fn is_asof(join: &Join) -> bool {
    let mut conditions = join.filter.iter().flat_map(split_conjunction);
    conditions.any(|condition| matches!(condition, Expr::ScalarFunction(call) if call.name() == NEAREST))
}

/// Whether it is the filter of an ASOF join.
#[must_use]
pub fn is_marked(filter: &JoinFilter) -> bool {
    utils::split_conjunction(filter.expression()).into_iter().any(|condition| inequality(condition).is_some())
}

/// Whether an ASOF join with this filter seeks the nearest row in its left input.
#[must_use]
pub fn searches_left(kind: JoinType, filter: &JoinFilter) -> bool {
    let marker = utils::split_conjunction(filter.expression()).into_iter().find(|part| inequality(part).is_some());
    let Some(searched) = marker.and_then(|marker| marker.children().get(1).copied()) else {
        return kind == JoinType::Right;
    };
    let is_left = |index: usize| filter.column_indices().get(index).is_some_and(|column| column.side == JoinSide::Left);
    kind == JoinType::Full && utils::collect_columns(searched).iter().any(|column| is_left(column.index()))
}

/// The first argument, if the condition is the marker.
#[must_use]
pub fn inequality(condition: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    condition.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == NEAREST)?.args().first()
}

/// Runs DataFusion's rule, except on a filter above an ASOF join.
pub(crate) fn eliminate_outer_join(
    node: LogicalPlan,
    eliminate: &dyn Fn(LogicalPlan) -> Result<Transformed<LogicalPlan>>,
) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &node else { return eliminate(node) };
    let mut input = filter.input.as_ref();
    while let LogicalPlan::Projection(projection) = input {
        input = projection.input.as_ref();
    }
    if matches!(input, LogicalPlan::Join(join) if is_asof(join)) { Ok(Transformed::no(node)) } else { eliminate(node) }
}

fn invoke(args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    match args.args.as_slice() {
        // An inequality that was folded, as with a NULL parameter, matches nothing.
        [never @ ColumnarValue::Scalar(ScalarValue::Boolean(None | Some(false))), ..] => Ok(never.clone()),
        _ => Err(Error::unsupported("ASOF JOIN is not supported on this inequality; compare two columns").into()),
    }
}
