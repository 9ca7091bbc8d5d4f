//! Queries that each want all memory, and small queries and writes beside them: none fails.
mod full {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
    use anyhow::Context;
    use futures::future::try_join_all;

    use super::super::{ROWS, WIDE, answers};

    /// One window partition, which cannot spill and takes about half of the pool.
    const PINNED: &str = "SELECT count(*) FROM (SELECT s, nth_value(k, 2) OVER (PARTITION BY k / 1000000) AS w FROM \
                          (SELECT k, repeat('x', 54) || CAST(100000 + k AS VARCHAR) AS s FROM t) AS narrow) \
                          WHERE length(s) + w > 0";

    async fn eight(client: &Client, kinds: [&str; 3]) -> anyhow::Result<()> {
        try_join_all((0..8).map(|i| answers(client, kinds[i % 3], ROWS))).await.map(drop)
    }

    /// Writes and reads until `ended` is set, and once more.
    async fn small(client: &Client, ended: &AtomicBool) -> anyhow::Result<()> {
        let mut rows = 0;
        loop {
            let is_last = ended.load(Relaxed);
            client.update(&format!("INSERT INTO s VALUES ({rows})")).await.context("a small write")?;
            rows += 1;
            answers(client, "SELECT k + 1 FROM s ORDER BY k DESC LIMIT 1", rows).await?;
            answers(client, "SELECT count(*) FROM s AS a JOIN s AS b ON a.k = b.k", rows).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    #[test]
    fn small_queries_and_writes_pass_eight_that_want_the_pool() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().executors(1).streams(2).memory(48 << 20).start().await?;
            let client = cluster.client()?;
            client.update("CREATE TABLE t (p BIGINT, k BIGINT) PARTITION BY (bucket(4, p))").await?;
            client.update(&format!("INSERT INTO t SELECT value / 8000, value FROM range({ROWS})")).await?;
            // Each insert opens a data file, which needs memory at once.
            client.update("CREATE TABLE s (k BIGINT) WITH (cayenne_tail_max_bytes = 0)").await?;

            let queries = [
                format!("SELECT count(*) FROM (SELECT k, rank() OVER (ORDER BY s) r FROM {WIDE}) WHERE r = k + 1"),
                format!("SELECT count(*) FROM (SELECT s, count(*) AS n FROM {WIDE} GROUP BY s) WHERE n = 1"),
            ];
            let mixed = [queries[0].as_str(), queries[1].as_str(), PINNED];
            let ended = AtomicBool::new(false);
            let large = async {
                let mut answered = eight(&client, mixed).await;
                if answered.is_ok() {
                    answered = eight(&client, [PINNED; 3]).await;
                }
                ended.store(true, Relaxed);
                answered
            };
            let (answered, neighbours) = futures::future::join(large, small(&client, &ended)).await;
            neighbours?;
            answered?;
            cluster.stop().await
        });
    }
}
