//! `ancho bench store`: what a cluster waits for and pays at an S3 server behind a slow link.
mod cache;
mod cleanup;
mod cluster;
mod commits;
mod groups;
mod moves;
mod past;
mod tpch;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    findings::Findings,
    outln,
    s3::{Link, Server, proxy::StoreProxy},
};
use anyhow::Context;
use clap::ValueEnum;

use super::{MB, OutputArgs, Stopped, at_most, conditions::program, cores, until_signal};
use crate::values::{duration, scale};

/// The parts of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Section {
    /// The memory of the hourly clean-up. It runs first, while this process is small
    Cleanup,
    /// TPC-H and imports with all data local, an executor that joins, and one that loses its disk
    Tpch,
    /// What TPC-H's Q6 reads from the store after the loss of a disk
    FirstQuery,
    /// The hot tenth of a table four times as large as the disks
    Cache,
    /// Two executors join two that hold a table without a key
    Growth,
    /// The drain of small tables, and SIGTERM with one replica
    ScaleIn,
    /// The requests of small commits
    Commits,
    /// What a mirror reads for one new row
    Mirror,
    /// One key of a former version, and UNDROP
    Undo,
    /// A dashboard on the owners beside a busy compute group
    Groups,
}

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Sections to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "SECTION,…")]
    only: Vec<Section>,
    /// Scale factor of TPC-H
    #[arg(long, value_name = "S", default_value = "1", value_parser = scale)]
    scale: f64,
    /// Rows of the other large tables; a million or fewer would stay in one partition
    #[arg(
        long,
        value_name = "N",
        default_value_t = 10_000_000,
        value_parser = clap::value_parser!(i64).range(1_100_000..=1_000_000_000)
    )]
    rows: i64,
    /// Objects that the clean-up removes
    #[arg(long, value_name = "N", default_value_t = 400_000, value_parser = clap::value_parser!(u32).range(1..))]
    objects: u32,
    /// The time that the link adds to each request
    #[arg(long, value_name = "TIME", default_value = "20ms", value_parser = duration)]
    latency: Duration,
    /// The link's megabytes per second in each direction, for all nodes together
    #[arg(long, value_name = "MB", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    bandwidth: u32,
    /// The binary of the clusters' nodes; by default this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// An earlier release, with a store, to compare TPC-H and imports with; by default this one without a store
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

/// What all sections share.
struct Setup<'a> {
    args: &'a Args,
    dir: &'a Path,
    program: PathBuf,
    link: Link,
    server: Server,
    proxy: StoreProxy,
}

/// Measures.
///
/// # Errors
/// A section failed; the other sections have run then.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let (dir, program) = (args.output.dir()?, program(args.binary.as_deref())?);
    let objects = tempfile::tempdir_in(&dir).context("create a directory for the store")?;
    let link = Link { latency: args.latency, bytes_per_second: f64::from(args.bandwidth) * MB };
    let server = until_signal(Server::start(objects.path())).await?;
    let proxy = StoreProxy::behind(link, server.address()).await?;
    let setup = Setup { args: &args, dir: &dir, program, link, server, proxy };
    let (latency, bandwidth, cores) = (args.latency, args.bandwidth, cores());
    outln!("a store at {latency:?} and {bandwidth} MB/s, {cores} cores; Ancho, what it is compared with, ratio, aim");
    let mut findings = Findings::default();
    for section in Section::value_variants().iter().filter(|own| args.only.is_empty() || args.only.contains(own)) {
        let flag = section.to_possible_value().context("a section without a name")?;
        let (name, cpu) = (flag.get_name(), setup.server.cpu_seconds()?);
        let result = setup.measure(*section, &mut findings).await;
        if result.as_ref().is_err_and(|error| error.is::<Stopped>()) {
            return result;
        }
        findings.check(name, result);
        findings.note(format!("{name}: the store took {:.1} s of CPU", setup.server.cpu_seconds()? - cpu));
    }
    args.output.conclude(&findings)
}

impl Setup<'_> {
    async fn measure(&self, section: Section, findings: &mut Findings) -> anyhow::Result<()> {
        match section {
            Section::Cleanup => until_signal(cleanup::measure(self, findings)).await,
            Section::Tpch => Box::pin(tpch::measure(self, findings)).await,
            Section::FirstQuery => Box::pin(tpch::first_query(self, findings)).await,
            Section::Cache => Box::pin(cache::measure(self, findings)).await,
            Section::Growth => Box::pin(moves::growth(self, findings)).await,
            Section::ScaleIn => Box::pin(moves::scale_in(self, findings)).await,
            Section::Commits => Box::pin(commits::measure(self, findings)).await,
            Section::Mirror => Box::pin(past::mirror(self, findings)).await,
            Section::Undo => Box::pin(past::undo(self, findings)).await,
            Section::Groups => Box::pin(groups::measure(self, findings)).await,
        }
    }

    /// The parameters with which a cluster reaches the store over the link.
    fn params(&self) -> serde_json::Value {
        Server::params_at(self.proxy.endpoint()).into_iter().collect()
    }
}
