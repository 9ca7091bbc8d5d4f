//! Datasets that keep rows for a time.
use std::time::Duration;

use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns, wait::wait_until};
use anyhow::ensure;

use super::{SpecText, apply, fails, integer};

#[test]
fn expired_rows_go_after_a_load_and_at_the_interval() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let rows = "v,day,at\n1,2001-01-01,2001-01-01T00:00:00\n10,2201-01-01,2201-01-01T00:00:00\n100,,\n";
        std::fs::write(dir.path().join("a.csv"), rows)?;
        let policy = "retention_period: 2d, retention_check_enabled: true, retention_check_interval: 1s, \
                      write_mode: acceleration";
        fails(&client, &SpecText::of_csv(dir.path(), "name: n, time_column: v", policy), "a timestamp or a date")
            .await?;
        apply(&client, &SpecText::of_csv(dir.path(), "name: kept", "mode: file"), "created").await?;
        for column in ["day", "at"] {
            let sum = format!("SELECT sum(v) FROM by_{column}");
            // Queries hide expired rows at once, so the stored count shows the eviction.
            let stored = format!("SELECT \"rows\" FROM system.tables WHERE table_name = 'by_{column}'");
            let becomes = async |wanted: (i64, i64)| {
                let there = || async {
                    let found = (integer(&client, &sum).await?, integer(&client, &stored).await?);
                    Ok((found == wanted).then_some(()))
                };
                wait_until("old rows to go", Duration::from_secs(30), there).await
            };
            apply(
                &client,
                &SpecText::of_csv(dir.path(), &format!("name: by_{column}, time_column: {column}"), policy),
                "created",
            )
            .await?;
            becomes((110, 2)).await?;
            for (v, hours) in [(1000, 47), (10_000, 73)] {
                client
                    .update(&format!(
                        "INSERT INTO by_{column} (v, {column}) SELECT {v}, now() - INTERVAL '{hours} hours'"
                    ))
                    .await?;
            }
            becomes((1110, 3)).await?;
        }
        ensure!(integer(&client, "SELECT sum(v) FROM kept").await? == 111);
        cluster.stop().await
    });
}
