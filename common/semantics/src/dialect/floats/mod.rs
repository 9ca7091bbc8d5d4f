//! One equality and one order for floats, as in PostgreSQL and DuckDB: `-0 = 0`, and all NaNs are equal and greater than
//! every number.
//!
//! Arrow compares floats by IEEE 754 `totalOrder`, which tells the zeros apart, and NaNs by sign and payload. DataFusion
//! normalizes zeros in comparisons, joins and `GROUP BY` only, and NaNs nowhere. So every operator that compares floats
//! gets them in a [`canonical`] form, in which both orders agree. Values that are returned keep their sign.
//!
//! * [`comparisons`]: operands of expressions, before the optimizer folds constants.
//! * [`keys`]: keys of joins, aggregates, sorts and windows, after the optimizer has introduced its own.
//! * [`matching`]: functions that return some of the values that they compare.
//! * [`min_max`]: grouped `min` and `max`.
//! * [`pushdown`]: scan predicates, back in a form that statistics and indexes can use.
//! * [`sliding`], [`moments`]: sums, averages and statistics over moving window frames.
//!
//! Upstream: see [`min_max`]; no report is known that covers the rest.
mod canonical;
pub(crate) mod comparisons;
mod keys;
mod matching;
mod min_max;
pub(crate) mod moments;
mod pushdown;
mod sliding;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use datafusion::{
    common::ScalarValue,
    logical_expr::{AggregateUDF, ScalarUDF},
};

use self::canonical::Form;
pub use self::keys::canonicalize_keys;
pub use self::pushdown::for_storage;
pub(crate) use self::sliding::SlidingFloats;

/// Scalar functions that every session registers.
#[must_use]
pub fn functions() -> Vec<Arc<ScalarUDF>> {
    [Form::Key, Form::Value].map(Form::function).into_iter().chain(matching::functions()).collect()
}

/// Whether a function is the one that gives equal floats equal bits.
#[must_use]
pub fn is_key_function(name: &str) -> bool {
    name == Form::Key.name()
}

/// What that function gives for a value; `None` if it fails.
#[must_use]
pub fn key_of(value: &ScalarValue) -> Option<ScalarValue> {
    Some(Form::Key.of_scalar(value).ok()?.unwrap_or_else(|| value.clone()))
}

/// Aggregate functions that every session registers.
#[must_use]
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    [min_max::float_min(), min_max::float_max()].into_iter().chain(moments::functions()).collect()
}
