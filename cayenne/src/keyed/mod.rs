//! Tables with a primary key: finding the stored rows of keys, and what a write means for them.
//!
//! ```text
//! StagedWriter ─▶ KeyedRows ─▶ finish: repeats of the write itself are hidden, effects are counted
//!                                │
//! publish / rebase ──────────────┴─▶ resolve against the newest version ─▶ rows to hide, then the commit
//! ```
//!
//! What a write leaves of its own rows is fixed when it is finished. What it does to stored rows is worked out anew
//! when it is published, so the later commit wins whatever came between, and no stored file has to stay for a write
//! that is only staged.
//!
//! * [`cover`]: brings the index of [`Keyed`](crate::partition::keyed::Keyed) up to date;
//! * [`sharing`]: divides one memory among the indexes of partitions;
//! * [`reader`]: keys of stored and staged files;
//! * [`rows`]: the keys of a write while it is written;
//! * [`resolve`]: a write against the stored rows;
//! * [`carry`]: deletes of rows that are being rewritten;
//! * [`lookup`]: rows by key, as a plan;
//! * [`get`]: rows without a plan. `by_key` and `by_index` find their positions and `blocks` reads them, within an `effort`;
//! * `row_ids`: the same for a statement that changes the rows.

mod blocks;
mod by_index;
mod by_key;
pub(crate) mod carry;
pub(crate) mod cover;
mod effort;
pub(crate) mod get;
pub(crate) mod lookup;
pub(crate) mod reader;
pub(crate) mod resolve;
mod row_ids;
pub(crate) mod rows;
pub(crate) mod sharing;
