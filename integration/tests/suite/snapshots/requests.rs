//! What is asked of a store: counted by the nodes, and by a proxy before it.
use ancho_integration::{
    cluster::processes::ProcessBuilder, object_store::S3Server, run, store_proxy::StoreProxy, turns, wait_until,
};
use anyhow::ensure;

use super::{PATIENCE, number};

#[test]
fn the_metrics_count_each_request_and_a_purge_deletes_in_batches() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let cluster = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        client.apply(&format!("runtime: {{state: {{location: 's3://{}/state'}}}}", S3Server::BUCKET)).await?;
        client.update("CREATE TABLE t (k BIGINT)").await?;
        for k in 0..10 {
            client.update(&format!("INSERT INTO t VALUES ({k})")).await?;
        }
        client.update("CREATE SNAPSHOT OF t").await?;
        ensure!(number(&client, "SELECT CAST(sum(k) AS BIGINT) FROM t").await? == 45);

        let journals = "state/snapshots/v1/packs";
        let (objects, before) = (server.keys(journals).await?.len(), proxy.traffic());
        client.update("DROP TABLE t PURGE").await?;
        let (left, deletes) = (server.keys(journals).await?.len(), (proxy.traffic() - before).deletes);
        // One for the packs, and one for the history if that has been written.
        ensure!(objects >= 10 && left == 0 && deletes <= 2, "{left} of {objects} objects left by {deletes} requests");

        wait_until("the metrics to agree with the proxy", PATIENCE, || async {
            let mut counted = Vec::new();
            for operation in ["put", "get", "head", "list", "delete"] {
                counted
                    .push(cluster.metric(&format!("ancho_store_requests_total{{operation=\"{operation}\"}}")).await?);
            }
            let seen = proxy.traffic();
            let expected = [seen.writes, seen.reads, seen.lists, seen.deletes].map(|count| count as f64);
            ensure!([counted[0], counted[1] + counted[2], counted[3], counted[4]] == expected, "{counted:?}, {seen:?}");
            for (direction, all) in [("sent", seen.uploaded), ("received", seen.downloaded)] {
                let bytes = cluster.metric(&format!("ancho_store_bytes_total{{direction=\"{direction}\"}}")).await?;
                // The proxy counts listings and lists of keys too.
                ensure!(0.0 < bytes && bytes <= all as f64, "{bytes} bytes {direction}, {seen:?}");
            }
            Ok(Some(()))
        })
        .await
    });
}
