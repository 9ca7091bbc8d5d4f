//! Executors get zones, their replicas move apart, and the loss of a zone takes only what the status named.
use std::time::Duration;

use ancho_integration::{
    Client,
    client::sorted_rows,
    cluster::processes::{ProcessBuilder, Processes, binary},
    run, turns, wait_until,
};
use anyhow::ensure;
use tokio::process::Command;

async fn eventually(client: &Client, sql: &str, expected: &str) -> anyhow::Result<()> {
    wait_until(sql, Duration::from_secs(60), || async {
        let found = sorted_rows(&client.query(sql).await?)?.concat().join(" ");
        ensure!(found == expected, "`{found}` is not `{expected}`");
        Ok(Some(()))
    })
    .await
}

async fn status(cluster: &Processes) -> anyhow::Result<String> {
    let output = Command::new(binary()?).args(["cluster", "status", "--url", &cluster.flight_url(0)]).output().await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn replicas_move_apart_and_survive_the_loss_of_a_zone() {
    run(async {
        let _turn = turns::shared().await?;
        let builder = ProcessBuilder::default().schedulers(1).executors(3).env("ANCHO_ZONE", "east");
        let mut cluster = builder.start().await?;
        let client = cluster.client(0)?;
        for n in 1..=3 {
            client
                .update(&format!("CREATE TABLE r{n} (k BIGINT) WITH (replicas = {n}) PARTITION BY (bucket(6, k))"))
                .await?;
            client.update(&format!("INSERT INTO r{n} SELECT * FROM range(0, 100)")).await?;
        }
        let critical = "SELECT table_name, critical_zones FROM system.tables WHERE critical_zones <> ''";
        eventually(&client, critical, "r1 east r2 east r3 east").await?;
        let shown = status(&cluster).await?;
        ensure!(shown.contains("losing zone east would take partitions of r1, r2, r3\n"), "{shown}");

        cluster.kill_executor(2)?;
        cluster.add_executor_flags(2, "--zone west");
        cluster.start_executor(2)?;
        eventually(&client, critical, "r1 east,west").await?;
        let shown = status(&cluster).await?;
        ensure!(shown.contains("losing zone west would take partitions of r1\n"), "{shown}");

        for table in ["r2", "r3"] {
            client.update(&format!("INSERT INTO {table} SELECT * FROM range(100, 200)")).await?;
        }
        client.update("CREATE TABLE later (k BIGINT) WITH (replicas = 2)").await?;
        client.update("INSERT INTO later SELECT * FROM range(0, 200)").await?;
        client.update("ALTER TABLE later PARTITION BY (bucket(5, k))").await?;
        eventually(&client, "SELECT partitions FROM system.tables WHERE table_name = 'later'", "5").await?;

        cluster.kill_executor(0)?;
        cluster.kill_executor(1)?;
        eventually(
            &client,
            "SELECT count(*), sum(r2.k) FROM r2, r3, later WHERE r2.k = r3.k AND r2.k = later.k",
            "200 19900",
        )
        .await?;
        cluster.stop().await
    });
}
