//! Released items that the product no longer uses.
pub mod as_of;
pub mod guarded;
pub mod passes;
