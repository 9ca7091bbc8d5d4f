//! Gives every executor the same CPU, whatever the size of its cluster.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::Context;
use serde::Serialize;

use super::cgroups::{Group, own_group};
use crate::postgres::succeed;

/// The scheduler gets the quota of this many executors.
const SCHEDULER_SHARES: f64 = 2.0;
/// The share of the machine that all quotas add up to. On a busier one, processes get less than their quota.
const MACHINE_SHARE: f64 = 0.75;

/// Cores for each executor, such that the largest cluster fits. At most one, which any executor can keep busy.
pub fn default_quota(cores: usize, executors: usize) -> f64 {
    (MACHINE_SHARE * cores as f64 / (executors as f64 + SCHEDULER_SHARES)).min(1.0)
}

/// How the nodes are limited.
#[derive(Debug, Serialize)]
#[serde(tag = "method", rename_all = "lowercase")]
pub enum CpuLimit {
    /// A cgroup for each node.
    Quota { parent: PathBuf, cores: f64 },
    /// A core for each executor, in clusters that are small enough.
    Pinned { cpus: Vec<u32> },
}

/// The limits of one cluster. Drop it after its processes have stopped.
#[derive(Default)]
pub struct Limited {
    groups: Vec<Group>,
    /// The executors share cores, so elapsed time says nothing about their number.
    pub shared: bool,
}

impl CpuLimit {
    /// Quotas in children of `parent`, by default of this process's group.
    ///
    /// # Errors
    /// A trial with a child process was refused.
    pub fn quota(parent: Option<&Path>, cores: f64) -> anyhow::Result<Self> {
        let parent = parent.map_or_else(own_group, |dir| Ok(dir.to_owned()))?;
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().context("run cat")?;
        let group = Group::create(&parent, child.id(), cores * SCHEDULER_SHARES);
        // Closes its input, which ends it.
        child.wait()?;
        group.map(|_| Self::Quota { parent, cores })
    }

    /// Pinning to the cores that this process may use; to none without `taskset`.
    pub fn pinned() -> Self {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        let list = list.filter(|_| succeed(Command::new("taskset").arg("--version")).is_ok());
        let mut cpus = list.and_then(cpu_list).unwrap_or_default();
        // A container's own quota may cover fewer.
        cpus.truncate(std::thread::available_parallelism().map_or(1, usize::from));
        Self::Pinned { cpus }
    }
}

impl fmt::Display for CpuLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quota { cores, .. } => {
                write!(f, "{cores:.2} cores for each executor, {:.2} for the scheduler", cores * SCHEDULER_SHARES)
            }
            Self::Pinned { cpus } => write!(f, "one core for each executor; more than {} are a model", cpus.len()),
        }
    }
}

impl Limited {
    /// Takes in the processes of a cluster that the caller started, the scheduler first.
    pub fn attach(&mut self, limit: &CpuLimit, pids: &[u32]) -> anyhow::Result<()> {
        match limit {
            CpuLimit::Quota { parent, cores } => {
                for (node, pid) in pids.iter().enumerate() {
                    let shares = if node == 0 { SCHEDULER_SHARES } else { 1.0 };
                    self.groups.push(Group::create(parent, *pid, cores * shares)?);
                }
            }
            CpuLimit::Pinned { cpus } if pids.len() > cpus.len() + 1 => self.shared = true,
            CpuLimit::Pinned { cpus } => {
                for (pid, cpu) in pids.iter().skip(1).zip(cpus) {
                    let pin = || succeed(Command::new("taskset").arg("-apc").args([cpu.to_string(), pid.to_string()]));
                    // It fails if a thread ends meanwhile.
                    pin().or_else(|_| pin())?;
                }
            }
        }
        Ok(())
    }

    /// Enforces or lifts the quotas.
    pub fn enforce(&self, on: bool) -> anyhow::Result<()> {
        self.groups.iter().try_for_each(|group| group.enforce(on))
    }
}

fn cpu_list(list: &str) -> Option<Vec<u32>> {
    let mut cpus = Vec::new();
    for range in list.trim().split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        cpus.extend(first.parse::<u32>().ok()?..=last.parse().ok()?);
    }
    Some(cpus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_cluster_fits_the_machine() {
        assert_eq!([default_quota(2, 8), default_quota(64, 8)], [0.15, 1.0]);
        assert_eq!(cpu_list("\t0-2,8"), Some(vec![0, 1, 2, 8]));
    }
}
