//! The former name of [`dependent_join`](super::dependent_join).
pub use super::dependent_join::rewrite;
