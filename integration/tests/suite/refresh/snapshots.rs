//! Datasets that take their rows from snapshots: on S3 events (REF-10), and before their first append (RDY-03).
mod full {
    use std::{
        collections::BTreeMap,
        fs,
        sync::{Arc, Mutex},
        time::Duration,
    };

    use ancho_core::error::ErrorKind;
    use ancho_integration::{
        Client,
        client::single_integer,
        cluster::{in_process::ClusterBuilder, processes::ProcessBuilder},
        object_store::S3Server,
        postgres::Postgres,
        run, turns, wait_until,
    };
    use anyhow::{Context, ensure};
    use axum::{
        Router,
        http::{HeaderMap, StatusCode},
    };
    use serde_json::{Value, json};
    use tokio::net::TcpListener;

    use crate::refresh::scheduling::http;

    const PATIENCE: Duration = Duration::from_secs(60);

    async fn count(client: &Client, table: &str) -> anyhow::Result<i64> {
        single_integer(&client.query(&format!("SELECT count(k) FROM {table}")).await?)
    }

    async fn wait_for_count(client: &Client, table: &str, rows: i64) -> anyhow::Result<()> {
        wait_until(table, PATIENCE, || async { Ok((count(client, table).await? == rows).then_some(())) }).await
    }

    async fn is_ready(client: &Client, table: &str) -> anyhow::Result<bool> {
        let all: Vec<Value> = serde_json::from_slice(&client.action("ancho.datasets", "").await?)?;
        Ok(all.iter().find(|dataset| dataset["name"] == table).context("it is not listed")?["ready"] == true)
    }

    async fn publish_one_more(writer: &Client) -> anyhow::Result<()> {
        writer.update("INSERT INTO t VALUES (1)").await?;
        writer.update("CREATE SNAPSHOT OF t").await?;
        Ok(())
    }

    /// A stand-in for SQS, which the S3 server of the tests lacks.
    #[derive(Default)]
    struct Queue {
        /// By receipt handle. They are delivered until they are deleted.
        messages: BTreeMap<String, String>,
        /// So many requests are still to fail.
        failures: usize,
    }

    impl Queue {
        /// Serves it, and returns its URL.
        async fn serve(queue: Arc<Mutex<Self>>) -> anyhow::Result<String> {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let url = format!("http://{}/1/events", listener.local_addr()?);
            let own = url.clone();
            let routes: Router = Router::new().fallback(move |headers: HeaderMap, body: String| async move {
                let response = queue.lock().unwrap().respond(&own, &headers, &body);
                match response {
                    Some(response) => (StatusCode::OK, response.to_string()),
                    None => (StatusCode::BAD_REQUEST, String::new()),
                }
            });
            tokio::spawn(axum::serve(listener, routes).into_future());
            Ok(url)
        }

        fn respond(&mut self, url: &str, headers: &HeaderMap, body: &str) -> Option<Value> {
            if self.failures > 0 {
                self.failures -= 1;
                return None;
            }
            let request: Value = serde_json::from_str(body).ok()?;
            let signature = headers.get("authorization")?.to_str().ok()?;
            let is_signed = signature.contains(&format!("Credential={}/", S3Server::KEY))
                && signature.contains(&format!("/{}/sqs/aws4_request", S3Server::REGION));
            if !is_signed || request["QueueUrl"] != url {
                return None;
            }
            match headers.get("x-amz-target")?.to_str().ok()? {
                "AmazonSQS.ReceiveMessage" if request["WaitTimeSeconds"] == 20 => {
                    let messages = self.messages.iter().map(|(id, text)| json!({ "ReceiptHandle": id, "Body": text }));
                    Some(json!({ "Messages": messages.collect::<Vec<_>>() }))
                }
                "AmazonSQS.DeleteMessageBatch" => {
                    for entry in request["Entries"].as_array()? {
                        self.messages.remove(entry["ReceiptHandle"].as_str()?);
                    }
                    Some(json!({ "Failed": [] }))
                }
                _ => None,
            }
        }
    }

    #[test]
    fn a_mirror_reloads_on_s3_events_and_is_polled_while_its_queue_fails() {
        run(async {
            let _turn = turns::shared().await?;
            let server = S3Server::start().await?;
            let (endpoint, bucket) = (server.endpoint(), S3Server::BUCKET);
            let start = || ProcessBuilder::default().executors(1).s3(&server, &endpoint).start();
            let (publishing, reading) = tokio::try_join!(start(), start())?;
            let (writer, reader) = (publishing.client(0)?, reading.client(0)?);
            let queue = Arc::new(Mutex::new(Queue { failures: 1, ..Queue::default() }));
            let url = Queue::serve(Arc::clone(&queue)).await?;
            let mirror = |interval: &str| {
                format!(
                    "datasets: [{{name: t, from: 's3://{bucket}/pub/', params: {{file_format: snapshot, \
                     s3_queue_url: '{url}', s3_endpoint: '{endpoint}', s3_region: {}, s3_auth: key, s3_key: {}, \
                     s3_secret: '${{env:AWS_SECRET_ACCESS_KEY}}'}}, acceleration: {{refresh_check_interval: {interval}}}}}]",
                    S3Server::REGION,
                    S3Server::KEY
                )
            };
            writer
                .update(&format!("CREATE TABLE t (k BIGINT) WITH (snapshots_location = 's3://{bucket}/pub')"))
                .await?;
            publish_one_more(&writer).await?;
            reader.apply(&mirror("1h")).await?;
            ensure!(count(&reader, "t").await? == 1);

            let entity = |key: &str| json!({ "bucket": { "name": bucket }, "object": { "key": key } });
            let direct = json!({ "Records": [{ "s3": entity("pub/v1/dataset%3Dt/metadata.json") }] });
            let through_sns = json!({ "Type": "Notification", "Message": direct.to_string() });
            let bridged = json!({ "source": "aws.s3", "detail": entity("pub/v1/dataset=t/metadata.json") });
            // The leader's first check may find the second snapshot by itself.
            for (rows, event) in (2..).zip([&direct, &through_sns, &bridged, &direct]) {
                publish_one_more(&writer).await?;
                let sent = [(format!("event-{rows}"), event.to_string()), (format!("other-{rows}"), "text".to_owned())];
                queue.lock().unwrap().messages.extend(sent);
                wait_for_count(&reader, "t", rows).await?;
            }
            wait_until("deletes", PATIENCE, || async { Ok(queue.lock().unwrap().messages.is_empty().then_some(())) })
                .await?;

            queue.lock().unwrap().failures = usize::MAX;
            reader.apply(&mirror("1s")).await?;
            for rows in [6, 7] {
                publish_one_more(&writer).await?;
                wait_for_count(&reader, "t", rows).await?;
            }
            reading.stop().await.and(publishing.stop().await)
        });
    }

    #[test]
    fn a_bootstrapped_snapshot_is_served_only_after_the_first_append_or_when_none_is_to_come() {
        run(async {
            let _turn = turns::shared().await?;
            let start = || ClusterBuilder::default().executors(1).partition_wait(Duration::from_secs(2)).start();
            let (mut postgres, former, successor) = tokio::try_join!(Postgres::start(), start(), start())?;
            let (old, new, dir) = (former.client()?, successor.client()?, tempfile::tempdir()?);
            let (file, place) = (dir.path().join("d.csv"), dir.path().join("snapshots"));
            let spec = |name: &str, source: &str| {
                format!(
                    "datasets: [{{name: {name}, {source}, time_column: k, acceleration: {{refresh_mode: append, \
                     snapshots: enabled, snapshots_trigger: time_interval, snapshots_location: 'file://{}'}}}}]",
                    place.display()
                )
            };
            let remote = format!("from: 'postgres:t', params: {}", postgres.params());
            let local = format!("from: 'file://{}'", file.display());
            postgres.execute("CREATE TABLE t AS SELECT k FROM generate_series(1, 3) AS k").await?;
            fs::write(&file, "k\n1\n2\n3\n")?;
            for (name, source) in [("waits", &remote), ("early", &remote), ("given_up", &remote), ("gone", &local)] {
                old.apply(&spec(name, source)).await?;
                old.update(&format!("CREATE SNAPSHOT OF {name}")).await?;
            }
            former.stop().await?;
            postgres.execute("INSERT INTO t VALUES (4)").await?;
            postgres.kill();
            fs::remove_file(&file)?;

            let early = format!("{remote}, ready_state: on_registration");
            for (name, source) in [("waits", &remote), ("early", &early), ("given_up", &remote), ("gone", &local)] {
                let changes = new.try_apply(&spec(name, source)).await?;
                ensure!(changes[0].action == "failed", "{changes:?}");
            }
            for (name, why) in [("waits", "until its first append ends"), ("early", "the source of dataset early")] {
                let failure = new.query(&format!("SELECT * FROM {name}")).await.err().context("it is not served")?;
                ensure!(failure.kind() == ErrorKind::Unavailable && failure.error.message.contains(why), "{failure:?}");
            }
            ensure!(!is_ready(&new, "waits").await? && is_ready(&new, "early").await?);
            let at = successor.http_address().context("HTTP")?;
            let (status, probe) = http(&at, "GET", "/v1/ready", "").await?;
            let reason = "dataset waits has not been refreshed since it was restored";
            ensure!(status == 503 && probe["reasons"].to_string().contains(reason), "{status} {probe}");

            // A missing file is not retried, and the other is cancelled.
            new.action("ancho.cancel_refresh", r#"{"table": "given_up"}"#).await?;
            for name in ["gone", "given_up"] {
                ensure!(count(&new, name).await? == 3 && is_ready(&new, name).await?, "{name}");
            }

            postgres.restart().await?;
            for name in ["waits", "early"] {
                let first = wait_until(name, PATIENCE, || async { Ok(Some(count(&new, name).await?)) }).await?;
                ensure!(first == 4 && is_ready(&new, name).await?, "{name}: {first}");
            }
            ensure!(http(&at, "GET", "/v1/ready", "").await?.0 == 200);
            successor.stop().await
        });
    }
}
