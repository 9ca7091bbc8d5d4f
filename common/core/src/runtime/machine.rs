//! Default limits that follow from the machine: its memory or the limit of the process's cgroup, and the size of a disk.
use std::{collections::HashSet, fs, os::unix::fs::MetadataExt, path::Path};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Taken for the memory of a machine that does not tell it.
const ASSUMED_MEMORY: u64 = 8 << 30;
/// With less, ordinary batches would be refused.
const SMALLEST_SHARE: u64 = 128 << 20;

/// The `--memory` of each node where none is given, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DefaultMemory {
    /// Of each scheduler.
    pub scheduler: u64,
    /// Of each executor.
    pub executor: u64,
}

impl DefaultMemory {
    /// For a node that knows of no other here: a quarter for a scheduler, half for an executor.
    #[must_use]
    pub fn alone() -> Self {
        Self::shared_by(1, 1)
    }

    /// For the nodes of a local cluster.
    #[must_use]
    pub fn shared_by(schedulers: usize, executors: usize) -> Self {
        Self::divide(available_memory(Path::new("/")).unwrap_or(ASSUMED_MEMORY), schedulers, executors)
    }

    /// An executor gets two shares and a scheduler one. A quarter is left for caches and for what no pool counts.
    fn divide(available: u64, schedulers: usize, executors: usize) -> Self {
        let shares = (schedulers + 2 * executors).max(3) as u64;
        let share = (available / 4 * 3 / shares).max(SMALLEST_SHARE);
        Self { scheduler: share, executor: 2 * share }
    }
}

/// The resident memory of this process; `None` on systems without `/proc`.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    size_in(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// The bytes of a line such as `MemTotal: 16 kB`.
fn size_in(text: &str, label: &str) -> Option<u64> {
    let kib = text.lines().find_map(|line| line.strip_prefix(label)?.strip_suffix("kB"))?;
    kib.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// The least of the machine's memory and the limits of this process's cgroups and their ancestors.
fn available_memory(root: &Path) -> Option<u64> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let (meminfo, cgroups) = (read("proc/meminfo"), read("proc/self/cgroup"));
    let machine = size_in(&meminfo, "MemTotal:");
    cgroups.lines().filter_map(|line| cgroup_limit(root, line)).chain(machine).min()
}

/// The limit for a line of `/proc/self/cgroup`, which is `id:controllers:path`.
fn cgroup_limit(root: &Path, line: &str) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
    let (mount, file) = match controllers {
        "" => ("sys/fs/cgroup", "memory.max"),
        _ if controllers.split(',').any(|name| name == "memory") => ("sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => return None,
    };
    // A container may have its own group mounted as the root, while `path` is the host's. No limit reads `max`.
    let limit = |group: &Path| fs::read_to_string(root.join(mount).join(group).join(file)).ok()?.trim().parse().ok();
    Path::new(path.trim_start_matches('/')).ancestors().filter_map(limit).min()
}

/// Raises the soft limit of open files to the hard one. The usual 1,024 is only there for programs that call `select`.
///
/// # Errors
/// The system refuses; the limit stays.
pub fn raise_descriptor_limit() -> std::io::Result<()> {
    /// Linux's default for the most that a process may have.
    const UNLIMITED: u64 = 1 << 20;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(UNLIMITED);
    if current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })?;
    }
    Ok(())
}

/// The most bytes that queries may spill into a directory: the size of its file system, not DataFusion's fixed 100 GiB.
#[must_use]
pub fn spill_limit(dir: &Path) -> u64 {
    let size = nix::sys::statvfs::statvfs(dir).map(|stat| stat.blocks().saturating_mul(stat.fragment_size()));
    // Some file systems report no size.
    size.ok().filter(|size| *size > 0).unwrap_or(u64::MAX)
}

/// The bytes of the files below a directory. Blocks; what cannot be read does not count.
#[must_use]
pub fn directory_bytes(dir: &Path) -> u64 {
    directory_bytes_up_to(dir, u64::MAX)
}

/// The same, but at most `limit`, at which the walk ends.
#[must_use]
pub fn directory_bytes_up_to(dir: &Path, limit: u64) -> u64 {
    unseen_bytes(dir, limit, &mut HashSet::new())
}

/// A file with several hard links counts once: `seen` has the devices and inodes of such files.
fn unseen_bytes(dir: &Path, limit: u64, seen: &mut HashSet<(u64, u64)>) -> u64 {
    let (mut entries, mut bytes) = (fs::read_dir(dir).into_iter().flatten().flatten(), 0);
    while bytes < limit
        && let Some(entry) = entries.next()
    {
        bytes += match entry.file_type() {
            Ok(kind) if kind.is_dir() => unseen_bytes(&entry.path(), limit - bytes, seen),
            _ => match entry.metadata() {
                Ok(meta) if meta.nlink() == 1 || seen.insert((meta.dev(), meta.ino())) => meta.len().min(limit - bytes),
                _ => 0,
            },
        };
    }
    bytes
}

/// `4GiB`, `512MiB`, `2GB`; a bare number counts bytes.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let wrong = || format!("`{text}` is not a size: write for example 512MiB or 4GiB");
    let trimmed = text.trim();
    let (number, unit) =
        trimmed.split_at(trimmed.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(trimmed.len()));
    let number: f64 = number.parse().map_err(|_| wrong())?;
    let factor = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1.0,
        "k" | "kb" => 1e3,
        "m" | "mb" => 1e6,
        "g" | "gb" => 1e9,
        "t" | "tb" => 1e12,
        "kib" => 1024.0,
        "mib" => 1024.0 * 1024.0,
        "gib" => 1024.0 * 1024.0 * 1024.0,
        "tib" => 1024.0 * 1024.0 * 1024.0 * 1024.0,
        _ => return Err(wrong()),
    };
    let size = number * factor;
    // Above 2^53 a double skips whole numbers; nobody means a size that large.
    if size.is_finite() && (1.0..=9e15).contains(&size) { Ok(size.round() as u64) } else { Err(wrong()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// The memory on a machine of 16 GiB with these files below `/sys/fs/cgroup`.
    fn available(cgroups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       16777216 kB\nMemFree:          1024 kB");
        write("proc/self/cgroup", cgroups);
        for (path, text) in files {
            write(&format!("sys/fs/cgroup/{path}"), text);
        }
        available_memory(root.path())
    }

    #[test]
    fn hard_links_of_one_file_count_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a"), b"12345").unwrap();
        fs::write(dir.path().join("b"), b"67").unwrap();
        fs::hard_link(dir.path().join("a"), dir.path().join("c")).unwrap();
        assert_eq!(directory_bytes(dir.path()), 7);
    }

    #[test]
    fn the_tightest_limit_counts() {
        let (one, two) = ("1073741824", "2147483648");
        assert_eq!(available("0::/", &[]), Some(16 * GIB));
        assert_eq!(available("0::/", &[("memory.max", two)]), Some(2 * GIB));
        assert_eq!(available("0::/a/b", &[("a/b/memory.max", "max")]), Some(16 * GIB));
        assert_eq!(available("0::/a/b", &[("a/b/memory.max", two), ("a/memory.max", one)]), Some(GIB));
        let v1 = "5:cpu:/other\n4:memory:/docker/x\n0::/";
        assert_eq!(available(v1, &[("memory/docker/x/memory.limit_in_bytes", two)]), Some(2 * GIB));
        assert_eq!(available(v1, &[("memory/memory.limit_in_bytes", one)]), Some(GIB));
        assert_eq!(available(v1, &[("memory/memory.limit_in_bytes", "9223372036854771712")]), Some(16 * GIB));
        assert_eq!(available(v1, &[("memory/other/memory.limit_in_bytes", one)]), Some(16 * GIB));
        assert_eq!(available_memory(tempfile::tempdir().unwrap().path()), None);
    }

    #[test]
    fn the_nodes_of_a_machine_share_three_quarters_of_it() {
        assert_eq!(DefaultMemory::divide(8 * GIB, 1, 1), DefaultMemory { scheduler: 2 * GIB, executor: 4 * GIB });
        assert_eq!(DefaultMemory::divide(12 * GIB, 3, 3), DefaultMemory { scheduler: GIB, executor: 2 * GIB });
        assert_eq!(DefaultMemory::divide(GIB, 1, 64).scheduler, SMALLEST_SHARE);
    }
}
