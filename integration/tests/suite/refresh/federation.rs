//! Queries that read a dataset's source, and queries that must not see expired rows.
use std::{fs, path::Path};

use ancho_integration::{Client, client::first_column, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

async fn check(client: &Client, sql: &str, expected: &[&str]) -> anyhow::Result<()> {
    let found = first_column(&client.query(sql).await.with_context(|| format!("run {sql}"))?)?;
    ensure!(found == expected, "{sql} gave {found:?}, not {expected:?}");
    Ok(())
}

async fn check_fails(client: &Client, sql: &str, reason: &str) -> anyhow::Result<()> {
    let failure =
        if sql.starts_with("SELECT") { client.query(sql).await.err() } else { client.update(sql).await.err() };
    ensure!(failure.as_ref().is_some_and(|failure| failure.error.message.contains(reason)), "{sql}: {failure:?}");
    Ok(())
}

fn csv_dataset(name: &str, file: &Path, more: &str) -> String {
    format!("datasets: [{{name: {name}, from: 'file://{}', {more}}}]", file.display())
}

#[test]
fn queries_read_files_without_acceleration_and_on_zero_results() {
    const ROWS: &str =
        "id,city,day\n1,Oslo,2201-01-01\n2,Oslo,2201-01-01\n3,Rome,2201-01-01\n4,Rome,2001-01-01\n5,gone,\n6,Oslo,\n";
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let file = dir.path().join("a.csv");
        fs::write(&file, ROWS)?;
        client.apply(&csv_dataset("direct", &file, "acceleration: {enabled: false}")).await?;
        client
            .apply(&csv_dataset(
                "recent",
                &file,
                "time_column: day, acceleration: {retention_period: 2d, write_mode: acceleration}",
            ))
            .await?;
        let partial = "time_column: day, acceleration: {on_zero_results: use_source, partition_by: ['bucket(4, id)'], \
                       refresh_sql: \"SELECT * FROM part WHERE city = 'Oslo'\", retention_period: 2d, \
                       write_mode: acceleration, \
                       retention_sql: \"DELETE FROM part WHERE city = 'gone'\"}";
        client.apply(&csv_dataset("part", &file, partial)).await?;

        // The same statement sees each state of the source.
        check(&client, "SELECT count(*) FROM direct", &["6"]).await?;
        fs::write(&file, format!("{ROWS}7,Oslo,2201-01-01\n"))?;
        check(&client, "SELECT count(*) FROM direct", &["7"]).await?;
        for sql in ["INSERT INTO direct (id) VALUES (9)", "DELETE FROM direct", "ALTER TABLE direct ADD COLUMN x INT"] {
            check_fails(&client, sql, "stores no rows").await?;
        }
        for sql in [
            "OPTIMIZE TABLE direct",
            "CREATE SNAPSHOT OF direct",
            "SELECT count(*) FROM direct FOR VERSION AS OF 0",
            "SELECT * FROM direct FOR TIMESTAMP AS OF now()",
            "RESTORE TABLE direct TO VERSION 0 AS copied",
        ] {
            check_fails(&client, sql, "stores no rows").await?;
        }
        for sql in ["SELECT * FROM recent FOR VERSION AS OF 0", "RESTORE TABLE recent TO VERSION 0 AS copied"] {
            check_fails(&client, sql, "before its first load").await?;
        }

        // Expired rows are hidden although nothing evicts them. Those without a time stay.
        client.update("INSERT INTO recent VALUES (8, 'Rome', DATE '2001-01-01')").await?;
        check(&client, "SELECT id FROM recent ORDER BY id", &["1", "2", "3", "5", "6"]).await?;
        check(&client, "SELECT count(*) FROM recent", &["5"]).await?;

        // One matching row in any partition prevents the fallback, and each scan decides for itself.
        check(&client, "SELECT id FROM part ORDER BY id", &["1", "2", "6"]).await?;
        check(&client, "SELECT id FROM part WHERE id > 5", &["6"]).await?;
        check(&client, "SELECT id FROM part WHERE id > 6", &["7"]).await?;
        check(&client, "SELECT count(*) FROM part WHERE city = 'Rome'", &["1"]).await?;
        let both = "SELECT a.id * 10 + b.id FROM part a, part b WHERE a.id = 3 AND b.id > 5";
        check(&client, both, &["36"]).await?;
        // Retention applies to the source too, and DML never falls back.
        check(&client, "SELECT id FROM part WHERE id IN (4, 5)", &[]).await?;
        ensure!(client.update("DELETE FROM part WHERE id = 3").await? == 0);

        fs::write(&file, "id,day\n1,2201-01-01\n")?;
        check_fails(&client, "SELECT id FROM direct", "column city is missing from the source").await?;
        check(&client, "SELECT city FROM part WHERE id = 1", &["Oslo"]).await?;
        cluster.stop().await
    });
}

mod full {
    use std::time::Duration;

    use ancho_integration::{postgres::Postgres, wait::wait_until};
    use arrow::util::display::array_value_to_string;

    use super::*;

    /// The distributed plan, which is the last row.
    async fn explain(client: &Client, sql: &str) -> anyhow::Result<String> {
        let answer = client.query(&format!("EXPLAIN {sql}")).await?;
        let batch = answer.batches.iter().rfind(|batch| batch.num_rows() > 0).context("a plan")?;
        Ok(array_value_to_string(batch.column(1), batch.num_rows() - 1)?)
    }

    #[test]
    fn queries_read_postgres_and_fail_at_once_while_it_is_away() {
        run(async {
            let _turn = turns::shared().await?;
            // A statement that waited for its source would outlast the test.
            let cluster = ClusterBuilder::default().executors(2).partition_wait(Duration::from_secs(3600));
            let (mut postgres, cluster) = tokio::try_join!(Postgres::start(), cluster.start())?;
            let (client, params) = (cluster.client()?, postgres.params());
            let spec = |name: &str, from: &str, more: &str| {
                format!("datasets: [{{name: {name}, from: 'postgres:{from}', params: {params}, {more}}}]")
            };
            // Large enough for several splits.
            postgres
                .execute("CREATE TABLE t AS SELECT id, repeat('x', 400) AS pad FROM generate_series(1, 80000) AS id")
                .await?;
            client.apply(&spec("t", "t", "acceleration: {enabled: false}")).await?;
            check(&client, "SELECT sum(id) FROM t", &["3200040000"]).await?;
            check(&client, "SELECT count(*) FROM t a JOIN t b ON a.id = b.id + 1", &["79999"]).await?;
            let recursive = "WITH RECURSIVE r AS (SELECT id FROM t WHERE id = 1 UNION ALL \
                             SELECT t.id FROM r JOIN t ON t.id = r.id + 1 WHERE t.id < 4) SELECT count(*) FROM r";
            check(&client, recursive, &["3"]).await?;

            let plan = explain(&client, "SELECT id FROM t WHERE id > 7 LIMIT 2").await?;
            for part in ["SourceScanExec: source=postgres:t, splits=", "projection=[id], filters=[id > ", "limit=2"] {
                ensure!(plan.contains(part), "{part} is missing from {plan}");
            }
            ensure!(!plan.contains("pg_"), "{plan}");

            // A load reads all rows, and so fails until row 2 is mended. A query with a filter does not read it.
            postgres
                .execute(
                    "CREATE TABLE base (id int, divisor int); INSERT INTO base VALUES (1, 1), (2, 0);
                     CREATE VIEW v AS SELECT id, 10 / divisor AS n FROM base",
                )
                .await?;
            for (name, state) in [("early", "on_registration"), ("resolved", "on_schema_resolved")] {
                let keys = format!("ready_state: {state}, acceleration: {{enabled: true}}");
                client.apply(&spec(name, "v", &keys)).await?;
                check(&client, &format!("SELECT n FROM {name} WHERE id = 1"), &["10"]).await?;
                check_fails(&client, &format!("SELECT * FROM {name} FOR TIMESTAMP AS OF now()"), "no version").await?;
            }
            postgres.execute("UPDATE base SET divisor = 5").await?;
            check(&client, "SELECT n FROM early WHERE id = 1", &["2"]).await?;
            client.apply(&spec("loaded", "v", "ready_state: on_registration, acceleration: {enabled: true}")).await?;
            let is_stored = || async {
                let plan = explain(&client, "SELECT n FROM loaded").await?;
                Ok((!plan.contains("SourceScanExec")).then_some(()))
            };
            wait_until("the first load", Duration::from_secs(60), is_stored).await?;

            postgres.kill();
            let failure = client.query("SELECT count(*) FROM t").await.err().context("the source is down")?;
            ensure!(failure.error.sqlstate() == "08001" && failure.error.message.contains("dataset t"), "{failure:?}");
            check(&client, "DESCRIBE t", &["id", "pad"]).await?;
            check(&client, "SELECT sum(n) FROM loaded", &["4"]).await?;
            postgres.restart().await?;
            check(&client, "SELECT count(*) FROM t", &["80000"]).await?;

            postgres.execute("ALTER TABLE t ALTER id TYPE bigint").await?;
            check_fails(&client, "SELECT id FROM t", "column id is stored as").await?;
            cluster.stop().await
        });
    }
}
