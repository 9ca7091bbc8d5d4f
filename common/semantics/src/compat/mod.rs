//! Released items that the product no longer uses.
pub mod any_of_list;
pub mod array_literal;
pub mod group_by;
pub mod literals;
pub mod rules;
pub mod sort_keys;
