//! Deletes by key, in tables that keep more than their rows.
use ancho_integration::{cluster::processes::ProcessBuilder, postgres::Postgres, run, turns, wait_until};
use anyhow::ensure;

use super::{DEADLINE, apply, compare, converge, copies, dataset, integer, refresh};

const QUERIES: [&str; 4] = [
    "SELECT concat(id, ' ', g, ' ', n) FROM t",
    "SELECT count(*) FROM t",
    "SELECT id FROM t WHERE g = 3",
    "SELECT sum(n) FROM t GROUP BY g",
];

#[test]
fn replicas_journals_indexes_and_aggregates_follow_while_the_table_spreads() {
    run(async {
        let _turn = turns::shared().await?;
        let builder = ProcessBuilder::default().executors(2).scheduler_flags("--spread-rows 200");
        let (postgres, mut cluster) = tokio::try_join!(Postgres::start(), builder.start())?;
        let (client, store) = (cluster.client(0)?, tempfile::tempdir()?);
        postgres
            .execute(
                "CREATE SEQUENCE s; CREATE TABLE t (id text PRIMARY KEY DEFAULT md5(nextval('s')::text), g int, n int)",
            )
            .await?;
        postgres.execute("INSERT INTO t (g, n) VALUES (0, 0)").await?;
        let options = format!(
            "replicas: 2, durability: object_store, snapshots: enabled, snapshots_location: 'file://{}', indexes: {{g: enabled}}, \
             maintained_aggregates: [{{group_by: [g], aggregates: [{{function: sum, column: n}}]}}],",
            store.path().display()
        );
        apply(&client, &[dataset(&postgres, "t", "", &options)]).await?;
        let first = copies(&client).await?;
        let change = async || {
            for changes in [
                "INSERT INTO t (g, n) SELECT i % 7, i FROM generate_series(1, 100) i; \
                 DELETE FROM t WHERE n % 20 = 0; UPDATE t SET n = n + 1, g = n % 7 WHERE id < '4'",
                "INSERT INTO t VALUES ('never stored'); DELETE FROM t WHERE g IS NULL",
            ] {
                postgres.execute(changes).await?;
                refresh(&client, "t").await?;
            }
            for sql in QUERIES {
                compare(&client, &postgres, sql).await?;
            }
            anyhow::Ok(())
        };
        let started = std::time::Instant::now();
        while integer(&client, "SELECT count(*) FROM system.relayouts WHERE phase = 'done'").await? == 0 {
            ensure!(started.elapsed() < DEADLINE, "the table does not spread");
            change().await?;
        }
        change().await?;
        ensure!(copies(&client).await? == first, "the table was copied again");

        let short = "SELECT count(*) FROM system.partitions WHERE replicas < 2";
        wait_until("all replicas", DEADLINE, || async { Ok((integer(&client, short).await? == 0).then_some(())) })
            .await?;
        cluster.kill_executor(0)?;
        for sql in QUERIES {
            converge(&client, &postgres, sql).await?;
        }
        cluster.stop().await
    });
}
