//! What defines a table: its source, options, partitioning, column changes and look-ups.
pub mod alter;
pub(crate) mod fields;
pub mod lookup;
pub mod partition;
pub mod source;
mod stored;
pub mod table_options;
