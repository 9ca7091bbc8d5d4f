//! Where Ancho's SQL follows PostgreSQL and DuckDB instead of DataFusion: times, floats, window frames and text forms.
//!
//! Unlike the [workarounds](crate::workarounds), most of this outlasts an upgrade of the library.
pub mod binary_names;
pub(crate) mod decimal_to_double;
pub mod floats;
pub(crate) mod number_template;
pub(crate) mod similar_to;
pub(crate) mod sliding;
pub mod spellings;
pub(crate) mod text_forms;
pub mod time;

use std::sync::Arc;

use datafusion::logical_expr::{AggregateUDF, ScalarUDF};

use crate::workarounds::functions;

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
