//! Which rows a load takes: `refresh_sql`, time columns, windows and retention, from files and from PostgreSQL.
use std::{
    fs::{self, File},
    path::Path,
    time::{Duration, SystemTime},
};

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns, wait::wait_until};
use anyhow::ensure;

use crate::loading::integer;

/// A dataset of the CSV files in a folder.
fn csv(dir: &Path, dataset: &str, acceleration: &str) -> String {
    let from = format!("from: 'file://{}/', params: {{file_format: csv}}", dir.display());
    format!("datasets: [{{{from}, {dataset}, acceleration: {{{acceleration}}}}}]")
}

async fn apply(client: &Client, spec: &str, action: &str) -> anyhow::Result<()> {
    let change = client.try_apply(spec).await?.remove(0);
    ensure!(change.action == action, "{action} expected: {change:?}\n{spec}");
    Ok(())
}

pub(super) async fn is(client: &Client, sql: &str, expected: i64) -> anyhow::Result<()> {
    let found = integer(client, sql).await?;
    ensure!(found == expected, "{sql} gave {found}, not {expected}");
    Ok(())
}

pub(super) async fn becomes(client: &Client, sql: &str, expected: i64) -> anyhow::Result<()> {
    let there = || async { Ok(integer(client, sql).await.is_ok_and(|found| found == expected).then_some(())) };
    wait_until("the expected answer", Duration::from_secs(60), there).await.map_err(|e| e.context(sql.to_owned()))
}

fn write_at(path: &Path, text: &str, modified: SystemTime) -> anyhow::Result<()> {
    fs::write(path, text)?;
    Ok(File::options().write(true).open(path)?.set_modified(modified)?)
}

async fn a_future_time_ends_no_append(client: &Client) -> anyhow::Result<()> {
    for (name, time, key, [past, future, new]) in [
        ("stamps", "at", "", ["2020-01-01 00:00:00", "2199-01-01 00:00:00", "2020-01-01 01:00:00"]),
        ("days", "at", ", primary_key: v", ["2020-01-01", "2199-01-01", "2020-01-02"]),
        ("seconds", "at, time_format: unix_seconds", "", ["7000000000", "8000000000", "1000"]),
        ("files", "last_modified", "", ["0"; 3]),
    ] {
        let dir = tempfile::tempdir()?;
        let file = |v: u32, at: &str, modified: u64| {
            write_at(
                &dir.path().join(format!("{v}.csv")),
                &format!("v,at\n{v},{at}\n"),
                SystemTime::UNIX_EPOCH + Duration::from_secs(modified),
            )
        };
        let keys = format!("refresh_mode: append, refresh_append_overlap: 5m{key}");
        let spec = csv(dir.path(), &format!("name: {name}, time_column: {time}"), &keys);
        file(1, past, 1_600_000_000)?;
        file(10, future, 7_000_000_000)?;
        apply(client, &spec, "created").await?;
        file(100, new, 1_700_000_000)?;
        apply(client, &spec, "appended").await?;
        is(client, &format!("SELECT sum(v) FROM {name}"), 111).await?;
    }
    Ok(())
}

#[test]
fn loads_take_the_selected_rows_and_appends_skip_unchanged_files() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let (first, time) = (dir.path().join("a.csv"), SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000));
        let rows = "v,city,at\n1,Oslo,7000000000\n10,Rome,7000000000\n100,Oslo,1000\n";
        write_at(&first, rows, time)?;

        let selected = "refresh_sql: \"SELECT v, at FROM part WHERE city = 'Oslo'\", refresh_data_window: 1d";
        let part = |more: &str| {
            csv(dir.path(), "name: part, time_column: at, time_format: unix_seconds", &format!("{selected}{more}"))
        };
        apply(&client, &part(""), "created").await?;
        is(&client, "SELECT sum(v) FROM part", 1).await?;
        ensure!(client.query("SELECT city FROM part").await.is_err(), "the column is not selected");
        apply(&client, &part(", refresh_check_interval: 1h"), "adjusted").await?;
        is(&client, "SELECT version FROM system.tables", 1).await?;

        let log =
            csv(dir.path(), "name: log, time_column: last_modified", "refresh_mode: append, write_mode: acceleration");
        apply(&client, &log, "created").await?;
        // The listing stays the same, and reading the file would fail.
        write_at(&first, &rows.replace("100,", "1x0,"), time)?;
        apply(&client, &log, "appended").await?;
        write_at(&first, rows, time)?;
        // An equal row in a file of the same time.
        write_at(&dir.path().join("b.csv"), "v,city,at\n1,Oslo,7000000000\n", time)?;
        for _ in 0..2 {
            apply(&client, &log, "appended").await?;
            is(&client, "SELECT sum(v) FROM log", 112).await?;
        }
        client.update("DELETE FROM log WHERE v = 10").await?;
        apply(&client, &log, "appended").await?;
        is(&client, "SELECT sum(v) FROM log", 112).await?;

        let kept =
            csv(dir.path(), "name: kept", "retention_sql: 'DELETE FROM kept WHERE v >= 10', write_mode: acceleration");
        apply(&client, &kept, "created").await?;
        is(&client, "SELECT sum(v) FROM kept", 2).await?;
        client.update("INSERT INTO kept (v) VALUES (5), (50), (NULL)").await?;
        becomes(&client, "SELECT count(*) * 100 + sum(v) FROM kept", 407).await?;
        a_future_time_ends_no_append(&client).await?;
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::{client::first_column, postgres::Postgres};

    use super::*;

    async fn fails(client: &Client, spec: &str, words: &str) -> anyhow::Result<()> {
        let change = client.try_apply(spec).await?.remove(0);
        let named = change.detail.as_ref().is_some_and(|why| why.contains(words));
        ensure!(change.action == "failed" && named, "{words} expected: {change:?}");
        Ok(())
    }

    async fn times_in_strings(client: &Client) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("k,at,v\n{rows}"));
        let dataset = "name: texts, time_column: at, time_format: iso8601, columns: [{name: at, type: VARCHAR}]";
        let spec = csv(dir.path(), dataset, "refresh_mode: append, primary_key: k");
        // The later time sorts first as a string.
        file("a.csv", "1,2026-01-01T20:00:00-06:00,1\n1,2026-01-02T05:00:00+05:00,2\n")?;
        apply(client, &spec, "created").await?;
        file("b.csv", "2,2026-01-01T23:00:00-06:00,10\n3,2026-01-02T06:00:00+05:00,100\n")?;
        apply(client, &spec, "appended").await?;
        is(client, "SELECT sum(v) FROM texts", 111).await?;
        file("c.csv", "4,soon,1000\n")?;
        fails(client, &spec, "column `at`").await?;
        is(client, "SELECT sum(v) FROM texts", 111).await
    }

    async fn partition_columns(client: &Client) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("month,at,v\n{rows}"));
        let dataset = "name: months, time_column: at, time_partition_column: month, time_partition_format: date";
        let by_month = csv(dir.path(), dataset, "refresh_mode: append");
        let dataset = "name: by_file, time_column: at, time_partition_column: last_modified";
        let by_file = csv(dir.path(), dataset, "refresh_mode: append");
        file("a.csv", "2026-05-01,2026-05-20T00:00:00,1\n")?;
        for spec in [&by_month, &by_file] {
            apply(client, spec, "created").await?;
        }
        file("b.csv", "2026-05-01,2026-05-21T00:00:00,10\n2026-02-01,2026-05-21T00:00:00,100\n")?;
        let old = "month,at,v\n2026-05-01,2026-05-22T00:00:00,1000\n";
        write_at(&dir.path().join("c.csv"), old, SystemTime::UNIX_EPOCH + Duration::from_secs(86_400))?;
        for spec in [&by_month, &by_file] {
            apply(client, spec, "appended").await?;
        }
        is(client, "SELECT sum(v) FROM months", 1011).await?;
        is(client, "SELECT sum(v) FROM by_file", 1111).await
    }

    async fn soft_deletes(client: &Client) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = |name: &str, rows: &str| fs::write(dir.path().join(name), format!("k,at,gone\n{rows}"));
        let spec = |predicate: &str, more: &str| {
            let policy = format!("retention_sql: 'DELETE FROM soft WHERE {predicate}'");
            csv(
                dir.path(),
                "name: soft, time_column: at",
                &format!("refresh_mode: append, primary_key: k, {policy}{more}"),
            )
        };
        file("a.csv", "1,1,false\n2,2,false\n3,1,false\n3,2,true\n")?;
        fails(client, &spec("absent = 1", ""), "retention_sql").await?;
        fails(client, &spec("absent = 1", ", on_zero_results: use_source"), "cannot be combined").await?;
        apply(client, &spec("gone", ""), "created").await?;
        is(client, "SELECT sum(k) FROM soft", 3).await?;
        file("b.csv", "2,3,true\n")?;
        apply(client, &spec("gone", ""), "appended").await?;
        becomes(client, "SELECT sum(k) FROM soft", 1).await?;
        // The newest row was evicted, so the window is back at its older versions.
        file("c.csv", "")?;
        let again = client.apply(&spec("gone", "")).await?.remove(0);
        ensure!(again.rows == Some(0), "{again:?}");
        // Other columns would need a new table, which lacks the rows of removed files.
        let patch = r#"{"table": "soft", "refresh_sql": "SELECT k, at FROM soft"}"#;
        let refused = client.action("ancho.set_refresh_sql", patch).await;
        ensure!(format!("{refused:?}").contains("would select other columns"), "{refused:?}");
        is(client, "SELECT sum(k) FROM soft", 1).await
    }

    async fn modes_and_order(client: &Client) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = |rows: &str| fs::write(dir.path().join("a.csv"), format!("v,w\n{rows}"));
        let spec = |acceleration: &str| csv(dir.path(), "name: modes", acceleration);
        file("3,0\n1,0\n2,0\n")?;
        apply(client, &spec("enabled: false"), "created").await?;
        apply(client, &spec("params: {sort_columns: v}"), "replaced").await?;
        let stored = first_column(&client.query("SELECT CAST(v AS VARCHAR) FROM modes").await?)?;
        ensure!(stored == ["1", "2", "3"], "{stored:?}");

        let patch = r#"{"table": "modes", "refresh_sql": "SELECT v FROM modes WHERE v > 1"}"#;
        client.action("ancho.set_refresh_sql", patch).await?;
        becomes(client, "SELECT sum(v) FROM modes", 5).await?;
        ensure!(client.query("SELECT w FROM modes").await.is_err(), "the column is not selected");
        client.apply(&spec("enabled: true")).await?;
        becomes(client, "SELECT sum(v + w) FROM modes", 6).await?;

        apply(client, &spec("refresh_mode: disabled"), "adjusted").await?;
        file("7,0\n")?;
        apply(client, &spec("refresh_mode: disabled"), "unchanged").await?;
        is(client, "SELECT sum(v) FROM modes", 6).await?;
        apply(client, &spec("enabled: false"), "replaced").await?;
        let refused = client.action("ancho.refresh", r#"{"table": "modes"}"#.to_owned()).await.err();
        ensure!(format!("{refused:?}").contains("is not accelerated"), "{refused:?}");
        is(client, "SELECT sum(v) FROM modes", 7).await
    }

    #[test]
    fn time_columns_retention_and_modes_have_their_effect_on_files() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(2).start().await?;
            let client = cluster.client()?;
            Box::pin(times_in_strings(&client)).await?;
            Box::pin(partition_columns(&client)).await?;
            Box::pin(soft_deletes(&client)).await?;
            Box::pin(modes_and_order(&client)).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn the_filter_and_the_append_bound_reach_a_database() {
        run(async {
            let _turn = turns::shared().await?;
            let mut postgres = Postgres::start().await?;
            let cluster = ClusterBuilder::default().executors(1).start().await?;
            let client = cluster.client()?;
            // The view fails for a row with a zero, unless the database has filtered it out.
            postgres
                .execute(
                    "CREATE TABLE t (k int, at bigint, d int); INSERT INTO t VALUES (1, 5000, 1), (0, 5000, 0); \
                     CREATE VIEW v AS SELECT k, at, 10 / d AS q FROM t",
                )
                .await?;
            let spec = format!(
                "datasets: [{{name: d, from: 'postgres:public.v', params: {}, time_column: at, time_format: unix_millis, \
                 acceleration: {{refresh_mode: append, refresh_append_overlap: 1s, \
                 refresh_sql: 'SELECT * FROM d WHERE k > 0'}}}}]",
                postgres.params()
            );
            apply(&client, &spec, "created").await?;
            postgres.execute("INSERT INTO t VALUES (10, 4000, 1), (100, 3999, 0), (1000, 6000, 1)").await?;
            apply(&client, &spec, "appended").await?;
            is(&client, "SELECT sum(k) FROM d", 1011).await?;
            postgres.kill();
            apply(&client, &spec, "failed").await?;
            is(&client, "SELECT sum(k) FROM d", 1011).await?;
            cluster.stop().await
        });
    }
}
