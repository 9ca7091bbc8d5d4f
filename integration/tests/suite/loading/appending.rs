//! Datasets that grow with their source, and what is done when that changes its columns.
use std::fs;

use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{SpecText, apply, integer};

#[test]
fn an_append_adds_what_is_new_once_and_keeps_the_newest_row_of_a_key() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("k,day,at,v\n{rows}"));
        let row = |k: u32, day: u32, v: u32| format!("{k},2026-01-{day},2026-01-{day}T12:00:00,{v}\n");
        let spec = |dataset: &str, acceleration: &str| {
            let common = "refresh_mode: append, partition_by: ['bucket(4, k)']";
            SpecText::of_csv(dir.path(), dataset, &format!("{common}, {acceleration}"))
        };
        let plain = spec("name: plain, time_column: day", "replicas: 2");
        let keyed = spec("name: keyed, time_column: at", "primary_key: k, refresh_append_overlap: 48h");
        file("a.csv", &[row(1, 10, 1), row(2, 20, 10)].concat())?;
        for spec in [&plain, &keyed] {
            apply(&client, spec, "created").await?;
            apply(&client, spec, "appended").await?;
        }
        ensure!(integer(&client, "SELECT max(version) FROM system.tables").await? == 1, "nothing is written again");

        // Of the latest day; late; older than what is stored of its key; too late; newer.
        file(
            "b.csv",
            &[row(3, 20, 100), row(4, 19, 1_000), row(2, 19, 10_000), row(5, 11, 100_000), row(1, 21, 2)].concat(),
        )?;
        fs::remove_file(dir.path().join("a.csv"))?;
        for spec in [&plain, &keyed, &plain, &keyed] {
            apply(&client, spec, "appended").await?;
        }
        ensure!(integer(&client, "SELECT sum(v) FROM plain").await? == 113);
        ensure!(integer(&client, "SELECT sum(v) FROM keyed").await? == 1_112);

        // As new as the stored row of its key, and so no newer.
        file("c.csv", &row(1, 21, 3))?;
        apply(&client, &keyed, "appended").await?;
        ensure!(integer(&client, "SELECT version FROM system.tables WHERE table_name = 'keyed'").await? == 2);
        fs::remove_file(dir.path().join("c.csv"))?;

        fs::write(dir.path().join("b.csv"), "k,day,v\n7,2026-02-01,7\n")?;
        ensure!(client.try_apply(&plain.0).await?[0].detail.as_ref().is_some_and(|why| why.contains("file_create")));
        apply(&client, &spec("name: plain, time_column: day, on_schema_change: block", "mode: file_update"), "blocked")
            .await?;
        ensure!(integer(&client, "SELECT sum(v) FROM plain").await? == 113);
        apply(
            &client,
            &spec("name: plain, time_column: day", "mode: file_create, write_mode: acceleration"),
            "replaced",
        )
        .await?;
        ensure!(integer(&client, "SELECT sum(v) FROM plain").await? == 7);
        cluster.stop().await
    });
}
