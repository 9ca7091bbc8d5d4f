//! Released items that the product no longer uses.
pub mod rules;
