//! The functions, analyzer rules and options of every session, and the functions that evaluate large expressions.
//!
//! * [`chain`] is a long chain of operators as one flat call.
//! * [`compile`] hides from the optimizer what it would expand exponentially, as calls of [`compiled`]; [`weight`]
//!   tells what that is.
//! * [`broadcast`] checks the size of a constant before it is repeated for every row.
//! * [`marker`] has functions that only steer the planner.
//! * [`json`], [`uuids`], [`dates`], [`date_formats`], `regexp_extract`, [`ordered`] and [`excluding`] are functions that
//!   DataFusion lacks.
pub mod analyzer;
mod angles;
pub mod attempt;
mod bitwise;
mod braces;
pub mod broadcast;
mod bytes;
#[cfg(test)]
mod case_tests;
pub mod casts;
pub mod chain;
pub(crate) mod compile;
pub(crate) mod compiled;
mod conversions;
pub mod date_formats;
pub mod dates;
mod decoded;
pub mod enums;
mod epochs;
pub mod excluding;
mod foreign_formats;
pub mod fraction_formats;
pub mod identity_value;
pub mod json;
pub mod like;
mod lists;
mod make_time;
pub mod marker;
mod nested_order;
mod numeric_rules;
mod operator_checks;
pub mod ordered;
pub mod parse_time;
pub mod postgresql;
mod postgresql_bytes;
pub mod postgresql_fields;
mod postgresql_forms;
mod postgresql_patterns;
pub mod postgresql_times;
pub mod quoting;
mod regexp_extract;
mod regexp_matches;
mod row;
pub mod row_filter;
mod row_security;
mod scalar;
mod series;
mod session;
#[cfg(test)]
mod tests;
mod time_bucket;
mod to_number;
mod try_to_number;
pub mod uuids;
pub mod vectorized;
pub(crate) mod version;
pub mod view_state;
pub mod weight;
mod width_bucket;

use std::sync::Arc;

use ancho_core::limits::{bounded, collected, concat, unnest};
use datafusion::{
    config::ConfigOptions,
    logical_expr::{AggregateUDF, ScalarUDF, WindowUDF},
    optimizer::AnalyzerRule,
};

use crate::{
    asof, assertion, dialect,
    exact::{
        average, decimal_functions::Kernel, decimals, interval_length, named_cast, only_value, operators, sign, sum,
        year_bounds,
    },
    workarounds,
};

/// Scalar functions that plans of any session refer to.
#[must_use]
pub fn functions() -> Vec<Arc<ScalarUDF>> {
    let others = [
        only_value::only_value(),
        year_bounds::date_part_within_bounds(),
        named_cast::named_cast(),
        interval_length::interval_length(),
        interval_length::by_fields(),
        interval_length::sortable(),
        interval_length::from_sortable(),
        fraction_formats::function(),
        sign::function(),
        assertion::assert(),
        version::function(),
        parse_time::function(),
        operator_checks::whole_number(),
        identity_value::function(),
        row_security::function(),
    ];
    let all = operators::Operation::ALL
        .into_iter()
        .map(operators::function)
        .chain(others)
        .chain(decimals::functions())
        .chain(Kernel::ALL.map(Kernel::function))
        .chain(dialect::functions());
    let mut all = bounded::with_checks(all.collect());
    all.extend([chain::function(), concat::function(), compiled::function(false), compiled::function(true)]);
    all.extend([unnest::function(), like::function(false), like::function(true)]);
    all.extend([json::functions(), uuids::functions(), regexp_extract::functions()].concat());
    all.extend([dates::functions(), date_formats::functions()].concat());
    all.extend([postgresql::functions(), postgresql_bytes::functions(), postgresql_forms::functions()].concat());
    all.extend(
        [lists::functions(), make_time::functions(), quoting::functions(), regexp_matches::functions()].concat(),
    );
    all.extend([to_number::function(), series::function(), width_bucket::function()]);
    all.extend([view_state::row_hash(), view_state::average()]);
    all.extend(angles::functions());
    all.extend(casts::functions());
    all.extend(enums::functions());
    all.extend([bitwise::functions(), bytes::functions(), conversions::functions(), epochs::functions()].concat());
    all.extend([time_bucket::function(), try_to_number::function()]);
    all.extend(marker::Marker::ALL.map(marker::Marker::function));
    all.extend([asof::INNER, asof::LEFT, asof::NEAREST].map(asof::function));
    all
}

/// Aggregates that stand in for the engine's, or add to them.
#[must_use]
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    [callable_aggregates().as_slice(), vectorized::registered()].concat()
}

fn callable_aggregates() -> Vec<Arc<AggregateUDF>> {
    let all = [sum::checked_sum(), average::exact_average()].into_iter().chain(dialect::aggregates());
    let added = ordered::aggregates().map(|aggregate| dialect::sliding::able_to_slide(&aggregate));
    collected::with_checks(dialect::sliding::with_fallback(all).chain(added).collect())
}

/// Window functions that plans of any session refer to.
#[must_use]
pub fn window_functions() -> Vec<Arc<WindowUDF>> {
    let ignoring_nulls = workarounds::functions::all_ignoring_nulls();
    [excluding::functions(callable_aggregates()), workarounds::functions::window_functions(), ignoring_nulls].concat()
}

/// The rules of a session that plans: the engine's own between ours.
#[must_use]
pub fn analyzer_rules() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    [analyzer::coercing(), analyzer::typed()].concat()
}

/// Options of a session that plans.
pub fn configure(options: &mut ConfigOptions) {
    options.sql_parser.parse_float_as_decimal = true;
    // Without it a TIMESTAMP WITH TIME ZONE is one without.
    options.execution.time_zone = Some("+00:00".to_owned());
    workarounds::options::configure(options);
}
