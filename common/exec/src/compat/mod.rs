//! Released items that have moved, or that the product no longer uses.
pub mod csv;
pub mod files;
pub mod workarounds;
