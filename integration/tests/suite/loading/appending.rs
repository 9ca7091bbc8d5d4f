//! Datasets that grow with their source, and what is done when that changes its columns.
use std::{
    fs,
    time::{Duration, SystemTime},
};

use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{SpecText, apply, fails, integer};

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

        // Of the latest day; late; older than what is stored of its key; older than the overlap; newer.
        file(
            "b.csv",
            &[row(3, 20, 100), row(4, 19, 1_000), row(2, 19, 10_000), row(5, 11, 100_000), row(1, 21, 2)].concat(),
        )?;
        fs::remove_file(dir.path().join("a.csv"))?;
        for spec in [&plain, &keyed, &plain, &keyed] {
            apply(&client, spec, "appended").await?;
        }
        ensure!(integer(&client, "SELECT sum(v) FROM plain").await? == 111_113);
        ensure!(integer(&client, "SELECT sum(v) FROM keyed").await? == 101_112);

        // As new as the stored row of its key, and later to arrive.
        file("c.csv", &row(1, 21, 3))?;
        apply(&client, &keyed, "appended").await?;
        ensure!(integer(&client, "SELECT v FROM keyed WHERE k = 1").await? == 3);
        fs::remove_file(dir.path().join("c.csv"))?;

        file("b.csv", "7,2026-02-01,2026-02-01T12:00:00,2.5\n")?;
        let why = client.try_apply(&plain.0).await?[0].detail.clone().unwrap_or_default();
        ensure!(["b.csv", "line 2", "BIGINT", "DOUBLE", "INSERT"].iter().all(|part| why.contains(part)), "{why}");

        fs::write(dir.path().join("b.csv"), "k,day,v\n7,2026-02-01,7\n")?;
        ensure!(client.try_apply(&plain.0).await?[0].detail.as_ref().is_some_and(|why| why.contains("file_create")));
        apply(&client, &spec("name: plain, time_column: day, on_schema_change: block", "mode: file_update"), "blocked")
            .await?;
        ensure!(integer(&client, "SELECT sum(v) FROM plain").await? == 111_113);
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

#[test]
fn an_append_takes_corrections_of_equal_time_and_real_repeats() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("k,day,v\n{rows}"));
        let keyed =
            SpecText::of_csv(dir.path(), "name: keyed, time_column: day", "refresh_mode: append, primary_key: k");
        file("a.csv", "1,2026-12-01,1\n")?;
        apply(&client, &keyed, "created").await?;
        for (name, rows, expected) in [
            ("a.csv", "1,2026-12-01,2\n", 2),
            ("b.csv", "1,2026-12-01,\n", -1),
            ("c.csv", "1,2026-12-01,9\n1,2026-12-01,3\n", 3),
        ] {
            file(name, rows)?;
            apply(&client, &keyed, "appended").await?;
            let version = integer(&client, "SELECT version FROM system.tables").await?;
            apply(&client, &keyed, "appended").await?;
            ensure!(integer(&client, "SELECT coalesce(v, -1) FROM keyed").await? == expected, "{name}");
            ensure!(integer(&client, "SELECT version FROM system.tables").await? == version, "{name} is written again");
        }

        let plain = SpecText::of_csv(dir.path(), "name: plain, time_column: day", "refresh_mode: append");
        apply(&client, &plain, "created").await?;
        file("d.csv", "1,2026-12-01,2\n1,2026-12-01,2\n1,2026-12-01,\n")?;
        for _ in 0..2 {
            apply(&client, &plain, "appended").await?;
            ensure!(integer(&client, "SELECT count(*) FROM plain WHERE v = 2").await? == 3);
            ensure!(integer(&client, "SELECT count(*) FROM plain").await? == 7);
        }
        cluster.stop().await
    });
}

#[test]
fn an_append_takes_all_rows_of_a_new_file_whatever_their_times_and_its_own() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let file = |name: &str, rows: &str, seconds: u64| {
            let path = dir.path().join(name);
            fs::write(&path, format!("at,v\n{rows}"))?;
            fs::File::open(path)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
        };
        let spec = SpecText::of_csv(dir.path(), "name: t, time_column: at", "refresh_mode: append");
        file("a.csv", "2026-01-01T10:00:00,1\n", 5000)?;
        apply(&client, &spec, "created").await?;
        for (what, name, rows, seconds, sum) in [
            ("a late row", "b.csv", "2026-01-01T09:59:00,10\n", 6000, 11),
            ("the same row in another file", "c.csv", "2026-01-01T09:59:00,10\n", 7000, 21),
            ("a file as old as the newest", "d.csv", "2026-01-01T09:00:00,100\n", 7000, 121),
            ("an old file that is moved in", "e.csv", "2020-01-01T00:00:00,1000\n", 1000, 1121),
            ("a file that grows", "a.csv", "2026-01-01T10:00:00,1\n2019-01-01T00:00:00,10000\n", 8000, 11_121),
        ] {
            file(name, rows, seconds)?;
            for _ in 0..2 {
                apply(&client, &spec, "appended").await?;
                ensure!(integer(&client, "SELECT sum(v) FROM t").await? == sum, "{what}");
            }
        }
        cluster.stop().await
    });
}

#[test]
fn the_first_whole_read_of_a_source_restores_no_deleted_row_unasked() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("k,v\n{rows}"));
        let of_files = |name: &str, more: &str| {
            let dataset = format!("name: {name}, time_column: k");
            SpecText::of_csv(dir.path(), &dataset, &format!("refresh_mode: append{more}"))
        };
        // A dataset of a query is left as 0.3.0 left those of files: it has never read behind its watermark.
        let of_query = |name: &str| {
            let acceleration = "acceleration: {refresh_mode: append, write_mode: acceleration}";
            SpecText(format!("datasets: [{{from: 'localpod:a', name: {name}, time_column: k, {acceleration}}}]"))
        };
        let sum = async |name: &str| integer(&client, &format!("SELECT sum(v) FROM {name}")).await;
        let names = ["whole", "accepted", "filtered"];
        file("a.csv", "1,2\n2,10\n")?;
        apply(&client, &of_files("a", ""), "created").await?;
        for name in names {
            apply(&client, &of_query(name), "created").await?;
        }
        for name in ["accepted", "filtered"] {
            client.update(&format!("DELETE FROM {name} WHERE k = 1")).await?;
        }
        file("b.csv", "3,100\n")?;
        apply(&client, &of_files("a", ""), "appended").await?;
        for name in names {
            apply(&client, &of_query(name), "appended").await?;
        }

        for name in ["accepted", "filtered"] {
            fails(&client, &of_files(name, ""), "lacks older rows").await?;
            ensure!(sum(name).await? == 110, "{name}");
        }
        for (name, more, expected) in [
            ("whole", "", 112),
            ("accepted", ", write_mode: acceleration", 112),
            ("filtered", ", refresh_sql: 'SELECT * FROM filtered WHERE k > 1'", 110),
        ] {
            apply(&client, &of_files(name, more), "appended").await?;
            ensure!(sum(name).await? == expected, "{name}");
        }
        // From then on a late row is known to be new.
        file("c.csv", "0,1000\n")?;
        for name in ["whole", "accepted"] {
            apply(&client, &of_files(name, ""), "appended").await?;
            ensure!(sum(name).await? == 1112, "{name}");
        }
        cluster.stop().await
    });
}

#[test]
fn a_row_without_a_time_loses_to_a_stored_row_outside_the_window() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("id,day\n{rows}"));
        let spec = SpecText::of_csv(dir.path(), "name: t, time_column: day", "refresh_mode: append, primary_key: id");
        file("a.csv", "1,\n2,2026-01-01\n")?;
        apply(&client, &spec, "created").await?;
        for (name, row) in [("b.csv", "1,2026-02-01\n"), ("c.csv", "3,2026-03-01\n")] {
            file(name, row)?;
            apply(&client, &spec, "appended").await?;
        }
        apply(&client, &spec, "appended").await?;
        ensure!(integer(&client, "SELECT version FROM system.tables").await? == 3, "the last refresh wrote rows");
        ensure!(integer(&client, "SELECT id FROM t WHERE day = DATE '2026-02-01'").await? == 1);
        ensure!(integer(&client, "SELECT count(*) FROM t").await? == 3);
        cluster.stop().await
    });
}

#[test]
fn an_append_goes_on_without_directory_columns_that_the_table_lacks() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let spec = SpecText::of_csv(dir.path(), "name: t, time_column: day", "refresh_mode: append");
        fs::write(dir.path().join("a.csv"), "day,v\n2026-01-01,1\n")?;
        apply(&client, &spec, "created").await?;
        fs::remove_file(dir.path().join("a.csv"))?;
        fs::create_dir(dir.path().join("region=north"))?;
        fs::write(dir.path().join("region=north/b.csv"), "day,v\n2026-01-02,2\n")?;
        apply(&client, &spec, "appended").await?;
        ensure!(integer(&client, "SELECT sum(v) FROM t").await? == 3);

        fs::write(dir.path().join("region=north/c.csv"), "day,v\n2026-01-03,007\n")?;
        fails(&client, &spec, "column v").await?;
        ensure!(integer(&client, "SELECT count(*) FROM system.loads").await? == 0, "a load that ended is listed");
        ensure!(integer(&client, "SELECT sum(v) FROM t").await? == 3);
        cluster.stop().await
    });
}
