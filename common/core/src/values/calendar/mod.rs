//! Date and time arithmetic over the whole range of each type. Partition expressions and queries both use it.
pub mod instants;
pub mod offsets;
pub mod truncation;
