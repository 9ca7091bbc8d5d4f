//! Stores that say the same in other words, and publications that do not get to their end.
use ancho_core::{error::ErrorKind, snapshot::Head};
use ancho_integration::{
    Client,
    cluster::processes::ProcessBuilder,
    object_store::S3Server,
    run,
    store_proxy::{Fault, StoreProxy},
    turns, wait_until,
};
use anyhow::{Context, ensure};
use std::time::Duration;

use super::{PATIENCE, contents, fill, number, wait_for_rows, wipe};

/// A table of one partition and one row, with a location of its own.
async fn create(client: &Client, table: &str) -> anyhow::Result<()> {
    client
        .update(&format!(
            "CREATE TABLE {table} (k BIGINT) WITH (snapshots_location = 's3://{}/{table}', cayenne_tail_max_bytes = 0)",
            S3Server::BUCKET
        ))
        .await?;
    client.update(&format!("INSERT INTO {table} VALUES (1)")).await?;
    Ok(())
}

async fn head(server: &S3Server, table: &str) -> anyhow::Result<Head> {
    Ok(Head::decode(&server.read(&format!("{table}/v1/dataset={table}/metadata.json")).await?)?)
}

#[test]
fn n10_n13_refusals_mean_the_same_in_any_words_and_one_proves_nothing() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let cluster = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        for (n, fault) in [
            Fault::Stumbles(409),
            Fault::Stumbles(503),
            Fault::LosesAnswers(9),
            Fault::RefusesWith(304),
            Fault::RefusesWith(409),
            Fault::RefusesWith(412),
        ]
        .into_iter()
        .enumerate()
        {
            let table = format!("t{n}");
            create(&client, &table).await?;
            proxy.set(fault);
            for rows in [1, 2] {
                ensure!(
                    client
                        .update(&format!("CREATE SNAPSHOT OF {table}"))
                        .await
                        .with_context(|| format!("{fault:?}"))?
                        == rows
                );
                client.update(&format!("INSERT INTO {table} VALUES (2)")).await?;
            }
            ensure!(head(&server, &table).await?.snapshots.len() == 2, "{fault:?}");
        }
        // Without a version nothing is written over the head.
        proxy.set(Fault::HidesVersions);
        let refused = client.update("CREATE SNAPSHOT OF t0").await;
        ensure!(refused.as_ref().is_err_and(|f| f.kind() == ErrorKind::Unsupported), "{refused:?}");
        ensure!(head(&server, "t0").await?.snapshots.len() == 2);
        cluster.stop().await
    });
}

#[test]
fn n07_n17_a_publication_is_whole_or_not_listed_whatever_happens_beside_it() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let mut cluster = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint()).start().await?;
        let client = cluster.client(0)?;
        create(&client, "t").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        client.update("INSERT INTO t VALUES (2)").await?;
        let before = head(&server, "t").await?;
        // It gets as far as the data file, the manifest, the set, the head.
        for writes in 0..4 {
            proxy.set(Fault::ForbidsWritesAfter(writes));
            ensure!(
                client.update("CREATE SNAPSHOT OF t").await.is_err() && head(&server, "t").await? == before,
                "{writes}"
            );
        }
        let left = server.keys("t").await?;
        let uploading = async || {
            proxy.set(Fault::Slow(Duration::from_millis(500)));
            let (client, writes) = (client.clone(), proxy.writes());
            let publishing = tokio::spawn(async move { client.update("CREATE SNAPSHOT OF t").await });
            wait_until("an upload", PATIENCE, || async { Ok((proxy.writes() > writes).then_some(())) })
                .await
                .map(|()| publishing)
        };
        // One that is stopped gives its lease back; one that is killed takes its own again.
        for killed in [false, true] {
            let publishing = uploading().await?;
            if killed {
                cluster.kill_scheduler(0)?
            } else {
                cluster.stop_scheduler(0).await?
            }
            ensure!(publishing.await?.is_err() && head(&server, "t").await? == before);
            cluster.start_scheduler(0)?;
            wait_for_rows(&client, killed.into(), "system.leases").await?;
            // It tries the store out anew.
            proxy.set(Fault::None);
            client.update("UNPIN SNAPSHOT OF t").await?;
        }
        let publishing = uploading().await?;
        client.update("DELETE FROM t WHERE k = 1").await?;
        client.update("OPTIMIZE TABLE t").await?;
        proxy.set(Fault::None);
        ensure!(publishing.await?? == 2);
        client
            .update(&format!(
                "RESTORE TABLE t FROM SNAPSHOT '{}'",
                head(&server, "t").await?.current.context("a snapshot")?
            ))
            .await?;
        ensure!(number(&client, "SELECT sum(k) FROM t").await? == 3);
        let now = server.keys("t").await?;
        ensure!(left.iter().all(|key| now.contains(key)), "what is left over goes before its time");
        cluster.stop().await
    });
}

#[test]
fn a_renewed_session_token_reaches_the_clients_that_are_open() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start_with(false).await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        let secrets = tempfile::tempdir()?;
        let renew = |token: &'static str| {
            proxy.set(Fault::WantsToken(token));
            std::fs::write(secrets.path().join("STS"), token)
        };
        renew("first")?;
        let builder = ProcessBuilder::default().executors(1).s3(&server, &proxy.endpoint());
        let cluster = builder.env("ANCHO_SECRETS_DIR", &secrets.path().to_string_lossy()).start().await?;
        let client = cluster.client(0)?;
        let params = "s3_key: key, s3_secret: '${env:AWS_SECRET_ACCESS_KEY}', s3_session_token: '${secrets:STS}'";
        let state = format!("location: 's3://{}/state', params: {{{params}}}", S3Server::BUCKET);
        client.apply(&format!("runtime: {{state: {{{state}}}}}")).await?;
        fill(&client, "first_rows", 100, "").await?;

        renew("second")?;
        // These wait for the scheduler's client of the catalog, and for the executor's of the journals.
        fill(&client, "second_rows", 100, "").await?;
        ensure!(contents(&client, "second_rows").await? == contents(&client, "first_rows").await?);
        cluster.stop().await
    });
}

/// Google has no server to run here: its client talks to the S3 server, and the proxy calls that one's tags generations.
#[test]
fn the_client_of_google_cloud_storage_publishes_restores_and_mirrors() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start_with(false).await?;
        let proxy = StoreProxy::start(&server.address()).await?;
        // With it the client asks nobody for a token.
        let key = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
        let mut cluster = ProcessBuilder::default().executors(1).env("GCS_KEY", key).start().await?;
        let client = cluster.client(0)?;
        let (url, params) = (
            format!("gs://{}/state", S3Server::BUCKET),
            format!(
                "gcs_base_url: '{}', gcs_service_account_key: '${{env:GCS_KEY}}', allow_http: true",
                proxy.endpoint()
            ),
        );
        client
            .apply(&format!("{{runtime: {{state: {{location: '{url}', params: {{{params}}}}}}}, datasets: []}}"))
            .await?;
        fill(&client, "t", 2000, "").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        client.update("DELETE FROM t WHERE k > 1000").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        let expected = contents(&client, "t").await?;
        wipe(&mut cluster, 0).await?;
        ensure!(contents(&client, "t").await? == expected);
        client.update("DROP TABLE t").await?;
        client
            .apply(&format!(
                "datasets: [{{from: '{url}/snapshots', name: t, params: {{file_format: snapshot, {params}}}}}]"
            ))
            .await?;
        ensure!(contents(&client, "t").await? == expected);
        cluster.stop().await
    });
}
