//! Which threads a refresh runs on (RSC-07).
#![cfg(target_os = "linux")]
use std::{fs, time::Duration};

use ancho_core::compute::refresh::{NICE, THREAD_NAME};
use ancho_integration::{client::single_integer, cluster::processes::ProcessBuilder, run, turns, wait_until};
use anyhow::{Context, ensure};

/// Enough for a data file; fewer rows are encoded in place.
const ROWS: i64 = 200_000;

/// The name and the nice value of each thread of a process.
fn threads(pid: u32) -> anyhow::Result<Vec<(String, i32)>> {
    let mut found = Vec::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
        // It may have ended.
        let Ok(stat) = fs::read_to_string(thread.path().join("stat")) else { continue };
        let (name, fields) = stat.split_once(" (").and_then(|(_, rest)| rest.rsplit_once(") ")).context("a name")?;
        found.push((name.to_owned(), fields.split(' ').nth(16).context("a nice value")?.parse()?));
    }
    Ok(found)
}

#[test]
fn loads_run_on_low_priority_threads_of_each_node_unless_the_pool_is_disabled() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).start().await?;
        let (client, dir, pids) = (cluster.client(0)?, tempfile::tempdir()?, cluster.pids());
        let file = dir.path().join("d.csv");
        fs::write(&file, (0..ROWS).fold("k\n".to_owned(), |text, k| text + &k.to_string() + "\n"))?;
        let spec = |name: &str| {
            format!("datasets: [{{name: {name}, from: 'file://{}', acceleration: {{enabled: true}}}}]", file.display())
        };

        let shared = format!("runtime: {{params: {{dedicated_thread_pool: disabled}}}}\n{}", spec("shared"));
        client.apply(&shared).await?;
        client.action("ancho.refresh", r#"{"table": "shared"}"#).await?;
        ensure!(single_integer(&client.query("SELECT count(k) FROM shared").await?)? == ROWS);
        for &pid in &pids {
            let found = threads(pid)?;
            ensure!(found.iter().all(|(name, _)| name != THREAD_NAME), "{found:?}");
        }

        client.apply(&spec("apart")).await?;
        let of_executor = threads(pids[1])?;
        ensure!(of_executor.iter().any(|(name, _)| name == "refresh-encoder"), "{of_executor:?}");
        ensure!(single_integer(&client.query("SELECT count(k) FROM apart").await?)? == ROWS);
        let large = "SELECT repeat(CAST(value AS VARCHAR), 2000000) AS s FROM generate_series(1, 2)";
        ensure!(client.update(&format!("CREATE TABLE wide AS {large}")).await? == 2);
        let of_executor = threads(pids[1])?;
        ensure!(of_executor.iter().any(|(name, _)| name == "ancho-long"), "{of_executor:?}");
        for &pid in &pids {
            // A thread lowers its priority after it has got its name.
            wait_until("the priorities", Duration::from_secs(30), || async move {
                let found = threads(pid)?;
                let normal = found.iter().find(|(name, _)| name == "ancho-compute").context("a compute thread")?.1;
                ensure!(found.iter().any(|(name, _)| name == THREAD_NAME), "{found:?}");
                for (name, nice) in &found {
                    match name.as_str() {
                        THREAD_NAME | "ancho-long" | "refresh-encoder" => {
                            ensure!(*nice == (normal + NICE).min(19), "{found:?}")
                        }
                        "ancho-compute" | "compaction-work" => ensure!(*nice == normal, "{found:?}"),
                        // They inherit the priority of a network thread or of a compute thread.
                        "encoder" | "compaction-rush" => ensure!(*nice <= normal, "{found:?}"),
                        _ => {}
                    }
                }
                Ok(Some(()))
            })
            .await?;
        }
        cluster.stop().await
    });
}
