//! `ancho bench pipeline`: JSON by column, Kafka topics and incremental views.
mod documents;
mod topics;
mod views;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{findings::Findings, outln};
use clap::{ValueEnum, value_parser};

use super::{Cluster, OutputArgs, Stopped, conditions::program, cores, engine::ClusterEngine, with_processes};
use crate::{
    local::UpOptions,
    values::{bytes, duration},
};

/// The broker takes so many ports from `--base-port` on, and the cluster those after them.
const BROKER_PORTS: u16 = 2;

/// The parts of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Section {
    /// Queries on paths of JSON documents, beside plain columns and ClickHouse
    Paths,
    /// The stored size and the load time of these documents, beside --baseline
    Load,
    /// Reading the messages that a topic has, beside a consumer that only counts them
    Backlog,
    /// The time until a query sees a message of a steady stream
    Lag,
    /// Refreshes of views of three joined tables, beside full ones and with ten times the rows
    Views,
}

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Sections to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "SECTION,…")]
    only: Vec<Section>,
    /// JSON documents
    #[arg(long, value_name = "N", default_value_t = 10_000_000, value_parser = value_parser!(u64).range(1_000..=1_000_000_000))]
    documents: u64,
    /// Messages of the backlog
    #[arg(long, value_name = "N", default_value_t = 10_000_000, value_parser = value_parser!(u32).range(1_000..=1_000_000_000))]
    messages: u32,
    /// Messages of the stream in a second
    #[arg(long, value_name = "N", default_value_t = 20_000, value_parser = value_parser!(u32).range(10..=1_000_000))]
    rate: u32,
    /// How long the stream lasts
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration)]
    duration: Duration,
    /// Rows of the largest table of the views; a second cluster has ten times as many
    #[arg(long, value_name = "N", default_value_t = 6_000_000, value_parser = value_parser!(u64).range(10_000..=100_000_000))]
    rows: u64,
    /// Runs of each query, backlog and refresh after its first
    #[arg(long, value_name = "R", default_value_t = 5, value_parser = value_parser!(u16).range(1..=50))]
    repeat: u16,
    /// Executors of each cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u16).range(1..=32))]
    executors: u16,
    /// The `--memory` of each executor; ClickHouse gets their sum
    #[arg(long, value_name = "SIZE", default_value = "2GiB", value_parser = bytes)]
    memory: u64,
    /// The binary of the clusters' nodes; by default this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The binary of an earlier release, built with the same profile, that the section `load` compares with
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// The first port of the broker and the clusters; by default free ones are taken
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1024..=65_000))]
    base_port: Option<u16>,
    #[command(flatten)]
    output: OutputArgs,
}

/// What all sections share.
struct Setup<'a> {
    args: &'a Args,
    dir: PathBuf,
    program: PathBuf,
    baseline: Option<PathBuf>,
}

/// Measures.
///
/// # Errors
/// A section failed; the other sections have run then.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let baseline = args.baseline.as_deref().map(|file| program(Some(file))).transpose()?;
    let setup = Setup { args: &args, dir: args.output.dir()?, program: program(args.binary.as_deref())?, baseline };
    let (cores, executors, mib) = (cores(), args.executors, args.memory >> 20);
    outln!("{cores} cores, {executors} executors of {mib} MiB; Ancho, what it is compared with, ratio, aim");
    let mut findings = Findings::default();
    for section in Section::value_variants() {
        if args.only.is_empty() || args.only.contains(section) {
            let result = match section {
                Section::Paths => Box::pin(documents::paths(&setup, &mut findings)).await,
                Section::Load => Box::pin(documents::load(&setup, &mut findings)).await,
                Section::Backlog => Box::pin(topics::backlog(&setup, &mut findings)).await,
                Section::Lag => Box::pin(topics::lag(&setup, &mut findings)).await,
                Section::Views => Box::pin(views::refreshes(&setup, &mut findings)).await,
            };
            if result.as_ref().is_err_and(|error| error.is::<Stopped>()) {
                return result;
            }
            findings.check(&format!("{section:?}").to_lowercase(), result);
        }
    }
    outln!("\nthe figures that have an aim:");
    findings.print_aims();
    args.output.conclude(&findings)
}

impl Setup<'_> {
    /// Measures a new cluster of `program`, by its engine and its Flight SQL address.
    async fn on_cluster<T>(
        &self,
        program: &Path,
        measure: impl AsyncFnOnce(ClusterEngine, String) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let executors = usize::from(self.args.executors);
        let up = UpOptions {
            // A section that fails leaves its directory in place.
            data_dir: self.dir.join(format!("cluster-{}", uuid::Uuid::new_v4().simple())),
            program: Some(program.to_owned()),
            base_port: self.args.base_port.map(|port| port + BROKER_PORTS),
            ..Cluster { dir: &self.dir, executors, streams: None, keep: false }.options()
        };
        let flags = ["--memory".to_owned(), self.args.memory.to_string()];
        let connected = async |url: String, _: Vec<PathBuf>| -> anyhow::Result<T> {
            let engine = ClusterEngine::connect(&up, &flags, &url).await?;
            Box::pin(measure(engine, url)).await
        };
        with_processes(&up, false, &[], &flags, connected).await
    }
}
