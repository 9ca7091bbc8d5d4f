//! `ancho bench partitions`: a cluster with a table of many partitions, in turns with one whose table has 16.
mod side;
mod small;
mod usage;

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ancho_benchmarks::{findings::Findings, outln};
use anyhow::{Context, ensure};

use self::{
    side::{Operation, Side},
    usage::Usage,
};
use super::{Cluster, OutputArgs, cores, with_processes};
use crate::{
    local::{self, UpOptions},
    values::duration,
};

const FEW: u32 = 16;
/// How the lines call the cluster with [`FEW`] partitions.
const OTHER: &str = "16 partitions";
/// The hard limit of each process.
const OPEN_FILES: usize = 1024;
/// Enough for every bucket to get some.
const ROWS_PER_PARTITION: i64 = 100;
/// Longest time of an operation.
const PATIENCE: Duration = Duration::from_secs(900);

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Partitions of the large table
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(16..=65_536))]
    partitions: u32,
    /// How long small statements are timed
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = duration)]
    duration: Duration,
    #[command(flatten)]
    output: OutputArgs,
}

/// Measures.
///
/// # Errors
/// A cluster does not start, or an operation failed; the others have run then.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    ensure!(cfg!(target_os = "linux"), "this benchmark reads Linux's /proc");
    let dir = args.output.dir()?;
    let scratch = tempfile::tempdir_in(&dir)?;
    let program = limited_program(scratch.path())?;
    let options = |name: &str| UpOptions {
        data_dir: dir.join(format!("cluster-{}-{name}", std::process::id())),
        timeout: PATIENCE,
        program: Some(program.clone()),
        ..Cluster { dir: &dir, executors: 2, streams: None, keep: false }.options()
    };
    let (few, many) = (options("few"), options("many"));
    let rows = i64::from(args.partitions) * ROWS_PER_PARTITION;
    outln!("{rows} rows in {} partitions, {} cores, 2 executors, {OPEN_FILES} open files", args.partitions, cores());
    let measured = with_processes(&few, false, &[], &[], async |few_url: String, _: Vec<PathBuf>| {
        let inner = with_processes(&many, false, &[], &[], async |many_url: String, _: Vec<PathBuf>| {
            let mut sides = [
                Side::connect(&many, many_url, args.partitions, rows).await?,
                Side::connect(&few, few_url, FEW, rows).await?,
            ];
            args.output.conclude(&measure(&mut sides, args.duration).await)
        });
        Box::pin(inner).await
    })
    .await;
    // On a signal, the outer cluster does not wait for the inner one to stop.
    local::down(&many.data_dir, true).await?;
    measured
}

/// A script that runs this binary under the limit, which the process then cannot raise.
fn limited_program(dir: &Path) -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe().context("find the program file of this process")?;
    let quoted = own.to_str().context("the program's path is not UTF-8")?.replace('\'', r"'\''");
    let script = dir.join("ancho");
    fs::write(&script, format!("#!/bin/sh\nulimit -n {OPEN_FILES} && exec '{quoted}' \"$@\"\n"))?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(script)
}

/// The side with many partitions is the first.
async fn measure(sides: &mut [Side; 2], duration: Duration) -> Findings {
    let mut findings = Findings::default();
    let mut usage = [Usage::default(), Usage::default()];
    for operation in Operation::ALL {
        let mut seconds = [f64::NAN; 2];
        for ((side, usage), seconds) in sides.iter_mut().zip(&mut usage).zip(&mut seconds) {
            let (dir, section) =
                (side.dir().to_owned(), format!("{} of {} partitions", operation.name(), side.partitions));
            let start = Instant::now();
            let ended = usage.during(&dir, Box::pin(tokio::time::timeout(PATIENCE, side.run(operation)))).await;
            if findings.check(&section, ended.context("no end").and_then(|result| result)).is_some() {
                *seconds = start.elapsed().as_secs_f64();
            }
        }
        findings.cost(operation.name(), "s", seconds[0], (OTHER, seconds[1]), None);
        if operation == Operation::Load && seconds.iter().any(|seconds| seconds.is_nan()) {
            break;
        }
        if operation == Operation::WarmQuery {
            let timed = tokio::time::timeout(PATIENCE + duration, small::measure(sides, duration, &mut findings)).await;
            findings.check("small statements", timed.context("no end").and_then(|result| result));
            let idle = usage::at_rest([sides[0].dir(), sides[1].dir()], duration / 4, &mut findings).await;
            findings.check("CPU at rest", idle);
        }
    }
    usage[0].report(&usage[1], &mut findings);
    findings
}
