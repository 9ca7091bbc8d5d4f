//! Released items that the product no longer uses.
pub mod csv_format;
pub(crate) mod filters;
