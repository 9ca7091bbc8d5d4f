//! What a load says in the log about the rows that it will not keep, and what it decides.
use std::time::{Duration, SystemTime};

use ancho_integration::{client::first_column, cluster::processes::ProcessBuilder, run, turns, wait_until};
use anyhow::ensure;

use super::{SpecText, apply};

#[test]
fn a_load_says_which_row_of_a_key_it_keeps_and_that_late_rows_are_missed() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).env("RUST_LOG", "info").start().await?;
        let (client, dir) = (cluster.client(0)?, tempfile::tempdir()?);
        std::fs::write(dir.path().join("a.csv"), "_position,_op,k,day\n1,insert,1,2026-01-01\n")?;
        let arrival = "the last to arrive is kept; files are read side by side";
        for (dataset, acceleration, expected) in [
            ("name: a", "primary_key: k", Some(arrival)),
            ("name: b, time_column: day", "primary_key: [k, day]", Some(arrival)),
            ("name: c, time_column: day", "primary_key: k", Some("the newest by day")),
            ("name: d", "primary_key: k, refresh_mode: changes", Some("in the order of the source")),
            ("name: e, time_column: day, from: 'localpod:a'", "refresh_mode: append", Some("late rows of days before")),
            ("name: f, time_column: k, from: 'localpod:a'", "refresh_mode: append", Some("late rows that are older")),
            (
                "name: g, time_column: day, from: 'localpod:a'",
                "refresh_mode: append, refresh_append_overlap: 24h",
                None,
            ),
            ("name: h, time_column: day", "refresh_mode: append", None),
        ] {
            let before = cluster.log("scheduler-1")?.len();
            let spec = match dataset.contains("from:") {
                true => SpecText(format!("datasets: [{{{dataset}, acceleration: {{{acceleration}}}}}]")),
                false => SpecText::of_csv(dir.path(), dataset, acceleration),
            };
            apply(&client, &spec, "created").await?;
            let log = cluster.log("scheduler-1")?.split_off(before);
            let silent = !log.contains("late rows") && !log.contains("of one key");
            ensure!(expected.map_or(silent, |words| log.contains(words)), "{dataset}: {log}");
        }
        cluster.stop().await
    });
}

#[test]
fn rebuilds_index_coverage_clean_ups_and_pinned_publications_are_logged_once() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().executors(1).env("RUST_LOG", "info").start().await?;
        let (client, dir, store) = (cluster.client(0)?, tempfile::tempdir()?, tempfile::tempdir()?);
        std::fs::write(dir.path().join("a.csv"), "k,v\n1,7\n2,7\n")?;
        let spec = |keys: &str| {
            let place = format!("snapshots_location: 'file://{}'", store.path().display());
            SpecText::of_csv(dir.path(), "name: logged", &format!("{place}, {keys}"))
        };
        apply(&client, &spec(""), "created").await?;
        apply(&client, &spec("primary_key: k"), "replaced").await?;
        apply(&client, &spec("primary_key: k, indexes: {v: enabled}"), "adjusted").await?;

        // What a failed upload left two days ago.
        let files = store.path().join("v1/dataset=logged/files");
        std::fs::create_dir_all(&files)?;
        let orphan = files.join("018f0000000070008000000000000001.vortex");
        std::fs::write(&orphan, "rest")?;
        std::fs::File::open(&orphan)?.set_modified(SystemTime::now() - Duration::from_secs(2 * 86_400))?;
        client.update("CREATE SNAPSHOT OF logged").await?;
        let id = first_column(&client.query("SELECT snapshot_id FROM system.snapshots").await?)?.concat();
        let coverage = "indexes cover 1 of its 1 files";
        wait_until(coverage, Duration::from_secs(60), || async {
            Ok(cluster.log("executor-1")?.contains(coverage).then_some(()))
        })
        .await?;
        client.update(&format!("PIN SNAPSHOT '{id}' OF logged")).await?;
        client.action("ancho.refresh", r#"{"table": "logged"}"#).await?;
        client.update("CREATE SNAPSHOT OF logged").await?;

        let log = cluster.log("scheduler-1")?;
        for (event, detail) in [
            ("rebuilding the dataset", "`primary_key` changed"),
            ("removed what no snapshot names", "objects=1 bytes=4"),
            ("does not become current", id.as_str()),
        ] {
            let lines = Vec::from_iter(log.lines().filter(|line| line.contains(event)));
            ensure!(lines.len() == 1 && lines[0].contains(detail) && lines[0].contains("logged"), "{event}: {log}");
        }
        cluster.stop().await
    });
}
