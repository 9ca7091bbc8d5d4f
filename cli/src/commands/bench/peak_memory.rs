//! The most resident memory that a process has had since a chosen moment.
use std::fs;

use ancho_benchmarks::resident::peak_resident_bytes;
use anyhow::Context;

/// Makes the kernel forget the peak so far. Returns the bytes that are resident now.
pub(super) fn reset(pid: u32) -> anyhow::Result<u64> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5").context("reset the peak of memory")?;
    bytes(pid)
}

pub(super) fn bytes(pid: u32) -> anyhow::Result<u64> {
    peak_resident_bytes(pid).context("the kernel tells no peak of memory")
}
