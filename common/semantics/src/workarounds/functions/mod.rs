//! Workarounds for faults of built-in scalar, aggregate and window functions.
//!
//! Where a function itself is wrong, a thin wrapper takes its name. Where only some calls are, a rule changes those.
mod accumulators;
mod clauses;
mod conditional;
mod identity;
mod list_forms;
mod list_namesakes;
mod lists;
pub mod local_series;
mod namesakes;
mod null_slots;
mod numeric;
mod offsets;
mod patched;
mod regexp;
mod results;
mod signed;
mod time_of_day;
mod vectors;
mod windows;

use std::sync::Arc;

use ancho_core::{
    expressions::{changed, columns_of, try_changed},
    tree::Tree,
};
use datafusion::{
    common::tree_node::{Transformed, TreeNodeRecursion},
    error::Result,
    logical_expr::{AggregateUDF, Expr, LogicalPlan, ScalarUDF},
};

pub(crate) use self::clauses::{EXCLUSION_ARGUMENTS, EXCLUSION_PREFIX};
use self::identity::Identity;
pub(crate) use self::namesakes::{array_remove, array_replace, upper_hex};
pub(crate) use self::patched::Patch;
pub(crate) use self::results::interpolate;
pub use self::signed::{rank, row_number, window_functions};
pub use self::windows::IGNORING_NULLS;
pub(crate) use self::windows::{all_ignoring_nulls, ignoring_nulls};

/// Scalar functions that every session registers, in place of built-in ones of the same name.
#[must_use]
pub fn functions() -> Vec<Arc<ScalarUDF>> {
    let own = vec![Identity::Opaque.function(), Identity::ClearNullSlots.function()];
    [
        own,
        conditional::functions(),
        list_forms::functions(),
        list_namesakes::functions(),
        lists::functions(),
        namesakes::functions(),
        numeric::functions(),
        regexp::functions(),
        signed::functions(),
        vectors::functions(),
    ]
    .concat()
}

/// Aggregate functions that every session registers, in place of built-in ones of the same name.
#[must_use]
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    accumulators::aggregates()
}

/// Changes which function is called, and its clauses.
pub(crate) fn fence_calls(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    node.apply_expressions(|expr| {
        expr.apply(|part| clauses::check_distinct(part).map(|()| TreeNodeRecursion::Continue))
    })?;
    let schema = columns_of(&node)?;
    let fence = |expr: Expr| match expr {
        Expr::ScalarFunction(_) => {
            vectors::check_flat(&expr, &schema)?;
            let patched = then(then(lists::patch_operator(expr), signed::patch_operator), numeric::type_digits);
            patched.transform_data(|expr| list_forms::resolve(expr, &schema))
        }
        Expr::AggregateFunction(_) => {
            let separated = clauses::add_separator(expr);
            Ok(then(then(separated, clauses::order_any_value), clauses::drop_needless_order))
        }
        Expr::WindowFunction(_) => {
            let separated = clauses::add_separator(expr);
            let fenced = then(then(separated, windows::shift_by_null), windows::fence_direction);
            let widened = then(fenced, |expr| offsets::fit_default(expr, &schema));
            let framed = then(widened, |expr| windows::frame_by_peers(expr, &schema));
            framed.transform_data(|expr| offsets::fit_range(expr, &schema))
        }
        _ => Ok(Transformed::no(expr)),
    };
    offsets::avoid_overflow(node, &schema)?.transform_data(|node| try_changed(node, fence))
}

/// Changes arguments, once their types are settled.
pub(crate) fn fence_arguments(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if matches!(node, LogicalPlan::Unnest(_)) {
        return null_slots::clear_unnested(node);
    }
    let schema = columns_of(&node)?;
    changed(node, |expr| match expr {
        Expr::ScalarFunction(_) => {
            then(lists::fold_null_elements(expr, &schema), |expr| null_slots::clear_argument(expr, &schema))
        }
        Expr::AggregateFunction(_) | Expr::WindowFunction(_) => {
            then(clauses::guard_filtered_arguments(expr, &schema), |expr| clauses::estimate_floats(expr, &schema))
        }
        _ => time_of_day::hide_cast(expr, &schema),
    })
}

/// Applies a second change to the result of a first.
fn then(first: Transformed<Expr>, change: impl FnOnce(Expr) -> Transformed<Expr>) -> Transformed<Expr> {
    let second = change(first.data);
    Transformed::new_transformed(second.data, first.transformed || second.transformed)
}
