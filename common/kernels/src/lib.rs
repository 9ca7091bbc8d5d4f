//! Loops over slices, compiled for several instruction sets and chosen at run time. Nothing here is public API.

pub mod arithmetic;
pub mod code_index;
mod compact;
pub mod compressed_text;
mod dispatch;
pub mod encode;
pub mod filter;
pub mod functions;
pub mod groups;
pub mod integers;
pub mod interleave;
pub mod json_paths;
pub mod lanes;
pub mod like;
pub mod masks;
pub mod narrow;
pub mod number_hash;
pub mod points;
mod prefetch;
pub mod radix_sort;
mod text_hash;
pub mod totals;
