//! `ancho refresh`: loads a dataset from its source now, or cancels its refresh.
use std::io::{self, Write};

use anyhow::Context;

use super::apply::Change;
use crate::{commands::connect_args::ConnectArgs, names, output::counted, progress};

/// Which.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name of the dataset, as in its spec
    #[arg(value_name = "DATASET")]
    dataset: String,
    /// Cancel the running refresh and any pending retry instead; the dataset keeps its rows and its schedule
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    target: ConnectArgs,
}

/// Waits until it is done, and says what was.
///
/// # Errors
/// There is no such dataset, or its source cannot be read; it keeps its rows.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let mut connection = args.target.connect().await?;
    let table = names::table(&mut connection, &args.dataset).await?;
    let name = if names::in_default_schema(&table) { table.table().to_owned() } else { table.to_string() };
    let body = serde_json::json!({ "table": name }).to_string();
    if args.cancel {
        let reply = connection.act("ancho.cancel_refresh", body).await?;
        let reply: serde_json::Value = serde_json::from_slice(&reply).context("read the cluster's answer")?;
        return Ok(writeln!(io::stdout().lock(), "{}", reply["message"].as_str().unwrap_or_default())?);
    }
    let reply = progress::of_datasets(connection.clone(), &[name], connection.act("ancho.refresh", body)).await?;
    let done: Change = serde_json::from_slice(&reply).context("read the cluster's answer")?;
    Ok(writeln!(
        io::stdout().lock(),
        "{} {}  {}, {}",
        done.action,
        done.table,
        done.detail,
        counted(done.rows.unwrap_or(0), "row")
    )?)
}
