//! Rewrites of the subqueries that DataFusion cannot plan or would answer wrongly.
//!
//! [`dependent_join`] is the general method. The others handle common forms more cheaply.
mod correlation;
pub mod dependent_join;
pub mod exists_in;
pub mod grouped_subqueries;
pub mod limits;
pub mod on_subqueries;
pub(crate) mod quantifiers;
pub mod single_row;
pub mod sort_subqueries;
pub mod values;
