//! Rewrites of the subqueries that DataFusion cannot plan or would answer wrongly.
//!
//! [`dependent_join`] is the general method. The others handle common forms more cheaply.
mod correlation;
pub(crate) mod dependent_join;
pub(crate) mod exists_in;
pub(crate) mod grouped_subqueries;
pub mod limits;
pub(crate) mod on_subqueries;
pub(crate) mod quantifiers;
pub(crate) mod single_row;
pub(crate) mod sort_subqueries;
pub(crate) mod values;
