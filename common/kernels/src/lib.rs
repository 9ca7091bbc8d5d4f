//! Loops over slices, compiled for several instruction sets and chosen at run time. Nothing here is public API.

#[doc(hidden)]
pub mod arithmetic;
#[doc(hidden)]
pub mod code_index;
mod compact;
#[doc(hidden)]
pub mod compressed_text;
mod dispatch;
#[doc(hidden)]
pub mod encode;
#[doc(hidden)]
pub mod filter;
#[doc(hidden)]
pub mod functions;
#[doc(hidden)]
pub mod groups;
#[doc(hidden)]
pub mod integers;
#[doc(hidden)]
pub mod interleave;
#[doc(hidden)]
pub mod json_paths;
#[doc(hidden)]
pub mod lanes;
#[doc(hidden)]
pub mod like;
#[doc(hidden)]
pub mod masks;
#[doc(hidden)]
pub mod narrow;
#[doc(hidden)]
pub mod number_hash;
#[doc(hidden)]
pub mod points;
mod prefetch;
#[doc(hidden)]
pub mod radix_sort;
mod text_hash;
#[doc(hidden)]
pub mod totals;
