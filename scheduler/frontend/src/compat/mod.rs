//! Released items that the product no longer uses.
pub(crate) mod adapter;
pub(crate) mod binding;
pub(crate) mod metrics;
pub mod placeholders;
pub(crate) mod sql_service;
mod sql_service_macro;
