//! What the storage benchmark found, as text and as JSON.

use crate::measure::Measure;
use serde::Serialize;
use std::fmt::Write;

/// A whole run.
#[derive(Debug, Clone, Serialize)]
pub struct StorageReport {
    /// TPC-H scale factor of `lineitem`.
    pub scale: f64,
    /// Cores of the machine, which each side had to itself.
    pub cores: usize,
    /// Executors of the cluster.
    pub executors: usize,
    /// In the order in which they ran.
    pub measures: Vec<Measure>,
}

impl StorageReport {
    /// The lines above the measures.
    pub fn header(&self) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "lineitem at scale {}, {} cores, {} executors; each ratio is Ancho : peer",
            self.scale, self.cores, self.executors
        );
        text += &format!("{:<46}{:>22}{:>22}  {:<22}{:>8}  aim", "", "Ancho", "peer", "", "ratio");
        text
    }

    /// The report as JSON.
    ///
    /// # Errors
    /// None that is expected.
    pub fn to_json(&self) -> anyhow::Result<String> {
        Ok(serde_json::to_string_pretty(self)?)
    }
}
