//! The event analytics benchmark: a fact table in time order with three dimensions, and 20 queries.

mod generate;
mod queries;

pub use generate::{DEFAULT_BUCKETS, generate};
pub use queries::QUERIES;
