//! CPU quotas with cgroup v1 or v2. Only groups that were created here are written to.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, bail};

/// With the default of 100 ms, a short query would fit into one burst.
const PERIOD_MICROS: f64 = 10_000.0;
/// The kernel accepts no less.
const MIN_QUOTA_MICROS: f64 = 1_000.0;
/// How long the last threads of a stopped process may stay in its group.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The directory of this process's group in the hierarchy with the CPU controller.
pub(super) fn own_group() -> anyhow::Result<PathBuf> {
    let read = |path: &str| fs::read_to_string(path).with_context(|| format!("read {path}"));
    locate(&read("/proc/self/cgroup")?, &read("/proc/self/mountinfo")?).context("no CPU cgroup is mounted")
}

fn locate(memberships: &str, mounts: &str) -> Option<PathBuf> {
    let has_cpu = |list: &str| list.split(',').any(|name| name == "cpu");
    let groups = || memberships.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let v1 = groups().find(|(controllers, _)| has_cpu(controllers));
    let (_, group) = v1.or_else(|| groups().find(|(controllers, _)| controllers.is_empty()))?;
    mounts.lines().find_map(|line| {
        let (mount, filesystem) = line.split_once(" - ")?;
        let (mut mount, mut filesystem) = (mount.split(' '), filesystem.split(' '));
        let (root, dir, kind, options) = (mount.nth(3)?, mount.next()?, filesystem.next()?, filesystem.nth(1)?);
        let fits = if v1.is_some() { kind == "cgroup" && has_cpu(options) } else { kind == "cgroup2" };
        Some(Path::new(dir).join(Path::new(group).strip_prefix(root).ok().filter(|_| fits)?))
    })
}

/// A child group. Dropping it removes it, so its process must have been stopped.
pub(super) struct Group {
    dir: PathBuf,
    cores: f64,
}

impl Group {
    /// Moves a process with all its threads into a new group, whose quota is not enforced yet.
    pub(super) fn create(parent: &Path, pid: u32, cores: f64) -> anyhow::Result<Self> {
        let dir = parent.join(format!("ancho-bench-{}-{pid}", std::process::id()));
        fs::create_dir(&dir).with_context(|| format!("create {}", dir.display()))?;
        let group = Self { dir, cores };
        // Refusals show while the group is still empty.
        group.enforce(true)?;
        group.enforce(false)?;
        write(&group.dir, "cgroup.procs", &pid.to_string())?;
        Ok(group)
    }

    pub(super) fn enforce(&self, on: bool) -> anyhow::Result<()> {
        set_quota(&self.dir, self.cores, on)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let start = Instant::now();
        while let Err(error) = fs::remove_dir(&self.dir) {
            if error.kind() != ErrorKind::ResourceBusy || start.elapsed() > REMOVAL_TIMEOUT {
                eprintln!("warning: cannot remove the cgroup {}: {error}", self.dir.display());
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

fn set_quota(dir: &Path, cores: f64, on: bool) -> anyhow::Result<()> {
    let quota = (cores * PERIOD_MICROS).max(MIN_QUOTA_MICROS);
    let (quota, period) = (format!("{quota:.0}"), format!("{:.0}", quota / cores));
    if dir.join("cpu.max").exists() {
        write(dir, "cpu.max", &format!("{} {period}", if on { quota.as_str() } else { "max" }))
    } else if dir.join("cpu.cfs_quota_us").exists() {
        write(dir, "cpu.cfs_period_us", &period)?;
        write(dir, "cpu.cfs_quota_us", if on { quota.as_str() } else { "-1" })
    } else {
        bail!("the CPU controller is not enabled for the children of {}", dir.parent().unwrap_or(dir).display())
    }
}

fn write(dir: &Path, name: &str, value: &str) -> anyhow::Result<()> {
    let file = dir.join(name);
    fs::write(&file, value).with_context(|| format!("write {value} to {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_is_found_in_either_version_and_in_a_container() {
        let mounts = "1 0 0:1 / /g/set rw - cgroup cgroup rw,cpuset\n\
                      2 0 0:2 / /g/v2 rw shared:4 - cgroup2 cgroup2 rw\n\
                      3 0 0:3 /box /g/cpu rw - cgroup cgroup rw,cpu,cpuacct";
        assert_eq!(locate("2:cpuset:/x\n1:cpu,cpuacct:/box/a\n0::/b", mounts), Some("/g/cpu/a".into()));
        assert_eq!(locate("0::/b/c", mounts), Some("/g/v2/b/c".into()));
        assert_eq!(locate("1:cpu:/elsewhere", mounts), None);
    }

    #[test]
    fn a_quota_is_written_in_the_form_of_its_version() {
        for (file, cores, on, expected) in [
            ("cpu.max", 0.15, true, "1500 10000"),
            ("cpu.max", 0.05, true, "1000 20000"),
            ("cpu.max", 0.15, false, "max 10000"),
            ("cpu.cfs_quota_us", 2.0, true, "20000"),
            ("cpu.cfs_quota_us", 2.0, false, "-1"),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            write(dir.path(), file, "").expect("created");
            set_quota(dir.path(), cores, on).expect("set");
            assert_eq!(fs::read_to_string(dir.path().join(file)).expect("read"), expected);
        }
    }

    #[test]
    fn a_parent_without_the_controller_is_refused_and_left_empty() {
        let dir = tempfile::tempdir().expect("a directory");
        let error = Group::create(dir.path(), std::process::id(), 0.5).err().expect("refused");
        assert!(error.to_string().starts_with("the CPU controller is not enabled"), "{error}");
        assert_eq!(fs::read_dir(dir.path()).expect("listed").count(), 0);
    }
}
