//! How elapsed time and CPU time change with the number of executors.
//!
//! All nodes run on one machine, so each gets a fixed part of its CPU.

mod cgroups;
mod chart;
mod curve;
mod limits;
mod measure;
mod report;
mod trino;

pub use measure::{ScaleOut, cpu_seconds};
pub use report::{ClusterCpu, QueryCpu, ScaleOutReport};

pub use self::{
    chart::chart,
    curve::{Curve, Point},
    limits::{CpuLimit, Limited, default_quota},
    trino::Trino,
};
