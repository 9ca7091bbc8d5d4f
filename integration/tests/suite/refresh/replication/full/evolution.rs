//! DDL that needs no copy, generated columns, and tables without a key, on PostgreSQL 15 and 18.
use ancho_core::source::remote::mapping::read_unsupported_as_text;
use ancho_sources::changes::shared_log::SharedLog;

use super::{
    shared::{join, native},
    *,
};

#[tokio::test]
async fn on_postgres_15() {
    all_cases(&Postgres::start().await.unwrap()).await;
}

#[tokio::test]
async fn on_postgres_18() {
    let postgres = Postgres::start_18().await.unwrap();
    all_cases(&postgres).await;
    postgres
        .execute("CREATE TABLE v (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) VIRTUAL)")
        .await
        .unwrap();
    let (mut table, log) = (join(&postgres, "v").await, SharedLog::default());
    postgres.execute("INSERT INTO v VALUES (2)").await.unwrap();
    assert_eq!(table.catch_up(&log).await, ["Upsert 2,4", "Commit"]);
    postgres.execute("ALTER TABLE v ALTER twice SET EXPRESSION AS (id * 3)").await.unwrap();
    assert!(schema_change(&mut table.share(&log).await.unwrap()).await.contains("publication"));
    assert!(!evolve(&mut table).await);
}

#[tokio::test]
async fn a_stream_outlasts_the_timeout_for_idle_sessions() {
    let (postgres, log) = (Postgres::start().await.unwrap(), SharedLog::default());
    let create = "CREATE TABLE t (id int PRIMARY KEY); ALTER ROLE postgres SET idle_session_timeout = '1500ms'";
    postgres.execute(create).await.unwrap();
    let mut table = join(&postgres, "t").await;
    let mut stream = table.share(&log).await.unwrap();
    postgres.execute("SELECT pg_sleep(2.5); INSERT INTO t VALUES (1)").await.unwrap();
    assert_eq!(table.read(&mut stream).await, ["Upsert 1", "Commit"]);
}

async fn all_cases(postgres: &Postgres) {
    let log = SharedLog::default();
    columns(postgres, &log).await;
    altered_types(postgres, &log).await;
    partitions(postgres, &log).await;
    unlogged_ddl(postgres, &log).await;
    generated_columns_and_no_key(postgres, &log).await;
}

/// Whether the table goes on with its present columns.
async fn evolve(table: &mut Subscription) -> bool {
    table.followed.schema = table.source.describe().await.unwrap().schema();
    let Some(evolution) = table.source.evolve(&table.name, &table.position, &table.followed).await.unwrap() else {
        return false;
    };
    let position = evolution.position;
    assert_eq!(position.order, table.position.order);
    table.position = position;
    true
}

async fn columns(postgres: &Postgres, log: &SharedLog) {
    let cases = [
        ("% ADD x int; % ADD y text; % ALTER x SET DEFAULT 5", true),
        ("% ALTER s TYPE text, ALTER d TYPE numeric(9, 2)", true),
        ("% ALTER id TYPE bigint, ALTER r TYPE float8, ALTER d TYPE numeric(9, 4)", true),
        ("% ALTER COLUMN \"id\" TYPE bigint USING \"id\"::bigint", true),
        ("% ALTER id TYPE bigint USING id::bigint * 100", false),
        ("DO $$ BEGIN EXECUTE '% ALTER id TYPE bigint US' || 'ING id * 100'; END $$", false),
        ("% ALTER d TYPE numeric(9, 0)", false),
        ("% ALTER d TYPE numeric(9, 0); % ALTER d TYPE numeric(12, 2)", false),
        ("% ADD x int DEFAULT 5; % ALTER x DROP DEFAULT", true),
        ("% ADD x float8 DEFAULT random()", false),
        ("% ADD x int; UPDATE @ SET x = 1; % DROP x; % ADD x int", false),
        ("% DROP s", false),
        ("% RENAME s TO z", false),
    ];
    for (index, (ddl, is_followed)) in cases.into_iter().enumerate() {
        let name = format!("t{index}");
        let sql = |text: &str| text.replace('%', "ALTER TABLE @").replace('@', &name);
        postgres
            .execute(&sql("CREATE TABLE @ (id int PRIMARY KEY, s varchar(3), d numeric(5, 2), r real)"))
            .await
            .unwrap();
        let mut table = join(postgres, &name).await;
        postgres
            .execute(&sql(&format!("INSERT INTO @ VALUES (1, 'a', 1.25, 0.1); {ddl}; INSERT INTO @ VALUES (2)")))
            .await
            .unwrap();
        schema_change(&mut table.share(log).await.unwrap()).await;
        assert_eq!(evolve(&mut table).await, is_followed, "{ddl}");
        if is_followed {
            assert!(!evolve(&mut table).await, "{ddl}");
            let rows = join(postgres, &name).await.copied;
            assert_eq!(
                table.catch_up(log).await,
                [format!("Upsert {}", rows[0]), format!("Upsert {}", rows[1]), "Commit".to_owned()]
            );
        }
    }
}

/// `ALTER TYPE` changes values without a trace in the log.
async fn altered_types(postgres: &Postgres, log: &SharedLog) {
    let rename = "ALTER TYPE @_enum RENAME VALUE 'new' TO 'z'";
    let cases = [
        ("@_enum", rename),
        ("@_domain[]", rename),
        ("@_pair", rename),
        ("@_pair", "ALTER TYPE @_pair ADD ATTRIBUTE z int"),
        ("@_pair[]", "ALTER TYPE @_pair DROP ATTRIBUTE n"),
    ];
    for (index, (column, ddl)) in cases.into_iter().enumerate() {
        let name = format!("e{index}");
        let create = format!(
            "CREATE TYPE @_enum AS ENUM ('a'); CREATE DOMAIN @_domain AS @_enum; \
             CREATE TYPE @_pair AS (e @_enum, n int); CREATE TABLE @ (id int PRIMARY KEY, v {column})"
        );
        postgres.execute(&create.replace('@', &name)).await.unwrap();
        let mut source = native(postgres, &name);
        read_unsupported_as_text(&mut source);
        let mut table = Subscription::join(&source, &format!("c_{name}")).await.unwrap();
        let harmless = "ALTER TYPE @_enum ADD VALUE 'new' BEFORE 'a'; INSERT INTO @ VALUES (1)";
        postgres.execute(&harmless.replace('@', &name)).await.unwrap();
        assert_eq!(table.catch_up(log).await, ["Upsert 1,", "Commit"], "{column}");
        postgres.execute(&ddl.replace('@', &name)).await.unwrap();
        let cause = schema_change(&mut table.share(log).await.unwrap()).await;
        assert_eq!(cause, "the type of column `v` was altered", "{column}: {ddl}");
        assert!(!evolve(&mut table).await, "{column}: {ddl}");
    }
}

/// A table never reports progress past a transaction that follows DDL of which the log says nothing.
async fn unlogged_ddl(postgres: &Postgres, log: &SharedLog) {
    postgres.execute("CREATE TABLE witness (id serial PRIMARY KEY)").await.unwrap();
    let mut witness = join(postgres, "witness").await;
    let mut of_witness = witness.share(log).await.unwrap();
    let cases = [
        "ALTER TABLE @ RENAME TO @_old; CREATE TABLE @ (id int PRIMARY KEY, n int)",
        "ALTER TABLE @ ALTER n TYPE int USING n + 1",
        "ALTER TABLE @ DETACH PARTITION @_1",
        "TRUNCATE @_1",
        "ALTER TYPE @_enum RENAME VALUE 'a' TO 'b'",
    ];
    for (index, ddl) in cases.into_iter().enumerate() {
        let name = format!("u{index}");
        let create = "CREATE TYPE @_enum AS ENUM ('a'); \
            CREATE TABLE @ (id int PRIMARY KEY, n int, e @_enum) PARTITION BY LIST (id); CREATE TABLE @_1 PARTITION OF @ DEFAULT";
        postgres.execute(&create.replace('@', &name)).await.unwrap();
        let mut stream = join(postgres, &name).await.share(log).await.unwrap();
        let mut last_change = None;
        for sql in ["SELECT", ddl] {
            postgres.execute(&format!("{sql}; INSERT INTO witness DEFAULT VALUES").replace('@', &name)).await.unwrap();
            last_change = loop {
                if let Event::Commit { position, source_time_ms: Some(_) } =
                    timeout(DEADLINE, of_witness.next()).await.unwrap().unwrap()
                {
                    break position.order;
                }
            };
        }
        while let Event::Commit { position, .. } = timeout(DEADLINE, stream.next()).await.unwrap().unwrap() {
            assert!(position.order < last_change, "{ddl}");
        }
    }
    assert_eq!(witness.catch_up(log).await.len(), 4 * cases.len());
}

async fn partitions(postgres: &Postgres, log: &SharedLog) {
    let attach = "ALTER TABLE @ ATTACH PARTITION @_1 DEFAULT";
    let cases = [
        ("CREATE TABLE @_1 PARTITION OF @ DEFAULT; INSERT INTO @ VALUES (1)".to_owned(), Some(2)),
        (format!("CREATE TABLE @_1 (id int NOT NULL); {attach}"), Some(0)),
        (format!("CREATE TABLE @_1 (id int NOT NULL); INSERT INTO @_1 VALUES (1); {attach}"), None),
        ("CREATE TABLE @_1 PARTITION OF @ DEFAULT; INSERT INTO @ VALUES (1); COMMIT; TRUNCATE @_1".to_owned(), None),
        ("CREATE TABLE @_1 PARTITION OF @ DEFAULT; INSERT INTO @ VALUES (1); DROP TABLE @_1".to_owned(), None),
    ];
    for (index, (ddl, lines)) in cases.into_iter().enumerate() {
        let name = format!("p{index}");
        let create = "CREATE TABLE @ (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE @_0 PARTITION OF @ FOR VALUES IN (0)";
        postgres.execute(&create.replace('@', &name)).await.unwrap();
        let mut table = join(postgres, &name).await;
        postgres.execute(&ddl.replace('@', &name)).await.unwrap();
        let mut stream = table.share(log).await.unwrap();
        if let Some(lines) = lines {
            assert_eq!(table.read(&mut stream).await.len(), lines, "{ddl}");
        } else {
            let ending = async { while !matches!(stream.next().await.unwrap(), Event::SchemaChanged { .. }) {} };
            timeout(DEADLINE, ending).await.expect(&ddl);
            assert!(!evolve(&mut table).await, "{ddl}");
        }
    }
}

async fn generated_columns_and_no_key(postgres: &Postgres, log: &SharedLog) {
    let create = "CREATE TABLE g (id int PRIMARY KEY, \"A b\" text, big text, \
        size numeric(6, 1) GENERATED ALWAYS AS (length(\"A b\" || big) / 3.0) STORED); ALTER TABLE g ALTER big SET STORAGE EXTERNAL; \
        CREATE TABLE bag (n int, odd bool GENERATED ALWAYS AS (n % 2 = 1) STORED); ALTER TABLE bag REPLICA IDENTITY FULL; \
        INSERT INTO bag VALUES (1), (1), (NULL)";
    postgres.execute(create).await.unwrap();
    let (mut g, mut bag) = (join(postgres, "g").await, join(postgres, "bag").await);
    let write = "INSERT INTO g VALUES (1, 'a', repeat('x', 9000)), (2, NULL, ''); UPDATE g SET \"A b\" = 'a''' WHERE id = 1; \
        DELETE FROM g WHERE id = 2; UPDATE bag SET n = 2 WHERE ctid = '(0,1)'; DELETE FROM bag WHERE n IS NULL";
    postgres.execute(write).await.unwrap();
    let expected =
        ["Upsert 1,a,#9000,3000.3", "Upsert 2,,,", "Upsert 1,a',,3000.7 keeps [2] of itself", "Delete 2,,,", "Commit"];
    assert_eq!(g.catch_up(log).await, expected);
    assert_eq!(bag.catch_up(log).await, ["Delete 1,true", "Upsert 2,false", "Delete ,", "Commit"]);
}
