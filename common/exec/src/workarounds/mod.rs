//! Workarounds for wrong results and failures in the query libraries.
//!
//! Each file names its upstream report and has a canary: a test that runs a query on unmodified DataFusion and passes
//! only while the answer is still wrong. When an upgrade fails a canary, remove that workaround. The right answers are
//! held by the SQL corpus (`integration/sql/`).
pub mod any_of_list;
pub mod array_literal;
pub mod barrier;
#[cfg(test)]
mod canary;
pub mod casts;
pub mod correlated;
mod decimal_to_double;
pub mod float_precision;
pub mod floats;
pub mod functions;
pub mod group_by;
pub mod logical;
pub mod operators;
pub mod options;
mod similar_to;
pub(crate) mod sliding;
pub mod sort_keys;
pub mod spellings;
pub mod subquery_order;
mod text_forms;
pub mod time;
pub mod unread_probe;
pub mod volatile_ctes;
mod wildcard_keys;

use std::sync::Arc;

use datafusion::{
    logical_expr::{AggregateUDF, ScalarUDF},
    optimizer::AnalyzerRule,
};

/// Scalar functions that every session registers.
#[must_use]
pub fn functions() -> Vec<Arc<ScalarUDF>> {
    let mut all = [floats::functions(), time::functions(), functions::functions(), spellings::functions()].concat();
    all.push(decimal_to_double::function());
    all.extend(text_forms::functions());
    all
}

/// Aggregate functions that every session registers.
#[must_use]
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    [floats::aggregates(), time::aggregates(), functions::aggregates()].concat()
}

/// Analyzer rules that run before type coercion.
#[must_use]
pub fn before_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    let mut rules = [time::before_coercion(), functions::before_coercion(), floats::before_coercion()].concat();
    rules.push(Arc::new(text_forms::ReadTextForms::Explicit));
    rules
}

/// Analyzer rules that run after type coercion.
#[must_use]
pub fn after_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    let mut rules =
        [vec![spellings::rule()], time::after_coercion(), functions::after_coercion(), floats::after_coercion()]
            .concat();
    rules.push(Arc::new(decimal_to_double::RoundOnce));
    rules.push(Arc::new(text_forms::ReadTextForms::Implicit));
    rules
}
