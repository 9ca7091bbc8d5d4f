//! PostgreSQL's dialect. It ends in the binder: a plan has only ordinary casts and calls.
//!
//! * `spellings` has the operators and types that mean something else, and `names` the names of result columns.
//! * `typed` hands each bound node to `operators`, `calls`, `aggregates` and `casts`.
//!   Those on intervals, JSON, strings, times and arrays first pass `intervals`, `jsonb`, `texts`, `bytes`, `times` and `arrays`.
//! * `relations` types set operations and `VALUES`.
//! * `input_order` hands the order of a subquery to the aggregates above it.
pub(crate) mod aggregates;
pub(crate) mod arrays;
mod bytes;
pub(crate) mod calls;
mod casts;
mod chains;
pub(crate) mod comparisons;
mod guards;
pub(crate) mod input_order;
mod intervals;
mod jsonb;
mod math;
pub(crate) mod names;
pub(crate) mod numbers;
pub(crate) mod operators;
mod quoted_numbers;
pub(crate) mod refusals;
pub(crate) mod relations;
pub(crate) mod spellings;
mod texts;
pub(crate) mod time_casts;
mod times;
pub(crate) mod typed;

pub use self::casts::{assign_columns, assign_inserted, assigned};
pub(crate) use self::casts::{is_cast_to, prepared};
