//! Released items that the product no longer uses.
pub mod as_of;
pub mod calls;
pub mod case_in_values;
pub mod casts;
pub mod duplicate_columns;
pub mod forms;
pub mod guarded;
pub mod inner_values;
pub mod join_using;
pub mod key_groups;
pub mod misplaced;
pub mod nesting;
pub mod parameters_in_values;
pub mod passes;
pub mod positions;
pub mod row_values;
