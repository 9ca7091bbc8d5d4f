//! The flags of `ancho cluster restore`, and a store on S3 that is copied to another server.
use std::process::Command;

use ancho_integration::cluster::processes::binary;
use anyhow::{Result, ensure};

#[test]
fn flags_that_do_not_fit_are_usage_errors() -> Result<()> {
    for (flags, cause) in [
        ("--copy", "--from"),
        ("--relocate s3://a/b=s3://c/d", "--from"),
        ("--from s3://a/b --copy --take-over", "cannot be used with"),
        ("--from s3://a/b --relocate s3://c/d", "OLD_URL=NEW_URL"),
    ] {
        let dir = tempfile::tempdir()?;
        let mut command = Command::new(binary()?);
        command.args(["cluster", "restore", "--data-dir"]).arg(dir.path()).args(flags.split(' '));
        let output = command.output()?;
        let names_cause = String::from_utf8_lossy(&output.stderr).contains(cause);
        ensure!(output.status.code() == Some(2) && names_cause, "{flags}: {output:?}");
    }
    Ok(())
}

mod full {
    use std::collections::BTreeMap;

    use ancho_integration::{object_store::S3Server, run, turns, wait_until};
    use anyhow::{Result, ensure};
    use bytes::Bytes;

    use crate::disaster::{
        PATIENCE, check_rows, cluster_of, create, insert,
        lagging::{kill_all, wait_for_journals},
        restore,
    };

    const TABLES: [(&str, &str); 4] = [
        ("plain", ""),
        ("twice", " WITH (replicas = 2)"),
        ("own", " WITH (snapshots_location = 's3://lake/a/own')"),
        (
            "cold",
            " WITH (cayenne_datalake_location = 's3://lake/a/cold', cayenne_datalake_warm_max_bytes = 1, \
             cayenne_datalake_tiering_check_interval_ms = 300, cayenne_datalake_gc_interval_ms = 500, \
             cayenne_datalake_s3_endpoint = 'ENDPOINT', cayenne_tail_max_bytes = 0)",
        ),
    ];

    async fn objects(server: &S3Server) -> Result<BTreeMap<String, Bytes>> {
        let mut objects = BTreeMap::new();
        for key in server.keys("a").await? {
            let bytes = server.read(&key).await?;
            objects.insert(key, bytes);
        }
        Ok(objects)
    }

    async fn wait_for_cold_files(server: &S3Server, folder: &str) -> Result<()> {
        wait_until("cold files", PATIENCE, || async {
            Ok(server.keys(folder).await?.iter().any(|key| key.contains(".vortex")).then_some(()))
        })
        .await
    }

    #[test]
    fn a_copy_on_another_server_has_all_rows_and_the_original_is_unchanged() {
        run(async {
            let _turn = turns::shared().await?;
            let (first, second) = (S3Server::start().await?, S3Server::start().await?);
            // The environment of both clusters leads to the first server.
            let nodes = || cluster_of(1, 2).s3(&first, &first.endpoint());
            let mut original = nodes().start().await?;
            let client = original.client(0)?;
            client.apply("runtime:\n  state:\n    location: s3://lake/a/state\ndatasets: []\n").await?;
            for (table, options) in TABLES {
                create(&client, table, &options.replace("ENDPOINT", &first.endpoint())).await?;
                insert(&client, table, 1, 100).await?;
            }
            wait_for_cold_files(&first, "a/cold").await?;
            wait_for_journals(&client).await?;
            kill_all(&mut original, 2)?;
            let copy = nodes().start().await?;
            let before = objects(&first).await?;
            for (key, bytes) in before.iter().filter(|(key, _)| !key.starts_with("a/cold/")) {
                second.write(&key.replacen("a/own/", "a/state/own/", 1), bytes.clone()).await?;
            }

            let from = format!("--from s3://lake/a/state --param s3_endpoint={}", second.endpoint());
            let (complete, report) = restore(&copy, &from).await?;
            ensure!(!complete && report.contains("nothing was changed"), "{report}");
            ensure!(report.contains("--relocate s3://lake/a/own") && report.contains("no cold tier here"), "{report}");
            let flags = format!(
                "{from} --copy --relocate s3://lake/a/own=s3://lake/a/state/own \
                 --relocate s3://lake/a/cold=s3://lake/b/cold"
            );
            let (complete, report) = restore(&copy, &flags).await?;
            ensure!(complete && report.contains("this cluster is a copy"), "{report}");
            let client = copy.client(0)?;
            for (table, _) in TABLES {
                insert(&client, table, 101, 120).await?;
                client.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
                check_rows(&client, table, 120).await?;
            }
            wait_for_cold_files(&first, "b/cold").await?;

            let (complete, report) = restore(&copy, "--take-over").await?;
            ensure!(complete && report.contains("has taken over"), "{report}");
            for (table, _) in TABLES {
                check_rows(&client, table, 120).await?;
                client.update(&format!("DROP TABLE {table} PURGE")).await?;
            }
            copy.stop().await?;
            ensure!(objects(&first).await? == before, "the original's objects were changed");
            Ok(())
        });
    }
}
