//! What a load says in the log about the rows that it will not keep.
use ancho_integration::{cluster::processes::ProcessBuilder, run, turns};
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
            ("name: e, time_column: day", "refresh_mode: append", Some("late rows of days before")),
            ("name: f, time_column: k", "refresh_mode: append", Some("late rows that are older")),
            ("name: g, time_column: day", "refresh_mode: append, refresh_append_overlap: 24h", None),
        ] {
            let before = cluster.log("scheduler-1")?.len();
            apply(&client, &SpecText::of_csv(dir.path(), dataset, acceleration), "created").await?;
            let log = cluster.log("scheduler-1")?.split_off(before);
            let silent = !log.contains("late rows") && !log.contains("of one key");
            ensure!(expected.map_or(silent, |words| log.contains(words)), "{dataset}: {log}");
        }
        cluster.stop().await
    });
}
