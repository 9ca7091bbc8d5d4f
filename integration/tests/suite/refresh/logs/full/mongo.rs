//! MongoDB: a replica set of one member.
use std::{fs, os::unix::fs::PermissionsExt, process::Command, time::Duration};

use ancho_core::{error::ErrorKind, source::Secret};
use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns, wait_until};
use ancho_macros::async_trait;
use ancho_sources::{
    changes::{Event, Followed},
    table::ScanRequest,
};
use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};
use futures::TryStreamExt;
use mongodb::{
    Collection,
    bson::{Binary, DateTime, Decimal128, Document, RawDocumentBuf, doc, oid::ObjectId, spec::BinarySubtype},
};
use tokio::time::{sleep, timeout};

use super::{CHANGES, DEADLINE, DIRECT, check_refused, converge, copies, remote, server::Server};
use crate::refresh::whole_database::{Database, FIRST_ROWS, Write, follow};

const ARGUMENTS: &str = "--dbpath=. --bind_ip=127.0.0.1 --nounixsocket --replSet=rs --wiredTigerCacheSizeGB=0.25 \
    --setParameter=diagnosticDataCollectionEnabled=false";

struct Mongo {
    server: Server,
    client: mongodb::Client,
}

impl Mongo {
    async fn start(more: &str) -> anyhow::Result<Self> {
        let mut server = Server::install("mongodb=8.3.7", "mongod").await?;
        server.restart(&format!("{ARGUMENTS} {more}"))?;
        let host = format!("127.0.0.1:{}", server.port);
        let mongo = Self {
            server,
            client: mongodb::Client::with_uri_str(format!("mongodb://{host}/?directConnection=true")).await?,
        };
        mongo.admin(doc! { "replSetInitiate": { "_id": "rs", "members": [{ "_id": 0, "host": host }] } }).await?;
        mongo.wait_until_primary().await?;
        Ok(mongo)
    }

    async fn admin(&self, command: Document) -> anyhow::Result<Document> {
        self.client.database("admin").run_command(command).await.with_context(|| self.server.log())
    }

    async fn wait_until_primary(&self) -> anyhow::Result<()> {
        wait_until("MongoDB takes writes", DEADLINE, || async {
            Ok(self.admin(doc! { "hello": 1 }).await?.get_bool("isWritablePrimary")?.then_some(()))
        })
        .await
    }

    fn collection(&self, name: &str) -> Collection<Document> {
        self.client.database("shop").collection(name)
    }

    fn spec(&self, name: &str, collection: &str, keys: &str, params: &str) -> String {
        format!(
            "datasets: [{{name: {name}, from: 'mongodb:{collection}', {keys}, params: {{{params} mongodb_host: 127.0.0.1, \
             mongodb_port: {}, mongodb_db: shop, mongodb_sslmode: disabled}}}}]",
            self.server.port
        )
    }
}

#[test]
fn documents_become_rows_in_every_mode() {
    run(async {
        let _turn = turns::shared().await?;
        let (mongo, cluster) = tokio::try_join!(Mongo::start(""), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        Box::pin(types_are_equal(&mongo, &client)).await?;
        Box::pin(scans_lose_nothing(&mongo, &client)).await?;
        Box::pin(unusual_keys_load(&mongo, &client)).await?;
        Box::pin(unusual_values_load(&mongo, &client)).await?;
        Box::pin(streams_lose_nothing(&mongo, &client)).await?;
        cluster.stop().await
    });
}

async fn types_are_equal(mongo: &Mongo, client: &Client) -> anyhow::Result<()> {
    let (id, typed) = ("0123456789abcdef01234567", mongo.collection("typed"));
    let bytes = |subtype| Binary { subtype, bytes: vec![1; 16] };
    let (key, decimal) = (ObjectId::parse_str(id)?, "-1.25".parse::<Decimal128>()?);
    let document = doc! {
        "_id": key, "a": true, "b": i64::MIN, "c": 0.1, "d": decimal, "e": DateTime::from_millis(-1),
        "f": bytes(BinarySubtype::Generic), "g": bytes(BinarySubtype::Uuid), "h": [1, "x", null], "i": { "x": 2, "y": { "z": "é" } },
    };
    let expected = [format!(
        "{id}|true|-9223372036854775808|0.1|-1.250000|1969-12-31T23:59:59.999Z|{}|01010101-0101-0101-0101-010101010101|[1,\"x\",null]|2|{{\"z\":\"é\"}}|NULL",
        "01".repeat(16)
    )];
    typed.insert_one(&document).await?;
    for (name, keys) in [("loaded", "acceleration: {enabled: true}"), ("direct", DIRECT), ("streamed", CHANGES)] {
        client.apply(&mongo.spec(name, "typed", keys, "mongodb_unnest_depth: 1,")).await?;
        converge(client, &format!("SELECT * FROM {name} WHERE _id = '{id}' AND b < 0"), &expected).await?;
    }
    typed.delete_many(doc! {}).await?;
    converge(client, "SELECT count(*) FROM streamed", &["0"]).await?;
    typed.insert_one(&document).await?;
    converge(client, "SELECT * FROM streamed", &expected).await
}

async fn scans_lose_nothing(mongo: &Mongo, client: &Client) -> anyhow::Result<()> {
    let (events, sample) = (mongo.collection("events"), "mongodb_schema_infer_max_records: 1,");
    events.insert_one(doc! { "_id": 1, "seen": DateTime::from_millis(1000), "n": 1 }).await?;
    let appended = mongo.spec("appended", "events", "time_column: seen, acceleration: {refresh_mode: append}", sample);
    client.apply(&appended).await?;
    events
        .insert_many([
            doc! { "_id": 2, "seen": DateTime::from_millis(2000), "new": 1 },
            doc! { "_id": 3, "seen": "2020-01-01T00:00:00Z" },
        ])
        .await?;
    client.apply(&appended).await?;
    converge(client, "SELECT _id, _extra FROM appended", &["1|NULL", "2|{\"new\":1}", "3|NULL"]).await?;

    events.insert_one(doc! { "_id": 4, "n": 1.5 }).await?;
    check_refused(client, &mongo.spec("strict", "events", "acceleration: {enabled: true}", sample), "field `n`")
        .await?;
    check_refused(client, &mongo.spec("missing", "nothing", CHANGES, ""), "does not exist").await?;
    client
        .apply(&mongo.spec("lenient", "events", DIRECT, &format!("{sample} unsupported_value_action: set_null,")))
        .await?;
    converge(client, "SELECT _extra FROM lenient WHERE _id = 4", &["{\"n\":1.5}"]).await?;
    let columns = format!("{DIRECT}, columns: [{{name: n, type: 'decimal(3, 1)'}}, {{name: new, type: int}}]");
    client.apply(&mongo.spec("declared", "events", &columns, sample)).await?;
    converge(client, "SELECT sum(n), sum(new) FROM declared", &["2.5|1"]).await
}

async fn unusual_keys_load(mongo: &Mongo, client: &Client) -> anyhow::Result<()> {
    let doubles = mongo.collection("doubles");
    doubles.insert_many([doc! { "_id": 1, "n": 1 }, doc! { "_id": 2_147_483_648.0, "n": 2 }]).await?;
    client.apply(&mongo.spec("doubles", "doubles", CHANGES, "")).await?;
    doubles.update_one(doc! { "n": 2 }, doc! { "$set": { "n": 3 } }).await?;
    converge(client, "SELECT _id, n FROM doubles", &["1|1", "2147483648|3"]).await?;
    doubles.delete_one(doc! { "n": 3 }).await?;
    doubles.insert_one(doc! { "_id": 0.5, "n": 4 }).await?;
    converge(client, "SELECT _id, n FROM doubles", &["0.500000|4", "1.000000|1"]).await?;

    let totals = mongo.collection("totals");
    totals.insert_one(doc! { "_id": null, "n": 1 }).await?;
    client.apply(&mongo.spec("totals", "totals", CHANGES, "")).await?;
    totals.update_one(doc! {}, doc! { "$set": { "n": 2 } }).await?;
    totals.insert_one(doc! { "_id": "null", "n": 3 }).await?;
    converge(client, "SELECT _id, n FROM totals", &["\"null\"|3", "null|2"]).await
}

async fn unusual_values_load(mongo: &Mongo, client: &Client) -> anyhow::Result<()> {
    let odd = mongo.collection("odd").clone_with_type::<RawDocumentBuf>();
    // Its string ends within `é`.
    let document = |id: i32| {
        let whole = doc! { "_id": id, "n": 0, "at": { "$date": "2026-03-01" }, "s": "caf~" };
        let bytes = RawDocumentBuf::try_from(&whole)?.into_bytes();
        let cut: Vec<u8> = bytes.into_iter().map(|byte| if byte == b'~' { 0xC3 } else { byte }).collect();
        anyhow::Ok(RawDocumentBuf::from_bytes(cut)?)
    };
    odd.insert_one(document(1)?).await?;
    client.apply(&mongo.spec("odd_direct", "odd", DIRECT, "")).await?;
    client.apply(&mongo.spec("odd_streamed", "odd", CHANGES, "")).await?;
    odd.insert_one(document(2)?).await?;
    odd.update_one(doc! { "_id": 1 }, doc! { "$set": { "n": 1 } }).await?;
    let expected = ["1|1", "2|0"].map(|start| format!("{start}|{{\"$date\":\"2026-03-01\"}}|caf\u{FFFD}"));
    for table in ["odd_direct", "odd_streamed"] {
        converge(client, &format!("SELECT _id, n, \"at\", s FROM {table} WHERE s = 'caf\u{FFFD}'"), &expected).await?;
    }
    Ok(())
}

async fn streams_lose_nothing(mongo: &Mongo, client: &Client) -> anyhow::Result<()> {
    let items = mongo.collection("items");
    items.insert_one(doc! { "_id": 1, "n": 1 }).await?;
    client.apply(&mongo.spec("items", "items", CHANGES, "")).await?;
    let first = copies(client).await?;
    items.insert_one(doc! { "_id": 2, "n": 2, "late": true }).await?;
    converge(client, "SELECT _id, late FROM items", &["1|NULL", "2|true"]).await?;
    ensure!(copies(client).await? == first, "a new field caused a new copy");
    items.insert_many([doc! { "_id": 3, "n": 0.5 }, doc! { "_id": "1" }]).await?;
    converge(client, "SELECT _id, n FROM items", &["\"1\"|NULL", "1|1.0", "2|2.0", "3|0.5"]).await?;
    mongo.admin(doc! { "renameCollection": "shop.events", "to": "shop.items", "dropTarget": true }).await?;
    converge(client, "SELECT _id FROM items", &["1", "2", "3", "4"]).await?;
    mongo.client.database("shop").drop().await?;
    mongo.collection("typed").insert_one(doc! { "_id": 9 }).await?;
    converge(client, "SELECT _id FROM streamed", &["9"]).await
}

#[test]
fn the_connector_copes_with_lost_history_and_verifies_the_server() {
    run(async {
        let _turn = turns::shared().await?;
        // The oplog is cut only up to the last checkpoint.
        let mut mongo = Mongo::start("--oplogSize=1 --syncdelay=1").await?;
        Box::pin(updates_never_show_the_future(&mongo)).await?;
        Box::pin(logs_in_over_tls(&mut mongo)).await
    });
}

async fn updates_never_show_the_future(mongo: &Mongo) -> anyhow::Result<()> {
    let (counters, remote) = (mongo.collection("counters"), remote(&mongo.spec("c", "counters", CHANGES, ""))?);
    counters.insert_many((0..300).map(|id| doc! { "_id": id, "n": 0 })).await?;
    let (source, primary_key) = (ancho_sources::changes(&remote)?, vec!["_id".to_owned()]);
    let copy = source.subscribe("s", &primary_key).await?;
    let columns = Followed { schema: copy.table.schema(), primary_key, all_columns: true };
    for _ in 0..3 {
        counters.update_one(doc! { "_id": 1 }, doc! { "$inc": { "n": 1 } }).await?;
    }
    let first_commit = || async {
        let (mut stream, mut values) = (source.follow("s", &copy.position, &columns).await?, Vec::<i64>::new());
        loop {
            match timeout(DEADLINE, stream.next()).await?? {
                Event::Changes(changes) => {
                    values.extend(changes.rows.column(1).as_primitive::<Int64Type>().iter().flatten())
                }
                _ if values.is_empty() => {}
                _ => return anyhow::Ok(values),
            }
        }
    };
    ensure!(first_commit().await? == [1]);
    let split = copy
        .table
        .splits(ScanRequest { projection: &[0, 1, 2], filters: &[], limit: None, parallelism: 1 })
        .await?
        .remove(0);
    let mut scan = ancho_sources::read(&remote, split, copy.table.schema(), 1).await?;
    scan.try_next().await?;

    // Without snapshots, the updates commit together, and a scan goes on after its last key.
    mongo.admin(doc! { "setParameter": 1, "minSnapshotHistoryWindowInSeconds": 0 }).await?;
    let other = mongo.collection("other");
    wait_until("the snapshots are gone", DEADLINE, || async {
        other.insert_one(doc! {}).await?;
        let values = first_commit().await?;
        ensure!(values == [3, 3, 3], "{values:?}");
        Ok(Some(()))
    })
    .await?;
    ensure!(scan.try_collect::<Vec<_>>().await?.len() == 299);
    wait_until("the oplog has lost the position", DEADLINE, || async {
        other.insert_one(doc! { "pad": "x".repeat(1 << 20) }).await?;
        sleep(Duration::from_millis(200)).await;
        Ok(source
            .follow("s", &copy.position, &columns)
            .await
            .is_err_and(|error| error.kind == ErrorKind::Corrupt)
            .then_some(()))
    })
    .await
}

async fn logs_in_over_tls(mongo: &mut Mongo) -> anyhow::Result<()> {
    mongo
        .admin(doc! { "createUser": "reader", "pwd": "p@ss/word", "roles": [{ "role": "read", "db": "shop" }] })
        .await?;
    for subject in [
        "-subj /CN=authority -keyout ca.key -out ca.crt",
        "-subj /CN=server -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE",
    ] {
        let request = format!("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 {subject}");
        let output = Command::new("openssl").args(request.split(' ')).current_dir(mongo.server.path("")).output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    let [key, certificate, both, members, root] =
        ["server.key", "server.crt", "server.pem", "members", "ca.crt"].map(|name| mongo.server.path(name));
    fs::write(both, [fs::read(key)?, fs::read(certificate)?].concat())?;
    fs::write(&members, "sharedkey")?;
    fs::set_permissions(&members, fs::Permissions::from_mode(0o600))?;
    let tls = "--tlsMode=allowTLS --tlsCertificateKeyFile=server.pem --tlsCAFile=ca.crt --tlsAllowConnectionsWithoutCertificates";
    mongo.server.restart(&format!("{ARGUMENTS} --keyFile=members {tls}"))?;
    mongo.wait_until_primary().await?;
    for (password, setting, refusal) in [
        ("p%40ss%2Fword", ("mongodb_sslrootcert", root.as_str()), None),
        ("p%40ss%2Fword", ("mongodb_sslmode", "preferred"), None),
        ("p%40ss%2Fword", ("mongodb_sslmode", "required"), Some("certificate")),
        ("hunter2", ("mongodb_sslmode", "preferred"), Some("mongodb_pass")),
    ] {
        let mut remote = remote(&mongo.spec("c", "counters", CHANGES, ""))?;
        let url = format!(
            "mongodb://reader:{password}@127.0.0.1:{}/shop?authSource=admin&tls=true&serverSelectionTimeoutMS=2000",
            mongo.server.port
        );
        remote.params = [("mongodb_connection_string", url.as_str()), setting]
            .map(|(key, value)| (key.to_owned(), Secret::new(value)))
            .into();
        match (ancho_sources::open(&remote).await, refusal) {
            (Ok(_), None) => ensure!(ancho_sources::catalog(&remote)?.check().await?.is_empty()),
            (Err(error), Some(cause))
                if error.kind == ErrorKind::Invalid
                    && error.message.contains(cause)
                    && !error.message.contains(password) => {}
            (outcome, _) => anyhow::bail!("{setting:?}: {outcome:?}"),
        }
    }
    Ok(())
}

#[async_trait]
impl Database for Mongo {
    fn url(&self) -> String {
        format!("mongodb://127.0.0.1:{}/shop", self.server.port)
    }

    async fn create(&self, table: &str) -> anyhow::Result<()> {
        self.collection(table).insert_many((0..FIRST_ROWS).map(|id| doc! { "id": id, "amount": 0_i64 })).await?;
        Ok(())
    }

    async fn transact(&self, writes: &[Write]) -> anyhow::Result<()> {
        let mut session = self.client.start_session().await?;
        session.start_transaction().await?;
        for write in writes {
            let (Write::Insert { table, id, .. } | Write::Add { table, id, .. } | Write::Delete { table, id }) = write;
            let (table, key) = (self.collection(table), doc! { "id": *id });
            match write {
                Write::Insert { amount, .. } => {
                    table.insert_one(doc! { "id": *id, "amount": *amount }).session(&mut session).await.map(drop)
                }
                Write::Add { amount, .. } => {
                    table.update_one(key, doc! { "$inc": { "amount": *amount } }).session(&mut session).await.map(drop)
                }
                Write::Delete { .. } => table.delete_one(key).session(&mut session).await.map(drop),
            }?;
        }
        Ok(session.commit_transaction().await?)
    }

    /// They leave the application's documents alone, whose transactions would have to retry.
    async fn migrate(&self, round: usize) -> anyhow::Result<()> {
        let mut document = doc! { "id": -1_i64, "amount": 0_i64 };
        document.extend([doc! { "note": 1 }, doc! { "note": "text" }, doc! { "nested": { "a": 1 } }][round].clone());
        self.collection("t0").insert_one(document).await?;
        Ok(())
    }

    async fn rows(&self, table: &str) -> anyhow::Result<(String, Vec<Vec<String>>)> {
        let (documents, mut rows): (Vec<Document>, _) =
            (self.collection(table).find(doc! {}).await?.try_collect().await?, Vec::new());
        for row in documents {
            rows.push(vec![
                row.get_object_id("_id")?.to_hex(),
                row.get_i64("id")?.to_string(),
                row.get_i64("amount")?.to_string(),
            ]);
        }
        Ok(("_id, id, amount".to_owned(), rows))
    }

    async fn crash(&mut self) -> anyhow::Result<()> {
        self.server.restart(ARGUMENTS)?;
        self.wait_until_primary().await
    }
}

#[test]
fn a_database_is_followed_through_kills() {
    run(async {
        let _turn = turns::shared().await?;
        let mongo = Mongo::start("").await?;
        // Only one collection has post-images.
        mongo
            .client
            .database("shop")
            .run_command(doc! { "create": "t1", "changeStreamPreAndPostImages": { "enabled": true } })
            .await?;
        Box::pin(follow(Box::new(mongo), 8)).await
    });
}
