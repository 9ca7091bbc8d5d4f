//! What the tests of both servers share.
mod mongo;
mod mysql;
mod server;

use std::time::Duration;

use ancho_core::{source::remote::Remote, spec::ClusterSpec};
use ancho_integration::{Client, client::sorted_rows, wait_until};
use anyhow::{Context, anyhow, ensure};

const DEADLINE: Duration = Duration::from_secs(40);
const CHANGES: &str = "on_schema_change: sync_all_columns, acceleration: {refresh_mode: changes}";
const DIRECT: &str = "acceleration: {enabled: false}";

fn remote(spec: &str) -> anyhow::Result<Remote> {
    let spec = ClusterSpec::parse(spec).map_err(|problems| anyhow!("{problems:?}"))?;
    spec.datasets[0].source.remote().cloned().context("no remote source")
}

/// Sorted, with `|` between the values.
async fn rows(client: &Client, sql: &str) -> anyhow::Result<Vec<String>> {
    let mut rows = Vec::from_iter(sorted_rows(&client.query(sql).await?)?.iter().map(|row| row.join("|")));
    rows.sort();
    Ok(rows)
}

async fn converge(client: &Client, sql: &str, expected: &[impl AsRef<str> + Sync]) -> anyhow::Result<()> {
    let expected = Vec::from_iter(expected.iter().map(|row| row.as_ref().to_owned()));
    let waited = wait_until(sql, DEADLINE, || async {
        let found = rows(client, sql).await?;
        ensure!(found == expected, "{found:#?}, not {expected:#?}");
        Ok(Some(()))
    })
    .await;
    let status = client.action("ancho.datasets", "").await?;
    waited.with_context(|| String::from_utf8_lossy(&status).into_owned())
}

/// Each copy of a table has a new ID.
async fn copies(client: &Client) -> anyhow::Result<Vec<String>> {
    rows(client, "SELECT table_name, table_id FROM system.tables").await
}

async fn check_refused(client: &Client, spec: &str, cause: &str) -> anyhow::Result<()> {
    let outcome = client.apply(spec).await;
    ensure!(outcome.is_err() && format!("{outcome:?}").contains(cause), "{spec}: {outcome:?}");
    Ok(())
}
