//! Released items that the product no longer uses.
pub(crate) mod adapter;
pub mod placeholders;
pub(crate) mod sql_service;
mod sql_service_macro;
