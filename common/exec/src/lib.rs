//! What schedulers and executors both run: plan nodes, SQL functions and analyzer rules.
//!
//! Each module uses only those after it: [`plan`], [`operators`], [`files`], [`functions`], [`exact`], [`workarounds`].
pub mod assertion;
pub mod exact;
pub mod figures;
pub mod files;
pub mod functions;
pub mod operators;
pub mod plan;
mod sealed;
pub mod workarounds;
