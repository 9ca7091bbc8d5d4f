//! Fetches partitions and their files from other executors.
//!
//! * `copies` – one task for each partition that is being copied
//! * `hot` – what a copy reads before it takes over
//! * `peer` – the client of another executor's transfer service, and the rate limit
//! * `shelf` – the directories of copies
pub(crate) mod copies;
mod hot;
mod peer;
mod shelf;

pub use self::copies::{Copies, CopyReport, CopyWanted};
pub(crate) use self::{
    copies::CopyOrder,
    hot::Hot,
    peer::{MAX_RANGE, Peer, Throttle},
    shelf::put_in_place,
};
