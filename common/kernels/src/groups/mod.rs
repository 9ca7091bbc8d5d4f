//! Tables that number the distinct keys of an aggregate.
//!
//! A large table misses the processor's cache on every lookup. So keys are looked up a chunk at a time, in passes without
//! unpredictable branches, whose misses overlap.
mod ascending;
mod index;
mod rows;
mod strings;
#[cfg(test)]
mod tests;
mod words;

pub(crate) use self::words::is_constant;
pub use self::{
    rows::append_rows,
    strings::{StringTable, Strings},
    words::{NULL, WordTable},
};
