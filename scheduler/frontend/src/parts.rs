//! A result in parts, which a client fetches separately and from any scheduler.
use ancho_core::fingerprint::Fingerprint;
use serde::{Deserialize, Serialize};

/// The largest value of `result_endpoints`.
pub(crate) const MAX_PARTS: usize = 64;

/// One part. It comes back in a client's ticket, so it grants nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultPart {
    /// From 0.
    pub index: usize,
    pub count: usize,
    /// The version of the table that all parts read.
    pub version: u64,
    /// Of the plan and the partitions. Parts that agree on it add up to the result.
    pub basis: Fingerprint,
}

/// A part, and the Flight URL of the scheduler that should serve it, unless that is this one.
pub type LocatedPart = (ResultPart, Option<String>);
