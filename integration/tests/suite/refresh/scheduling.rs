//! The refresh scheduler: schedules, retries, requests and what is reported of them.
mod full;

use std::{fs, path::Path, time::Duration};

use ancho_integration::{
    Client, client::first_column, cluster::in_process::ClusterBuilder, run, turns, wait::wait_until,
};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::loading::integer;

const PATIENCE: Duration = Duration::from_secs(60);

/// Status and JSON body of an HTTP request.
pub(super) async fn http(at: &str, method: &str, path: &str, body: &str) -> anyhow::Result<(u16, Value)> {
    let mut stream = TcpStream::connect(at).await?;
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {at}\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let (head, body) = answer.split_once("\r\n\r\n").with_context(|| format!("no answer: {answer:?}"))?;
    let status = head.split(' ').nth(1).context("no status")?.parse()?;
    Ok((status, serde_json::from_str(body).with_context(|| format!("{method} {path}: {body:?}"))?))
}

async fn patch(at: &str, dataset: &str, sql: &str) -> anyhow::Result<u16> {
    let (path, body) = (format!("/v1/datasets/{dataset}/acceleration"), json!({ "refresh_sql": sql }).to_string());
    Ok(http(at, "PATCH", &path, &body).await?.0)
}

/// Replaces the dataset's file in one step, with the values 1 to `last`.
fn write_source(dir: &Path, name: &str, last: i64) -> anyhow::Result<()> {
    let rows: Vec<String> = (1..=last).map(|v| v.to_string()).collect();
    fs::write(dir.join("new"), format!("v\n{}\n", rows.join("\n")))?;
    Ok(fs::rename(dir.join("new"), dir.join(format!("{name}.csv")))?)
}

fn spec(dir: &Path, name: &str, acceleration: &str) -> String {
    let from = format!("file://{}/{name}.csv", dir.display());
    format!("datasets: [{{from: '{from}', name: {name}, acceleration: {{enabled: true, {acceleration}}}}}]")
}

/// Waits until a query gives this number.
async fn becomes(client: &Client, sql: &str, wanted: i64) -> anyhow::Result<()> {
    wait_until(sql, PATIENCE, || async {
        let found = integer(client, sql).await?;
        ensure!(found == wanted, "it is {found}, not {wanted}");
        Ok(Some(()))
    })
    .await
}

/// Waits until `system.refreshes` has such a row of a dataset.
async fn recorded(client: &Client, dataset: &str, condition: &str) -> anyhow::Result<()> {
    let sql = format!("SELECT count(*) FROM system.refreshes WHERE table_name = '{dataset}' AND {condition}");
    wait_until(&sql, PATIENCE, || async { Ok((integer(client, &sql).await? > 0).then_some(())) }).await
}

/// The refreshes of a dataset as `trigger status`, oldest first.
async fn history(client: &Client, dataset: &str) -> anyhow::Result<Vec<String>> {
    let sql = format!(
        "SELECT triggered_by || ' ' || status FROM system.refreshes WHERE table_name = '{dataset}' ORDER BY start_time"
    );
    first_column(&client.query(&sql).await?)
}

async fn status(at: &str, dataset: &str) -> anyhow::Result<Value> {
    let (_, all) = http(at, "GET", "/v1/datasets?status=true", "").await?;
    all.as_array().into_iter().flatten().find(|entry| entry["name"] == dataset).cloned().context("it is not listed")
}

#[test]
fn datasets_refresh_on_schedule_on_request_and_after_a_failure() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, at, folder) = (cluster.client()?, cluster.http_address().context("HTTP")?, tempfile::tempdir()?);
        let dir = folder.path();

        write_source(dir, "often", 3)?;
        client.apply(&spec(dir, "often", "refresh_check_interval: 200ms, refresh_jitter_enabled: true")).await?;
        write_source(dir, "often", 4)?;
        becomes(&client, "SELECT sum(v) FROM often", 10).await?;
        let found = status(&at, "often").await?;
        ensure!(found["acceleration_enabled"] == true && found["lag_ms"].is_u64(), "{found}");
        ensure!(found["next_refresh"].as_str() > found["last_refresh"].as_str(), "{found}");
        client.update("DROP TABLE often").await?;

        // A failure leaves the rows served and the cluster ready, and is retried.
        write_source(dir, "t", 3)?;
        client.apply(&spec(dir, "t", "")).await?;
        fs::remove_file(dir.join("t.csv"))?;
        let refresh = "/v1/datasets/t/acceleration/refresh";
        ensure!(http(&at, "POST", refresh, "").await?.0 == 404);
        let found = status(&at, "t").await?;
        ensure!(found["status"] == "Error" && found["error_message"].to_string().contains("t.csv"), "{found}");
        ensure!(found["next_refresh"].is_null() && http(&at, "GET", "/v1/ready", "").await?.0 == 200, "{found}");
        ensure!(integer(&client, "SELECT sum(v) FROM t").await? == 6);
        write_source(dir, "t", 5)?;
        recorded(&client, "t", "triggered_by = 'retry' AND status = 'succeeded' AND \"rows\" = 5").await?;
        ensure!(status(&at, "t").await?["status"] == "Ready");

        for bad in ["SELECT FROM", "SELECT * FROM t JOIN u USING (v)", "SELECT * FROM t WHERE w = 1", "SELECT w FROM t"]
        {
            ensure!(patch(&at, "t", bad).await? == 400, "{bad}");
        }
        ensure!(patch(&at, "t", "SELECT * FROM t WHERE v > 3").await? == 200);
        becomes(&client, "SELECT sum(v) FROM t", 9).await?;
        let (code, done) = http(&at, "POST", refresh, "").await?;
        ensure!(code == 201 && done["rows"] == 2 && done["message"].is_string(), "{code} {done}");
        let (code, done) = http(&at, "POST", refresh, r#"{"refresh_mode": "append"}"#).await?;
        ensure!(code == 201 && done["notices"].to_string().contains("takes no options"), "{code} {done}");
        // The table may now lack columns of its source, so the names are checked there.
        ensure!(patch(&at, "t", "SELECT v FROM t WHERE v > 4").await? == 200);
        becomes(&client, "SELECT sum(v) FROM t", 5).await?;
        ensure!(patch(&at, "t", "SELECT w FROM t").await? == 400);
        client.apply(&spec(dir, "t", "")).await?;
        becomes(&client, "SELECT sum(v) FROM t", 15).await?;

        // No refresh brings back a dataset that was dropped.
        ensure!(http(&at, "POST", "/v1/datasets/often/acceleration/refresh", "").await?.0 == 404);
        ensure!(history(&client, "often").await?.is_empty());
        cluster.stop().await
    });
}
