//! Checkpoints that no write brings.
use std::{fs, path::Path};

use ancho_integration::{cluster::processes::ProcessBuilder, run, turns, wait_until};
use anyhow::{Context, ensure};

use super::{PATIENCE, contents, files, wait_for_rows, wipe};

const LARGE: u64 = 1 << 20;

/// Whether the stored catalog names a checkpoint that is newer than all data files.
fn is_recorded(root: &Path) -> anyhow::Result<bool> {
    let mut objects = files(root)?;
    objects.retain(|name, _| [".vortex", ".pack"].iter().any(|ending| name.ends_with(ending)));
    let written = |name: &String| fs::metadata(root.join(name)).and_then(|found| found.modified()).ok();
    let newest = objects.into_keys().max_by_key(written).context("no object")?;
    let names_it =
        |name: &String| fs::read_to_string(root.join("catalog").join(name)).is_ok_and(|json| json.contains(&newest));
    Ok(files(&root.join("catalog"))?.keys().any(names_it))
}

#[test]
fn the_files_of_optimize_reach_the_journals_of_idle_tables() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().executors(1).partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        // Older than the store, so its journal is asynchronous.
        client.update("CREATE TABLE lagging (k BIGINT, s VARCHAR)").await?;
        client.apply(&format!("runtime: {{state: {{location: 'file://{}'}}}}", store.path().display())).await?;
        client.update("CREATE TABLE waiting (k BIGINT, s VARCHAR)").await?;
        let (tables, root) = (["lagging", "waiting"], store.path().join("snapshots/v1"));
        let large = || -> anyhow::Result<Vec<String>> {
            let stored = files(&root.join("journals"))?.into_iter();
            Ok(stored.filter(|(name, bytes)| name.ends_with(".vortex") && *bytes > LARGE).map(|file| file.0).collect())
        };
        let recorded = async |count: usize| {
            wait_until("the stored catalog to name the large files", PATIENCE, || async {
                let stored = large()?;
                ensure!(stored.len() == count, "{stored:?}");
                Ok(is_recorded(&root)?.then_some(stored))
            })
            .await
        };
        for table in tables {
            let rows = "SELECT value, md5(CAST(value AS VARCHAR)) FROM generate_series(1, 80000) AS g(value)";
            client.update(&format!("INSERT INTO {table} {rows}")).await?;
        }
        let replaced = recorded(2).await?;
        let mut expected = Vec::new();
        for (table, count) in tables.into_iter().zip([3, 4]) {
            client.update(&format!("DELETE FROM {table} WHERE k <= 10")).await?;
            expected.push(contents(&client, table).await?);
            // The round of an asynchronous journal would bring the new file.
            wait_for_rows(&client, 0, "system.partitions WHERE NOT journaled").await?;
            client.update(&format!("OPTIMIZE TABLE {table}")).await?;
            recorded(count).await?;
        }

        for name in replaced {
            fs::remove_file(root.join("journals").join(name))?;
        }
        wipe(&mut cluster, 0).await?;
        for (table, rows) in tables.into_iter().zip(expected) {
            ensure!(contents(&client, table).await? == rows, "{table}");
        }
        cluster.stop().await
    });
}
