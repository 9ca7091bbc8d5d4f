//! Loops that write columns. A `valid` slice has one flag for each row, or none if no row is NULL.

pub mod dictionary;
pub mod integers;
pub mod strings;
pub mod tokens;

#[inline(always)]
fn is_valid(valid: &[bool], row: usize) -> bool {
    valid.get(row).is_none_or(|valid| *valid)
}
