//! `ancho catalogs`: the databases that are followed, and the status of their tables.
use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use anyhow::Context;
use serde::Deserialize;

use crate::{
    commands::connect_args::ConnectArgs,
    output::{self, escaped, grouped, on_one_line},
};

pub(super) const ACTION: &str = "ancho.catalogs";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Print JSON, as GET /v1/catalogs does
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: ConnectArgs,
}

#[derive(Deserialize)]
pub(super) struct Catalog {
    pub(super) name: String,
    from: String,
    description: Option<String>,
    pub(super) status: String,
    pub(super) error_message: Option<String>,
    pub(super) tables: Vec<Table>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Table {
    source_table: String,
    pub(super) name: String,
    pub(super) status: String,
    pub(super) refresh_mode: Option<String>,
    pub(super) rows: Option<u64>,
    problem: Option<String>,
    remedy: Option<String>,
    pub(super) warnings: Vec<String>,
}

pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let reply = args.target.connect().await?.act(ACTION, Vec::new()).await?;
    let (catalogs, mut out) = (parse(&reply)?, io::stdout().lock());
    if args.json {
        return Ok(writeln!(out, "{:#}", serde_json::from_slice::<serde_json::Value>(&reply)?)?);
    }
    if catalogs.is_empty() {
        writeln!(out, "no catalogs")?;
    }
    for Catalog { name, from, description, status, error_message, tables } in catalogs {
        let cause = error_message.map(|cause| format!(": {}", on_one_line(&cause))).unwrap_or_default();
        writeln!(out, "{name} ({}): {status}{cause}", description.unwrap_or(from))?;
        let mut grid = output::table(&["source table", "dataset", "mode", "status", "rows"]);
        for table in &tables {
            let (mode, rows) =
                (table.refresh_mode.clone().unwrap_or_default(), table.rows.map(grouped).unwrap_or_default());
            grid.add_row([
                escaped(&table.source_table).into_owned(),
                table.name.clone(),
                mode,
                table.status.clone(),
                rows,
            ]);
        }
        output::align_right(&mut grid, &[4]);
        write!(out, "{grid}\n{}", problems(&tables))?;
        for warning in tables.iter().flat_map(|table| &table.warnings) {
            writeln!(out, "warning: {}", escaped(warning))?;
        }
    }
    Ok(())
}

pub(super) fn parse(reply: &[u8]) -> anyhow::Result<Vec<Catalog>> {
    serde_json::from_slice(reply).context("read the cluster's list of catalogs")
}

/// A line for each problem with its tables, and below it the remedies.
pub(super) fn problems(tables: &[Table]) -> String {
    let mut by_problem: BTreeMap<&str, (Vec<&str>, Vec<&str>)> = BTreeMap::new();
    for table in tables {
        let Some(problem) = &table.problem else { continue };
        let (names, remedies) = by_problem.entry(problem).or_default();
        names.push(&table.source_table);
        remedies.extend(table.remedy.as_deref());
        remedies.dedup();
    }
    let mut text = String::new();
    for (problem, (names, remedies)) in by_problem {
        text += &format!("{}: {}\n", escaped(&names.join(", ")), escaped(&on_one_line(problem)));
        text.extend(remedies.into_iter().map(|remedy| format!("    {}\n", escaped(remedy))));
    }
    text
}
