//! The flags for the conditions under which a suite runs.
use std::{
    fs,
    path::{Path, PathBuf},
};

use ancho_benchmarks::{
    dataset::Dataset,
    runner::{Conditions, Restart, SqlEngine, Writes},
};
use anyhow::Context;
use clap::ValueEnum;

use crate::values::{bytes, bytes_or_zero};

#[derive(Debug, clap::Args)]
pub(super) struct ConditionArgs {
    /// The `--memory` of each executor; DuckDB gets their sum
    #[arg(long, value_name = "SIZE", value_parser = bytes, conflicts_with = "url")]
    pub(super) memory: Option<u64>,
    /// The `--segment-cache` of each executor
    #[arg(long, value_name = "SIZE", value_parser = bytes_or_zero, conflicts_with = "url")]
    segment_cache: Option<u64>,
    /// Time first runs: restart the cluster and DuckDB
    #[arg(long, value_name = "WHEN", value_enum, conflicts_with_all = ["url", "clients"])]
    restart: Option<When>,
    /// Drop the cluster's and DuckDB's files from the page cache before each run (Linux only)
    #[arg(long, conflicts_with_all = ["url", "clients"])]
    cold: bool,
    /// Update 1 % of the fact tables first, and one key of each before every run
    #[arg(long, conflicts_with_all = ["url", "clients", "reuse"])]
    pub(super) writes: bool,
    /// Give each run a text that the plan cache has not seen
    #[arg(long, conflicts_with = "clients")]
    new_texts: bool,
    /// Run at the scale and at ten times the scale, and report which queries grow faster than a sort
    #[arg(long, conflicts_with = "url")]
    pub(super) growth: bool,
    /// Keep the loaded cluster in the data directory, and use the one that an earlier run kept
    #[arg(long, conflicts_with = "url")]
    pub(super) reuse: bool,
    /// The binary of the cluster's nodes; by default this one
    #[arg(long, value_name = "FILE", conflicts_with = "url")]
    pub(super) binary: Option<PathBuf>,
    /// Save each query's EXPLAIN ANALYZE in this directory
    #[arg(long, value_name = "DIR")]
    plans: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum When {
    /// Before each pass, which runs every query once
    Pass,
    /// Before each run of a query
    Query,
}

impl ConditionArgs {
    /// A given flag that no peer but DuckDB can follow.
    pub(super) fn only_for_duckdb(&self) -> Option<&'static str> {
        let flags = [
            (self.memory.is_some(), "--memory"),
            (self.restart.is_some(), "--restart"),
            (self.cold, "--cold"),
            (self.writes, "--writes"),
        ];
        flags.into_iter().find_map(|(given, flag)| given.then_some(flag))
    }

    pub(super) fn executor_flags(&self) -> Vec<String> {
        let sizes = [("--memory", self.memory), ("--segment-cache", self.segment_cache)];
        sizes.into_iter().filter_map(|(flag, size)| Some([flag.to_owned(), size?.to_string()])).flatten().collect()
    }

    /// Makes the first writes, if there are any.
    pub(super) async fn begin(&self, data: &Dataset, engines: &mut [Box<dyn SqlEngine>]) -> anyhow::Result<Conditions> {
        if let Some(dir) = &self.plans {
            fs::create_dir_all(dir).with_context(|| format!("create {}", dir.display()))?;
        }
        let writes = if self.writes { Some(Writes::begin(data, engines).await?) } else { None };
        let restart = self.restart.map(|when| match when {
            When::Pass => Restart::Pass,
            When::Query => Restart::Query,
        });
        Ok(Conditions { restart, cold: self.cold, new_texts: self.new_texts, writes, plans: self.plans.clone() })
    }
}

/// The absolute path of `--binary`, or else of this program.
pub(super) fn program(binary: Option<&Path>) -> anyhow::Result<PathBuf> {
    match binary {
        Some(file) => fs::canonicalize(file).with_context(|| format!("find {}", file.display())),
        None => std::env::current_exe().context("find the program file of this process"),
    }
}
