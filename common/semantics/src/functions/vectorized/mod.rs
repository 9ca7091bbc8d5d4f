//! Aggregates that work on arrays where DataFusion's need an accumulator for each group, a scalar for each row, or sorted
//! input.
//!
//! `rule` replaces calls by those of `function`, whose sort keys are plain arguments. `accumulator` filters the rows, and
//! hands them to one of these states:
//!
//! * `best` keeps one row for each group.
//! * `collected` keeps all rows or the distinct ones, and `finish` computes results from them.
//! * `moments` serves variances, correlations and regressions, and `digests` approximate percentiles.
//! * `percentiles` keeps the values of medians and interpolated percentiles.
//!
//! [`frames`] computes aggregates over window frames. `order` compares rows for all of them. `strings` needs no rule: the
//! hash aggregate asks for it. Long loops report their `progress`, and so can be cancelled.
mod accumulator;
mod best;
mod collected;
mod digests;
mod finish;
pub mod frames;
mod function;
mod moments;
mod order;
pub mod order_codes;
mod percentiles;
mod progress;
mod rule;
mod strings;
#[cfg(test)]
mod tests;
pub mod views;

pub(super) use self::function::registered;
pub use self::{
    function::collects_rows,
    order::Comparator,
    rule::{first_row, vectorize},
    strings::string_extremes,
};
