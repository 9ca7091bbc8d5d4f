//! Refusals, DDL, authentication, crashes and slow consumers.
mod evolution;
mod failover;
mod harmless;
mod shared;

use ancho_integration::postgres::Options;

use super::*;

async fn assert_refused(remote: &Remote, cause: &str) {
    let error = Subscription::new(remote).await.err().expect(cause);
    assert!(error.kind != ErrorKind::Unavailable && error.message.contains(cause), "{cause}: {error}");
}

async fn schema_change(stream: &mut Box<dyn ChangeStream>) -> String {
    let waiting = async {
        loop {
            match stream.next().await.unwrap() {
                Event::SchemaChanged { detail } => return detail,
                Event::Commit { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    };
    timeout(DEADLINE, waiting).await.unwrap()
}

#[tokio::test]
async fn what_cannot_be_replicated_is_refused_and_leaves_nothing() {
    let mut postgres = Postgres::start().await.unwrap();
    let create = "CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED); \
        CREATE VIEW v AS SELECT 1 AS id; CREATE UNLOGGED TABLE unlogged (id int PRIMARY KEY); \
        CREATE TABLE keyless (id int); CREATE TABLE other_key (id int, k int PRIMARY KEY); \
        CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); \
        CREATE TABLE computed (k int, id int GENERATED ALWAYS AS (k) STORED PRIMARY KEY); \
        CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child () INHERITS (parent); \
        CREATE TABLE guarded (id int PRIMARY KEY); ALTER TABLE guarded ENABLE ROW LEVEL SECURITY; \
        CREATE USER plain PASSWORD 'p'; CREATE USER reader REPLICATION PASSWORD 'p'; \
        GRANT SELECT ON t, guarded TO plain, reader; CREATE TABLE private (id int PRIMARY KEY)";
    postgres.execute(create).await.unwrap();
    for (table, user, cause) in [
        ("missing", "postgres", "has no table"),
        ("v", "postgres", "is a view"),
        ("unlogged", "postgres", "is unlogged"),
        ("keyless", "postgres", "REPLICA IDENTITY FULL"),
        ("other_key", "postgres", "does not cover the key (id)"),
        ("deferred", "postgres", "deferrable"),
        ("computed", "postgres", "generated column `id`"),
        ("parent", "postgres", "inheritance"),
        ("guarded", "reader", "row-level security"),
        ("private", "reader", "SELECT privilege"),
        ("t", "plain", "REPLICATION"),
        ("t", "reader", "`pg_publication`"),
    ] {
        assert_refused(&remote(&postgres, table, &[("pg_user", user), ("pg_pass", "p")]), cause).await;
    }
    assert_eq!(value(&postgres, LEFT).await, "0");

    let source = ancho_sources::changes(&remote(&postgres, "t", &[])).unwrap();
    let unsupported = source.subscribe("t", &[]).await.unwrap().table.unsupported_columns();
    assert_eq!(unsupported.iter().map(|column| column.name.as_str()).collect::<Vec<_>>(), ["twice"]);
    source.unsubscribe("t").await.unwrap();

    let fill = "SELECT pg_create_physical_replication_slot('s' || n) \
        FROM generate_series(1, current_setting('max_replication_slots')::int) n";
    postgres.execute(fill).await.unwrap();
    assert_refused(&remote(&postgres, "t", &[]), "max_replication_slots").await;
    postgres.execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots").await.unwrap();
    assert_eq!(value(&postgres, LEFT).await, "0");

    postgres.execute("ALTER SYSTEM SET wal_level = replica").await.unwrap();
    postgres.restart().await.unwrap();
    assert_refused(&remote(&postgres, "t", &[]), "wal_level = logical").await;
}

#[tokio::test]
async fn a_reader_uses_an_existing_publication_over_tls() {
    let postgres = Postgres::start_with(Options { tls: true, ..Options::default() }).await.unwrap();
    let create = r#"CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY);
        CREATE USER reader REPLICATION PASSWORD 'p'; GRANT SELECT ON t TO reader;
        CREATE PUBLICATION "Bob's ""own""" FOR TABLE t, other; CREATE PUBLICATION elsewhere FOR TABLE other;
        CREATE PUBLICATION inserts FOR TABLE t WITH (publish = 'insert');
        CREATE PUBLICATION filtered FOR TABLE t WHERE (id > 0)"#;
    postgres.execute(create).await.unwrap();
    let root = postgres.root_certificate().display().to_string();
    let reader = |publication: &str| {
        let params = [
            ("pg_user", "reader"),
            ("pg_pass", "p"),
            ("pg_sslmode", "verify-ca"),
            ("pg_sslrootcert", root.as_str()),
            ("pg_publication", publication),
        ];
        remote(&postgres, "t", &params)
    };
    for (publication, cause) in [
        ("missing", "does not exist"),
        ("elsewhere", "does not include"),
        ("inserts", "must publish"),
        ("filtered", "row filter"),
    ] {
        assert_refused(&reader(publication), cause).await;
    }
    let mut subscription = Subscription::new(&reader("Bob's \"own\"")).await.unwrap();
    let mut stream = subscription.follow().await.unwrap();
    postgres.execute("INSERT INTO other VALUES (1); TRUNCATE other; INSERT INTO t VALUES (2)").await.unwrap();
    assert_eq!(subscription.read(&mut stream).await, ["Upsert 2", "Commit"]);
    let encrypted = "SELECT ssl FROM pg_stat_ssl JOIN pg_replication_slots ON pid = active_pid";
    assert_eq!(value(&postgres, encrypted).await, "t");
    subscription.source.unsubscribe("t").await.unwrap();
    assert_eq!(value(&postgres, LEFT).await, "4");

    for user in ["by_md5", "by_password"] {
        let create = format!("SET password_encryption = 'md5'; CREATE USER {user} SUPERUSER PASSWORD 'p'");
        postgres.execute(&create).await.unwrap();
        let source = remote(&postgres, "t", &[("pg_user", user), ("pg_pass", "p")]);
        assert_eq!(Subscription::new(&source).await.unwrap().copied, ["2"], "{user}");
    }

    // As hosted services write their URLs. The options do not change how the stream prints values.
    let create = "CREATE USER bound SUPERUSER PASSWORD 'p'; CREATE SCHEMA s; CREATE TABLE s.days (id date PRIMARY KEY)";
    postgres.execute(create).await.unwrap();
    let url = "postgres://?channel_binding=require&options=-csearch_path%3Ds%20-cDateStyle%3DGerman";
    let hosted = |user: &str, mode: &str| {
        remote(
            &postgres,
            "days",
            &[("pg_connection_string", url), ("pg_user", user), ("pg_pass", "p"), ("pg_sslmode", mode)],
        )
    };
    assert_refused(&hosted("by_md5", "require"), "channel binding").await;
    assert_refused(&hosted("bound", "disable"), "needs TLS").await;
    let mut subscription = Subscription::new(&hosted("bound", "require")).await.unwrap();
    let mut stream = subscription.follow().await.unwrap();
    postgres.execute("INSERT INTO s.days VALUES ('2024-01-02')").await.unwrap();
    assert_eq!(subscription.read(&mut stream).await, ["Upsert 2024-01-02", "Commit"]);
}

#[tokio::test]
async fn ddl_is_noticed_without_a_later_row_change() {
    let postgres = Postgres::start().await.unwrap();
    let cases = [
        ("ALTER TABLE @ ADD extra int DEFAULT 7", "`extra` was added"),
        ("ALTER TABLE @ DROP n", "`n` was dropped"),
        ("ALTER TABLE @ DROP n, ADD n int", "was replaced"),
        ("ALTER TABLE @ ALTER n TYPE bigint", "another type"),
        ("ALTER TABLE @ ALTER n TYPE int USING n * 2", "rewritten"),
        ("ALTER TABLE @ REPLICA IDENTITY NOTHING", "replica identity"),
        ("ALTER TABLE @ RENAME TO renamed", "dropped or renamed"),
        ("DROP TABLE @", "dropped or renamed"),
        ("DROP TABLE @; CREATE TABLE @ (id int PRIMARY KEY, n int)", "recreated"),
        ("ALTER PUBLICATION @ DROP TABLE @; DELETE FROM @; ALTER PUBLICATION @ ADD TABLE @", "publication"),
        ("DROP PUBLICATION @", "publication"),
    ];
    let mut open = Vec::new();
    for (index, (ddl, _)) in cases.iter().enumerate() {
        let table = format!("t{index}");
        let create = "CREATE TABLE @ (id int PRIMARY KEY, n int); INSERT INTO @ VALUES (1, 1)";
        postgres.execute(&create.replace('@', &table)).await.unwrap();
        let subscription = Subscription::new(&remote(&postgres, &table, &[])).await.unwrap();
        let stream = subscription.follow().await.unwrap();
        postgres.execute(&ddl.replace('@', &table)).await.unwrap();
        open.push((subscription, stream));
    }
    for ((subscription, mut stream), (ddl, cause)) in open.into_iter().zip(cases) {
        let detail = schema_change(&mut stream).await;
        assert!(detail.contains(cause), "{ddl}: {detail}");
        // A stream that opens later finds it too.
        assert_eq!(schema_change(&mut subscription.follow().await.unwrap()).await, detail);
    }

    postgres.execute("CREATE TABLE chosen (id int PRIMARY KEY, unused int, n int)").await.unwrap();
    let mut chosen = Subscription::new(&remote(&postgres, "chosen", &[])).await.unwrap();
    chosen.followed.schema = Arc::new(chosen.followed.schema.project(&[2, 0]).unwrap());
    chosen.followed.all_columns = false;
    let mut stream = chosen.follow().await.unwrap();
    postgres
        .execute("ALTER TABLE chosen DROP unused, ADD extra int; INSERT INTO chosen VALUES (1, 2, 3)")
        .await
        .unwrap();
    assert_eq!(chosen.read(&mut stream).await, ["Upsert 2,1", "Commit"]);
    let mut stream = chosen.follow().await.unwrap();
    postgres.execute("UPDATE chosen SET n = 4").await.unwrap();
    assert_eq!(chosen.read(&mut stream).await, ["Upsert 4,1", "Commit"]);
}

#[tokio::test]
async fn toasted_keys_full_identities_and_partitions() {
    let postgres = Postgres::start().await.unwrap();
    let create = "CREATE TABLE t (id text PRIMARY KEY, n int, big text); \
        ALTER TABLE t ALTER id SET STORAGE EXTERNAL, ALTER big SET STORAGE EXTERNAL; \
        INSERT INTO t VALUES (repeat('k', 2500), 1, repeat('x', 9000)); \
        CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); \
        CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE TABLE p2 PARTITION OF p DEFAULT; \
        INSERT INTO p VALUES (1)";
    postgres.execute(create).await.unwrap();
    let mut t = Subscription::new(&remote(&postgres, "t", &[])).await.unwrap();
    let mut p = Subscription::new(&remote(&postgres, "p", &[])).await.unwrap();
    assert_eq!(t.source.group().unwrap(), p.source.group().unwrap());
    let (mut of_t, mut of_p) = (t.follow().await.unwrap(), p.follow().await.unwrap());
    let update = "UPDATE t SET n = 2; UPDATE p SET id = 2; ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET id = 'a'";
    postgres.execute(update).await.unwrap();
    let expected = ["Upsert #2500,2, keeps [2] of itself", "Delete #2500,,", "Upsert a,2,#9000", "Commit"];
    assert_eq!(t.read(&mut of_t).await, expected);
    assert_eq!(p.read(&mut of_p).await, ["Delete 1", "Upsert 2", "Commit"]);
    postgres.execute("TRUNCATE p2").await.unwrap();
    assert!(schema_change(&mut of_p).await.contains("partition"));
}

#[tokio::test]
async fn a_slow_consumer_and_a_crash_lose_nothing_and_a_lost_slot_is_corrupt() {
    let mut postgres = Postgres::start().await.unwrap();
    postgres.execute("CREATE TABLE t (id int PRIMARY KEY, body text)").await.unwrap();
    let mut subscription = Subscription::new(&remote(&postgres, "t", &[])).await.unwrap();
    let mut stream = subscription.follow().await.unwrap();
    let small = "DO $$ BEGIN FOR n IN 1..2000 LOOP INSERT INTO t VALUES (n); COMMIT; END LOOP; END $$";
    postgres.execute(small).await.unwrap();
    postgres.execute("INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(2001, 42000) n").await.unwrap();

    // The stream stops reading, yet keeps reporting what it has received, and nothing as flushed.
    let blocked = "SELECT wait_event = 'WalSenderWriteData' FROM pg_stat_activity WHERE backend_type = 'walsender'";
    wait_for(&postgres, blocked).await;
    wait_for(&postgres, "SELECT write_lsn IS NOT NULL AND flush_lsn IS NULL FROM pg_stat_replication").await;
    let lines = subscription.read(&mut stream).await;
    assert_eq!(lines.len(), 42_000 + 2_001);
    assert_eq!(lines[3998..4001], ["Upsert 2000,", "Commit", "Upsert 2001,#1000"]);
    subscription.confirm(&postgres, &mut stream).await;

    postgres.kill();
    let failure = loop {
        if let Err(error) = timeout(DEADLINE, stream.next()).await.unwrap() {
            break error;
        }
    };
    assert_eq!(failure.kind, ErrorKind::Unavailable, "{failure}");
    assert_eq!(subscription.follow().await.err().unwrap().kind, ErrorKind::Unavailable);
    postgres.restart().await.unwrap();
    postgres.execute("DELETE FROM t WHERE id = 1").await.unwrap();
    let mut stream = subscription.follow().await.unwrap();
    assert_eq!(subscription.read(&mut stream).await, ["Delete 1,", "Commit"]);
    drop(stream);

    postgres.execute("ALTER SYSTEM SET max_slot_wal_keep_size = 0").await.unwrap();
    postgres.execute("SELECT pg_reload_conf()").await.unwrap();
    let server = &postgres;
    let invalidated = wait_until("the slot is invalidated", DEADLINE, || async move {
        server.execute("SELECT pg_switch_wal(); CHECKPOINT").await?;
        Ok((value(server, "SELECT wal_status FROM pg_replication_slots").await == "lost").then_some(()))
    });
    invalidated.await.unwrap();
    subscription.assert_corrupt("was invalidated").await;
    assert_eq!(Subscription::new(&remote(&postgres, "t", &[])).await.unwrap().copied.len(), 41_999);
}
