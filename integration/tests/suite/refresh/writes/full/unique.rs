//! Pending rows that take over each other's values of a unique column of the source.
use ancho_integration::{cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::ensure;

use crate::refresh::writes::{BACK, BUCKETS, ROWS, changes, converged, spec, there, wait_for};

const REJECTED: &str = "SELECT row_key FROM system.rejected_writes";
const SWAP: &str = "UPDATE t SET v = 3 - v WHERE id <= 2";

#[test]
fn values_are_handed_over_and_exchanged_where_the_source_allows_it() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id int PRIMARY KEY, v bigint NOT NULL UNIQUE, d int NOT NULL UNIQUE DEFERRABLE, \
                 n int UNIQUE, c int CHECK (c >= 0)); \
                 INSERT INTO t SELECT g, g, g, g, 0 FROM generate_series(1, 301) g; \
                 CREATE TABLE child (id int REFERENCES t ON DELETE CASCADE); INSERT INTO child SELECT id FROM t",
            )
            .await?;
        client.apply(&spec(&postgres, "t", BACK, BUCKETS)).await?;
        let rows = "SELECT concat(id, ':', v, ':', d, ':', n) FROM t";

        // The halves of a swap arrive at different times.
        changes(&client, "UPDATE t SET d = 2 WHERE id = 1", 1).await?;
        wait_for(&client, REJECTED, &["id = 1"]).await?;
        changes(&client, "UPDATE t SET d = 1 WHERE id = 2", 1).await?;
        ensure!(converged(&client, &postgres, &format!("{rows} WHERE id <= 2")).await? == ["1:1:2:1", "2:2:1:2"]);

        // The rejected row is in every batch, so none succeeds as a whole.
        for set in ["v = v + 1000", "v = v - 1", "d = d % 300 + 1", "n = 301 - n", "v = v - 1, n = n % 300 + 1"] {
            let transaction = client.begin().await?;
            changes(&transaction, "UPDATE t SET c = -1 WHERE id = 301", 1).await?;
            changes(&transaction, &format!("UPDATE t SET {set} WHERE id <= 300"), 300).await?;
            transaction.commit().await?;
            let others = "SELECT pending_writes < 300 AND rejected_keys = 1 FROM system.write_back";
            wait_for(&client, others, &["true"]).await?;
            wait_for(&client, REJECTED, &["id = 301"]).await?;
        }
        changes(&client, "UPDATE t SET c = 1 WHERE id = 301", 1).await?;
        ensure!(converged(&client, &postgres, rows).await?.len() == 301);
        ensure!(there(&postgres, &format!("{rows} WHERE id IN (1, 300)")).await? == ["1:999:3:1", "300:1298:1:2"]);
        ensure!(there(&postgres, "SELECT count(*) FROM child").await? == ["301"]);
        cluster.stop().await
    });
}

#[test]
fn a_swap_that_the_source_cannot_take_is_reported_with_the_ways_out() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        // A NULL in `v`, however brief, would cascade and cut the child off.
        postgres
            .execute(
                "CREATE TABLE t (id int PRIMARY KEY, v bigint UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3); \
                 CREATE TABLE child (v bigint REFERENCES t (v) ON UPDATE CASCADE ON DELETE CASCADE); \
                 INSERT INTO child VALUES (1)",
            )
            .await?;
        client.apply(&spec(&postgres, "t", BACK, "")).await?;
        let reported = format!("{REJECTED} WHERE error_message LIKE '%t_v_key%DEFERRABLE%others are delivered'");
        changes(&client, SWAP, 2).await?;
        changes(&client, "UPDATE t SET v = 4 WHERE id = 3", 1).await?;
        wait_for(&client, &reported, &["id = 1", "id = 2"]).await?;
        wait_for(&client, "SELECT pending_writes FROM system.write_back", &["2"]).await?;
        ensure!(there(&postgres, ROWS).await? == ["1:1", "2:2", "3:4"]);

        changes(&client, "UPDATE t SET v = 9 WHERE id = 1", 1).await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:9", "2:1", "3:4"]);
        changes(&client, "UPDATE t SET v = 2 WHERE id = 1", 1).await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:2", "2:1", "3:4"]);
        ensure!(there(&postgres, "SELECT v FROM child").await? == ["2"]);

        changes(&client, SWAP, 2).await?;
        wait_for(&client, &reported, &["id = 1", "id = 2"]).await?;
        postgres
            .execute("ALTER TABLE t DROP CONSTRAINT t_v_key CASCADE, ADD CONSTRAINT t_v_key UNIQUE (v) DEFERRABLE")
            .await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:1", "2:2", "3:4"]);
        cluster.stop().await
    });
}
