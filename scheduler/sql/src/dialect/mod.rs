//! PostgreSQL's dialect. It ends in the binder: a plan has only ordinary casts and calls.
//!
//! * `spellings` and `names` rewrite a statement that was just parsed.
//! * `marks` hands the expressions whose meaning depends on types to `operators`, `calls`, `aggregates` and `casts`.
//! * `relations` makes those types right.
mod aggregates;
mod calls;
mod casts;
mod guards;
mod jsonb;
pub(crate) mod marks;
pub(crate) mod names;
mod numbers;
mod operators;
pub(crate) mod relations;
pub(crate) mod spellings;

pub use self::{
    casts::{assign_columns, assign_inserted, assigned},
    marks::expr_planner,
    relations::relation_planner,
};
