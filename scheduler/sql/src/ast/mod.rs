//! Checks of syntax trees, and the forms that are short for others, which the binder expands where it meets them.
pub(crate) mod array_strings;
#[doc(hidden)]
pub mod array_subqueries;
pub mod booleans;
pub mod calls;
pub mod casts;
#[doc(hidden)]
pub mod catalog_forms;
pub mod clauses;
pub mod duplicate_columns;
pub mod file_calls;
pub(crate) mod frame_exclusion;
pub(crate) mod hypothetical;
pub mod named_windows;
mod postgres_calls;
pub mod row_values;
pub mod sampling;
#[doc(hidden)]
pub mod sequence_calls;
pub(crate) mod set_functions;
pub(crate) mod short_clauses;
pub(crate) mod shorthands;
pub(crate) mod templates;
pub mod time_forms;
pub(crate) mod typed_operators;
#[doc(hidden)]
pub mod versions;

pub use crate::compat::{case_in_values, forms, inner_values, join_using, key_groups, parameters_in_values};
