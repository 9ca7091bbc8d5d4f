//! Small queries and writes beside queries that each want all memory.
mod full {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use ancho_common::error::ErrorKind;
    use ancho_integration::{Client, client::single_integer, cluster::in_process::ClusterBuilder, run, turns};
    use anyhow::{Context, ensure};
    use futures::future::try_join_all;

    use super::super::{ROWS, WIDE, answers};

    /// Whether the query gave its answer. It may fail only for lack of memory.
    async fn large(client: &Client, sql: &str) -> anyhow::Result<bool> {
        match client.query(sql).await {
            Ok(answer) => {
                ensure!(single_integer(&answer)? == ROWS, "a wrong answer: {sql}");
                Ok(true)
            }
            Err(failure) => {
                ensure!(failure.kind() == ErrorKind::Exhausted, "{sql}: {failure}");
                Ok(false)
            }
        }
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
            let ended = AtomicBool::new(false);
            let eight = async {
                let answered = try_join_all((0..8).map(|i| large(&client, &queries[i % 2]))).await;
                ended.store(true, Relaxed);
                answered
            };
            let (answered, neighbours) = futures::future::join(eight, small(&client, &ended)).await;
            neighbours?;
            ensure!(answered?.contains(&true), "no large query found enough memory");
            cluster.stop().await
        });
    }
}
