//! Date and time arithmetic over the whole range of each type. Partition expressions and queries both use it.
#[doc(hidden)]
pub mod infinity;
pub mod instants;
pub mod offsets;
#[doc(hidden)]
pub mod precision;
pub mod truncation;
#[doc(hidden)]
pub mod written_dates;
#[doc(hidden)]
pub mod written_intervals;
