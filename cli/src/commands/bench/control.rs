//! `ancho bench control`: the real cluster state, placement and leases, driven by simulated executors.
use std::path::PathBuf;

use ancho_benchmarks::outln;
use ancho_control::sessions::scale::{self, Size};
use clap::builder::RangedU64ValueParser;

use super::suite::write_file;

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Simulated executors
    #[arg(long, value_name = "N", default_value_t = Size::FULL.executors, value_parser = count(4))]
    executors: usize,
    /// Partitions of all tables together
    #[arg(long, value_name = "N", default_value_t = Size::FULL.partitions, value_parser = count(1))]
    partitions: usize,
    /// Partitions of each table
    #[arg(long, value_name = "N", default_value_t = Size::FULL.partitions_per_table, value_parser = count(1))]
    partitions_per_table: usize,
    /// Write the figures as JSON to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

fn count(least: u64) -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(least..=10_000_000)
}

/// Measures a small cluster and the chosen one, and prints them side by side.
///
/// # Errors
/// The simulated cluster does not do what it is asked to.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let chosen = Size {
        executors: args.executors,
        partitions: args.partitions,
        partitions_per_table: args.partitions_per_table.min(args.partitions),
        ..Size::FULL
    };
    let small = tokio::task::spawn_blocking(|| scale::run(Size::SMALL)).await??;
    let large = tokio::task::spawn_blocking(move || scale::run(chosen)).await??;
    let title = |size: Size| format!("{} executors, {} partitions", size.executors, size.partitions);
    outln!("{:<52}{:>34}{:>34}", "", title(small.size), title(large.size));
    for ((label, few), (_, many)) in small.rows().into_iter().zip(large.rows()) {
        outln!("{label:<52}{few:>34}{many:>34}");
    }
    match &args.json {
        Some(file) => write_file(file, &(serde_json::to_string_pretty(&[small, large])? + "\n")),
        None => Ok(()),
    }
}
