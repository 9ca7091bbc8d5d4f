//! Statements that write to datasets, and through or back to a real PostgreSQL server.
mod full;
mod strings;

use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    cluster::in_process::ClusterBuilder,
    postgres::Postgres,
    run, turns, wait_until,
};
use anyhow::{Context, bail, ensure};
use serde_json::Value;

pub(crate) const DEADLINE: Duration = Duration::from_secs(90);
pub(crate) const BACK: (&str, &str) =
    ("replication: {enabled: true},", "refresh_mode: changes, write_mode: write_back");
pub(crate) const THROUGH: (&str, &str) = ("access: read_write,", "refresh_mode: changes");
const BUCKETS: &str = "partition_by: ['bucket(3, id)'],";
const ROWS: &str = "SELECT concat(id, ':', v) FROM t";

/// Records each row change of `t` in `audit`.
pub(crate) const AUDIT: &str = "CREATE TABLE audit (id int, v bigint); \
    CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS \
    'BEGIN INSERT INTO public.audit VALUES (NEW.id, NEW.v); RETURN NULL; END'; \
    CREATE TRIGGER audit AFTER INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION audit()";

/// A spec with a dataset of the table of its name: its keys, those of its acceleration, and more of these.
pub(crate) fn spec(postgres: &Postgres, name: &str, (keys, acceleration): (&str, &str), more: &str) -> String {
    let params = postgres.params();
    format!(
        "datasets: [{{name: {name}, from: 'postgres:public.{name}', params: {params}, {keys} \
         acceleration: {{{more} {acceleration}}}}}]"
    )
}

pub(crate) async fn here(client: &Client, sql: &str) -> anyhow::Result<Vec<String>> {
    let mut rows = first_column(&client.query(sql).await.with_context(|| sql.to_owned())?)?;
    rows.sort();
    Ok(rows)
}

pub(crate) async fn there(postgres: &Postgres, sql: &str) -> anyhow::Result<Vec<String>> {
    let mut rows: Vec<String> =
        postgres.rows(sql).await?.into_iter().map(|mut row| row.remove(0).unwrap_or_default()).collect();
    rows.sort();
    Ok(rows)
}

/// Checks that both sides have these rows now.
async fn expect(client: &Client, postgres: &Postgres, sql: &str, rows: &[&str]) -> anyhow::Result<()> {
    let (here, there) = (here(client, sql).await?, there(postgres, sql).await?);
    ensure!(here == rows && there == rows, "{sql}: {here:?} here and {there:?} in the source, not {rows:?}");
    Ok(())
}

async fn pending(client: &Client) -> anyhow::Result<i64> {
    single_integer(&client.query("SELECT CAST(sum(pending_writes) AS BIGINT) FROM system.write_back").await?)
}

/// Waits until nothing is pending and both sides have the same rows, and returns these.
pub(crate) async fn converged(client: &Client, postgres: &Postgres, sql: &str) -> anyhow::Result<Vec<String>> {
    let held = "SELECT concat(pending_writes, ' pending, ', rejected_keys, ' rejected, ', error_message) \
                FROM system.write_back WHERE pending_writes > 0";
    wait_until(sql, DEADLINE, || async move {
        let (held, here, there) = (here(client, held).await?, here(client, sql).await?, there(postgres, sql).await?);
        if !held.is_empty() || here != there {
            let status = client.action("ancho.datasets", "").await?;
            bail!("{held:?}; {here:?} here and {there:?} in the source; {}", String::from_utf8_lossy(&status));
        }
        Ok(Some(here))
    })
    .await
}

async fn wait_for(client: &Client, sql: &str, rows: &[&str]) -> anyhow::Result<()> {
    wait_until(sql, DEADLINE, || async move {
        let found = here(client, sql).await?;
        ensure!(found == rows, "{found:?}, not {rows:?}");
        Ok(Some(()))
    })
    .await
}

async fn changes(client: &Client, sql: &str, rows: i64) -> anyhow::Result<()> {
    let changed = client.update(sql).await.with_context(|| sql.to_owned())?;
    ensure!(changed == rows, "{sql} changed {changed} rows, not {rows}");
    Ok(())
}

async fn refused(client: &Client, sql: &str, kind: ErrorKind, words: &str) -> anyhow::Result<()> {
    let error = client.update(sql).await.err().map(|failure| failure.error);
    ensure!(error.as_ref().is_some_and(|e| e.kind == kind && e.message.contains(words)), "{sql}: {error:?}");
    Ok(())
}

async fn warnings(client: &Client, spec: &str) -> anyhow::Result<String> {
    Ok(serde_json::from_slice::<Value>(&client.action("ancho.apply", spec.to_owned()).await?)?["warnings"].to_string())
}

/// Runs every kind of write on `t`, which begins with the rows `1:10` and `2:20`. The source gets each at once, or `later`.
async fn write_in_every_way(client: &Client, postgres: &Postgres, later: bool) -> anyhow::Result<()> {
    let merge = "MERGE INTO t USING (VALUES (1, 0), (3, 33), (5, 50)) s (id, v) ON t.id = s.id \
                 WHEN MATCHED AND s.v = 0 THEN DELETE WHEN MATCHED THEN UPDATE SET v = s.v \
                 WHEN NOT MATCHED THEN INSERT VALUES (s.id, s.v)";
    let upsert = "INSERT INTO t VALUES (4, 1), (6, 60) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v";
    let steps: [(&str, i64, &[&str]); 8] = [
        ("INSERT INTO t VALUES (3, 30), (4, 40)", 2, &["1:10", "2:20", "3:30", "4:40"]),
        ("UPDATE t SET v = v + 1 WHERE id < 3", 2, &["1:11", "2:21", "3:30", "4:40"]),
        ("DELETE FROM t WHERE v = 21", 1, &["1:11", "3:30", "4:40"]),
        (merge, 3, &["3:33", "4:40", "5:50"]),
        (upsert, 2, &["3:33", "4:41", "5:50", "6:60"]),
        ("INSERT OR REPLACE INTO t VALUES (5, NULL)", 1, &["3:33", "4:41", "5:", "6:60"]),
        ("TRUNCATE t", 4, &[]),
        ("INSERT INTO t SELECT value, 0 FROM generate_series(1, 2) g(value)", 2, &["1:0", "2:0"]),
    ];
    for (sql, count, rows) in steps {
        changes(client, sql, count).await?;
        let found = here(client, ROWS).await?;
        ensure!(found == rows, "after {sql}: {found:?}");
        if later {
            converged(client, postgres, ROWS).await.with_context(|| format!("after {sql}"))?;
        }
        expect(client, postgres, ROWS, rows).await.with_context(|| format!("after {sql}"))?;
    }
    refused(client, "UPDATE t SET id = 7 WHERE id = 1", ErrorKind::Unsupported, "key column").await?;
    refused(client, "UPDATE t SET v = DEFAULT", ErrorKind::Unsupported, "DEFAULT").await?;
    refused(client, "INSERT OVERWRITE t VALUES (1, 1)", ErrorKind::Unsupported, "DELETE and INSERT").await
}

#[test]
fn a_dataset_takes_writes_and_loses_them_only_as_its_owner_says() {
    const LOCAL: &str = "write_mode: acceleration";
    run(async {
        let _turn = turns::shared().await?;
        let (dir, cluster) = (tempfile::tempdir()?, ClusterBuilder::default().executors(1).start().await?);
        let (client, file) = (cluster.client()?, dir.path().join("t.csv"));
        std::fs::write(&file, "id,v\n1,10\n")?;
        let spec = |keys: &str, acceleration: &str| {
            let from = file.display();
            format!(
                "datasets: [{{name: t, from: 'file://{from}', time_column: id, {keys} acceleration: {{{acceleration}}}}}]"
            )
        };
        let refresh = async || client.action("ancho.refresh", r#"{"table": "t"}"#).await;
        for (keys, acceleration) in
            [("", "refresh_mode: append"), ("", "primary_key: id"), ("access: read_write,", ""), ("access: read,", "")]
        {
            client.apply(&spec(keys, acceleration)).await?;
            for sql in [
                "INSERT INTO t VALUES (3, 30)",
                "INSERT INTO t SELECT id + 1, v FROM t",
                "INSERT OVERWRITE t VALUES (3, 30)",
                "UPDATE t SET v = 0 WHERE id = 1",
                "DELETE FROM t WHERE id = 1",
                "DELETE FROM t",
                "MERGE INTO t USING (SELECT 1 AS id) s ON t.id = s.id WHEN MATCHED THEN DELETE",
                "TRUNCATE t",
                "BEGIN; DELETE FROM t; COMMIT",
                "BEGIN; INSERT INTO t VALUES (3, 30); COMMIT",
            ] {
                refused(&client, sql, ErrorKind::Unsupported, LOCAL).await?;
            }
            let ingested = client.append("t", client.query("SELECT * FROM t").await?.batches.remove(0)).await;
            ensure!(format!("{ingested:?}").contains(LOCAL), "{ingested:?}");
            ensure!(here(&client, ROWS).await? == ["1:10"]);
        }
        refused(&client, "CREATE OR REPLACE TABLE t (a INT)", ErrorKind::Unsupported, "access: read").await?;

        ensure!(warnings(&client, &spec("", LOCAL)).await?.contains("each refresh discards"));
        changes(&client, "INSERT OVERWRITE t VALUES (2, 20)", 1).await?;
        // Without the key nothing discards the write.
        ensure!(warnings(&client, &spec("", "")).await?.contains("its refreshes fail"));
        let stopped = refresh().await;
        ensure!(format!("{stopped:?}").contains("was written to"), "{stopped:?}");
        for changed in ["primary_key: id", "refresh_mode: append", "enabled: false"] {
            let change = client.try_apply(&spec("", changed)).await?.remove(0);
            ensure!(change.detail.as_ref().is_some_and(|why| why.contains("file_create")), "{changed}: {change:?}");
            ensure!(here(&client, ROWS).await? == ["2:20"], "{changed}");
        }
        client.apply(&spec("", LOCAL)).await?;
        refresh().await?;
        ensure!(here(&client, ROWS).await? == ["1:10"]);
        changes(&client, "DELETE FROM t WHERE id = 1", 1).await?;
        client.apply(&spec("", "mode: file_create")).await?;
        refresh().await?;
        ensure!(here(&client, ROWS).await? == ["1:10"]);

        client.update("DROP TABLE t").await?;
        a_sink_keeps_its_writes(&client, &spec("", "")).await?;
        cluster.stop().await
    });
}

async fn a_sink_keeps_its_writes(client: &Client, with_source: &str) -> anyhow::Result<()> {
    let sink = |more: &str, key: &str| {
        let columns = format!("[{{name: id, type: INT}}, {{name: v, type: BIGINT}}{more}]");
        format!(
            "datasets: [{{name: t, from: sink, access: read_write, columns: {columns}, acceleration: {{primary_key: {key}}}}}]"
        )
    };
    ensure!(warnings(client, &sink("", "id")).await? == "[]");
    changes(client, "INSERT INTO t VALUES (1, 10), (2, 20), (3, 30)", 3).await?;
    client.update("BEGIN; INSERT INTO t VALUES (1, 11); DELETE FROM t WHERE id = 2; COMMIT").await?;
    let wider = sink(", {name: doc, type: JSON}", "id");
    for (spec, action) in [
        (sink("", "id"), "unchanged"),
        (sink("", "v"), "failed"),
        (with_source.to_owned(), "failed"),
        (wider.clone(), "adjusted"),
        (sink("", "id"), "failed"),
        (wider, "unchanged"),
    ] {
        let change = client.try_apply(&spec).await?.remove(0);
        ensure!(change.action == action, "{spec}: {change:?}");
    }
    let refreshed = client.action("ancho.refresh", r#"{"table": "t"}"#).await;
    ensure!(format!("{refreshed:?}").contains("nothing to refresh"), "{refreshed:?}");
    let listed: Value = serde_json::from_slice(&client.action("ancho.datasets", "").await?)?;
    ensure!(listed[0]["status"] == "Ready", "{listed}");
    ensure!(here(client, ROWS).await? == ["1:11", "3:30"]);
    changes(client, r#"UPDATE t SET doc = '{"a": 7}' WHERE id = 3"#, 1).await?;
    ensure!(here(client, "SELECT doc->>'a' FROM t WHERE id = 3").await? == ["7"]);
    Ok(())
}

#[test]
fn a_write_through_is_in_both_when_it_returns() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id int GENERATED BY DEFAULT AS IDENTITY (START 9) PRIMARY KEY, v bigint CHECK (v >= 0)); \
                 INSERT INTO t VALUES (1, 10), (2, 20)",
            )
            .await?;
        client.apply(&spec(&postgres, "t", THROUGH, BUCKETS)).await?;
        write_in_every_way(&client, &postgres, false).await?;

        // The source decides on defaults and constraints, and a statement sees what it has just committed.
        changes(&client, "INSERT INTO t (v) VALUES (90)", 1).await?;
        refused(&client, "INSERT INTO t VALUES (3, 3), (1, 1)", ErrorKind::Invalid, "23505").await?;
        refused(&client, "UPDATE t SET v = v - 1", ErrorKind::Invalid, "23514").await?;
        postgres.execute("INSERT INTO t VALUES (4, 4)").await?;
        let named = client.clone().with_header("x-ancho-request-id", "once")?;
        for _ in 0..2 {
            changes(&named, "UPDATE t SET v = v + 1 WHERE id = 4", 1).await?;
        }
        let transaction = client.begin().await?;
        refused(&transaction, "DELETE FROM t", ErrorKind::Unsupported, "inside a transaction").await?;
        transaction.roll_back().await?;
        expect(&client, &postgres, ROWS, &["1:0", "2:0", "4:5", "9:90"]).await?;
        cluster.stop().await
    });
}

#[test]
fn a_write_back_commits_here_and_reaches_the_source_once() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres
            .execute("CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t VALUES (1, 10), (2, 20)")
            .await?;
        client.apply(&spec(&postgres, "t", BACK, &format!("{BUCKETS} replicas: 2,"))).await?;
        write_in_every_way(&client, &postgres, true).await?;

        postgres.execute(AUDIT).await?;
        for commits in [false, true] {
            let transaction = client.begin().await?;
            changes(&transaction, "UPDATE t SET v = v + 5 WHERE id = 1", 1).await?;
            changes(&transaction, "UPDATE t SET v = v + 5 WHERE id = 1", 1).await?;
            changes(&transaction, "DELETE FROM t WHERE id = 2", 1).await?;
            if commits { transaction.commit().await? } else { transaction.roll_back().await? }
        }
        // From the second time on, the short path takes it.
        for id in 3..6 {
            changes(&client, &format!("INSERT INTO t VALUES ({id}, 0)"), 1).await?;
        }
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:10", "3:0", "4:0", "5:0"]);
        postgres.execute("UPDATE t SET v = 11 WHERE id = 1; DELETE FROM t WHERE id > 3").await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:11", "3:0"]);
        let audit = there(&postgres, "SELECT concat(id, ':', v) FROM audit").await?;
        ensure!(audit == ["1:10", "1:11", "3:0", "4:0", "5:0"], "{audit:?}");

        let listed = "SELECT table_name FROM information_schema.tables WHERE table_schema NOT IN ('system', 'information_schema')";
        ensure!(here(&client, listed).await? == ["t"] && pending(&client).await? == 0);
        client.update("DROP TABLE t").await?;
        wait_for(&client, "SELECT table_name FROM system.partitions", &[]).await?;
        cluster.stop().await
    });
}
