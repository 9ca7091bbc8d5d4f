//! What schedulers and executors both run: [`plan`] nodes, and the [`operators`] that they use.
mod compat;
pub mod operators;
pub mod plan;

pub use ancho_semantics::{assertion, exact, figures, functions};

pub use self::compat::{files, workarounds};
