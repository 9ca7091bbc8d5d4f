//! How the CPU time of TPC-H grows with the number of executors, and how evenly the nodes share it.
//!
//! All nodes run on one machine and share its cores, so elapsed time would say nothing about a real cluster.

mod measure;
mod report;

pub use measure::{ScaleOut, cpu_seconds};
pub use report::{ClusterCpu, QueryCpu, ScaleOutReport};
