//! `ANALYZE`, and joins that collect statistics inside a transaction.
use ancho_core::error::ErrorKind;
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::ensure;

use super::{refused, texts};

#[test]
fn analyze_reads_all_tables_and_statistics_change_no_answer() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE f (k BIGINT, s VARCHAR, d DATE) PARTITION BY (bucket(4, k))").await?;
        client.update("CREATE TABLE d (k BIGINT, v BIGINT)").await?;
        let fill = "INSERT INTO f SELECT value % 10, 'x', DATE '2024-01-01' FROM generate_series(1, 10000) AS g(value)";
        client.update(fill).await?;
        ensure!(client.update("ANALYZE").await? == 0);
        client.update("INSERT INTO d VALUES (1, 1), (2, 2)").await?;
        refused(&client, "ANALYZE nothing", ErrorKind::NotFound, "nothing").await?;
        refused(&client, "ANALYZE f (k)", ErrorKind::Unsupported, "ANALYZE name").await?;

        let join = "SELECT count(*) FROM f JOIN d ON f.k = d.k WHERE d.v = 1";
        let transaction = client.begin().await?;
        transaction.update("INSERT INTO d VALUES (3, 1)").await?;
        ensure!(texts(&transaction.query(join).await?)? == ["2000"]);
        ensure!(texts(&client.query(join).await?)? == ["1000"]);
        transaction.commit().await?;
        ensure!(texts(&client.query(join).await?)? == ["2000"]);
        cluster.stop().await
    });
}
