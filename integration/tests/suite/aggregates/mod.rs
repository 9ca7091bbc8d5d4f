//! Maintained aggregates: which queries use them, and that these give what a scan gives.
mod declaring;
mod matching;
pub(crate) mod random;
mod roll_ups;
mod short_path;

use ancho_integration::{Client, client::sorted_rows};
use anyhow::{Context, ensure};

const SCAN: &str = "/*+ disable_rules(ancho_maintained_aggregates) */";
/// Any hint rules the short path out.
const PLANNED: &str = "/*+ disable_rules(ancho_cache_small_tables) */";

async fn run_all(client: &Client, statements: &[&str]) -> anyhow::Result<()> {
    for sql in statements {
        client.update(sql).await.with_context(|| (*sql).to_owned())?;
    }
    Ok(())
}

async fn rows(client: &Client, sql: &str) -> anyhow::Result<Vec<Vec<String>>> {
    sorted_rows(&client.query(sql).await.with_context(|| sql.to_owned())?)
}

async fn text(client: &Client, sql: &str) -> anyhow::Result<String> {
    Ok(rows(client, sql).await?.concat().join("\n"))
}

/// The query gives the columns and rows of a scan, on the short path if it has one, and on the ordinary one.
async fn same_as_scan(client: &Client, sql: &str) -> anyhow::Result<()> {
    let scanned = client.query(&format!("{SCAN} {sql}")).await.with_context(|| format!("scan for {sql}"))?;
    for sql in [sql.to_owned(), format!("{PLANNED} {sql}")] {
        let found = client.query(&sql).await.with_context(|| sql.clone())?;
        ensure!(found.schema == scanned.schema, "{sql} has columns {:?}, not {:?}", found.schema, scanned.schema);
        let (found, scanned) = (sorted_rows(&found)?, sorted_rows(&scanned)?);
        ensure!(found == scanned, "{sql} gives {found:?}, and a scan {scanned:?}");
    }
    Ok(())
}

/// The same, and `EXPLAIN` says whether it is answered from a maintained aggregate.
async fn check(client: &Client, sql: &str, is_maintained: bool) -> anyhow::Result<()> {
    let plan = text(client, &format!("EXPLAIN {sql}")).await?;
    ensure!(plan.contains("maintained_aggregate=[") == is_maintained, "{sql}: {is_maintained} expected in\n{plan}");
    same_as_scan(client, sql).await
}

async fn refused(client: &Client, sql: &str, reason: &str) -> anyhow::Result<()> {
    let outcome = client.update(sql).await;
    ensure!(outcome.as_ref().is_err_and(|e| e.error.message.contains(reason)), "{sql}: {reason} expected: {outcome:?}");
    Ok(())
}
