//! `ancho cluster add-scheduler` and `remove-scheduler`.
use std::io::{self, Write};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::{commands::connect_args::ConnectArgs, output::table};

/// Which scheduler to add.
#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// URL of its internal service, as http://host:50052
    #[arg(value_name = "SCHEDULER_URL")]
    scheduler: String,
    #[command(flatten)]
    target: ConnectArgs,
}

/// Which scheduler to remove.
#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Its number, as `ancho cluster status` shows it
    #[arg(value_name = "N")]
    node_id: u64,
    #[command(flatten)]
    target: ConnectArgs,
}

#[derive(Debug, Deserialize)]
struct Members {
    schedulers: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    node_id: u64,
    url: String,
    voter: bool,
}

pub(super) async fn add(args: AddArgs) -> anyhow::Result<()> {
    change(&args.target, "ancho.add_scheduler", json!({ "url": args.scheduler })).await
}

pub(super) async fn remove(args: RemoveArgs) -> anyhow::Result<()> {
    change(&args.target, "ancho.remove_scheduler", json!({ "node_id": args.node_id })).await
}

/// Runs the action and prints the members after it.
async fn change(target: &ConnectArgs, action: &str, body: Value) -> anyhow::Result<()> {
    let mut connection = target.connect().await?;
    let Members { schedulers } = connection.ask(action, body.to_string()).await?;
    let mut rows = table(&["scheduler", "url", "role"]);
    for member in &schedulers {
        let role = if member.voter { "voter" } else { "learner" };
        rows.add_row([member.node_id.to_string(), member.url.clone(), role.to_owned()]);
    }
    let mut out = io::stdout().lock();
    writeln!(out, "{rows}")?;
    let voters = schedulers.iter().filter(|member| member.voter).count();
    if voters.is_multiple_of(2) {
        writeln!(out, "{voters} voters tolerate no more failures than one fewer would; add or remove another one")?;
    }
    Ok(())
}
