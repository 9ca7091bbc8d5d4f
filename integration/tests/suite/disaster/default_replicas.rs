//! Which tables and datasets get `--default-replicas`.
use ancho_integration::{Client, client::single_integer, run, turns};
use anyhow::{Result, ensure};

use super::{check_rows, cluster_of, create};

async fn check_replicas(client: &Client, table: &str, expected: i64) -> Result<()> {
    let sql = format!("SELECT CAST(replicas AS BIGINT) FROM system.tables WHERE table_name = '{table}'");
    let replicas = single_integer(&client.query(&sql).await?)?;
    ensure!(replicas == expected, "{table} has {replicas} replicas instead of {expected}");
    Ok(())
}

#[test]
fn datasets_get_the_default_and_keep_it_and_a_reset_returns_to_it() {
    run(async {
        let _turn = turns::shared().await?;
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("rows.csv");
        std::fs::write(&file, "k,v\n1,2\n2,4\n")?;
        let mut cluster = cluster_of(1, 2).scheduler_flags("--default-replicas 2").start().await?;
        let client = cluster.client(0)?;
        for (name, acceleration, expected) in [
            ("plain", "mode: file", 2),
            ("plain", "mode: file, refresh_check_interval: 1h", 2),
            ("single", "mode: file, replicas: 1", 1),
            ("single", "mode: file", 2),
            ("in_memory", "mode: memory", 1),
            ("federated", "enabled: false", 1),
        ] {
            let source = format!("from: 'file://{}', params: {{file_format: csv}}", file.display());
            client.apply(&format!("datasets: [{{name: {name}, {source}, acceleration: {{{acceleration}}}}}]")).await?;
            check_replicas(&client, name, expected).await?;
        }
        create(&client, "t", " WITH (replicas = 1)").await?;
        client.update("ALTER TABLE t SET (replicas = DEFAULT)").await?;
        check_replicas(&client, "t", 2).await?;

        std::fs::remove_file(&file)?;
        cluster.kill_executor(0)?;
        check_rows(&client, "plain", 2).await?;
        cluster.stop().await
    });
}
