//! Rewrites of syntax trees into forms that DataFusion plans correctly.
#[doc(hidden)]
pub mod array_strings;
#[doc(hidden)]
pub mod array_subqueries;
pub mod booleans;
pub mod calls;
pub mod case_in_values;
pub mod casts;
#[doc(hidden)]
pub mod catalog_forms;
pub mod clauses;
pub mod duplicate_columns;
pub mod file_calls;
pub mod forms;
pub(crate) mod frame_exclusion;
pub(crate) mod grouping_sets;
pub mod inner_values;
pub mod join_using;
pub mod key_groups;
pub mod named_windows;
#[doc(hidden)]
pub mod outer_tables;
pub(crate) mod output_names;
pub mod parameters_in_values;
mod postgres_calls;
pub(crate) mod repeated_series;
pub mod row_values;
pub mod sampling;
pub(crate) mod set_functions;
pub(crate) mod shorthands;
pub(crate) mod subquery_names;
pub(crate) mod templates;
pub mod time_forms;
#[doc(hidden)]
pub mod typed_operators;
mod typed_parameters;
#[doc(hidden)]
pub mod versions;
pub(crate) mod wildcards;
