//! What schedulers and executors both run: [`plan`] nodes, and the [`operators`] that they use.
pub mod operators;
pub mod plan;
