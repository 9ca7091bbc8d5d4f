//! `ancho datasets`: the status and freshness of each dataset.
use std::{
    io::{self, Write},
    time::Duration,
};

use anyhow::Context;
use serde_json::Value;

use crate::{commands::connect_args::ConnectArgs, output};

/// How to show them.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print JSON, as GET /v1/datasets does
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: ConnectArgs,
}

/// Prints one line per dataset, and below them the cause of each failure and warning.
///
/// # Errors
/// The cluster does not answer.
pub async fn run(args: Args) -> anyhow::Result<()> {
    let mut connection = args.target.connect().await?;
    let reply = connection.act("ancho.datasets", Vec::new()).await?;
    let mut datasets: Vec<Value> = serde_json::from_slice(&reply).context("read the cluster's list of datasets")?;
    datasets.retain(|table| table["from"].is_string());
    datasets.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
    let text = if args.json { serde_json::to_string_pretty(&datasets)? } else { render(&datasets) };
    Ok(writeln!(io::stdout().lock(), "{text}")?)
}

fn render(datasets: &[Value]) -> String {
    if datasets.is_empty() {
        return "no datasets".to_owned();
    }
    let mut table =
        output::table(&["dataset", "source", "mode", "status", "last refresh (UTC)", "next refresh", "lag"]);
    let mut causes = String::new();
    for dataset in datasets {
        let text = |field: &str| dataset[field].as_str().unwrap_or_default().to_owned();
        // RFC 3339 in UTC, cut to whole seconds.
        let time = |field: &str| text(field).get(..19).unwrap_or_default().replace('T', " ");
        let activity = if dataset["refreshing"] == true { ", refreshing" } else { "" };
        let lag = dataset["lag_ms"].as_u64().map(|lag| output::time(Duration::from_millis(lag)));
        table.add_row([
            text("name"),
            text("from"),
            if dataset["incremental"] == true { "incremental".to_owned() } else { text("refresh_mode") },
            text("status") + activity,
            time("last_refresh"),
            time("next_refresh"),
            lag.unwrap_or_default(),
        ]);
        for cause in ["error_message", "warning"].into_iter().filter_map(|field| dataset[field].as_str()) {
            causes += &format!("\n{}: {}", text("name"), output::on_one_line(cause));
        }
    }
    output::align_right(&mut table, &[6]);
    format!("{table}{causes}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn times_lag_and_cause_are_shown() {
        let text = render(&[json!({
            "name": "orders", "from": "postgres:orders", "status": "Error", "refreshing": true, "lag_ms": 61_000,
            "last_refresh": "2026-01-02T03:04:05.678+00:00", "error_message": "connection refused",
            "warning": "it may lack rows",
        })]);
        let causes = "\norders: connection refused\norders: it may lack rows";
        for part in ["Error, refreshing", " 2026-01-02 03:04:05 ", "1m01s", causes] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
    }

    #[test]
    fn the_mode_of_an_incremental_view_is_not_the_declared_one() {
        for (incremental, mode) in [(true, " incremental "), (false, " full ")] {
            let text = render(&[json!({"name": "takings", "refresh_mode": "full", "incremental": incremental})]);
            assert!(text.contains(mode), "{text}");
        }
    }
}
