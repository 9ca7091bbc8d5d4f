//! `ancho refresh`: loads a dataset from its source now, or cancels its refresh.
use std::io::{self, Write};

use crate::{apply::Change, commands::connect_args::ConnectArgs, names, output::counted, progress};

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
        let reply: serde_json::Value = connection.ask("ancho.cancel_refresh", body).await?;
        return Ok(writeln!(io::stdout().lock(), "{}", reply["message"].as_str().unwrap_or_default())?);
    }
    let done: Change =
        progress::of_datasets(connection.clone(), &[name], connection.ask("ancho.refresh", body)).await?;
    Ok(writeln!(
        io::stdout().lock(),
        "{} {}  {}, {}",
        done.action,
        done.table,
        done.detail,
        counted(done.rows.unwrap_or(0), "row")
    )?)
}
