//! Rewrites of syntax trees into forms that DataFusion plans correctly.
pub mod calls;
pub mod case_in_values;
pub mod casts;
pub mod clauses;
pub mod duplicate_columns;
pub mod file_calls;
pub mod forms;
pub(crate) mod grouping_sets;
pub mod inner_values;
pub mod join_using;
pub mod named_windows;
pub mod parameters_in_values;
pub mod row_values;
pub mod sampling;
pub mod time_forms;
