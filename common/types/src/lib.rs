//! Which Arrow types a table can store, use as a key and widen to. The catalog and the storage engine both follow these rules.
//!
//! Each user words its own errors. [`key_filter`] holds the join keys that the query engine hands to the storage engine, and
//! `yielding` the cooperative yield of both.

pub mod counting;
pub mod digits;
pub mod infinity;
pub mod json_paths;
pub mod key_filter;
pub mod measure;
mod roles;
pub mod sketch;
mod storable;
pub mod string_views;
mod widen;
pub mod yielding;

pub use roles::{
    MAX_CLUSTER_COLUMNS, MAX_INDEX_COLUMNS, is_cluster_type, is_index_type, is_key_type, is_sort_type, is_time_type,
};
pub use roles::{is_text, value_type};
pub use storable::INTERVAL;
pub use storable::{Unstorable, try_for_each_field, unstorable};
pub use widen::{Widening, widening};
