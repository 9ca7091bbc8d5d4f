//! The free space of a node's data directory, as the node reports it.
use std::{fs::File, io, path::Path};

use metrics::{Unit, describe_gauge, gauge};
use serde::{Deserialize, Serialize};

/// The node call that executors and schedulers answer with a [`Disk`].
pub const DISK_CALL: &str = "Disk";

/// The file system of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub total_bytes: u64,
    /// What the node may still write, including its reserve.
    pub free_bytes: u64,
    /// With less free, the node takes no new rows.
    pub reserve_bytes: u64,
}

impl Disk {
    /// Asks the system. Blocks.
    ///
    /// # Errors
    /// The directory cannot be looked at.
    pub fn of(dir: &Path, reserve_bytes: u64) -> io::Result<Self> {
        let stat = nix::sys::statvfs::statvfs(dir)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
        Ok(Self { total_bytes: bytes(stat.blocks()), free_bytes: bytes(stat.blocks_available()), reserve_bytes })
    }

    #[must_use]
    pub fn is_full(&self) -> bool {
        self.free_bytes < self.reserve_bytes
    }

    /// The bytes that are free beyond the reserve.
    #[must_use]
    pub fn usable_bytes(&self) -> u64 {
        self.free_bytes.saturating_sub(self.reserve_bytes)
    }

    /// `full`, `low` while less than a tenth is usable, or `ok`.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match (self.is_full(), self.usable_bytes() < self.total_bytes / 10) {
            (true, _) => "full",
            (false, true) => "low",
            (false, false) => "ok",
        }
    }

    /// Sets the metrics of this process, which is an `executor` or a `scheduler`.
    pub fn record(&self, role: &'static str) {
        for (name, bytes, help) in [
            ("ancho_disk_total_bytes", self.total_bytes, "Size of the data directory's file system"),
            ("ancho_disk_free_bytes", self.free_bytes, "Free space for the data directory, including the reserve"),
            ("ancho_disk_reserve_bytes", self.reserve_bytes, "Free space below which the node takes no new rows"),
        ] {
            describe_gauge!(name, Unit::Bytes, help);
            gauge!(name, "role" => role).set(bytes as f64);
        }
    }
}

/// Occupies disk space until the returned file is closed. `path` is unlinked first, so no crash or backup keeps it.
///
/// # Errors
/// The file cannot be created, or the space is not free.
pub fn occupy(path: &Path, bytes: u64) -> io::Result<File> {
    let mut file = File::create(path)?;
    std::fs::remove_file(path)?;
    #[cfg(target_os = "linux")]
    if nix::fcntl::posix_fallocate(&file, 0, bytes.cast_signed()).is_ok() {
        return Ok(file);
    }
    io::copy(&mut io::Read::take(io::repeat(0), bytes), &mut file)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_low_a_tenth_above_its_reserve() {
        let state = |free_bytes| Disk { total_bytes: 1000, free_bytes, reserve_bytes: 50 }.state();
        assert_eq!([49, 50, 149, 150].map(state), ["full", "low", "low", "ok"]);
        // Some file systems report no size.
        assert_eq!(Disk { total_bytes: 0, free_bytes: 0, reserve_bytes: 0 }.state(), "ok");
    }
}
