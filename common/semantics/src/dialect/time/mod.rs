//! Workarounds for dates, timestamps, time zones and intervals.
//!
//! * `comparisons` and `bound` compare values of different units exactly.
//! * [`widening`] gives microseconds to results that nanoseconds cannot hold; [`untyped`] lets strings take part.
//! * [`truncation`] is `date_trunc` and `date_bin` for such values.
//! * [`zones`] is `AT TIME ZONE`, and [`offsets`] reads the offsets of strings; `to_char` and `template` are `to_char`.
//! * [`intervals`] and [`extract`] compute with intervals and differences of timestamps.
//! * `local_sums` adds days and months in a zone whose offset changes.
//! * `day_parameters` adds a parameter to a date.
//! * `infinite_operands` calls `infinite_functions` where a value may be `infinity`.
mod bound;
pub(crate) mod comparisons;
mod day_parameters;
pub(crate) mod days;
pub mod distant;
#[cfg(test)]
mod distant_truncation;
mod expressions;
pub mod extract;
pub mod infinite_functions;
pub(crate) mod infinite_operands;
pub(crate) mod interval_choices;
pub mod intervals;
pub(crate) mod local_sums;
pub mod offsets;
mod template;
mod to_char;
pub mod untyped;
pub mod widening;
pub mod zones;

use std::sync::Arc;

use ancho_core::calendar::truncation;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, planner::ExprPlanner};

use super::similar_to;

/// Scalar functions that every session registers, in place of built-in ones of the same name.
#[must_use]
pub fn functions() -> Vec<Arc<ScalarUDF>> {
    let single = [
        bound::function(),
        day_parameters::function(),
        similar_to::function(),
        truncation::date_bin(),
        truncation::date_trunc(),
        untyped::function(),
        zones::function(),
        zones::former_function(),
        zones::truncation(),
    ];
    single
        .into_iter()
        .chain(infinite_functions::functions())
        .chain(intervals::functions())
        .chain(local_sums::functions())
        .chain(offsets::functions())
        .chain(interval_choices::functions())
        .chain(to_char::functions())
        .collect()
}

/// Aggregate functions that every session registers, in place of built-in ones of the same name.
#[must_use]
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    Vec::new()
}

/// Plans arithmetic with intervals.
#[must_use]
pub fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(intervals::IntervalPlanner)
}
