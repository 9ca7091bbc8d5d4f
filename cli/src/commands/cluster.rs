//! `ancho cluster …`: schedulers, executors, tables and moves at a moment; executors emptied and forgotten, partitions moved.
mod disks;
mod groups;
mod protection;
mod schedulers;
mod zones;

mod upgrade;

mod restore;

use std::io::{self, Write};

use clap::Subcommand;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    cluster_status::ClusterStatus,
    commands::connect_args::ConnectArgs,
    connection::parse_reply,
    output::{align_right, escaped, grouped, size, table},
};

/// What to do.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show schedulers, executors, tables and moves; without a majority of schedulers, as the one that is asked knew them last
    Status(StatusArgs),
    /// Move all partitions of an executor to others, and give it no new ones
    Drain(ExecutorArgs),
    /// Let an executor take partitions again
    Undrain(ExecutorArgs),
    /// Forget an executor that was drained and stopped
    Remove(ExecutorArgs),
    /// Move partitions until all executors have the same share
    Rebalance(RebalanceArgs),
    /// Rebuild the cluster from the object store and the executors' disks, after its schedulers were lost or put back from a backup
    Restore(restore::Args),
    /// Show or raise the cluster version
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
    /// Add a scheduler that was started with --join, replace a wiped one, or give one its new address
    AddScheduler(schedulers::AddArgs),
    /// Remove a scheduler from the group; it then stops
    RemoveScheduler(schedulers::RemoveArgs),
}

/// Which executor.
#[derive(Debug, clap::Args)]
pub struct ExecutorArgs {
    /// Its id, the beginning of its id, its URL, or its name, such as executor-2
    #[arg(value_name = "EXECUTOR")]
    executor: String,
    #[command(flatten)]
    target: ConnectArgs,
}

impl ExecutorArgs {
    /// The executor as the cluster knows it: only `cluster.json` has the name of one that has not reported it yet.
    fn resolve(&self) -> anyhow::Result<String> {
        let executors = self.target.local_cluster()?.map(|file| file.executors).unwrap_or_default();
        let named = executors.iter().find(|executor| executor.name == self.executor);
        Ok(named.map_or_else(|| self.executor.clone(), |executor| format!("http://{}", executor.address)))
    }
}

/// How to move.
#[derive(Debug, clap::Args)]
pub struct RebalanceArgs {
    /// Only show what would be moved
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: ConnectArgs,
}

/// How to show it.
#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// Print the server's JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: ConnectArgs,
}

/// Does it.
///
/// # Errors
/// No scheduler answers, or the cluster refuses.
pub async fn run(command: ClusterCommand) -> anyhow::Result<()> {
    match command {
        ClusterCommand::Status(args) => status(args).await,
        ClusterCommand::Drain(args) => {
            let drained: Drained = act(&args, "ancho.drain").await?;
            let Drained { executor, partitions } = drained;
            say(&format!(
                "executor {executor} is being emptied of {} partitions; `ancho cluster status` shows how far it is",
                grouped(partitions)
            ))
        }
        ClusterCommand::Undrain(args) => {
            let Drained { executor, .. } = act(&args, "ancho.undrain").await?;
            say(&format!("executor {executor} takes partitions again"))
        }
        ClusterCommand::Remove(args) => {
            let Removed { executor } = act(&args, "ancho.remove_executor").await?;
            say(&format!("executor {executor} is forgotten"))
        }
        ClusterCommand::AddScheduler(args) => schedulers::add(args).await,
        ClusterCommand::RemoveScheduler(args) => schedulers::remove(args).await,
        ClusterCommand::Upgrade(command) => upgrade::run(command).await,
        ClusterCommand::Restore(args) => restore::run(args).await,
        ClusterCommand::Rebalance(args) => rebalance(args).await,
    }
}

#[derive(Debug, Deserialize)]
struct Drained {
    executor: String,
    partitions: u64,
}

#[derive(Debug, Deserialize)]
struct Removed {
    executor: String,
}

#[derive(Debug, Deserialize)]
struct Rebalanced {
    bytes: u64,
    moves: Vec<PlannedMove>,
}

#[derive(Debug, Deserialize)]
struct PlannedMove {
    table: String,
    partition: u64,
    key: String,
    from: String,
    to: String,
    bytes: u64,
}

async fn act<T: DeserializeOwned>(args: &ExecutorArgs, action: &str) -> anyhow::Result<T> {
    let executor = args.resolve()?;
    let mut connection = args.target.connect().await?;
    let body = serde_json::json!({ "executor": executor }).to_string();
    connection.ask(action, body).await
}

fn say(text: &str) -> anyhow::Result<()> {
    Ok(writeln!(io::stdout().lock(), "{text}")?)
}

async fn rebalance(args: RebalanceArgs) -> anyhow::Result<()> {
    let mut connection = args.target.connect().await?;
    let body = serde_json::json!({ "dry_run": args.dry_run }).to_string();
    let plan: Rebalanced = connection.ask("ancho.rebalance", body).await?;
    let mut out = io::stdout().lock();
    if plan.moves.is_empty() {
        writeln!(out, "nothing to move: executors are as even as whole partitions allow")?;
        return Ok(());
    }
    let mut rows = table(&["table", "partition", "id", "from", "to", "size"]);
    for m in &plan.moves {
        let id = m.partition.to_string();
        let [name, key] = [&m.table, &m.key].map(|text| escaped(text).into_owned());
        rows.add_row([name, key, id, m.from.clone(), m.to.clone(), size(m.bytes)]);
    }
    align_right(&mut rows, &[2, 5]);
    writeln!(out, "{rows}")?;
    let verb = if args.dry_run { "would be moved" } else { "are being moved" };
    writeln!(out, "{} partitions of {} {verb}", plan.moves.len(), size(plan.bytes))?;
    Ok(())
}

async fn status(args: StatusArgs) -> anyhow::Result<()> {
    let mut connection = args.target.connect().await?;
    let mut out = io::stdout().lock();
    let reply = connection.act("ancho.cluster_status", Vec::new()).await?;
    if args.json {
        // Written anew, so that newer servers' keys stay in and the text is easy to read.
        let value: serde_json::Value = parse_reply(&reply)?;
        writeln!(out, "{}", serde_json::to_string_pretty(&value)?)?;
        return Ok(());
    }
    let status: ClusterStatus = parse_reply(&reply)?;
    print(&status, &mut out)?;
    disks::print(&status, &mut out)?;
    zones::print(&status, &mut out)?;
    groups::print(&status, &mut out)?;
    protection::print(&status, &mut out)?;
    for executor in &status.executors {
        if let Some(problem) = &executor.problem {
            writeln!(out, "AVOIDED: executor {} is {problem}", executor.url)?;
        }
    }
    Ok(())
}

fn print(status: &ClusterStatus, out: &mut dyn Write) -> anyhow::Result<()> {
    writeln!(out, "cluster {}", if status.cluster_id.is_empty() { "(not formed yet)" } else { &status.cluster_id })?;
    if let Some(problem) = &status.problem {
        writeln!(out, "NO LEADER: {problem}")?;
    }
    let number = |value: Option<u64>| value.map_or("-".to_owned(), grouped);

    let mut schedulers = table(&["scheduler", "url", "role", "term", "applied", "reachable"]);
    for s in &status.schedulers {
        schedulers.add_row([
            s.node_id.to_string(),
            s.url.clone(),
            s.role.clone().unwrap_or_else(|| "-".into()),
            number(s.term),
            number(s.applied_index),
            if s.reachable { "yes".into() } else { "NO".to_owned() },
        ]);
    }
    align_right(&mut schedulers, &[0, 3, 4]);
    writeln!(out, "{schedulers}")?;

    let mut executors = table(&["executor", "url", "state", "partitions", "size", "streams", "version", "name"]);
    for e in &status.executors {
        let state = match e.state.to_ascii_lowercase().as_str() {
            "up" if e.draining => "draining".to_owned(),
            "up" => "up".to_owned(),
            other => other.to_uppercase(),
        };
        executors.add_row([
            e.id.clone(),
            e.url.clone(),
            state,
            grouped(e.partitions),
            size(e.bytes),
            e.streams.to_string(),
            e.version.clone(),
            escaped(e.name.as_deref().unwrap_or("-")).into_owned(),
        ]);
    }
    align_right(&mut executors, &[3, 4, 5]);
    if status.executors.is_empty() {
        writeln!(out, "no executor has joined yet: start one with `ancho executor --scheduler-address …`")?;
    } else {
        writeln!(out, "{executors}")?;
    }

    if !status.moves.is_empty() {
        let mut moves = table(&["moving", "partition", "from", "to", "phase", "copied", "size"]);
        for m in &status.moves {
            let id = m.partition.to_string();
            moves.add_row([
                escaped(&m.table).into_owned(),
                id,
                m.from.clone(),
                m.to.clone(),
                m.phase.clone(),
                size(m.copied_bytes),
                size(m.bytes),
            ]);
        }
        align_right(&mut moves, &[1, 5, 6]);
        writeln!(out, "{moves}")?;
    }

    for p in &status.unserved {
        writeln!(out, "not served: table {}, partition {}: {}", escaped(&p.table), p.partition, escaped(&p.why))?;
    }
    if status.tables.is_empty() {
        writeln!(out, "no tables yet")?;
        return Ok(());
    }
    let mut tables = table(&["table", "partitions", "unassigned", "rows", "size", "version"]);
    for t in &status.tables {
        tables.add_row([
            escaped(&t.name).into_owned(),
            grouped(t.partitions),
            grouped(t.unassigned),
            grouped(t.rows),
            size(t.bytes),
            t.version.to_string(),
        ]);
    }
    align_right(&mut tables, &[1, 2, 3, 4, 5]);
    writeln!(out, "{tables}")?;
    Ok(())
}
