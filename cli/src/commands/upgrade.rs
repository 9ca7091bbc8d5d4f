//! `ancho upgrade`: a rolling restart of a local cluster on another binary.
use std::{io::Write, path::PathBuf, time::Duration};

use super::up::{absolute_binary, report};
use crate::{
    local,
    output::{counted, program},
    values::duration,
};

/// What to upgrade, and to what.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Directory that was given to `ancho up`
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Binary to run from now on; an older one goes back
    #[arg(long, value_name = "FILE")]
    binary: PathBuf,
    /// Longest wait for the cluster to be healthy, before the first restart and after each
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = duration)]
    timeout: Duration,
}

/// Restarts the nodes one by one, and says whether there is something to finalize.
///
/// # Errors
/// The binary does not fit the cluster, or the cluster does not become healthy.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let binary = absolute_binary(&args.binary)?;
    let tell = |text: &str| eprintln!("{text}");
    let done = local::upgrade(&args.data_dir, &binary, args.timeout, &tell).await.map_err(report)?;
    let mut out = std::io::stdout().lock();
    writeln!(out, "restarted {}; all run {}", counted(done.restarted as u64, "node"), binary.display())?;
    if done.supported > done.cluster_version {
        writeln!(out, "the cluster stays at version {}, so it can go back", done.cluster_version)?;
        writeln!(out, "finalize  {} cluster upgrade finalize {}", program(), done.client_flags)?;
    }
    Ok(())
}
