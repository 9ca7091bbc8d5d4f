//! SQL text to logical plans that DataFusion answers correctly. Nothing here knows of a cluster.
//!
//! [`passes`] lists the steps in the order in which they run. They are in:
//!
//! * [`parse`] – text to syntax trees
//! * [`ast`] – syntax trees
//! * `bind` – syntax trees to logical plans, with names and types resolved
//! * [`logical`] – logical plans
//! * [`decorrelate`] – correlated subqueries
//! * `dialect` – PostgreSQL's values, types and column names
//! * `on_demand` – functions that are bound to one statement
//! * [`limits`] – bounds on a statement's size, depth and planning time
pub mod ast;
mod bind;
mod decorrelate;
pub mod dialect;
pub mod limits;
pub mod logical;
pub mod on_demand;
pub mod parse;
pub mod passes;
pub mod redact;
mod syntax;
#[cfg(test)]
mod tests;
