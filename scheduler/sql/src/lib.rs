//! SQL text to logical plans that DataFusion answers correctly. Nothing here knows of a cluster.
//!
//! [`passes`] lists every rewrite in the order in which it runs. The rewrites are in:
//!
//! * [`parse`] – text to syntax trees
//! * [`ast`] – syntax trees
//! * [`logical`] – logical plans
//! * [`decorrelate`] – correlated subqueries
//! * `dialect` – PostgreSQL's values, types and column names
//! * [`limits`] – bounds on a statement's size, depth and planning time
pub mod ast;
mod bind;
mod compat;
pub mod decorrelate;
#[doc(hidden)]
pub mod dialect;
pub mod limits;
pub mod logical;
pub mod parse;
pub mod passes;
pub mod redact;
mod syntax;

#[doc(hidden)]
pub use ancho_core::ignored;
