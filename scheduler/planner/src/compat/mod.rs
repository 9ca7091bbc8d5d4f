//! Released items that the product no longer uses.
pub mod cost;
pub mod gather;
pub mod handlers;
pub mod reduce;
mod reuse;
pub mod rules;
pub mod session;
pub mod system;
