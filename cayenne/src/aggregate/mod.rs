//! Maintained aggregates: the partial aggregates of each data file, kept in memory.
//!
//! A file never changes, so its state depends only on its deletion vector. To serve any version, the rows in which two
//! vectors differ are read by position and added or subtracted. Nothing is stored on disk.
//!
//! * `cell`, `groups` – the arithmetic, without I/O
//! * `view` – the states of one aggregate over the files of one partition
//! * `cache` – all views of a process, and their memory limit
//! * `exec` – the plan that returns the states
mod cache;
mod cell;
mod exec;
mod groups;
mod view;

use std::sync::Arc;

use ancho_types::measure::Measure;
use datafusion::physical_expr::PhysicalExpr;

pub use self::cache::AggregateCache;

/// An aggregate over a table. Its rows have the columns of `group_by`, then one for each measure: `Int64` for counts,
/// `Float64` or `Decimal256` for sums, and the column's type for extremes. A group may occur in several rows.
#[derive(Debug, Clone, Default)]
pub struct AggregateRequest {
    /// Columns of the table.
    pub group_by: Vec<usize>,
    /// At least one.
    pub measures: Vec<Measure>,
    /// Only rows that pass all of these count. They must give the same result whenever they are evaluated.
    pub predicates: Vec<Arc<dyn PhysicalExpr>>,
    /// Identifies the predicates: requests with the same bytes must select the same rows.
    pub filter_id: Vec<u8>,
}
