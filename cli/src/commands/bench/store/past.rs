//! Reads of what only the store has: another cluster's snapshots, a former version and a dropped table.
use std::{fs, time::Instant};

use ancho_benchmarks::{
    clients::expect_integers,
    findings::Findings,
    s3::{Server, proxy::StoreProxy},
};
use ancho_core::clock::now_ms;
use anyhow::ensure;
use serde_json::json;

use super::{
    MB, Setup, at_most,
    cluster::{PAUSE, Running, Store, check_all},
};
use crate::commands::bench::settle::PATIENCE;

pub(super) async fn mirror(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let rows = setup.args.rows;
    let measure = async |publisher: &mut Running| {
        publisher.create("orders", rows).await?;
        publisher.settle().await?;
        publisher.sql.update("CREATE SNAPSHOT OF orders").await?;
        // Its own, or the publisher's reads would count too.
        let proxy = StoreProxy::behind(setup.link, setup.server.address()).await?;
        let mut params: serde_json::Value = Server::params_at(proxy.endpoint()).into_iter().collect();
        params["file_format"] = "snapshot".into();
        let dataset = json!({
            "name": "orders",
            "from": format!("{}/snapshots", publisher.location),
            "params": params,
            "acceleration": { "refresh_check_interval": "1s" },
        });
        let mirroring = async |mirror: &mut Running| {
            mirror.apply(&json!({ "datasets": [dataset] })).await?;
            shows(mirror, rows).await?;
            publisher.sql.update(&format!("INSERT INTO orders VALUES ({rows}, {}, 'new')", 2 * rows)).await?;
            // The mirror may see the snapshot before the statement returns.
            let before = proxy.traffic();
            publisher.sql.update("CREATE SNAPSHOT OF orders").await?;
            shows(mirror, rows + 1).await?;
            Ok(proxy.traffic() - before)
        };
        let traffic = setup.with_cluster(Store::Without, mirroring).await?;
        at_most(findings, "a mirror after one new row: read", "KB", traffic.downloaded as f64 / 1e3, 100.0);
        Ok(())
    };
    setup.with_cluster(Store::With, measure).await
}

async fn shows(mirror: &mut Running, rows: i64) -> anyhow::Result<()> {
    let expected = u64::try_from(rows)?;
    mirror.wait("the mirror is current", |status| status.tables.iter().any(|table| table.rows == expected)).await?;
    check_all(&mut mirror.sql, "orders", rows).await
}

/// A dropped table leaves the executors after a minute, whereas a former version takes ten. Both are read alike then.
pub(super) async fn undo(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let (rows, key) = (setup.args.rows, setup.args.rows / 2);
    let measure = async |cluster: &mut Running| {
        cluster.create("orders", rows).await?;
        let then_ms = now_ms();
        cluster.settle().await?;
        let size = cluster.table_bytes().await? as f64 / MB;
        cluster.sql.update(&format!("UPDATE orders SET token = 'new' WHERE k = {key}")).await?;
        cluster.sql.update("DROP TABLE orders").await?;
        let begun = Instant::now();
        while has_partitions(cluster) {
            ensure!(begun.elapsed() < PATIENCE, "the executors keep the dropped table after {PATIENCE:?}");
            tokio::time::sleep(PAUSE).await;
        }

        let (before, begun) = (setup.proxy.traffic(), Instant::now());
        let former = format!("orders FOR TIMESTAMP AS OF to_timestamp_millis({then_ms})");
        let query = format!("SELECT v, CAST(length(token) AS BIGINT) FROM {former} WHERE k = {key}");
        expect_integers(&mut cluster.sql, &query, &[2 * key, 32]).await?;
        let (seconds, read) = (begun.elapsed().as_secs_f64(), (setup.proxy.traffic() - before).downloaded as f64 / MB);
        findings.cost("one key AS OF: read", "MB", read, ("the table", size), Some(0.05));
        findings.note(format!("it took {seconds:.2} s"));

        let begun = Instant::now();
        cluster.sql.update("UNDROP TABLE orders").await?;
        cluster.wait("the table is served", |status| status.unassigned() == 0).await?;
        at_most(findings, "UNDROP: until all partitions serve", "s", begun.elapsed().as_secs_f64(), 3.0);
        check_all(&mut cluster.sql, "orders", rows).await
    };
    setup.with_cluster(Store::With, measure).await
}

fn has_partitions(cluster: &Running) -> bool {
    (1..=cluster.options.executors).any(|number| {
        let dir = cluster.options.data_dir.join(format!("executor-{number}")).join("partitions");
        fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| entry.path().join("partition.db").exists())
    })
}
