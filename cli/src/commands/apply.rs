//! `ancho apply`: brings the datasets of a cluster spec into the cluster.
use std::{
    io::{self, Write},
    path::{Path, PathBuf},
};

use ancho_core::{error::Error, spec::ClusterSpec};

use crate::{
    apply,
    commands::connect_args::ConnectArgs,
    output::{Reported, counted, one_line},
    progress,
};

/// What to apply.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The cluster spec; `-` reads standard input
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    target: ConnectArgs,
}

/// Checks the spec here, sends it, and tells what changed and which datasets failed.
///
/// # Errors
/// The spec is wrong (all problems are listed), the cluster cannot do it, or a dataset failed.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let text = super::sql::read(&args.file)?;
    let names: Vec<String> = check(&text, &args.file)?.datasets.into_iter().map(|dataset| dataset.name).collect();
    let mut connection = args.target.connect().await?;
    let reply = progress::of_datasets(connection.clone(), &names, apply::send(&mut connection, &text)).await?;
    for warning in &reply.warnings {
        eprintln!("warning: {warning}");
    }
    let mut out = io::stdout().lock();
    let changed = reply.changes.iter().filter(|change| change.action != "unchanged" && change.error.is_none());
    let mut any = reply.location.is_some() || reply.results_cache.is_some();
    if let Some(is_on) = reply.results_cache {
        writeln!(out, "the results cache is {}", if is_on { "on" } else { "off" })?;
    }
    if let Some(location) = &reply.location {
        writeln!(out, "snapshots go to {location}")?;
    }
    for change in changed {
        any = true;
        let rows = change.rows.map(|rows| counted(rows, "row"));
        let more: Vec<&str> =
            [change.detail.as_str(), rows.as_deref().unwrap_or("")].into_iter().filter(|t| !t.is_empty()).collect();
        writeln!(out, "{:<10} {}  {}", change.action, change.table, more.join(", "))?;
    }
    let failures: Vec<Error> = reply.failures().collect();
    if !any && failures.is_empty() {
        writeln!(out, "nothing to change")?;
    }
    if failures.is_empty() {
        return Ok(());
    }
    for failure in failures {
        eprintln!("error: {}", one_line(&failure.into()));
    }
    Err(Reported.into())
}

fn check(text: &str, file: &Path) -> anyhow::Result<ClusterSpec> {
    let problems = match ClusterSpec::parse(text) {
        Ok(spec) => return Ok(spec),
        Err(problems) => problems,
    };
    let name = if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() };
    eprintln!("error: {name} has {}, nothing was applied:", counted(problems.len() as u64, "problem"));
    for problem in problems {
        eprintln!("  {problem}");
    }
    Err(Reported.into())
}
