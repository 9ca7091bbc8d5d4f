//! Loads into tables that have rows, from files that have changed.
use std::{
    fs::{self, File},
    path::Path,
};

use ancho_integration::{Client, client};
use anyhow::ensure;
use arrow::datatypes::DataType;
use serde_json::json;

use super::{
    data::{batch, integers, parquet, parsed},
    runner::{Runner, fails, gives, rows, spec, url, write},
};

pub async fn check(runner: &Runner, dir: &Path) {
    let client = &runner.client;
    runner.check("a file rewritten with the same size and time", same_size_and_time(client, dir)).await;
    runner.check("a failed COPY or ingestion changes nothing", failed_append(client, dir)).await;
    runner.check("a failed refresh changes nothing", failed_refresh(client, dir)).await;
    runner.check("a stored table keeps its types", stored_types(client, dir)).await;
    runner.check("missing columns join at the end", missing_columns(client, dir)).await;
    runner.check("Hive columns join at the end", missing_hive_columns(client, dir)).await;
    runner.check("a dataset keeps its header until the spec states another", kept_header(client, dir)).await;
}

async fn apply(client: &Client, table: &str, from: &Path) -> client::Result<()> {
    client.apply(&spec(table, &url(from), &[], json!({ "acceleration": { "enabled": true } }))).await.map(drop)
}

async fn refresh(client: &Client, table: &str) -> client::Result<()> {
    client.action("ancho.refresh", json!({ "table": table }).to_string()).await.map(drop)
}

/// The footer of the first file would give the second one's values to the wrong columns.
async fn same_size_and_time(client: &Client, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join("rewritten.parquet");
    let first = parquet(&batch([("a", integers(&[1])), ("b", integers(&[2]))]));
    let second = parquet(&batch([("b", integers(&[3])), ("a", integers(&[4]))]));
    ensure!(first.len() == second.len(), "the test needs files of one size");
    let copy = format!("COPY rewritten_copy FROM '{}'", url(&path));
    let query = format!("SELECT a, b FROM read_parquet('{}')", url(&path));
    write(&path, first)?;
    client.update("CREATE TABLE rewritten_copy (a BIGINT, b BIGINT)").await?;
    client.update(&copy).await?;
    apply(client, "rewritten", &path).await?;
    gives(client, &query, &["1|2"]).await?;

    let modified = fs::metadata(&path)?.modified()?;
    write(&path, second)?;
    File::options().write(true).open(&path)?.set_modified(modified)?;
    client.update(&copy).await?;
    gives(client, "SELECT a, b FROM rewritten_copy", &["1|2", "4|3"]).await?;
    gives(client, &query, &["4|3"]).await?;
    refresh(client, "rewritten").await?;
    gives(client, "SELECT a, b FROM rewritten", &["4|3"]).await
}

async fn failed_append(client: &Client, dir: &Path) -> anyhow::Result<()> {
    client.update("CREATE TABLE kept (id INT, amount INT) PARTITION BY (bucket(3, id))").await?;
    client.update("INSERT INTO kept VALUES (1, 10), (2, 20)").await?;
    // Whole batches are good before the bad value comes.
    let good = format!("id,amount\n{}", "3,30\n4,40\n".repeat(10_000));
    write(&dir.join("appended/a.csv"), &good)?;
    write(&dir.join("appended/b.csv"), format!("{good}5,n/a\n"))?;
    let copied = client.update(&format!("COPY kept FROM '{}/appended/*.csv'", url(dir))).await;
    fails(copied, &["b.csv", "amount", "line 20002"])?;
    let frame = batch([("id", integers(&[3, 4])), ("amount", parsed(&["1.0", "1.9"], &DataType::Float64))]);
    fails(client.append("kept", frame).await, &["amount"])?;
    gives(client, "SELECT * FROM kept", &["1|10", "2|20"]).await
}

async fn failed_refresh(client: &Client, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join("prices.csv");
    let keys = json!({ "columns": [{ "name": "price", "type": "INT" }], "acceleration": { "enabled": true } });
    write(&path, "id,price\n1,10\n")?;
    client.apply(&spec("refreshed", &url(&path), &[], keys)).await?;
    write(&path, "id,price\n2,20\n3,n/a\n")?;
    fails(refresh(client, "refreshed").await, &["prices.csv", "price", "line 3"])?;
    gives(client, "SELECT * FROM refreshed", &["1|10"]).await?;
    write(&path, "id,price\n2,20\n3,30\n")?;
    refresh(client, "refreshed").await?;
    gives(client, "SELECT * FROM refreshed", &["2|20", "3|30"]).await
}

async fn stored_types(client: &Client, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join("stored.csv");
    write(&path, "id,code,price\n1,A7,1.5\n")?;
    apply(client, "stored", &path).await?;
    let before = rows(client, "DESCRIBE stored").await?;
    // Alone, this file would give three integer columns, in another order and spelling.
    write(&path, "Price,code,id\n2,7,2\n")?;
    refresh(client, "stored").await?;
    let after = rows(client, "DESCRIBE stored").await?;
    ensure!(after == before, "the columns were {before:?} and are {after:?}");
    gives(client, "SELECT id, code, CAST(price AS DOUBLE) FROM stored", &["2|7|2.0"]).await
}

async fn missing_columns(client: &Client, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join("growing.csv");
    write(&path, "id,code\n1,A7\n")?;
    apply(client, "growing", &path).await?;
    let before = rows(client, "DESCRIBE growing").await?;
    write(&path, "note,code,id\nnew,7,2\n")?;
    gives(client, "SELECT * FROM growing", &["1|A7"]).await?;
    apply(client, "growing", &path).await?;
    refresh(client, "growing").await?;
    let after = rows(client, "DESCRIBE growing").await?;
    ensure!(after.starts_with(&before), "the columns were {before:?} and are {after:?}");
    gives(client, "SELECT * FROM growing", &["2|7|new"]).await
}

/// `true` is stored as release 0.3.0 stored a spec without the option.
async fn kept_header(client: &Client, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join("headless.csv");
    let with = |header: &str| {
        let options = [("csv_has_header".to_owned(), header.to_owned())];
        spec("headless", &url(&path), &options, json!({ "acceleration": { "enabled": true } }))
    };
    write(&path, "1,10\n2,20\n")?;
    client.apply(&with("true")).await?;
    write(&path, "1,10\n3,30\n")?;
    apply(client, "headless", &path).await?;
    gives(client, "SELECT * FROM headless", &["2|20"]).await?;
    refresh(client, "headless").await?;
    gives(client, r#"SELECT "1", "10" FROM headless"#, &["3|30"]).await?;
    client.apply(&with("auto")).await?;
    gives(client, "SELECT * FROM headless", &["1|10", "3|30"]).await?;
    // Alone, this line would be a header.
    write(&path, "2024,2025\n")?;
    apply(client, "headless", &path).await?;
    gives(client, "SELECT * FROM headless", &["1|10", "3|30"]).await?;
    refresh(client, "headless").await?;
    gives(client, "SELECT * FROM headless", &["2024|2025"]).await
}

/// The first load stores what the first release did: no columns of directories.
async fn missing_hive_columns(client: &Client, dir: &Path) -> anyhow::Result<()> {
    let pattern = dir.join("lake/*/*.csv");
    let without = [("hive_partitioning_enabled".to_owned(), "false".to_owned())];
    write(&dir.join("lake/year=2024/a.csv"), "id,code\n1,A7\n")?;
    client.apply(&spec("lake", &url(&pattern), &without, json!({ "acceleration": { "enabled": true } }))).await?;
    gives(client, "SELECT * FROM lake", &["1|A7"]).await?;
    write(&dir.join("lake/year=2024/a.csv"), "id,code\n1,7\n")?;
    apply(client, "lake", &pattern).await?;
    gives(client, "SELECT * FROM lake", &["1|7|2024"]).await?;
    gives(client, "SELECT arrow_typeof(code) LIKE '%Utf8%' FROM lake", &["true"]).await
}
