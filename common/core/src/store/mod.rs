//! Where data is stored: object stores, snapshots and the cold tier, and the calls that check and recover it.
pub mod cold_tier;
pub mod holds;
pub mod object_stores;
pub mod recovery;
pub mod scrub;
pub mod snapshot;
