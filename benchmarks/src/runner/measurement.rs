//! What a suite finds beside the median times: first runs, peak memory, stored sizes, and when each run took place.

use super::conditions::each_file;
use super::duckdb::DuckDbEngine;
use super::engine::SqlEngine;
use super::mixed::Timing;
use super::report::Report;
use crate::resident::peak_resident_bytes;
use serde::Serialize;
use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

/// Added to both sides of a ratio, so that a few milliseconds do not decide it.
pub(crate) const ADDED_MS: f64 = 10.0;

/// The geometric mean of times, each with [`ADDED_MS`].
pub(crate) fn geometric_mean_ms(times: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = times.len() as f64;
    f64::exp(times.map(|time| (time + ADDED_MS).ln()).sum::<f64>() / count)
}

/// A whole run. Its JSON and its text add to those of the report.
#[derive(Debug, Serialize)]
pub struct Measurement {
    #[serde(skip)]
    pub report: Report,
    ratios: Vec<Ratios>,
    #[serde(flatten)]
    observed: Observations,
}

/// What was seen of the engines while they ran.
#[derive(Debug, Default, Serialize)]
pub struct Observations {
    runs: Vec<Run>,
    /// By engine and name.
    processes: BTreeMap<String, BTreeMap<String, Process>>,
    /// By engine.
    stored_bytes: BTreeMap<String, u64>,
}

/// One run of a statement on one engine.
#[derive(Debug, Serialize)]
struct Run {
    label: String,
    engine: String,
    /// Unix time in seconds, to find the run in a profile.
    start: f64,
    end: f64,
    /// `None` if it failed.
    ms: Option<f64>,
}

/// A process over its restarts.
#[derive(Debug, Default, Serialize)]
struct Process {
    pids: Vec<u32>,
    peak_bytes: u64,
}

/// The engine under test against a peer. The geometric mean and the worst ratio have [`ADDED_MS`].
#[derive(Debug, Serialize)]
struct Ratios {
    peer: String,
    of: &'static str,
    total_ms: f64,
    peer_total_ms: f64,
    geometric_mean: f64,
    worst_query: usize,
    worst_ratio: f64,
}

/// The present, as [`Observations::add_run`] takes it.
pub fn unix_seconds() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

/// The size of an engine's files.
///
/// # Errors
/// They cannot be listed.
pub fn stored_bytes(engine: &dyn SqlEngine) -> anyhow::Result<u64> {
    let found: u64 = stored_files(engine)?.iter().map(|(_, bytes)| bytes).sum();
    Ok(engine.recorded_stored_bytes().unwrap_or(0) + found)
}

/// The files of a running engine, with their sizes. Hard links of one file count once.
pub(crate) fn stored_files(engine: &dyn SqlEngine) -> anyhow::Result<Vec<(PathBuf, u64)>> {
    let (mut files, mut seen) = (Vec::new(), HashSet::new());
    for root in engine.stored_paths() {
        each_file(&root, &mut |path, file| {
            let found = file.metadata()?;
            if seen.insert((found.dev(), found.ino())) {
                files.push((path.to_owned(), found.len()));
            }
            Ok(())
        })?;
    }
    Ok(files)
}

impl Observations {
    /// Records a run that has just ended, and the engine's peak memory so far.
    pub fn add_run(&mut self, label: String, engine: &dyn SqlEngine, start: f64, elapsed: Option<Duration>) {
        let ms = elapsed.map(|time| time.as_secs_f64() * 1e3);
        self.runs.push(Run { label, engine: engine.name().to_owned(), start, end: unix_seconds(), ms });
        self.add_peaks(engine);
    }

    /// Records a run of a mixed load that `began` at this Unix time.
    pub(crate) fn add_timing(&mut self, label: String, engine: &str, began: f64, timing: Timing) {
        let start = began + timing.start_ms / 1e3;
        let end = start + timing.ms / 1e3;
        self.runs.push(Run { label, engine: engine.to_owned(), start, end, ms: Some(timing.ms) });
    }

    /// The runs per second of statements with these labels, from the first start to the last end.
    pub(crate) fn rate(&self, labels: &[String], engine: &str) -> f64 {
        let runs: Vec<&Run> =
            self.runs.iter().filter(|run| run.engine == engine && labels.contains(&run.label)).collect();
        runs.first().zip(runs.last()).map_or(f64::NAN, |(first, last)| runs.len() as f64 / (last.end - first.start))
    }

    /// Records the engine's peak memory so far.
    pub fn add_peaks(&mut self, engine: &dyn SqlEngine) {
        if let Some(peak) = engine.recorded_peak_bytes().filter(|peak| *peak > 0) {
            let name = engine.name().to_owned();
            let process = self.processes.entry(name.clone()).or_default().entry(name).or_default();
            process.peak_bytes = process.peak_bytes.max(peak);
        }
        for (name, pid) in engine.process_ids() {
            let Some(peak) = peak_resident_bytes(pid) else { continue };
            let process = self.processes.entry(engine.name().to_owned()).or_default().entry(name).or_default();
            process.peak_bytes = process.peak_bytes.max(peak);
            if process.pids.last() != Some(&pid) {
                process.pids.push(pid);
            }
        }
    }

    /// The times of a statement's successful runs, in their order.
    pub fn times_ms(&self, label: &str, engine: &str) -> Vec<f64> {
        self.runs.iter().filter(|run| run.label == label && run.engine == engine).filter_map(|run| run.ms).collect()
    }

    pub(super) fn add_stored_size(&mut self, engine: &dyn SqlEngine) -> anyhow::Result<()> {
        let bytes = stored_bytes(engine)?;
        if bytes > 0 {
            self.stored_bytes.insert(engine.name().to_owned(), bytes);
        }
        Ok(())
    }
}

impl Measurement {
    pub(super) fn new(report: Report, observed: Observations) -> Self {
        let mut ratios = Vec::new();
        for (position, peer) in report.engines.iter().enumerate().skip(1) {
            let medians: Vec<_> =
                report.queries.iter().filter_map(|query| Some((query.number, query.medians(position)?))).collect();
            let first = |number: usize, engine: &str| observed.times_ms(&format!("Q{number}"), engine).first().copied();
            let firsts: Vec<_> = medians
                .iter()
                .filter_map(|&(number, _)| Some((number, (first(number, &report.engines[0])?, first(number, peer)?))))
                .collect();
            ratios.extend(Ratios::new(peer, "medians", &medians));
            ratios.extend(Ratios::new(peer, "first runs", &firsts));
        }
        Self { report, ratios, observed }
    }

    /// For each peer, the geometric mean of the ratios of the medians, and then of the first runs, with these names.
    pub fn geometric_means(&self) -> Vec<(&'static str, f64)> {
        self.ratios.iter().map(|ratios| (ratios.of, ratios.geometric_mean)).collect()
    }
}

impl Ratios {
    /// From each query's number and its two times.
    fn new(peer: &str, of: &'static str, times: &[(usize, (f64, f64))]) -> Option<Self> {
        let ratios = times.iter().map(|&(number, (ours, theirs))| (number, (ours + ADDED_MS) / (theirs + ADDED_MS)));
        let (worst_query, worst_ratio) = ratios.clone().max_by(|a, b| a.1.total_cmp(&b.1))?;
        Some(Self {
            peer: peer.to_owned(),
            of,
            total_ms: times.iter().map(|(_, pair)| pair.0).sum(),
            peer_total_ms: times.iter().map(|(_, pair)| pair.1).sum(),
            geometric_mean: f64::exp(ratios.map(|(_, ratio)| ratio.ln()).sum::<f64>() / times.len() as f64),
            worst_query,
            worst_ratio,
        })
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Ratios { peer, of, total_ms, peer_total_ms, geometric_mean, worst_query, worst_ratio } in &self.ratios {
            writeln!(
                f,
                "{of} ÷ {peer}: total {:.2} ({total_ms:.0} / {peer_total_ms:.0} ms); with {ADDED_MS} ms added to both: \
                 geometric mean {geometric_mean:.2}, worst {worst_ratio:.2} (Q{worst_query})",
                total_ms / peer_total_ms
            )?;
        }
        write!(f, "{}", self.observed)
    }
}

impl fmt::Display for Observations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sum = |processes: &BTreeMap<String, Process>| -> u64 {
            processes.values().map(|process| process.peak_bytes).sum()
        };
        let peer = DuckDbEngine::NAME;
        for (engine, processes) in &self.processes {
            write!(f, "peak memory of {engine}: {} MiB", sum(processes) >> 20)?;
            if processes.len() > 1 {
                let each = processes.iter().map(|(name, process)| format!("{name} {}", process.peak_bytes >> 20));
                write!(f, " ({})", each.collect::<Vec<_>>().join(", "))?;
            }
            if let Some(theirs) = self.processes.get(peer).filter(|_| engine != peer) {
                write!(f, "; ÷ {peer}: {:.2}", sum(processes) as f64 / sum(theirs) as f64)?;
            }
            writeln!(f)?;
        }
        for (engine, bytes) in &self.stored_bytes {
            writeln!(f, "stored size of {engine}: {:.1} MiB", *bytes as f64 / 1_048_576.0)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::summary::tests::report;

    #[test]
    fn ratios_have_10_ms_added_and_first_runs_have_their_own() {
        let report = report(&[[Some(12.0), Some(1.0), None], [Some(790.0), Some(90.0), None], [None, Some(1.0), None]]);
        let runs = [("ancho", 50.0), ("duckdb", 10.0), ("ancho", 12.0), ("duckdb", 1.0)].map(|(engine, ms)| Run {
            label: "Q1".to_owned(),
            engine: engine.to_owned(),
            start: 0.0,
            end: 0.0,
            ms: Some(ms),
        });
        assert_eq!(
            Measurement::new(report, Observations { runs: runs.into(), ..Observations::default() }).to_string(),
            "medians ÷ duckdb: total 8.81 (802 / 91 ms); with 10 ms added to both: geometric mean 4.00, worst 8.00 (Q2)\n\
             first runs ÷ duckdb: total 5.00 (50 / 10 ms); with 10 ms added to both: geometric mean 3.00, worst 3.00 (Q1)\n"
        );
    }
}
