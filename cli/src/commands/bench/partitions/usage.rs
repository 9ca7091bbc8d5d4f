//! The memory, open files and idle CPU time of a cluster's processes, from Linux's `/proc`.
use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use ancho_benchmarks::{findings::Findings, resident::peak_resident_bytes, scale_out::cpu_seconds};

use super::{OPEN_FILES, OTHER};
use crate::commands::bench::nodes;

const SAMPLE_EVERY: Duration = Duration::from_millis(100);

/// The peaks of each node, over its restarts.
#[derive(Debug, Default)]
pub(super) struct Usage(BTreeMap<String, Peaks>);

#[derive(Debug, Default)]
struct Peaks {
    resident_bytes: u64,
    open_files: usize,
}

impl Usage {
    /// Samples the cluster in `dir` while `work` runs.
    pub(super) async fn during<T>(&mut self, dir: &Path, mut work: impl Future<Output = T> + Unpin) -> T {
        loop {
            let ended = tokio::time::timeout(SAMPLE_EVERY, &mut work).await;
            self.sample(dir);
            if let Ok(result) = ended {
                return result;
            }
        }
    }

    /// Finds nothing while a node is stopped.
    fn sample(&mut self, dir: &Path) {
        for (name, pid) in nodes(dir).unwrap_or_default() {
            let peaks = self.0.entry(name).or_default();
            peaks.resident_bytes = peaks.resident_bytes.max(peak_resident_bytes(pid).unwrap_or(0));
            peaks.open_files = peaks.open_files.max(fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count));
        }
    }

    /// Adds the peaks, those of memory beside the ones of the cluster with `few` partitions.
    pub(super) fn report(&self, few: &Self, findings: &mut Findings) {
        let mib = |peaks: &Peaks| peaks.resident_bytes as f64 / 1_048_576.0;
        for (name, peaks) in &self.0 {
            let other = (OTHER, few.0.get(name).map_or(f64::NAN, mib));
            findings.cost(&format!("peak memory, {name}"), "MiB", mib(peaks), other, None);
        }
        for (name, peaks) in &self.0 {
            let limit = ("ulimit -n", OPEN_FILES as f64);
            findings.cost(&format!("most open files, {name}"), "files", peaks.open_files as f64, limit, None);
        }
    }
}

/// Adds the CPU time of both clusters without statements. They share the cores, so what one spends in the background
/// slows the statements of both, and does not show in their ratio.
pub(super) async fn at_rest(dirs: [&Path; 2], duration: Duration, findings: &mut Findings) -> anyhow::Result<()> {
    let before = [total_cpu_seconds(dirs[0])?, total_cpu_seconds(dirs[1])?];
    tokio::time::sleep(duration).await;
    let after = [total_cpu_seconds(dirs[0])?, total_cpu_seconds(dirs[1])?];
    let percent = |side: usize| (after[side] - before[side]) / duration.as_secs_f64() * 100.0;
    findings.cost("CPU at rest, all nodes", "% of a core", percent(0), (OTHER, percent(1)), None);
    Ok(())
}

fn total_cpu_seconds(dir: &Path) -> anyhow::Result<f64> {
    nodes(dir)?.into_iter().map(|(_, pid)| cpu_seconds(pid)).sum()
}
