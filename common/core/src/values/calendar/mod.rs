//! Date and time arithmetic over the whole range of each type. Partition expressions and queries both use it.
pub mod infinity;
pub mod instants;
pub mod offsets;
pub mod precision;
pub mod truncation;
pub mod written_dates;
pub mod written_intervals;
