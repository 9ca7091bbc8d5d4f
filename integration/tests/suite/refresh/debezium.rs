//! Debezium topics in a mock Kafka broker and in a real one: the change source alone, and clusters that follow it.
mod full {
    mod real;
    mod tables;

    use std::{sync::Arc, time::Duration};

    use ancho_core::{
        error::{Error, ErrorKind},
        source::{
            Secret,
            remote::{Remote, RemoteKind},
        },
    };
    use ancho_integration::{
        Client,
        client::first_column,
        cluster::processes::ProcessBuilder,
        kafka::{Kafka, Message},
        run, turns,
        wait::wait_until,
    };
    use ancho_sources::changes::{ChangeSource, ChangeStream, Event, Followed, Position};
    use anyhow::{Context, Result, bail, ensure};
    use arrow::util::display::array_value_to_string;
    use serde_json::{Map, Value, json};
    use tokio::time::timeout;

    const PATIENCE: Duration = Duration::from_secs(60);
    const KEPT: &str = "__debezium_unavailable_value";

    /// Writes the events of a table as Debezium's PostgreSQL connector does. Its key is `id`; other columns are text.
    struct Connector {
        topic: &'static str,
        partitions: i32,
        columns: Vec<&'static str>,
        transaction: u64,
        events: u64,
        lsn: u64,
    }

    impl Connector {
        async fn new(kafka: &mut Kafka, topic: &'static str, partitions: i32) -> Result<Self> {
            kafka.create(topic, partitions.try_into()?).await?;
            Ok(Self { topic, partitions, columns: vec!["v"], transaction: 1, events: 0, lsn: 0 })
        }

        fn event(&mut self, op: &str, id: i32, value: &str) -> Message {
            (self.events, self.lsn) = (self.events + 1, self.lsn + 1);
            let key_field = json!({"field": "id", "type": "int32"});
            let (mut fields, mut row) = (vec![key_field.clone()], json!({"id": id}));
            for column in &self.columns {
                fields.push(json!({"field": column, "type": "string", "optional": true}));
                row[*column] = json!(value);
            }
            let schema = json!({"type": "struct", "fields": [{"field": "after", "type": "struct", "fields": fields}]});
            let mut payload = json!({
                "op": op,
                "source": {"schema": "public", "table": self.topic, "txId": self.transaction, "lsn": self.lsn},
                "transaction": {"id": format!("{}:{}", self.transaction, self.lsn), "data_collection_order": self.events},
            });
            payload[if op == "d" { "before" } else { "after" }] = if op == "t" { Value::Null } else { row };
            let key = json!({"schema": {"type": "struct", "fields": [key_field]}, "payload": {"id": id}});
            Message {
                topic: self.topic.to_owned(),
                partition: id % self.partitions,
                key: (op != "t").then(|| key.to_string()),
                value: Some(json!({"schema": schema, "payload": payload}).to_string()),
                headers: Map::new(),
            }
        }

        /// An update of the key that leaves the other columns out.
        fn key_change(&mut self, old: i32, new: i32) -> [Message; 3] {
            let mut delete = self.event("d", old, "");
            self.lsn -= 1;
            let mut create = self.event("c", new, KEPT);
            let tombstone = Message { value: None, ..delete.clone() };
            delete.headers.insert("__debezium.newkey".to_owned(), json!(format!(r#"{{"id":{new}}}"#)));
            create.headers.insert("__debezium.oldkey".to_owned(), json!(format!(r#"{{"id":{old}}}"#)));
            [delete, tombstone, create]
        }

        /// Ends the transaction, and returns the message for the topic `transactions`.
        fn commit(&mut self) -> Message {
            let counts = json!([{"data_collection": format!("public.{}", self.topic), "event_count": self.events}]);
            let payload = json!({"status": "END", "id": format!("{}:0", self.transaction), "data_collections": counts});
            (self.transaction, self.events) = (self.transaction + 1, 0);
            let value = Some(json!({"schema": {"type": "struct"}, "payload": payload}).to_string());
            Message { topic: "transactions".to_owned(), partition: 0, key: None, value, headers: Map::new() }
        }
    }

    fn remote(kafka: &Kafka, topic: &str, params: &[(&str, &str)]) -> Remote {
        let defaults = [("kafka_bootstrap_servers", kafka.address()), ("kafka_security_protocol", "PLAINTEXT")];
        let params = defaults.iter().chain(params).map(|(key, value)| ((*key).to_owned(), Secret::new(*value)));
        Remote { kind: RemoteKind::Debezium, from: format!("debezium:{topic}"), params: params.collect() }
    }

    fn check<T>(result: Result<T, Error>, kind: ErrorKind, cause: &str) -> Result<()> {
        let error = result.err().with_context(|| format!("no error with {cause:?}"))?;
        ensure!(error.kind == kind && error.message.contains(cause), "{error} instead of {cause:?}");
        Ok(())
    }

    struct Subscription {
        source: Arc<dyn ChangeSource>,
        followed: Followed,
        position: Position,
    }

    impl Subscription {
        async fn new(remote: Remote) -> Result<Self> {
            let source = ancho_sources::changes(&remote)?;
            let copy = source.subscribe("s", &[]).await?;
            let followed =
                Followed { schema: copy.table.schema(), primary_key: copy.table.primary_key(), all_columns: true };
            Ok(Self { source, followed, position: copy.position })
        }

        async fn follow(&self) -> Result<Box<dyn ChangeStream>, Error> {
            self.source.follow("s", &self.position, &self.followed).await
        }

        /// The next commit with changes, a line for each.
        async fn read(&mut self, stream: &mut Box<dyn ChangeStream>) -> Result<Vec<String>> {
            let mut lines = Vec::new();
            loop {
                match timeout(PATIENCE, stream.next()).await?? {
                    Event::Changes(changes) => {
                        for (row, operation) in changes.operations.iter().enumerate() {
                            let id = array_value_to_string(changes.rows.column(0), row)?;
                            lines.push(format!("{operation:?} {id}"));
                        }
                    }
                    own @ (Event::Receipt(_) | Event::Kept { .. }) => bail!("{own:?}"),
                    Event::Truncate => lines.push("Truncate".to_owned()),
                    Event::Commit { position, .. } => {
                        self.position = position;
                        if !lines.is_empty() {
                            return Ok(lines);
                        }
                    }
                    Event::SchemaChanged { detail } => bail!("{detail}"),
                }
            }
        }
    }

    /// The error with which a stream ends before it delivers a change.
    async fn failure(stream: &mut Box<dyn ChangeStream>) -> Result<Result<(), Error>> {
        loop {
            match timeout(PATIENCE, stream.next()).await? {
                Ok(Event::Commit { .. }) => {}
                Ok(event) => bail!("{event:?}"),
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    #[test]
    fn a_stream_resumes_and_notices_what_it_has_missed() {
        run(async {
            let mut kafka = Kafka::start(None).await?;
            check(ancho_sources::open(&remote(&kafka, "t", &[])).await, ErrorKind::NotFound, "topic t")?;
            let mut t = Connector::new(&mut kafka, "t", 2).await?;
            check(ancho_sources::open(&remote(&kafka, "t", &[])).await, ErrorKind::Unavailable, "no change event")?;
            for id in 1..=2 {
                kafka.produce(&[t.event("r", id, "a")]).await?;
                t.commit();
            }
            let mut subscription = Subscription::new(remote(&kafka, "t", &[])).await?;
            ensure!(subscription.followed.primary_key == ["id"]);
            // As if partition 1 had been added since.
            subscription.position.token = r#"{"new":true,"changes":[{"next":0}],"transactions":[]}"#.to_owned();
            let mut stream = subscription.follow().await?;
            ensure!(subscription.read(&mut stream).await? == ["Upsert 1", "Upsert 2"]);
            ensure!(subscription.position.order == subscription.source.end_order().await?);

            let delete = t.event("d", 1, "");
            let tombstone = Message { value: None, ..delete.clone() };
            kafka.produce(&[delete, tombstone, t.event("t", 0, ""), t.event("c", 3, "b")]).await?;
            stream = subscription.follow().await?;
            ensure!(subscription.read(&mut stream).await? == ["Delete 1", "Delete 1", "Truncate", "Upsert 3"]);

            kafka.produce(&[Message { value: Some("{".to_owned()), ..t.event("c", 4, "") }]).await?;
            check(failure(&mut stream).await?, ErrorKind::Invalid, "topic t, partition 0, offset 2: expected")?;
            kafka.produce(&[t.event("c", 4, "c")]).await?;
            kafka.trim("t", 0, 3).await?;
            check(subscription.follow().await, ErrorKind::Corrupt, "retention")?;

            // Reading the rest of the topic again would lose rows.
            let mut trimmed = Subscription::new(remote(&kafka, "t", &[])).await?;
            stream = trimmed.follow().await?;
            trimmed.read(&mut stream).await?;
            t.columns.push("w");
            kafka.produce(&[t.event("c", 5, "d")]).await?;
            check(failure(&mut stream).await?, ErrorKind::Corrupt, "column w was added")?;

            check(trimmed.source.check_history().await, ErrorKind::Corrupt, "lost its first messages")?;

            kafka.delete("t").await?;
            let mut t = Connector::new(&mut kafka, "t", 2).await?;
            check(trimmed.follow().await, ErrorKind::Corrupt, "created anew")?;
            kafka.produce(&(0..20).map(|id| t.event("c", id, "e")).collect::<Vec<_>>()).await?;
            check(trimmed.follow().await, ErrorKind::Corrupt, "created anew")?;

            let mut renewed = Subscription::new(remote(&kafka, "t", &[])).await?;
            stream = renewed.follow().await?;
            ensure!(renewed.read(&mut stream).await?.len() == 20);
            // The broker hides a transaction only once its messages are acknowledged.
            drop(stream);
            kafka.produce_aborted(&[t.event("c", 20, "f")]).await?;
            kafka.begin(&[t.event("c", 22, "g")]).await?;
            kafka.produce(&[t.event("c", 21, "h")]).await?;
            stream = renewed.follow().await?;
            assert_eq!(renewed.read(&mut stream).await?, ["Upsert 21"]);
            kafka.end(true).await?;
            assert_eq!(renewed.read(&mut stream).await?, ["Upsert 22"]);
            assert_eq!(renewed.position.order, renewed.source.end_order().await?);
            assert_eq!(kafka.count("other_requests").await?, 0);
            Ok(())
        });
    }

    #[test]
    fn a_backlog_is_fetched_once() {
        run(async {
            let mut kafka = Kafka::start(None).await?;
            let mut t = Connector::new(&mut kafka, "t", 1).await?;
            // Transactions are not compressed.
            for id in 0..4 {
                kafka.begin(&[t.event("c", id, &"x".repeat(300_000))]).await?;
                kafka.end(true).await?;
            }
            let mut subscription = Subscription::new(remote(&kafka, "t", &[])).await?;
            let before = kafka.count("fetched_bytes").await?;
            let mut stream = subscription.follow().await?;
            assert_eq!(subscription.read(&mut stream).await?.len(), 4);
            assert_eq!((kafka.count("fetched_bytes").await? - before) / 100_000, 12);
            Ok(())
        });
    }

    #[test]
    fn a_slow_tiered_read_is_awaited_and_a_compacted_tail_is_passed() {
        run(async {
            let mut kafka = Kafka::start(None).await?;
            let mut t = Connector::new(&mut kafka, "t", 1).await?;
            for id in 0..4 {
                kafka.produce(&[t.event("c", id, "a")]).await?;
            }
            let mut tiered = Subscription::new(remote(&kafka, "t", &[])).await?;
            kafka.offload(1500).await?;
            let mut stream = tiered.follow().await?;
            assert_eq!(tiered.read(&mut stream).await?, ["Upsert 0", "Upsert 1", "Upsert 2", "Upsert 3"]);

            kafka.offload(0).await?;
            kafka.remove_tail(2).await?;
            let mut compacted = Subscription::new(remote(&kafka, "t", &[])).await?;
            stream = compacted.follow().await?;
            assert_eq!(compacted.read(&mut stream).await?, ["Upsert 0", "Upsert 1"]);
            assert_eq!(compacted.position.order, Some(4));
            Ok(())
        });
    }

    #[test]
    fn a_transaction_waits_for_all_that_its_metadata_counts() {
        run(async {
            let mut kafka = Kafka::start(None).await?;
            kafka.create("transactions", 1).await?;
            let mut t = Connector::new(&mut kafka, "t", 2).await?;
            kafka.produce(&[t.event("c", 1, "a"), t.commit()]).await?;
            let params = [("debezium_transaction_topic", "transactions")];
            let mut counting = Subscription::new(remote(&kafka, "t", &params)).await?;
            let mut guessing = Subscription::new(remote(&kafka, "t", &[])).await?;
            let (mut counted, mut guessed) = (counting.follow().await?, guessing.follow().await?);
            ensure!(counting.read(&mut counted).await? == ["Upsert 1"]);
            ensure!(guessing.read(&mut guessed).await? == ["Upsert 1"]);

            let (first, late, end) = (t.event("c", 2, "b"), t.event("c", 3, "b"), t.commit());
            kafka.produce(&[first, end]).await?;
            ensure!(guessing.read(&mut guessed).await? == ["Upsert 2"]);
            kafka.produce(&[late]).await?;
            ensure!(counting.read(&mut counted).await? == ["Upsert 2", "Upsert 3"]);
            Ok(())
        });
    }

    #[test]
    fn tls_and_sasl_are_checked() {
        run(async {
            let dir = tempfile::tempdir()?;
            let certificate = dir.path().join("broker.pem");
            let mut kafka = Kafka::start(Some(certificate.as_path())).await?;
            let mut t = Connector::new(&mut kafka, "t", 1).await?;
            kafka.produce(&[t.event("c", 1, "a")]).await?;
            let trusted = ("kafka_ssl_ca_location", certificate.to_str().context("the path is no text")?);
            let by_name = kafka.address().replace("127.0.0.1", "localhost");
            let by_name = ("kafka_bootstrap_servers", by_name.as_str());
            let scram = ("kafka_sasl_mechanism", "SCRAM-SHA-512");
            let login = [
                ("kafka_security_protocol", "SASL_SSL"),
                ("kafka_sasl_mechanism", "PLAIN"),
                ("kafka_sasl_username", Kafka::USER),
                ("kafka_sasl_password", Kafka::PASSWORD),
            ];
            let (tokens, any_host) =
                (kafka.serve_tokens().await?, ("kafka_ssl_endpoint_identification_algorithm", "none"));
            let oauth = |secret| {
                vec![
                    trusted,
                    ("kafka_sasl_mechanism", "OAUTHBEARER"),
                    ("kafka_sasl_oauthbearer_token_endpoint_url", tokens.as_str()),
                    ("kafka_sasl_oauthbearer_client_id", Kafka::USER),
                    ("kafka_sasl_oauthbearer_client_secret", secret),
                    ("kafka_sasl_oauthbearer_scope", "read"),
                    ("kafka_sasl_oauthbearer_extensions", "cluster=one"),
                ]
            };
            for (params, refusal) in [
                (oauth(Kafka::PASSWORD), None),
                (oauth("wrong"), Some("401")),
                (vec![any_host], Some("certificate")),
                (vec![trusted], None),
                (vec![], Some("certificate")),
                (vec![("kafka_enable_ssl_certificate_verification", "false")], None),
                (vec![trusted, by_name], Some("certificate")),
                (vec![trusted, by_name, any_host], None),
                (vec![trusted, ("kafka_sasl_password", "wrong")], Some("SaslAuthenticationFailed")),
                (vec![trusted, ("kafka_sasl_mechanism", "SCRAM-SHA-256")], None),
                (vec![trusted, scram], None),
                (vec![("kafka_security_protocol", "PLAINTEXT")], Some("listens with SASL_SSL;")),
                (vec![trusted, ("kafka_security_protocol", "SSL")], Some("`kafka_security_protocol` is SSL,")),
                (vec![trusted, scram, ("kafka_sasl_password", "wrong")], Some("SaslAuthenticationFailed")),
            ] {
                let source = remote(&kafka, "t", &[&login[..], &params[..]].concat());
                let opened = ancho_sources::open(&source).await;
                match refusal {
                    Some(cause) => check(opened, ErrorKind::Invalid, cause)?,
                    None => ensure!(opened?.primary_key() == ["id"]),
                }
            }

            kafka.limit_sessions(500).await?;
            let source = remote(&kafka, "t", &[&login[..], &[trusted][..]].concat());
            let mut subscription = Subscription::new(source.clone()).await?;
            let (mut stream, logins) = (subscription.follow().await?, kafka.count("logins").await?);
            subscription.read(&mut stream).await?;
            for _ in 0..2 {
                kafka.produce(&[t.event("c", 2, "b")]).await?;
                assert_eq!(subscription.read(&mut stream).await?, ["Upsert 2"]);
            }
            ensure!(kafka.count("logins").await? >= logins + 2);

            kafka.require_certificates().await?;
            ensure!(ancho_sources::open(&source).await.is_err());
            let key = certificate.with_extension("key").display().to_string();
            let own = [
                trusted,
                ("kafka_ssl_certificate_location", trusted.1),
                ("kafka_ssl_key_location", key.as_str()),
                any_host,
            ];
            for params in [&own[..3], &own[..]] {
                ancho_sources::open(&remote(&kafka, "t", &[&login[..], params].concat())).await?;
            }
            Ok(())
        });
    }

    async fn texts(client: &Client, expression: &str) -> Result<Vec<String>> {
        first_column(&client.query(&format!("SELECT {expression} FROM t ORDER BY id")).await?)
    }

    async fn becomes(client: &Client, expression: &str, wanted: &[&str]) -> Result<()> {
        wait_until(expression, PATIENCE, || async {
            let found = texts(client, expression).await?;
            ensure!(found == wanted, "{found:?} instead of {wanted:?}");
            Ok(Some(()))
        })
        .await
    }

    #[test]
    fn a_dataset_follows_its_topic_over_a_killed_leader_and_a_new_column() {
        run(async {
            const ROWS: &str = "concat(id, v)";
            let _turn = turns::shared().await?;
            let mut kafka = Kafka::start(None).await?;
            let mut t = Connector::new(&mut kafka, "t", 3).await?;
            kafka.produce(&[t.event("r", 1, "a"), t.event("r", 2, "b"), t.event("r", 3, "c")]).await?;
            let mut cluster = ProcessBuilder::default().schedulers(3).executors(2).start().await?;
            let leader = cluster.wait_leader(PATIENCE).await?;
            let client = cluster.client((leader + 1) % 3)?;
            let spec = format!(
                "datasets: [{{from: 'debezium:t', name: t, acceleration: {{enabled: true}}, \
                 params: {{kafka_bootstrap_servers: '{}', kafka_security_protocol: PLAINTEXT}}}}]",
                kafka.address()
            );
            client.apply(&spec).await?;
            ensure!(texts(&client, ROWS).await? == ["1a", "2b", "3c"]);

            t.commit();
            let mut changes = vec![t.event("u", 1, KEPT), t.event("d", 2, "")];
            changes.extend(t.key_change(3, 4));
            kafka.produce(&changes).await?;
            becomes(&client, ROWS, &["1a", "4c"]).await?;
            // As a connector that restarts. The replay for the new column meets these too.
            let mut repeated = vec![t.event("u", 2, KEPT), t.event("d", 2, "")];
            repeated.extend(t.key_change(3, 4));
            kafka.produce(&repeated).await?;

            t.commit();
            kafka.produce(&[t.event("c", 5, "e")]).await?;
            cluster.kill_scheduler(leader)?;
            kafka.produce(&[t.event("u", 1, "f")]).await?;
            becomes(&client, ROWS, &["1f", "4c", "5e"]).await?;

            t.commit();
            t.columns.push("w");
            kafka.produce(&[t.event("c", 6, "g")]).await?;
            // The first rows with the new column are all of them.
            let rows =
                wait_until("column w", PATIENCE, || async { texts(&client, "concat(id, v, w)").await.map(Some) })
                    .await?;
            ensure!(rows == ["1f", "4c", "5e", "6gg"], "{rows:?}");
            t.commit();
            kafka.produce(&[t.event("t", 0, ""), t.event("c", 7, "h")]).await?;
            becomes(&client, "concat(id, v, w)", &["7hh"]).await?;
            cluster.start_scheduler(leader)?;
            cluster.wait_ready().await?;
            cluster.stop().await
        });
    }
}
