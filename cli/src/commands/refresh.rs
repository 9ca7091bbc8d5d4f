//! `ancho refresh`: loads a dataset from its source now.
use std::io::{self, Write};

use anyhow::Context;

use super::apply::Change;
use crate::{
    connection::{Connection, Target},
    output::counted,
};

/// Which.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name of the dataset, as in its spec
    #[arg(value_name = "DATASET")]
    dataset: String,
    #[command(flatten)]
    target: Target,
}

/// Waits until it is done, and says what was.
///
/// # Errors
/// There is no such dataset, or its source cannot be read; it keeps its rows.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let mut connection = Connection::open(&args.target.url).await?;
    let reply =
        connection.act("ancho.refresh", serde_json::json!({ "table": args.dataset }).to_string().into_bytes()).await?;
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
