//! Today's binary opens what the releases stored: `fixtures/<commit>/`, each with a README.
mod dataset;
mod fifth;
pub(crate) mod fixture;
mod fourth;
mod raise;
mod restored_copy;
mod second;
mod third;
mod upgrade;

use std::{
    fs,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant, SystemTime},
};

use ancho_integration::{gate, run, turns};
use anyhow::ensure;

use self::fixture::{FIFTH, FOURTH, FOURTH_WHOLE, Fixture, SECOND, THIRD, THIRD_COPY};

const EXECUTORS: [&str; 2] = ["executor-1", "executor-2"];

fn with_copy(unpack: fn() -> anyhow::Result<Fixture>, test: fn(&mut Fixture) -> anyhow::Result<()>) {
    run(async move {
        let _turn = turns::shared().await?;
        tokio::task::spawn_blocking(move || test(&mut unpack()?)).await?
    });
}

fn with_fixture(test: fn(&mut Fixture) -> anyhow::Result<()>) {
    with_copy(Fixture::unpack, test);
}

/// The index runs on the executors' disks, with the times at which they were written.
fn index_runs(fixture: &Fixture) -> anyhow::Result<Vec<(PathBuf, SystemTime)>> {
    let mut runs = Vec::new();
    for executor in EXECUTORS {
        for file in fixture.files(executor)? {
            if file.extension().is_some_and(|extension| extension == "idx") {
                let written = fs::metadata(&file)?.modified()?;
                runs.push((file, written));
            }
        }
    }
    runs.sort();
    Ok(runs)
}

/// Starts the cluster without any of the executors' partitions, and waits until all are restored.
///
/// A full run also removes the executors' identities. That costs a minute, for which the former ones are expected back.
fn up_with_wiped_executors(fixture: &Fixture) -> anyhow::Result<()> {
    for executor in EXECUTORS {
        fixture.remove(&format!("{executor}/{}", gate::pick("partitions", "")))?;
    }
    fixture.up()?;
    let deadline = Instant::now() + Duration::from_secs(150);
    loop {
        let unserved = fixture.sql("SELECT * FROM system.partitions WHERE state <> 'served'")?;
        if unserved.lines().count() <= 1 {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "not restored:\n{unserved}");
        sleep(Duration::from_secs(1));
    }
}

#[test]
fn every_row_is_read_from_the_executors_directories() {
    with_fixture(|fixture| {
        // Otherwise a partition that cannot be opened would be restored, unnoticed.
        fixture.remove("store")?;
        fixture.remove("source")?;
        let runs = index_runs(fixture)?;
        fixture.up()?;
        // On a slow machine, compaction would replace the indexed file before the runs are compared.
        fixture.sql("ALTER TABLE indexed SET (cayenne_compaction_background_interval_ms = 0)")?;
        fixture.replay("rows.txt")?;
        for (condition, index) in [("city = 'city 7'", "city"), ("city = 'city 50' AND v = 6", "city, v")] {
            let plan = fixture.sql(&format!("EXPLAIN ANALYZE SELECT * FROM indexed WHERE {condition}"))?;
            ensure!(plan.contains(&format!("lookup_index({index})=")) && plan.contains("uncovered_files=0"), "{plan}");
        }
        fixture.ancho(&["partition", "verify"])?;
        fixture.down()?;
        ensure!(!runs.is_empty() && index_runs(fixture)? == runs, "the stored index runs were replaced: {runs:?}");
        Ok(())
    });
}

#[test]
fn writes_find_the_stored_keys_buckets_and_journals() {
    with_fixture(|fixture| {
        fixture.up()?;
        for table in ["types", "int_key", "indexed", "compacted", "cities"] {
            fixture.ancho(&["snapshot", "verify", table])?;
        }
        fixture.replay("changes.txt")?;
        // A new snapshot joins a stored head; the other table's journal now has writes of both releases.
        fixture.sql("CREATE SNAPSHOT OF int_key")?;
        let rows = || fixture.sql("SELECT * FROM int_key ORDER BY k; SELECT * FROM row_key ORDER BY n");
        let before = rows()?;
        fixture.down()?;
        up_with_wiped_executors(fixture)?;
        let after = rows()?;
        ensure!(after == before, "before the executors were wiped:\n{before}\nafter:\n{after}");
        dataset::keeps_its_types_and_gains_missing_columns(fixture)
    });
}

#[test]
fn every_row_comes_back_from_snapshots_and_journals() {
    with_fixture(|fixture| {
        // The dataset must not be loaded from its source instead.
        fixture.remove("source")?;
        up_with_wiped_executors(fixture)?;
        fixture.replay("rows.txt")?;
        fixture.replay("changes.txt")
    });
}

#[test]
fn the_archive_names_no_path_of_one_machine() {
    with_fixture(|fixture| {
        let later = [SECOND, THIRD, THIRD_COPY, FOURTH, FOURTH_WHOLE, FIFTH]
            .map(Fixture::of)
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?;
        let files = later.iter().chain([&*fixture]).map(|one| one.files("")).collect::<Result<Vec<_>, _>>()?;
        for file in files.concat() {
            let bytes = fs::read(&file)?;
            let text = String::from_utf8_lossy(&bytes);
            // Written in two parts, or this file would name them.
            for path in [concat!("/wo", "rk/"), concat!("/ro", "ot/"), "/tmp/", "/home/"] {
                ensure!(!text.contains(path), "{} names {path}", file.display());
            }
        }
        Ok(())
    });
}
