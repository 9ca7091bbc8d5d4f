//! Writes to source tables with triggers, identity columns, columns that the dataset lacks, and unusual values.
use ancho_core::error::ErrorKind;
use ancho_integration::{cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::ensure;

use crate::refresh::writes::{BACK, ROWS, THROUGH, changes, converged, expect, refused, spec, there, wait_for};

const REJECTED: &str = "SELECT row_key FROM system.rejected_writes";
/// Inserts get a mark. Row 2 cannot be changed or deleted, and deleting row 3 sets `v` to -1.
const TRIGGERS: &str = "CREATE FUNCTION rules() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN \
    IF TG_OP = 'INSERT' THEN NEW.mark = 'new'; RETURN NEW; END IF; \
    IF OLD.id = 2 THEN RETURN NULL; END IF; \
    IF TG_OP = 'UPDATE' THEN RETURN NEW; END IF; \
    IF OLD.id = 3 THEN UPDATE public.t SET v = -1 WHERE id = 3; RETURN NULL; END IF; \
    RETURN OLD; END$$; \
    CREATE TRIGGER rules BEFORE INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION rules()";

#[test]
fn write_back_updates_existing_rows_and_notices_what_the_source_skips() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id int PRIMARY KEY, v bigint, mark text NOT NULL, n numeric, \
                 serial int GENERATED ALWAYS AS IDENTITY, hidden int CHECK (id > 4 OR hidden IS NOT NULL)); \
                 INSERT INTO t (id, v, mark, n, hidden) SELECT generate_series(1, 4), 0, 'old', 1.50, 7",
            )
            .await?;
        postgres.execute(TRIGGERS).await?;
        client.apply(&spec(&postgres, "t", BACK, "refresh_sql: 'SELECT id, v, mark, n, serial FROM t',")).await?;
        changes(&client, "UPDATE t SET v = 1 WHERE id = 1", 1).await?;
        changes(&client, "INSERT INTO t (id, v, serial) VALUES (5, 5, 5)", 1).await?;
        let marks = "SELECT concat(id, ':', v, ':', mark) FROM t WHERE id IN (1, 5)";
        ensure!(converged(&client, &postgres, marks).await? == ["1:1:old", "5:5:new"]);
        ensure!(there(&postgres, "SELECT concat(n, ':', hidden) FROM t WHERE id = 1").await? == ["1.50:7"]);

        changes(&client, "UPDATE t SET serial = 9 WHERE id = 1", 1).await?;
        changes(&client, "DELETE FROM t WHERE id BETWEEN 2 AND 4", 3).await?;
        wait_for(&client, REJECTED, &["id = 1", "id = 2"]).await?;
        wait_for(&client, ROWS, &["1:1", "3:-1", "5:5"]).await?;
        changes(&client, "UPDATE t SET serial = 1 WHERE id = 1", 1).await?;
        postgres.execute("DROP TRIGGER rules ON t").await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:1", "3:-1", "5:5"]);
        cluster.stop().await
    });
}

#[test]
fn a_value_that_the_source_cannot_store_holds_up_no_row_and_can_be_deleted() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id macaddr PRIMARY KEY, v date); \
                 CREATE TABLE k (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY)",
            )
            .await?;
        client.apply(&spec(&postgres, "t", BACK, "")).await?;
        let insert = "INSERT INTO t VALUES ('bad', NULL), ('00:00:00:00:00:01', arrow_cast(-100000000, 'Date32')), \
                      ('00:00:00:00:00:02', DATE '2020-02-29')";
        changes(&client, insert, 3).await?;
        wait_for(&client, "SELECT rejected_keys FROM system.write_back", &["2"]).await?;
        ensure!(there(&postgres, ROWS).await? == ["00:00:00:00:00:02:2020-02-29"]);
        changes(&client, "DELETE FROM t WHERE id <> '00:00:00:00:00:02'", 2).await?;
        ensure!(converged(&client, &postgres, "SELECT id FROM t").await? == ["00:00:00:00:00:02"]);

        client.apply(&spec(&postgres, "k", BACK, "")).await?;
        changes(&client, "INSERT INTO k VALUES (1)", 1).await?;
        ensure!(converged(&client, &postgres, "SELECT id FROM k").await? == ["1"]);
        cluster.stop().await
    });
}

#[test]
fn write_through_counts_what_the_source_changed_and_reports_no_false_conflict() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id serial PRIMARY KEY, v bigint, mark text); \
                 INSERT INTO t (v) VALUES (0), (0); ALTER SEQUENCE t_id_seq RESTART 8",
            )
            .await?;
        postgres.execute(TRIGGERS).await?;
        client.apply(&spec(&postgres, "t", THROUGH, "")).await?;
        let named = client.clone().with_header("x-ancho-request-id", "once")?;
        for _ in 0..2 {
            changes(&named, "UPDATE t SET v = v + 1", 1).await?;
        }
        changes(&client, "DELETE FROM t WHERE id = 2", 0).await?;
        for sql in [
            "INSERT INTO t (id, v) VALUES (5, 1), (5, 2) ON CONFLICT (id) DO UPDATE SET v = excluded.v",
            "MERGE INTO t USING (VALUES (1)) s (id) ON t.id = s.id + 100 WHEN NOT MATCHED THEN INSERT (id) VALUES (s.id)",
        ] {
            refused(&client, sql, ErrorKind::Invalid, "the same key").await?;
        }
        changes(&client, "INSERT INTO t (v) VALUES (3), (3) ON CONFLICT (id) DO UPDATE SET v = 0", 2).await?;
        expect(&client, &postgres, ROWS, &["1:1", "2:0", "8:3", "9:3"]).await?;

        postgres
            .execute(
                "CREATE TABLE x (id int PRIMARY KEY, v int, document xml, f float8, c char(3), day date); \
                 INSERT INTO x VALUES (1, 0, '<?xml version=\"1.0\"?><a/>', 'NaN', 'a', '300000-01-01')",
            )
            .await?;
        client.apply(&spec(&postgres, "x", THROUGH, "")).await?;
        changes(&client, "UPDATE x SET v = 1", 1).await?;
        expect(&client, &postgres, "SELECT v FROM x", &["1"]).await?;
        cluster.stop().await
    });
}
