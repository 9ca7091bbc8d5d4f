//! Partitions by value go once they are empty and their history has expired.
mod full {
    use std::time::Duration;

    use ancho_core::error::ErrorKind;
    use ancho_integration::{cluster::processes::ProcessBuilder, run, turns, wait_until};
    use anyhow::{Context, ensure};

    use crate::many_partitions::integer;

    #[test]
    fn a_sliding_window_keeps_only_the_partitions_with_rows() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ProcessBuilder::default().executors(1).own_clocks()?.start().await?;
            let client = cluster.client(0)?;
            for sql in [
                "CREATE TABLE buckets (k BIGINT) PARTITION BY (bucket(4, k))",
                "INSERT INTO buckets SELECT value FROM range(100)",
                "DELETE FROM buckets",
                "CREATE TABLE days (d BIGINT) PARTITION BY (d)",
                "INSERT INTO days SELECT value FROM range(20)",
                "DELETE FROM days WHERE d < 18",
                "INSERT OVERWRITE days VALUES (18), (19)",
            ] {
                client.update(sql).await.context(sql)?;
            }
            let written_again = "SELECT count(*) FROM system.partitions WHERE table_name = 'days' AND version > 2";
            ensure!(integer(&client, written_again).await? == 0, "an overwrite renews emptied partitions");
            ensure!(integer(&client, "SELECT count(*) FROM days").await? == 2);

            for host in 0..2 {
                cluster.set_clock(host, 3600)?;
            }
            wait_until("the empty days to go", Duration::from_secs(240), || async {
                Ok((integer(&client, "SELECT count(*) FROM system.partitions").await? == 4 + 2).then_some(()))
            })
            .await?;
            let past = client.query("SELECT * FROM days FOR VERSION AS OF 1").await;
            ensure!(past.is_err_and(|failure| failure.kind() == ErrorKind::NotFound));
            ensure!(integer(&client, "SELECT sum(d) FROM days").await? == 37);
            client.update("INSERT INTO days VALUES (3)").await?;
            ensure!(integer(&client, "SELECT sum(d) FROM days").await? == 40);
            wait_until("the gauge", Duration::from_secs(60), || async {
                Ok((cluster.metric("ancho_table_partitions").await? == 7.0).then_some(()))
            })
            .await?;
            cluster.stop().await
        });
    }
}
