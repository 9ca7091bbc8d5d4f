//! `ancho completions`: the completion script for a shell.
use std::io::Write;

use clap::CommandFactory;
use clap_complete::Shell;

use crate::Cli;

/// Which script.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The shell to complete in
    #[arg(value_enum)]
    shell: Shell,
}

/// Writes it to standard output.
///
/// # Errors
/// That cannot be written.
pub fn run(args: &Args) -> anyhow::Result<()> {
    // The generator panics when a write fails, as into a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "ancho", &mut script);
    Ok(std::io::stdout().write_all(&script)?)
}
