//! Several statements that read one state, see their own changes, and are applied together or not at all.
mod abandoned;
mod isolation;
mod meaning;
mod outside;
pub(crate) mod random;
mod serializable;
mod slow;
mod swaps;
