//! The resident memory of a process.

use std::fs;

/// The most resident memory that a process has had; `None` without Linux's `/proc`.
pub fn peak_resident_bytes(pid: u32) -> Option<u64> {
    status_bytes(pid, "VmHWM:")
}

/// A size in the status file of a process.
pub(crate) fn status_bytes(pid: u32, label: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(label))?;
    line.split_whitespace().next()?.parse::<u64>().ok().map(|kib| kib << 10)
}
