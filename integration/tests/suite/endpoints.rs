//! Results with several endpoints, which all schedulers serve.
use ancho_core::error::ErrorKind;
use ancho_integration::{Client, client::Failure, cluster::processes::ProcessBuilder, run, turns};
use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};
use arrow_flight::{CancelFlightInfoRequest, FlightEndpoint};
use prost::Message;

const ROWS: i64 = 12_000;

/// The first column of these endpoints, sorted. Each is fetched where it says, or else from the first client.
async fn keys(clients: &[Client], endpoints: &[FlightEndpoint]) -> Result<Vec<i64>, Failure> {
    let mut keys = Vec::new();
    for endpoint in endpoints {
        let port = endpoint.location.first().and_then(|location| location.uri.rsplit(':').next());
        let client = clients.iter().find(|client| client.url().rsplit(':').next() == port).unwrap_or(&clients[0]);
        for batch in client.fetch(endpoint).await? {
            keys.extend_from_slice(batch.column(0).as_primitive::<Int64Type>().values());
        }
    }
    keys.sort_unstable();
    Ok(keys)
}

async fn refused(clients: &[Client], endpoints: &[FlightEndpoint], kind: ErrorKind) -> anyhow::Result<()> {
    ensure!(endpoints.len() > 1);
    for endpoint in endpoints.chunks(1) {
        let failure = keys(clients, endpoint).await.err().with_context(|| format!("rows instead of {kind:?}"))?;
        ensure!(failure.kind() == kind, "{failure}, not {kind:?}");
    }
    Ok(())
}

#[test]
fn each_scheduler_authorizes_and_serves_its_share_of_one_version() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().secure().schedulers(3).executors(2).start().await?;
        let admin = cluster.client(0)?;
        for sql in [
            "CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT, seen TIMESTAMPTZ) PARTITION BY (bucket(12, k))",
            &format!("INSERT INTO t SELECT value, value % 10, now() FROM generate_series(1, {ROWS})"),
            "CREATE VIEW sevens AS SELECT k FROM t WHERE v = 7",
            "CREATE USER ann PASSWORD 'first' ROLE none",
            "GRANT SELECT ON t TO ann",
            "GRANT SELECT ON sevens TO ann",
        ] {
            admin.update(sql).await?;
        }
        let token = cluster.anonymous_client(0)?.log_in("ann", "first").await?;
        let ann =
            (0..3).map(|n| Ok(cluster.anonymous_client(n)?.with_token(&token))).collect::<anyhow::Result<Vec<_>>>()?;
        let scan = "SELECT * FROM t";
        ensure!(ann[0].info(scan).await?.endpoint.len() == 1, "it is opt-in");
        ann[0].update("SET result_endpoints = 6").await?;
        ann[0].update("SET timezone = 'Europe/Madrid'").await?;

        for (sql, endpoints, expected) in [
            ("SELECT k FROM sevens", 6, Vec::from_iter((7..ROWS).step_by(10))),
            ("SELECT k * 2 FROM t WHERE k <= 3", 6, vec![2, 4, 6]),
            ("SELECT k FROM t WHERE k = 5", 6, vec![5]),
            ("SELECT count(*) FROM t", 1, vec![ROWS]),
            ("SELECT DISTINCT v FROM t", 1, Vec::from_iter(0..10)),
            ("SELECT k FROM t WHERE k <= 3 ORDER BY k", 1, vec![1, 2, 3]),
            ("SELECT v FROM t WHERE v = 1 LIMIT 2", 1, vec![1, 1]),
            ("SELECT k FROM t WHERE k = (SELECT max(v) FROM t)", 1, vec![9]),
            ("SELECT k FROM t WHERE k = 1 AND seen <= now()", 1, vec![1]),
        ] {
            let info = ann[0].info(sql).await?;
            let found = (info.endpoint.len(), info.ordered, keys(&ann, &info.endpoint).await?);
            ensure!(found == (endpoints, endpoints == 1, expected), "{sql}: {found:?}");
        }
        let transaction = ann[0].begin().await?;
        ensure!(transaction.info(scan).await?.endpoint.len() == 1);
        transaction.roll_back().await?;

        let endpoints = ann[0].info(scan).await?.endpoint;
        admin.update("UPDATE t SET k = -k WHERE v < 5").await?;
        let before = cluster.metric_by_node("ancho_query_rows_total").await?;
        ensure!(keys(&ann, &endpoints).await? == Vec::from_iter(1..=ROWS));
        let after = cluster.metric_by_node("ancho_query_rows_total").await?;
        let shares: Vec<f64> = (0..3).map(|n| (after[n] - before[n]) / ROWS as f64).collect();
        ensure!(shares.iter().all(|share| (0.28..0.39).contains(share)), "{shares:?}");
        admin.update("ALTER TABLE t PARTITION BY (bucket(8, k))").await?;
        ensure!(keys(&ann[2..], &endpoints).await? == Vec::from_iter(1..=ROWS), "any scheduler, and a new layout");

        refused(&[cluster.anonymous_client(1)?], &endpoints, ErrorKind::Unauthenticated).await?;
        refused(&[cluster.client(1)?], &endpoints, ErrorKind::PermissionDenied).await?;
        let of_view = ann[0].info("SELECT k FROM sevens").await?.endpoint;
        admin.update("REVOKE SELECT ON t FROM ann").await?;
        refused(&ann, &endpoints, ErrorKind::PermissionDenied).await?;
        refused(&ann, &of_view, ErrorKind::PermissionDenied).await?;
        ensure!(ann[0].query("SELECT k FROM sevens").await?.rows() == 1200);
        admin.update("GRANT SELECT ON t TO ann").await?;
        admin.update("CREATE OR REPLACE VIEW sevens AS SELECT k FROM t WHERE v = 8").await?;
        refused(&ann, &of_view, ErrorKind::NotFound).await?;
        admin.update("ALTER TABLE t ADD COLUMN more INT").await?;
        refused(&ann, &endpoints, ErrorKind::NotFound).await?;

        let info = ann[0].info(scan).await?;
        ann[0].action("CancelFlightInfo", CancelFlightInfoRequest::new(info.clone()).encode_to_vec()).await?;
        refused(&ann[..1], &info.endpoint, ErrorKind::Cancelled).await?;

        cluster.stop_scheduler(2).await?;
        let endpoints = ann[0].info(scan).await?.endpoint;
        ensure!(keys(&ann, &endpoints).await?.len() == ROWS as usize, "no part names a stopped scheduler");
        cluster.stop().await
    });
}
