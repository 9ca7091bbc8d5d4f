//! Defaults, generated columns, `CHECK` and `UNIQUE` in the statements that declare them. `write` enforces them.
mod add_column;
pub(super) mod alter;
pub(super) mod collated;
pub(super) mod declare;
pub(super) mod defaults;
pub(super) mod foreign_keys;
pub(super) mod identity;
pub(super) mod key_actions;
pub(super) mod like;
pub(crate) mod linked_writes;
pub(super) mod names;
pub(super) mod options;
pub(super) mod serial;
pub(super) mod validate;

pub(crate) use crate::write::text;
