//! A dashboard's short queries: beside DuckDB, and beside other work on the same cluster.
//!
//! Each public method of [`DashboardBench`] is a section with its own cluster. An answer unlike DuckDB's fails it.

mod joins;
mod neighbours;
mod port;
mod reference;
mod shapes;
mod short_queries;

use std::{path::Path, time::Duration};

pub use self::reference::Reference;
use crate::{dataset::Dataset, events::generate_tables, findings::Findings, scale_out::cpu_seconds};

/// The fact table and its dimensions.
pub const STAR: [&str; 4] = ["sales", "customers", "items", "stores"];

/// The table of [`DashboardBench::two_days`].
pub const ORDERS: &str = "orders";

/// Writes the tables as Parquet files, unless an earlier call has. Blocks.
///
/// # Errors
/// DuckDB cannot be installed or fails, or `dir` holds files that it did not write.
pub fn generate(dir: &Path, scale: f64) -> anyhow::Result<Dataset> {
    generate_tables("sales", &[("sales", "sale_id"), (ORDERS, "order_id")], dir, scale)
}

/// A cluster with its tables loaded.
#[derive(Debug)]
pub struct Target {
    pub flight_url: String,
    pub postgres_url: String,
    /// The process IDs of its scheduler, and then of its executors.
    pub pids: Vec<u32>,
}

impl Target {
    /// The CPU seconds so far of the scheduler, and of the executors.
    fn cpu_seconds(&self) -> anyhow::Result<[f64; 2]> {
        let mut seconds = [0.0; 2];
        for (position, pid) in self.pids.iter().enumerate() {
            seconds[position.min(1)] += cpu_seconds(*pid)?;
        }
        Ok(seconds)
    }
}

/// The run of one section.
pub struct DashboardBench<'a> {
    pub findings: &'a mut Findings,
    pub reference: Reference,
    pub target: Target,
    /// How long each figure is measured.
    pub duration: Duration,
}
