//! Spice's SDKs, and the record of statements that such clients get wrong.
use ancho_integration::{client::sorted_rows, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use crate::postgres::harness::{connect, rows};

#[test]
fn a_statement_that_cannot_be_planned_is_listed_once_as_failed() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        // The last statement of a script is also planned ahead, for its columns.
        for sql in ["BEGIN; SELECT * FROM nowhere; COMMIT", "SELEC 1", "CREATE USER u PASSWORD 'sesame' ODD"] {
            ensure!(client.query(sql).await.is_err(), "{sql}");
        }
        let failed = sorted_rows(&client.query("SELECT sql, error FROM system.queries WHERE state = 'failed'").await?)?;
        ensure!(failed.len() == 3 && failed.iter().any(|row| row[1].contains("nowhere")), "{failed:?}");
        for sql in [
            "CREAT USER u PASWORD sesame",
            "CREATE USER u \"sesame\"",
            "CREATE USER u PASSWORD ‘open sesame’",
            "CREATE USER u PASSWORD 'it's sesame'",
            "CREATE USER 'u PASSWORD 'sesame'",
            "CREATE OR REPLACE USER u PASSWORD \"sesame\"",
            "SET PASSWORD FOR u = 'sesame'",
            "SET s3_secret_access_key = \"sesame\"",
            "ATTACH 'host=h password=sesame' AS p (TYPE postgres)",
            "SELECT * FROM dblink('Server=h;Pwd=sesame', 'SELECT 1')",
        ] {
            ensure!(client.query(sql).await.is_err() && client.update(sql).await.is_err(), "{sql}");
        }
        // The front ends refuse these themselves.
        let postgres = connect(&cluster.postgres_url()).await?;
        let by_flight = ["EXECUTE missing", "SELECT ?, $1", "BEGIN; SELECT 2"];
        let by_postgres =
            ["DECLARE c", "FETCH c", "CLOSE c", "COMMIT odd", "COPY t FROM STDIN", "COPY t TO STDOUT (odd)"];
        for sql in by_flight.into_iter().chain(by_postgres) {
            let has_failed = match by_flight.contains(&sql) {
                true => client.query(sql).await.is_err(),
                false => rows(&postgres, sql).await.is_err(),
            };
            let states = rows(&postgres, &format!("SELECT state FROM system.queries WHERE sql = '{sql}'")).await?;
            ensure!(has_failed && states == ["failed"], "{sql}: {states:?}");
        }
        ensure!(postgres.prepare("SELECT 1; CREATE USER u PASSWORD 'sesame'").await.is_err());
        let transaction = client.begin().await?;
        for sql in ["CREATE OR REPLACE USER u PASSWORD \"sesame\"", "SELECT 1"] {
            ensure!(transaction.query(sql).await.is_err(), "{sql}");
        }
        transaction.roll_back().await?;
        let all = format!("{:?}", sorted_rows(&client.query("SELECT sql, error FROM system.queries").await?)?);
        ensure!(all.contains("CREAT USER u PASWORD ***") && !all.contains("sesame"), "{all}");
        cluster.stop().await
    });
}

mod full {
    use std::process::Command;

    use ancho_integration::cluster::processes::ProcessBuilder;
    use anyhow::Context;

    use super::*;

    #[test]
    fn failed_statements_can_be_logged() {
        run(async {
            let _turn = turns::shared().await?;
            let builder = ProcessBuilder::default().env("RUST_LOG", "info,ancho_scheduler::queries=debug");
            let cluster = builder.schedulers(1).executors(1).start().await?;
            ensure!(cluster.client(0)?.query("CREAT USER u PASSWORD sesame").await.is_err());
            let log = cluster.log("scheduler-1")?;
            ensure!(log.contains("CREAT USER u PASSWORD ***") && !log.contains("sesame"), "{log}");
            cluster.stop().await
        });
    }

    #[test]
    fn the_javascript_sdk_works_over_flight_and_http() {
        run(async {
            let install = || crate::npm::install("@spiceai/spice@3.2.0", "@spiceai/spice/dist/node/index.node.js");
            let sdk = tokio::task::spawn_blocking(install).await??;
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(1).start().await?;
            let mut node = Command::new("node");
            node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/spice/sdk.js")).arg(sdk);
            node.arg(cluster.flight_url().trim_start_matches("grpc://"));
            node.arg(format!("http://{}", cluster.http_address().context("no HTTP port")?));
            let output = tokio::task::spawn_blocking(move || node.output()).await??;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            cluster.stop().await
        });
    }
}
