//! `ancho cluster restore`: rebuilds the cluster state, and reports what came back and what did not.
use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use anyhow::ensure;
use serde::Deserialize;

use crate::{
    commands::connect_args::ConnectArgs,
    output::{align_right, counted, escaped, grouped, table},
};

/// What to restore from.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// runtime.state.location of the lost cluster, or a copy of it; by default that of this cluster, if it has one
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// One of its runtime.state.params, such as s3_region=eu-west-1; may be repeated
    #[arg(long = "param", value_name = "NAME=VALUE", value_parser = parameter, requires = "from")]
    params: Vec<(String, String)>,
    /// ID of the lost cluster, if the store has the catalogs of several
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// New URL of a table's own snapshot location or cold tier; may be repeated
    #[arg(long, value_name = "OLD=NEW", value_parser = relocation, requires = "from")]
    relocate: Vec<(String, String)>,
    /// Treat --from as a copy although it has the URL of the original, as on another machine
    #[arg(long, requires = "from", conflicts_with = "take_over")]
    copy: bool,
    /// The original cluster is gone for good: follow its change streams, write to its sources and use its other locations
    #[arg(long)]
    take_over: bool,
    /// Only show what would be restored
    #[arg(long)]
    dry_run: bool,
    /// Restore even if the report lists losses
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    target: ConnectArgs,
}

fn parameter(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Either URL may contain `=`, so the one before the second scheme separates them.
fn relocation(text: &str) -> Result<(String, String), String> {
    let at = text.rfind("://").and_then(|scheme| text[..scheme].rfind('=')).ok_or("write OLD_URL=NEW_URL")?;
    Ok((text[..at].to_owned(), text[at + 1..].to_owned()))
}

#[derive(Debug, Deserialize)]
struct Report {
    applied: bool,
    cluster_id: String,
    catalog_revision: Option<u64>,
    executors: Vec<String>,
    unreached: BTreeMap<String, String>,
    tables: Vec<Table>,
    missing: Vec<Missing>,
    losses: Vec<String>,
    notes: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Table {
    table: String,
    partitions: u64,
    rows: u64,
    adopted: u64,
    from_store: u64,
    missing_rows: u64,
}

#[derive(Debug, Deserialize)]
struct Missing {
    table: String,
    partition: u64,
    rows: u64,
    why: String,
    reloads: bool,
}

pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let Args { from, params, cluster, relocate, copy, take_over, dry_run, accept_loss, target } = args;
    let params = BTreeMap::from_iter(params);
    let body = serde_json::json!({
        "from": from, "params": params, "cluster": cluster, "dry_run": dry_run, "accept_loss": accept_loss,
        "relocate": BTreeMap::from_iter(relocate), "copy": copy, "take_over": take_over,
    });
    let mut connection = target.connect().await?;
    let report: Report = connection.ask("ancho.restore_cluster", body.to_string()).await?;
    print(&report, &mut io::stdout().lock())?;
    ensure!(report.applied || dry_run, "nothing was changed; add --accept-loss to restore with the losses above");
    let lost = report.missing.iter().filter(|missing| !missing.reloads).count() as u64;
    ensure!(
        lost == 0 || dry_run,
        "the cluster is restored without {}; start the executors that have them and restore again, or give them up \
         with `ancho partition recover ID --accept-loss`",
        counted(lost, "partition")
    );
    Ok(())
}

fn print(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let verb = if report.applied { "restored" } else { "would restore" };
    let source = match report.catalog_revision {
        Some(revision) => format!("the catalog in the object store (revision {revision})"),
        None => "its own state".to_owned(),
    };
    let executors = counted(report.executors.len() as u64, "executor");
    writeln!(out, "{verb} cluster {} from {source} and {executors}", report.cluster_id)?;
    let mut tables = table(&["table", "partitions", "adopted", "from the store", "rows", "missing rows"]);
    for t in &report.tables {
        let numbers = [t.partitions, t.adopted, t.from_store, t.rows, t.missing_rows].map(grouped);
        tables.add_row(std::iter::once(escaped(&t.table).into_owned()).chain(numbers).collect::<Vec<_>>());
    }
    align_right(&mut tables, &[1, 2, 3, 4, 5]);
    writeln!(out, "{tables}")?;
    for (url, error) in &report.unreached {
        writeln!(out, "no answer: executor {url}: {}", escaped(error))?;
    }
    for Missing { table, partition, rows, why, reloads } in &report.missing {
        let (table, rows) = (escaped(table), counted(*rows, "row"));
        let then = if *reloads { "; it is loaded from its source again" } else { "" };
        writeln!(out, "missing: table {table}, partition {partition}, {rows}: {}{then}", escaped(why))?;
    }
    for (label, lines) in [("loss", &report.losses), ("note", &report.notes)] {
        lines.iter().try_for_each(|line| writeln!(out, "{label}: {}", escaped(line)))?;
    }
    Ok(())
}
