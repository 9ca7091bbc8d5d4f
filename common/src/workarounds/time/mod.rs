//! Workarounds: time.
use std::sync::Arc;

use datafusion::{
    logical_expr::{AggregateUDF, ScalarUDF},
    optimizer::AnalyzerRule,
};

/// Scalar functions that every session registers, in place of built-in ones of the same name.
#[must_use]
pub fn functions() -> Vec<Arc<ScalarUDF>> {
    Vec::new()
}

/// Aggregate functions that every session registers, in place of built-in ones of the same name.
#[must_use]
pub fn aggregates() -> Vec<Arc<AggregateUDF>> {
    Vec::new()
}

/// Analyzer rules that run before type coercion.
#[must_use]
pub fn before_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    Vec::new()
}

/// Analyzer rules that run after type coercion.
#[must_use]
pub fn after_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    Vec::new()
}
