//! Keyed tables that are written to, beside DuckDB. Both get the same statements, and must give the same answers.

mod changes;
mod queries;
mod script;
mod tables;

pub(crate) use self::tables::Keys;
pub use self::{changes::Changed, tables::Table};
use crate::{
    findings::Findings,
    runner::{Observations, SqlEngine},
};

/// The run of one section, on engines that have its tables loaded.
pub struct AgedBench<'a> {
    pub findings: &'a mut Findings,
    pub observed: &'a mut Observations,
    pub ancho: &'a mut dyn SqlEngine,
    pub duckdb: &'a mut dyn SqlEngine,
    /// The rows of `orders`; the other tables follow it.
    pub rows: u64,
    /// Runs of each statement after its first.
    pub repeat: u64,
}
