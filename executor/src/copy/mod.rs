//! Copies of partitions that come from other executors, and the files that these come for.
//!
//! ```text
//!   owner                               target
//!     Export ◄─────────────────────────── a manifest of the newest version, pinned for as long as it is read
//!     Read   ◄─────────────────────────── ranges of its files ─► copies/<id>/v<version>/
//!                                         … and again, with the files that are here, until the schedulers make it the owner:
//!                                         then the directory goes to partitions/<id>
//! ```
//!
//! * [`service`] – what an owner gives
//! * [`copies`] – the target's work, round after round; defined in `fetch`, since the host depends on it
pub(crate) mod service;

pub use self::service::TransferService;
pub use crate::fetch::{Copies, CopyReport, CopyWanted};
