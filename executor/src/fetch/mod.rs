//! Fetches partitions and their files from other executors.
//!
//! * `copies` – one task for each partition that is being copied
//! * `peer` – the client of another executor's transfer service, and the rate limit
//! * `shelf` – the directories of copies
pub mod copies;
mod peer;
mod shelf;

pub use self::copies::{Copies, CopyReport, CopyWanted};
pub(crate) use self::{
    copies::CopyOrder,
    peer::{MAX_RANGE, Peer, Throttle},
    shelf::put_in_place,
};
