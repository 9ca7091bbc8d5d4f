//! What the load benchmark found, as text and as JSON.

use super::input::FileFormat;
use serde::Serialize;
use std::fmt;

/// A whole run.
#[derive(Debug, Clone, Serialize)]
pub struct LoadReport {
    /// TPC-H scale factor.
    pub scale: f64,
    /// Cores of the machine, which each side had to itself.
    pub cores: usize,
    /// Executors of the cluster.
    pub executors: usize,
    /// In the order in which they ran.
    pub formats: Vec<FormatReport>,
}

/// The loads of one format.
#[derive(Debug, Clone, Serialize)]
pub struct FormatReport {
    /// The format.
    pub format: FileFormat,
    /// Rows of each load.
    pub rows: u64,
    /// Ancho's times.
    pub ancho_seconds: Vec<f64>,
    /// DuckDB's times; none if it was no peer.
    pub duckdb_seconds: Vec<f64>,
    /// For each of Ancho's processes, the highest of all loads.
    pub memory: Vec<ProcessMemory>,
}

/// The memory of one process.
#[derive(Debug, Clone, Serialize)]
pub struct ProcessMemory {
    /// `executor-1`
    pub name: String,
    /// Peak resident bytes, where the system tells.
    pub peak_bytes: Option<u64>,
    /// Its `--memory`.
    pub limit_bytes: u64,
}

impl FormatReport {
    /// A report without loads.
    pub fn new(format: FileFormat, rows: u64) -> Self {
        Self { format, rows, ancho_seconds: Vec::new(), duckdb_seconds: Vec::new(), memory: Vec::new() }
    }

    /// Adds one load of Ancho's.
    pub fn add_ancho(&mut self, seconds: f64, mut memory: Vec<ProcessMemory>) {
        self.ancho_seconds.push(seconds);
        for (now, before) in memory.iter_mut().zip(&self.memory) {
            now.peak_bytes = now.peak_bytes.max(before.peak_bytes);
        }
        self.memory = memory;
    }

    /// Ancho's rows per second as a multiple of DuckDB's, by the median times.
    pub fn ratio(&self) -> Option<f64> {
        Some(median(&self.duckdb_seconds)? / median(&self.ancho_seconds)?)
    }
}

impl fmt::Display for FormatReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {} rows", self.format.name(), self.rows)?;
        for (engine, times) in [("ancho", &self.ancho_seconds), ("duckdb", &self.duckdb_seconds)] {
            if let Some(seconds) = median(times) {
                writeln!(f, "  {engine:<12}{:>10.0} rows/s  {seconds:.2} s", self.rows as f64 / seconds)?;
            }
        }
        if let Some(ratio) = self.ratio() {
            let aim = match self.format {
                FileFormat::Parquet => 1.0,
                FileFormat::Csv => 0.7,
            };
            let missed = if ratio < aim { "  (missed)" } else { "" };
            writeln!(f, "  {:<12}{ratio:>10.2}  aim ≥ {aim:.2}{missed}", "ratio")?;
        }
        for ProcessMemory { name, peak_bytes, limit_bytes } in &self.memory {
            let peak = peak_bytes.map_or_else(|| "?".to_owned(), |bytes| (bytes >> 20).to_string());
            let exceeded = if *peak_bytes > Some(*limit_bytes) { "  (exceeded)" } else { "" };
            writeln!(f, "  {name:<12}{peak:>10} MiB at peak, --memory {} MiB{exceeded}", limit_bytes >> 20)?;
        }
        Ok(())
    }
}

fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let upper = *sorted.get(sorted.len() / 2)?;
    Some(upper.midpoint(sorted[(sorted.len() - 1) / 2]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_has_median_times_and_the_highest_peak() {
        let mut report = FormatReport::new(FileFormat::Csv, 1000);
        for (seconds, mib) in [(9.0, 10_u64), (1.0, 300), (2.0, 20)] {
            let memory =
                ProcessMemory { name: "executor-1".into(), peak_bytes: Some(mib << 20), limit_bytes: 256 << 20 };
            report.add_ancho(seconds, vec![memory]);
        }
        assert_eq!(report.ratio(), None);
        report.duckdb_seconds = vec![0.5, 1.5];
        assert_eq!(report.ratio(), Some(0.5));
        let text = report.to_string();
        for part in
            ["500 rows/s  2.00 s", "0.50  aim ≥ 0.70  (missed)", "300 MiB at peak, --memory 256 MiB  (exceeded)"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
