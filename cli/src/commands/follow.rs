//! `ancho follow`: makes a catalog of a database's URL and waits for its first copy, or stops following it.
mod topic;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IsTerminal, Write},
    path::Path,
    time::{Duration, Instant},
};

use ancho_core::{error::ErrorKind, identity::Secret};
use anyhow::{Context, bail, ensure};
use serde::Deserialize;
use serde_json::json;

use super::{
    catalogs::{self, Catalog, Table, problems},
    connect_args::ConnectArgs,
};
use crate::{
    connection::Connection,
    output::{counted, escaped},
    progress::Progress,
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the cluster may be unavailable while the copy is awaited.
const OUTAGE_LIMIT: Duration = Duration::from_secs(60);
/// A stream shows its last error until it has tried again, as with a new password.
const STREAM_RETRY: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The database or topic, as postgres://user:password@host/database, mysql://…, mongodb://… or kafka://host/topic; `-` reads it from standard input
    #[arg(value_name = "DATABASE", value_parser = secret)]
    database: Secret,
    /// Name of the catalog, or of a topic's table; by default the database's or the topic's
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Schema for the tables; by default they keep theirs
    #[arg(long, value_name = "NAME")]
    schema: Option<String>,
    /// Follow only the tables that match, as `orders` or `sales.*`; repeatable
    #[arg(long, value_name = "PATTERN")]
    include: Vec<String>,
    /// Leave out the tables that match; repeatable
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// A parameter of the source, as pg_publication=analytics; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    param: Vec<String>,
    /// A column of a topic, as price=DECIMAL(10,2), instead of those that are inferred; repeatable
    #[arg(long, value_name = "NAME=TYPE")]
    column: Vec<String>,
    /// Only check the server's settings, the user's privileges and the tables
    #[arg(long)]
    check: bool,
    /// Stop following DATABASE, a URL or the name of a catalog or of a topic's table, and free its replication slot; the tables keep their rows
    #[arg(long, conflicts_with_all = ["name", "schema", "include", "exclude", "param", "column", "check"])]
    stop: bool,
    /// With --stop: also drop the catalog and its tables in Ancho
    #[arg(long, requires = "stop")]
    drop: bool,
    #[command(flatten)]
    target: ConnectArgs,
}

#[derive(Deserialize)]
struct Checked {
    name: String,
    notice: Option<String>,
    #[serde(default)]
    warnings: Vec<String>,
    obstacles: Vec<Obstacle>,
    tables: Vec<Table>,
}

#[derive(Deserialize)]
struct Obstacle {
    problem: String,
    remedy: String,
}

#[derive(Deserialize)]
struct Stopped {
    name: String,
    tables: u64,
    released: bool,
}

fn secret(text: &str) -> Result<Secret, std::convert::Infallible> {
    Ok(Secret::new(text))
}

pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let url = match args.database.expose() {
        "-" => super::sql::read(Path::new("-"))?.trim().to_owned(),
        url => url.to_owned(),
    };
    let params: Option<BTreeMap<&str, &str>> = args.param.iter().map(|pair| pair.split_once('=')).collect();
    let params = params.context("--param takes KEY=VALUE")?;
    let mut connection = args.target.connect().await?;
    if args.stop {
        return stop(&mut connection, &url, args.drop).await;
    }
    if url.trim_start().to_ascii_lowercase().starts_with("kafka") {
        return topic::follow(&mut connection, &args, &url, &params).await;
    }
    ensure!(args.column.is_empty(), "--column is for topics; the tables of a database have their own columns");
    let body = json!({
        "database": url, "name": args.name, "schema": args.schema, "include": args.include, "exclude": args.exclude,
        "params": params, "check": args.check,
    });
    let checked: Checked = connection.ask("ancho.follow", body.to_string()).await?;
    if let Some(notice) = &checked.notice {
        eprintln!("{}", escaped(notice));
    }
    for warning in &checked.warnings {
        eprintln!("warning: {}", escaped(warning));
    }
    if args.check || !checked.obstacles.is_empty() {
        return print_check(&checked);
    }
    print_result(&first_copy(&mut connection, &checked.name).await?)
}

fn print_check(Checked { name, obstacles, tables, .. }: &Checked) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    for Obstacle { problem, remedy } in obstacles {
        writeln!(out, "{}\n    {}", escaped(problem), escaped(remedy))?;
    }
    write!(out, "{}", problems(tables))?;
    ensure!(obstacles.is_empty(), "{name} cannot be followed yet; make the changes above, and run this again");
    Ok(writeln!(out, "{name} can be followed: {}", counted(tables.len() as u64, "table"))?)
}

/// Shows the progress until each table has been tried: a bar on a terminal, else a line for each table.
async fn first_copy(connection: &mut Connection, name: &str) -> anyhow::Result<Catalog> {
    let (progress, mut shown, mut answered) = (Progress::new(), BTreeSet::new(), Instant::now());
    let retried = Instant::now() + STREAM_RETRY;
    let may_recover = |table: &Table| {
        table.status == "Error" && table.refresh_mode.as_deref() == Some("changes") && Instant::now() < retried
    };
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let reply = match connection.act(catalogs::ACTION, Vec::new()).await {
            Err(error) if error.kind == ErrorKind::Unavailable && answered.elapsed() < OUTAGE_LIMIT => continue,
            reply => reply.context("wait for the copy, which the cluster continues")?,
        };
        answered = Instant::now();
        let catalog = catalogs::parse(&reply)?.into_iter().find(|it| it.name == name && it.status != "Stopped");
        let catalog = catalog.with_context(|| format!("catalog {name} was stopped meanwhile"))?;
        if catalog.status != "Initializing" && !catalog.tables.iter().any(may_recover) {
            return Ok(catalog);
        }
        let (total, done) =
            (catalog.tables.len(), catalog.tables.iter().filter(|it| it.status != "Initializing").count());
        progress.phase("copying", &format!("{name}: {done} of {total} tables"), Some(total as u64));
        progress.advance(done as u64, catalog.tables.iter().filter_map(|table| table.rows).sum());
        for table in catalog.tables.iter().filter(|table| table.status == "Ready") {
            if !io::stderr().is_terminal() && shown.insert(table.name.clone()) {
                eprintln!("{}/{total} {}", shown.len(), table.name);
            }
        }
    }
}

fn print_result(Catalog { name, error_message, tables, .. }: &Catalog) -> anyhow::Result<()> {
    if let Some(cause) = error_message {
        bail!("{cause}; the cluster keeps trying");
    }
    let mut out = io::stdout().lock();
    let count = |status: &str| tables.iter().filter(|table| table.status == status).count() as u64;
    let rows = counted(tables.iter().filter_map(|table| table.rows).sum(), "row");
    writeln!(out, "{}following {name}: {}, {rows}", problems(tables), counted(count("Ready"), "table"))?;
    let warned = tables.iter().filter(|table| !table.warnings.is_empty()).count() as u64;
    if warned > 0 {
        writeln!(out, "`ancho catalogs` shows warnings about the columns of {}", counted(warned, "table"))?;
    }
    ensure!(count("Error") == 0, "{} failed; the cluster keeps trying", counted(count("Error"), "table"));
    Ok(())
}

async fn stop(connection: &mut Connection, name: &str, drop: bool) -> anyhow::Result<()> {
    let body = json!({ "name": name, "drop": drop }).to_string();
    let Stopped { name, tables, released } = connection.ask("ancho.unfollow", body).await?;
    let fate = if drop { "dropped" } else { "kept" };
    writeln!(io::stdout().lock(), "stopped following {name}; {fate} {}", counted(tables, "table"))?;
    ensure!(released, "the source still keeps changes for {name}; the cluster releases them once it can reach it");
    Ok(())
}
