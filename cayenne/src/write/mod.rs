//! Everything that changes what a partition holds: staged writes and their publication, transactions, schema changes and
//! replacing files.

pub(crate) mod alter;
mod assigned;
mod merge;
pub(crate) mod publish;
pub(crate) mod replace;
mod savepoint;
pub(crate) mod staged_writer;
pub(crate) mod transaction;
pub(crate) mod uncommitted;
mod updated_rows;
