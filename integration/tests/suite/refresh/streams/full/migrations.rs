//! Tables of one database while their columns change, and tables without a key.
use std::time::Duration;

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::ensure;

use super::{apply, compare, converge, copies, dataset, integer, refresh};

/// Adds a row to both tables in each transaction, and fails once a read sees only one of them.
async fn write_and_read(client: &Client, postgres: &Postgres) -> anyhow::Result<()> {
    let mut is_loaded = false;
    loop {
        postgres.execute("INSERT INTO a DEFAULT VALUES; INSERT INTO b DEFAULT VALUES").await?;
        match integer(client, "SELECT (SELECT count(*) FROM a) - (SELECT count(*) FROM b)").await {
            Ok(difference) => {
                ensure!(difference == 0, "a has {difference} rows more than b");
                is_loaded = true;
            }
            Err(error) => ensure!(!is_loaded, "{error:#}"),
        }
        tokio::time::sleep(Duration::from_millis(15)).await;
    }
}

#[test]
fn routine_ddl_needs_no_copy_and_no_copy_tears_a_transaction() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE a (id serial PRIMARY KEY, n int DEFAULT 1, v varchar(5) DEFAULT 'v', p numeric(5, 2) DEFAULT 1.5); \
                 CREATE TABLE b (id serial PRIMARY KEY) PARTITION BY RANGE (id); \
                 CREATE TABLE b1 PARTITION OF b FOR VALUES FROM (MINVALUE) TO (1000000); \
                 INSERT INTO a VALUES (-1), (-2); INSERT INTO b VALUES (-1), (-2)",
            )
            .await?;
        let migrating = async {
            apply(&client, &[dataset(&postgres, "a", "", ""), dataset(&postgres, "b", "", "")]).await?;
            let mut wrong = Vec::new();
            for (ddl, change, shown, is_copied) in [
                ("ALTER TABLE a ADD note text", "note = 'x'", "note", false),
                ("ALTER TABLE a ADD tier int NOT NULL DEFAULT 5", "tier = 6", "tier", false),
                ("ALTER TABLE a ALTER v TYPE text, ALTER p TYPE numeric(9, 2)", "p = 12345.67", "v, p", false),
                ("ALTER TABLE a ALTER n TYPE bigint", "n = 5000000000", "n", false),
                ("ALTER TABLE a RENAME v TO w", "w = 'longer than five'", "w", true),
                ("ALTER TABLE a DROP note", "n = 2", "n, tier", true),
                ("CREATE TABLE b2 PARTITION OF b FOR VALUES FROM (1000000) TO (MAXVALUE)", "n = 3", "n", false),
                ("ALTER TABLE a ADD serial_number serial", "n = 4", "n, serial_number", true),
                ("ALTER TABLE a ALTER tier TYPE bigint USING tier * 2", "n = 5", "n, tier", true),
            ] {
                let before = copies(&client).await?;
                postgres.execute(ddl).await?;
                postgres.execute(&format!("UPDATE a SET {change} WHERE id = -1")).await?;
                converge(&client, &postgres, &format!("SELECT concat(id, ' ', {shown}) FROM a WHERE id < 0")).await?;
                wrong.extend(((copies(&client).await? != before) != is_copied).then_some(ddl));
            }
            ensure!(wrong.is_empty(), "copied, or not, against expectation: {wrong:?}");
            anyhow::Ok(())
        };
        tokio::select! {
            torn = write_and_read(&client, &postgres) => torn?,
            migrated = migrating => migrated?,
        }
        converge(&client, &postgres, "SELECT concat_ws(' ', id, n, w, p, tier, serial_number) FROM a").await?;
        cluster.stop().await
    });
}

#[test]
fn a_table_without_a_key_keeps_its_duplicates() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (n int, v text, f float8, l int[]); ALTER TABLE t REPLICA IDENTITY FULL; \
                 INSERT INTO t SELECT i % 3, nullif(i % 2, 0), 'NaN', '{1,NULL}' FROM generate_series(1, 30) i",
            )
            .await?;
        apply(&client, &[dataset(&postgres, "t", "", "")]).await?;
        let first = copies(&client).await?;
        for changes in [
            "INSERT INTO t SELECT * FROM t WHERE n = 1",
            "DELETE FROM t WHERE ctid IN (SELECT ctid FROM t WHERE v IS NULL AND n = 1 LIMIT 3)",
            "UPDATE t SET n = (n + 1) % 3; UPDATE t SET v = v; INSERT INTO t VALUES (9), (9); DELETE FROM t WHERE n = 9",
            "INSERT INTO t SELECT i / 2, 'many' FROM generate_series(1, 6000) i",
            "DELETE FROM t WHERE n > 100",
            "TRUNCATE t; INSERT INTO t VALUES (NULL), (NULL)",
            "DELETE FROM t WHERE ctid = (SELECT min(ctid) FROM t)",
        ] {
            postgres.execute(changes).await?;
            refresh(&client, "t").await?;
            compare(&client, &postgres, "SELECT concat(n, ' ', v) FROM t").await?;
            ensure!(copies(&client).await? == first, "copied after {changes}");
        }
        cluster.stop().await
    });
}

#[test]
fn the_index_of_a_replica_identity_is_the_key() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        let identity = "CREATE UNIQUE INDEX @_i ON @ (b, a) INCLUDE (n); ALTER TABLE @ REPLICA IDENTITY USING INDEX @_i; \
                        INSERT INTO @ SELECT i, i % 3, i FROM generate_series(1, 9) i";
        for (table, key) in [("bare", ""), ("keyed", "PRIMARY KEY")] {
            let create = format!("CREATE TABLE @ (a int NOT NULL, b text NOT NULL, n int {key}); {identity}");
            postgres.execute(&create.replace('@', table)).await?;
        }
        let params = postgres.params();
        client
            .apply(&format!("catalogs: [{{from: pg, name: shop, params: {params}, acceleration: {{enabled: true}}}}]"))
            .await?;
        for table in ["bare", "keyed"] {
            let rows = format!("SELECT concat_ws(' ', a, b, n) FROM {table}");
            converge(&client, &postgres, &rows).await?;
            for (changes, is_copied) in [
                ("UPDATE @ SET n = n + 10; DELETE FROM @ WHERE a = 1", false),
                ("UPDATE @ SET a = a + 10, b = 'x' WHERE a < 5; INSERT INTO @ VALUES (2, '2', 0)", false),
                ("ALTER TABLE @ REPLICA IDENTITY FULL; DROP INDEX @_i; INSERT INTO @ VALUES (2, '2', 1)", true),
            ] {
                let before = copies(&client).await?;
                postgres.execute(&changes.replace('@', table)).await?;
                converge(&client, &postgres, &rows).await?;
                ensure!((copies(&client).await? != before) == is_copied, "{table}: {changes}");
            }
        }
        let streamed = "SELECT count(*) FROM system.catalogs WHERE refresh_mode = 'changes'";
        assert_eq!(integer(&client, streamed).await?, 2);
        cluster.stop().await
    });
}
