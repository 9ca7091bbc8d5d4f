//! `ancho cluster upgrade …`: shows which cluster versions the nodes support, and raises the version.
use std::io::{self, Write};

use clap::Subcommand;
use serde::Deserialize;

use crate::{commands::connect_args::ConnectArgs, connection::parse_reply, output::table};

/// What to do.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Show the cluster version, and the versions that each node supports
    Status {
        /// Print the server's JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        target: ConnectArgs,
    },
    /// Raise the cluster version to the highest that all nodes support, including those that are down; older releases are refused from then on
    Finalize {
        #[command(flatten)]
        target: ConnectArgs,
    },
}

#[derive(Debug, Deserialize)]
struct Status {
    cluster_version: u32,
    can_finalize_to: Option<u32>,
    #[serde(default)]
    blockers: Vec<String>,
    nodes: Vec<Node>,
}

#[derive(Debug, Deserialize)]
struct Node {
    role: String,
    id: String,
    url: String,
    release: Option<String>,
    min: Option<u32>,
    max: Option<u32>,
    up: bool,
}

#[derive(Debug, Deserialize)]
struct Finalized {
    from: u32,
    to: u32,
}

pub(super) async fn run(command: UpgradeCommand) -> anyhow::Result<()> {
    match command {
        UpgradeCommand::Status { json, target } => {
            let reply = target.connect().await?.act("ancho.upgrade_status", Vec::new()).await?;
            if json {
                let value: serde_json::Value = parse_reply(&reply)?;
                writeln!(io::stdout().lock(), "{value:#}")?;
            } else {
                print(parse_reply(&reply)?, &mut io::stdout().lock())?;
            }
        }
        UpgradeCommand::Finalize { target } => {
            let Finalized { from, to } = target.connect().await?.ask("ancho.upgrade_finalize", Vec::new()).await?;
            if from == to {
                writeln!(io::stdout().lock(), "the cluster is already at version {to}")?;
            } else {
                writeln!(io::stdout().lock(), "raised the cluster version from {from} to {to}")?;
            }
        }
    }
    Ok(())
}

fn print(status: Status, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "cluster version {}", status.cluster_version)?;
    let mut nodes = table(&["role", "id", "url", "state", "release", "cluster versions"]);
    for node in status.nodes {
        let state = if node.up { "up" } else { "DOWN" }.to_owned();
        let versions = node.min.zip(node.max).map_or_else(|| "-".to_owned(), |(min, max)| format!("{min} to {max}"));
        nodes.add_row([node.role, node.id, node.url, state, node.release.unwrap_or_else(|| "-".to_owned()), versions]);
    }
    writeln!(out, "{nodes}")?;
    match status.can_finalize_to {
        Some(to) => writeln!(out, "`ancho cluster upgrade finalize` raises the version to {to}; that cannot be undone"),
        None if status.blockers.is_empty() => writeln!(out, "nothing to finalize"),
        None => status.blockers.iter().try_for_each(|blocker| writeln!(out, "cannot finalize: {blocker}")),
    }
}
