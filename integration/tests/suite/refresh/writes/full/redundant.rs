//! Pending writes that change nothing in the source, whose trigger skips them.
use ancho_integration::{cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::ensure;

use super::until_committed;
use crate::refresh::writes::{AUDIT, BACK, BUCKETS, ROWS, changes, converged, here, spec, there, wait_for};

const SUPPRESS: &str =
    "CREATE TRIGGER z BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()";

#[test]
fn a_suppressed_write_is_retired_and_its_row_stays_as_the_source_spells_it() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres
            .execute(&format!(
                "CREATE TABLE t (id int PRIMARY KEY, v bigint, c char(3), j jsonb); \
                 INSERT INTO t SELECT generate_series(1, 300), 0, 'a', '[1, 2]'; {SUPPRESS}; {AUDIT}; \
                 CREATE TABLE k (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY); INSERT INTO k DEFAULT VALUES"
            ))
            .await?;
        client.apply(&spec(&postgres, "t", BACK, BUCKETS)).await?;
        changes(&client, "UPDATE t SET v = CASE WHEN id = 7 THEN 1 ELSE 0 END, c = 'a', j = '[1,2]'", 300).await?;
        let rows = converged(&client, &postgres, "SELECT concat(id, ':', v, ':', CAST(c AS text), j) FROM t").await?;
        ensure!(rows.len() == 300 && rows.contains(&"1:0:a[1, 2]".to_owned()), "{rows:?}");
        ensure!(there(&postgres, "SELECT concat(id, ':', v) FROM audit").await? == ["7:1"]);

        // The keys are no longer pending, so the source's changes apply.
        postgres.execute("DELETE FROM t WHERE id > 1; UPDATE t SET v = 5").await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:5"]);

        // No column of this row can be updated.
        client.apply(&spec(&postgres, "k", BACK, "")).await?;
        changes(&client, "INSERT OR REPLACE INTO k VALUES (1)", 1).await?;
        ensure!(converged(&client, &postgres, "SELECT id FROM k").await? == ["1"]);
        cluster.stop().await
    });
}

#[test]
fn a_suppressed_write_undoes_no_newer_one_and_a_skipped_change_stays_pending() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres
            .execute(&format!(
                "CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t VALUES (1, 0); {SUPPRESS}; \
                 CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'; \
                 CREATE TRIGGER skip BEFORE UPDATE ON t FOR EACH ROW WHEN (NEW.v < 0) EXECUTE FUNCTION skip()"
            ))
            .await?;
        client.apply(&spec(&postgres, "t", BACK, "")).await?;
        for round in 1..=20 {
            until_committed(&client, "UPDATE t SET v = v").await?;
            until_committed(&client, "UPDATE t SET v = v + 1").await?;
            let expected = [format!("1:{round}")];
            ensure!(here(&client, ROWS).await? == expected, "round {round}");
            ensure!(converged(&client, &postgres, ROWS).await? == expected, "round {round}");
        }

        changes(&client, "UPDATE t SET v = -1", 1).await?;
        wait_for(
            &client,
            "SELECT row_key FROM system.rejected_writes WHERE error_message LIKE '%skipped%'",
            &["id = 1"],
        )
        .await?;
        // The source comes to the same value by itself, while the stream skips the key.
        postgres.execute("UPDATE t SET v = 21; DELETE FROM t; INSERT INTO t VALUES (1, -1)").await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:-1"]);
        cluster.stop().await
    });
}
