//! Keeps one statement from exhausting a process's stack, memory or time.
//!
//! * [`memory`] and [`watch`] hold the budgets: bytes for computed values, time for planning. [`work`] counts what an
//!   operator has spent.
//! * [`bounded`], [`concat`](mod@concat) and [`collected`] check the size of a value before it is allocated; `sizes`
//!   estimates it.
//! * [`outflow`] bounds what an operator hands on slice by slice, and [`joins`] the nested values that a join copies.
//! * [`types`], [`sketches`] and [`unnest`] bound what is allocated for a type, a sketch and the rows of a list.
//! * [`chain_sql`] is the SQL form of a long chain of operators as one flat call.
//!
//! The limits on a statement's text and plan are in `ancho_sql::limits`.
pub mod bounded;
pub mod chain_sql;
pub mod collected;
pub mod concat;
pub mod joins;
pub mod memory;
pub mod outflow;
mod sizes;
pub mod sketches;
pub mod types;
pub mod unnest;
pub mod watch;
pub mod work;

use crate::runtime::error::{Condition, Error};

/// The error for a statement that is too large or too deep to plan.
pub fn too_complex(message: impl Into<String>) -> Error {
    Error::invalid(message).with(Condition::TooComplex)
}

/// The error for a value or a text beyond a size limit.
pub fn too_large(message: impl Into<String>) -> Error {
    Error::invalid(message).with(Condition::LimitExceeded)
}
