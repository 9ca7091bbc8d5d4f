//! A source object that is overwritten while a refresh reads it.
use ancho_integration::{
    cluster::processes::ProcessBuilder,
    object_store::S3Server,
    run,
    sources::write_file,
    store_proxy::{Fault, StoreProxy},
    turns,
    wait::wait_until,
};
use anyhow::ensure;

use super::{PATIENCE, becomes, history, refresh};
use crate::loading::integer;

const ERRORS: &str = "dataset_acceleration_refresh_errors";

/// Replaces the object by one with 100 rows of this value.
async fn overwrite(server: &S3Server, value: i64) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("a.parquet");
    write_file(&file, &format!("SELECT value AS id, {value} AS v FROM range(100)")).await?;
    server.upload(&file, "a.parquet").await
}

#[test]
fn a_parquet_object_that_is_overwritten_during_a_refresh_is_counted_and_read_again() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let cluster = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        overwrite(&server, 1).await?;
        let from = format!("s3://{}/a.parquet", S3Server::BUCKET);
        client.apply(&format!("datasets: [{{from: '{from}', name: a, acceleration: {{enabled: true}}}}]")).await?;

        // Of the reads of a refresh, the first is the scheduler's, for the columns, and the last is the executor's scan.
        overwrite(&server, 2).await?;
        proxy.set(Fault::HoldsReadsAfter(usize::MAX));
        refresh(&client).await?;
        let reads = proxy.counted();
        ensure!(reads >= 2, "{reads} conditional reads");

        let mut expected = vec!["apply succeeded", "manual succeeded"];
        for (answered, old, new) in [(0, 2, 3), (reads - 1, 3, 4)] {
            ensure!(integer(&client, "SELECT sum(v) FROM a").await? == 100 * old);
            proxy.set(Fault::HoldsReadsAfter(answered));
            let interfere = async {
                let is_held = || async { Ok((proxy.counted() > answered).then_some(())) };
                wait_until("a read is held", PATIENCE, is_held).await?;
                overwrite(&server, new).await?;
                proxy.set(Fault::None);
                anyhow::Ok(())
            };
            let (refreshed, interfered) = tokio::join!(refresh(&client), interfere);
            interfered?;
            ensure!(refreshed.as_ref().is_err_and(|f| f.error.message.contains("was changed")), "{refreshed:?}");
            expected.extend(["manual failed", "retry succeeded"]);
            wait_until("the retry", PATIENCE, || async {
                let found = history(&client, "a").await?;
                ensure!(found == expected, "{found:?}");
                Ok(Some(()))
            })
            .await?;
            becomes(&client, "SELECT sum(v) FROM a", 100 * new).await?;
        }
        let changed = format!(r#"{ERRORS}{{dataset="a",reason="object_generation_changed"}}"#);
        let counts = [cluster.metric(&changed).await?, cluster.metric(ERRORS).await?];
        ensure!(counts == [2.0, 2.0], "{counts:?}");
        cluster.stop().await
    });
}
