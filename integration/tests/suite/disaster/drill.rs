//! A restore from a copy of the store leaves the original's locations, executors and sources alone.
use std::{path::Path, process::Command};

use ancho_core::error::ErrorKind;
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{check_rows, create, insert};

fn url(path: &Path) -> String {
    format!("file://{}", path.display())
}

fn state_at(path: &Path) -> String {
    format!("runtime:\n  state:\n    location: {}\ndatasets: []\n", url(path))
}

/// Runs `cp -r` or `diff -r`.
fn recursively(program: &str, first: &Path, second: &Path) -> Result<()> {
    let output = Command::new(program).arg("-r").args([first, second]).output()?;
    ensure!(output.status.success(), "{program}: {output:?}");
    Ok(())
}

async fn restore(client: &Client, body: Value) -> Result<Value> {
    Ok(serde_json::from_slice(&client.action("ancho.restore_cluster", body.to_string()).await?)?)
}

async fn is_refused(client: &Client, sql: &str) -> Result<()> {
    let outcome = client.update(sql).await.map_err(|failure| failure.error);
    let is_refused = outcome.as_ref().is_err_and(|e| e.kind == ErrorKind::Invalid && e.message.contains("--take-over"));
    ensure!(is_refused, "{sql}: {outcome:?}");
    Ok(())
}

#[test]
fn a_copy_writes_only_to_the_locations_that_it_is_given() {
    run(async {
        let _turn = turns::shared().await?;
        let dir = tempfile::tempdir()?;
        let at = |name: &str| dir.path().join(name);
        let located = |name: &str| format!("(snapshots_location = '{}', durability = 'object_store')", url(&at(name)));
        let original = ClusterBuilder::default().executors(1).start().await?;
        let client = original.client()?;
        client.apply(&state_at(&at("a/store"))).await?;
        let tables = [("plain", None), ("inside", Some("a/store/own")), ("beside", Some("a/own")), ("gone", None)];
        for (table, location) in tables {
            let options = location.map(|name| format!(" WITH {}", located(name))).unwrap_or_default();
            create(&client, table, &options).await?;
            insert(&client, table, 1, 20).await?;
            client.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
        }
        client.update("DROP TABLE gone").await?;
        client.update("CREATE FUNCTION twice(n BIGINT) RETURNS BIGINT RETURN 2 * n").await?;
        client.update("CREATE VIEW doubled AS SELECT k, twice(k) AS v FROM plain").await?;
        // A dataset that is reloaded does not turn a location that is left behind into a loss.
        std::fs::write(at("rows.csv"), "k,v\n1,2\n")?;
        let source = format!("from: '{}', params: {{file_format: csv}}", url(&at("rows.csv")));
        client.apply(&format!("datasets: [{{name: loaded, {source}, acceleration: {{mode: file}}}}]")).await?;
        create(&client, "unwritten", &format!(" WITH {}", located("a/unused"))).await?;
        original.stop().await?;
        recursively("cp", &at("a"), &at("b"))?;
        recursively("cp", &at("a"), &at("before"))?;

        let copy = ClusterBuilder::default().executors(1).start().await?;
        let (client, from) = (copy.client()?, url(&at("b/store")));
        let report = restore(&client, json!({"from": from})).await?;
        ensure!(report["applied"] == false && report["losses"].to_string().contains("--relocate"), "{report}");
        let (old, new) = (url(&at("a/own")), url(&at("b/own")));
        let report = restore(&client, json!({"from": from, "relocate": {old: new}})).await?;
        let missing = report["missing"].as_array().map(Vec::as_slice);
        ensure!(matches!(missing, Some([only]) if only["table"] == "loaded" && only["reloads"] == true), "{report}");
        ensure!(report["applied"] == true && report["notes"].to_string().contains("a/unused"), "{report}");
        ensure!(report["unreached"] == json!({}), "the original's executor was asked: {report}");
        check_rows(&client, "doubled", 20).await?;
        let dropped = client.update("DROP FUNCTION twice").await;
        ensure!(dropped.as_ref().is_err_and(|failure| failure.error.sqlstate() == "2BP01"), "{dropped:?}");
        client.update("UNDROP TABLE gone").await?;
        for (table, _) in tables {
            check_rows(&client, table, 20).await?;
            client.update(&format!("DELETE FROM {table} WHERE k > 5")).await?;
            client.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
        }
        client.update("DROP TABLE inside PURGE").await?;
        is_refused(&client, &format!("ALTER TABLE plain SET {}", located("a//own/"))).await?;
        std::os::unix::fs::symlink(at("a/own"), at("link"))?;
        is_refused(&client, &format!("ALTER TABLE plain SET {}", located("link"))).await?;
        let applied = client.apply(&state_at(&at("a/store"))).await;
        ensure!(applied.is_err_and(|failure| failure.kind() == ErrorKind::Invalid));
        copy.stop().await?;
        recursively("diff", &at("a"), &at("before"))?;

        // The copy is a store of its own, and remembers that it is a copy.
        std::fs::remove_dir_all(at("a"))?;
        let again = ClusterBuilder::default().executors(1).start().await?;
        let client = again.client()?;
        let report =
            restore(&client, json!({"from": from, "copy": true, "relocate": {url(&at("b")): url(&at("b"))}})).await?;
        ensure!(report["applied"] == true && client.status().await?["restored_copy"] == true, "{report}");
        check_rows(&client, "beside", 5).await?;
        is_refused(&client, &format!("ALTER TABLE plain SET {}", located("a/own"))).await?;
        restore(&client, json!({"take_over": true})).await?;
        ensure!(client.status().await?["restored_copy"].is_null());
        check_rows(&client, "plain", 5).await?;
        ensure!(!at("a").exists());
        again.stop().await
    });
}

mod full {
    use ancho_integration::{postgres::Postgres, wait_until};

    use super::*;
    use crate::refresh::writes::{BACK, DEADLINE, THROUGH, converged, here, spec, there};

    const SLOTS: &str = "SELECT slot_name::text FROM pg_replication_slots";

    #[test]
    fn a_copy_leaves_the_sources_to_the_running_original_until_it_takes_over() {
        run(async {
            let _turn = turns::shared().await?;
            let (dir, postgres) = (tempfile::tempdir()?, Postgres::start().await?);
            let (store, copied) = (dir.path().join("store"), dir.path().join("copy"));
            let original = ClusterBuilder::default().executors(1).start().await?;
            let first = original.client()?;
            first.apply(&state_at(&store)).await?;
            let datasets = [("t", BACK), ("u", THROUGH), ("w", THROUGH)];
            for (name, mode) in datasets {
                let create = format!("CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1)");
                postgres.execute(&create).await?;
                first.apply(&spec(&postgres, name, mode, "durability: object_store,")).await?;
            }
            // A file that is being written may vanish under `cp`.
            wait_until("a copy", DEADLINE, || async { recursively("cp", &store.join("."), &copied).map(Some) }).await?;
            let slots = there(&postgres, SLOTS).await?;
            ensure!(!slots.is_empty());

            let copy = ClusterBuilder::default().executors(1).start().await?;
            let second = copy.client()?;
            let report = restore(&second, json!({"from": url(&copied)})).await?;
            ensure!(report["applied"] == true && report["executors"].as_array().map(Vec::len) == Some(1), "{report}");
            second.update("DROP TABLE w").await?;
            for (name, mode) in &datasets[..2] {
                ensure!(here(&second, &format!("SELECT id FROM {name}")).await? == ["1"]);
                is_refused(&second, &format!("INSERT INTO {name} VALUES (9)")).await?;
                ensure!(second.apply(&spec(&postgres, name, *mode, "")).await.is_err());
            }
            for (name, _) in datasets {
                first.update(&format!("INSERT INTO {name} VALUES (2)")).await?;
                ensure!(converged(&first, &postgres, &format!("SELECT id FROM {name}")).await? == ["1", "2"]);
            }
            ensure!(there(&postgres, SLOTS).await? == slots && here(&second, "SELECT id FROM t").await? == ["1"]);

            // The original is not replaced by the drill's state unless that is accepted.
            let report = restore(&first, json!({"from": url(&copied)})).await?;
            ensure!(
                report["applied"] == false && report["losses"].to_string().contains("leaves its store"),
                "{report}"
            );

            original.stop().await?;
            restore(&second, json!({"take_over": true})).await?;
            ensure!(converged(&second, &postgres, "SELECT id FROM t").await? == ["1", "2"]);
            second.update("INSERT INTO t VALUES (3)").await?;
            ensure!(converged(&second, &postgres, "SELECT id FROM t").await? == ["1", "2", "3"]);
            copy.stop().await
        });
    }
}
