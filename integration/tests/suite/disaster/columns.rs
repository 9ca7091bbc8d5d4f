//! Sequences, and the constants of added columns, after each kind of restore.
mod full {
    use ancho_integration::{Client, client::first_column, run, turns};
    use anyhow::{Result, ensure};

    use crate::disaster::{back_up, cluster_of, lose_schedulers, restore, wait_for_advice};

    const CREATE: &str = "CREATE TABLE t (n SERIAL, a INT, b INT GENERATED ALWAYS AS (n + a) STORED)";
    const INSERT: &str = "INSERT INTO t (a) VALUES (10) RETURNING b";

    async fn expect(client: &Client, sql: &str, expected: &[&str]) -> Result<()> {
        let found = first_column(&client.query(sql).await?)?;
        ensure!(found == expected, "{sql}: {found:?}");
        Ok(())
    }

    #[test]
    fn a_sequence_passes_rows_that_are_newer_than_the_backup() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = cluster_of(1, 1).start().await?;
            cluster.client(0)?.update(CREATE).await?;
            expect(&cluster.client(0)?, INSERT, &["11"]).await?;
            cluster.client(0)?.update("CREATE SEQUENCE s").await?;
            expect(&cluster.client(0)?, "SELECT nextval('s')", &["1"]).await?;
            back_up(&mut cluster).await?;
            expect(&cluster.client(0)?, "SELECT nextval('s')", &["2"]).await?;
            cluster.client(0)?.update("INSERT INTO t (a) SELECT 0 FROM generate_series(1, 5)").await?;
            // The executor may have been without a session, and then has not learnt of the commit.
            expect(&cluster.client(0)?, "SELECT count(DISTINCT n) FROM t", &["6"]).await?;
            lose_schedulers(&mut cluster, true).await?;
            let client = cluster.client(0)?;
            wait_for_advice(&client).await?;
            let (restored, report) = restore(&cluster, "").await?;
            ensure!(restored, "{report}");
            client.update(INSERT).await?;
            expect(&client, "SELECT count(DISTINCT n) FROM t", &["7"]).await?;
            expect(&client, "SELECT nextval('s') > 2", &["true"]).await?;
            cluster.stop().await
        });
    }

    #[test]
    fn snapshots_and_journals_keep_sequences_and_constants() {
        run(async {
            let _turn = turns::shared().await?;
            let store = tempfile::tempdir()?;
            let location = format!("file://{}", store.path().display());
            let mut cluster = cluster_of(1, 1).start().await?;
            let client = cluster.client(0)?;
            client.apply(&format!("runtime:\n  state:\n    location: {location}\ndatasets: []\n")).await?;
            for sql in [CREATE, INSERT, "ALTER TABLE t ADD c INT DEFAULT 7", "CREATE SNAPSHOT OF t"] {
                client.update(sql).await?;
            }
            let id = first_column(&client.query("SELECT snapshot_id FROM system.snapshots").await?)?.concat();
            client.update("TRUNCATE t RESTART IDENTITY").await?;
            client.update(&format!("RESTORE TABLE t FROM SNAPSHOT '{id}'")).await?;
            expect(&client, INSERT, &["12"]).await?;
            client.update("DELETE FROM t WHERE n = 2").await?;
            client.update("ALTER TABLE t ADD d TEXT DEFAULT 'x'").await?;

            cluster.kill_executor(0)?;
            std::fs::remove_dir_all(cluster.executor_dir(0))?;
            lose_schedulers(&mut cluster, false).await?;
            cluster.start_executor(0)?;
            let (restored, report) = restore(&cluster, &format!("--from {location}")).await?;
            ensure!(restored, "{report}");
            let client = cluster.client(0)?;
            expect(&client, "SELECT concat_ws(' ', n, b, c, d) FROM t", &["1 11 7 x"]).await?;
            expect(&client, INSERT, &["13"]).await?;
            cluster.stop().await
        });
    }
}
