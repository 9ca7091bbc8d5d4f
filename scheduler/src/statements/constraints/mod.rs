//! Defaults, `CHECK` and `UNIQUE` in the statements that declare them. `write` enforces them.
pub(super) mod alter;
pub(super) mod declare;
pub(super) mod defaults;
pub(super) mod like;
pub(super) mod text;
mod validate;
