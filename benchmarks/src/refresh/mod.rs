//! How fast a dataset copies a PostgreSQL table, how closely it follows its changes, and what an idle append reads.

mod files;
mod orders;
mod report;
mod shops;
mod workload;

pub use files::AppendFiles;
pub use orders::{Mode, Orders};
pub use report::{CopyTimes, NodeMemory, RefreshReport, StreamFigures};
pub use shops::{DatabaseFigures, Shops};
pub use workload::{Observed, Workload};
