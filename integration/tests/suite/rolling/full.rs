//! A rolling upgrade from the real binary of the last release, and back to it, with a store, TLS and authentication.
use std::{fs, path::Path, sync::Arc};

use ancho_integration::{
    Client,
    client::{first_column, sorted_rows},
    cluster::processes::{ProcessBuilder, Processes, binary, released_binary},
    postgres::Postgres,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};

use super::{LIMIT, Loaded, NODES, all_nodes_run, upgrade_status, version_of};

/// How the plan key of 7639f35e begins: with its package version and plan version.
const RELEASED_PLAN_KEY: &str = "ancho-0.3.0.15/";
const RELEASED_VERSION: u64 = 4;
/// The rows of one load.
const LOAD: i64 = 20_000;

/// What one binary stores in a round's schema, for the other to use.
const DEFINITIONS: &[&str] = &[
    "CREATE SCHEMA {s}",
    "CREATE TABLE {s}.first AS SELECT 1 AS k",
    "CREATE OR REPLACE TABLE {s}.first (k BIGINT PRIMARY KEY, v INT DEFAULT 2 CHECK (v > 0)) WITH (replicas = 2)",
    "INSERT INTO {s}.first (k) SELECT value FROM range(10)",
    "ALTER TABLE {s}.first ADD COLUMN d INT NOT NULL DEFAULT 7",
    "ALTER TABLE {s}.first RENAME TO t",
    "UPDATE {s}.t SET v = v + 1",
    "ALTER TABLE {s}.t PARTITION BY (bucket(3, k))",
    "CREATE VIEW {s}.total AS /* dialect: postgresql */ SELECT sum(v * d) + (2 ^ 3)::int AS n FROM {s}.t",
    "CREATE MATERIALIZED VIEW {s}.kept AS SELECT n FROM {s}.total",
    "CREATE USER {s} PASSWORD 'a password'",
    "GRANT SELECT ON {s}.total TO {s}",
    "CREATE TABLE {s}.dropped AS SELECT 1 AS k",
    "DROP TABLE {s}.dropped",
    "CREATE TABLE {s}.laps (id INT GENERATED ALWAYS AS IDENTITY, took INTERVAL, twice INT GENERATED ALWAYS AS (id * 2))",
    "INSERT INTO {s}.laps (took) VALUES (INTERVAL '1 day')",
    // Large enough for stored block checksums.
    "CREATE TABLE {s}.large AS SELECT value AS k, md5(CAST(value AS VARCHAR)) AS h FROM range(30000)",
    "CREATE TYPE {s}.urgency AS ENUM ('low', 'high')",
    "CREATE SEQUENCE {s}.numbers",
    "CREATE FUNCTION {s}.twice(n INT) RETURNS INT RETURN 2 * n",
    "CREATE TABLE {s}.tickets (id INT DEFAULT nextval('{s}.numbers'), author TEXT, urgency {s}.urgency, doc JSON)",
    "ALTER TABLE {s}.tickets ADD COLUMN cents INT DEFAULT 4, ALTER COLUMN id TYPE BIGINT",
    "CREATE UNIQUE INDEX ON {s}.tickets (abs(id)) WHERE cents > 0",
    "INSERT INTO {s}.tickets (author, urgency) VALUES ('{s}', 'high')",
    "CREATE MATERIALIZED VIEW {s}.counted AS SELECT author, count(*) AS n FROM {s}.tickets GROUP BY author",
    "CREATE ROLE {s}_staff",
    "GRANT {s}_staff TO {s}",
    "GRANT SELECT (author) ON {s}.tickets TO {s}_staff",
    "ALTER TABLE {s}.tickets ENABLE ROW LEVEL SECURITY",
    "CREATE POLICY own ON {s}.tickets USING (author = current_user)",
    "CREATE WORKLOAD CLASS {s} WITH (weight = 50)",
    "ALTER USER {s} SET workload_class = {s}",
];

/// Both binaries must put a row into the same partition, although only today's cast rounds.
const CUT: &str = "CREATE TABLE {s}.cut (x DOUBLE, n INT, whole INT GENERATED ALWAYS AS ({e})) PARTITION BY ({e})";

/// Until finalize, today's binary stores that expression only with the meaning of the last release.
async fn create_cut(client: &Client, schema: &str) -> anyhow::Result<()> {
    let create = |expression: &str| CUT.replace("{s}", schema).replace("{e}", expression);
    if let Err(refused) = client.update(&create("CAST(x AS INT)")).await {
        ensure!(refused.to_string().contains("cluster upgrade finalize"), "{refused}");
        client.update(&create("in_dialect('ancho 0.3', CAST(x AS INT))")).await?;
    }
    client.update(&format!("INSERT INTO {schema}.cut (x, n) VALUES (1.2, 0), (1.7, 0), (-1.7, 0)")).await?;
    Ok(())
}

/// Writes after which [`READS`] give the same rows, however often they run.
const WRITES: &[&str] = &[
    "UNDROP TABLE {s}.dropped",
    "INSERT INTO {s}.t (k, v) SELECT k, 3 FROM {s}.dropped ON CONFLICT (k) DO UPDATE SET v = 3",
    "DROP TABLE {s}.dropped",
    "REFRESH MATERIALIZED VIEW {s}.kept",
    "INSERT INTO {s}.laps (took) VALUES (INTERVAL '1 day')",
    "ANALYZE {s}.large",
    "UPDATE {s}.large SET k = k + 0 WHERE k % 2 = 0",
    "OPTIMIZE TABLE {s}.large",
    "INSERT INTO {s}.cut (x, n) VALUES (1.2, 0), (1.7, 0), (-1.7, 0)",
    "UPDATE {s}.cut SET n = 1 WHERE x = 1.7",
    r#"INSERT INTO {s}.tickets (author, urgency, doc) VALUES ('other', 'low', '{"n": 1}')"#,
    "REFRESH MATERIALIZED VIEW {s}.counted",
];

const READS: &[(&str, &str)] = &[
    ("SELECT CAST(n AS INT) FROM {s}.kept", "218"),
    ("SELECT count(*) FROM {s}.laps FOR VERSION AS OF 1", "1"),
    (
        "SELECT count(DISTINCT id) = count(*) AND bool_and(twice = id * 2 AND took = INTERVAL '1 day') FROM {s}.laps",
        "true",
    ),
    ("SELECT count(*) FROM {s}.large WHERE h = md5(CAST(k AS VARCHAR))", "30000"),
    ("SELECT count(*) = 3 * sum(n) AND sum(n) = (SELECT count(*) FROM {s}.cut WHERE x = -1.7) FROM {s}.cut", "true"),
    ("SELECT {s}.twice(cents) FROM {s}.tickets WHERE urgency > 'low'", "8"),
    (
        "SELECT n = (SELECT count(DISTINCT id) FROM {s}.tickets WHERE doc->>'n' = '1') FROM {s}.counted WHERE author = 'other'",
        "true",
    ),
    ("SELECT sum(mm) FROM {s}.readings", "12"),
];

/// Each new copy of the followed table has another ID.
const FOLLOWED_ID: &str = "SELECT table_id FROM system.tables WHERE table_name = 'followed'";

async fn expect(client: &Client, sql: &str, expected: &str) -> anyhow::Result<()> {
    let found = first_column(&client.query(sql).await.with_context(|| sql.to_owned())?)?;
    ensure!(found == [expected], "{sql} gives {found:?}, not {expected}");
    Ok(())
}

async fn execute(client: &Client, statements: &[&str], schema: &str) -> anyhow::Result<()> {
    for sql in statements {
        let sql = sql.replace("{s}", schema);
        client.update(&sql).await.with_context(|| sql.clone())?;
    }
    Ok(())
}

/// Ingests the keys of a numbered load into the keyed table, and upserts every tenth key of all loads so far.
async fn load(client: &Client, number: i64) -> anyhow::Result<()> {
    let (first, end) = (number * LOAD, (number + 1) * LOAD);
    let keys = Arc::new(Int64Array::from_iter_values(first..end)) as ArrayRef;
    client.append("keyed", RecordBatch::try_from_iter([("k", keys.clone()), ("v", keys)])?).await?;
    let upsert = format!(
        "INSERT INTO keyed SELECT value, -{end} FROM range(0, {end}, 10) ON CONFLICT (k) DO UPDATE SET v = excluded.v"
    );
    client.update(&upsert).await?;
    let right = format!("SELECT count(DISTINCT k) FROM keyed WHERE v = CASE WHEN k % 10 = 0 THEN -{end} ELSE k END");
    expect(client, &right, &end.to_string()).await?;
    expect(client, "SELECT count(*) FROM keyed", &end.to_string()).await
}

/// The features of the last release, beside the load.
struct Rounds {
    files: tempfile::TempDir,
    schemas: Vec<String>,
    source: Postgres,
    followed_id: Vec<Vec<String>>,
}

impl Rounds {
    async fn start(admin: &Client, store: &Path) -> anyhow::Result<Self> {
        let source = Postgres::start().await?;
        source.execute("CREATE TABLE followed (round int PRIMARY KEY)").await?;
        let spec = format!(
            "runtime: {{state: {{location: 'file://{}'}}}}\n\
             datasets: [{{name: followed, from: 'postgres:followed', params: {}, acceleration: {{refresh_mode: changes}}}}]",
            store.display(),
            source.params()
        );
        admin.apply(&spec).await?;
        admin.update("CREATE TABLE keyed (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(4, k))").await?;
        let files = tempfile::tempdir()?;
        fs::write(files.path().join("readings.csv"), "station,mm\nname,millimetres\nnorth,12\nsouth,-\neast,..\n")?;
        Ok(Self { files, schemas: Vec::new(), source, followed_id: sorted_rows(&admin.query(FOLLOWED_ID).await?)? })
    }

    /// The first scheduler adds a schema, and the last one uses all schemas so far. Each loads the keyed table.
    async fn next(&mut self, cluster: &Processes) -> anyhow::Result<()> {
        let (round, first, admin) = (self.schemas.len(), cluster.client(0)?, cluster.client(NODES - 1)?);
        self.schemas.push(format!("round_{round}"));
        self.source.execute(&format!("INSERT INTO followed VALUES ({round})")).await?;
        execute(&first, DEFINITIONS, &self.schemas[round]).await?;
        create_cut(&first, &self.schemas[round]).await?;
        let dataset = format!(
            "datasets: [{{name: round_{round}.readings, from: 'file://{}/readings.csv', \
             params: {{csv_null: ['-', '..'], csv_skip_after_header: 1}}, acceleration: {{enabled: true}}}}]",
            self.files.path().display()
        );
        first.apply(&dataset).await?;
        let loads = 2 * i64::try_from(round)?;
        load(&first, loads).await?;
        load(&admin, loads + 1).await?;
        let expected = (cluster_version(cluster).await? > RELEASED_VERSION).then_some("23505");
        for client in [&first, &admin] {
            let repeated = client.update("INSERT INTO keyed VALUES (1, 1)").await;
            ensure!(repeated.as_ref().err().map(|own| own.error.sqlstate()) == expected, "{repeated:?}");
        }
        for schema in &self.schemas {
            execute(&admin, WRITES, schema).await?;
            for (sql, expected) in READS {
                expect(&admin, &sql.replace("{s}", schema), expected).await?;
            }
            let user = admin.with_token(&admin.log_in(schema, "a password").await?);
            expect(&user, &format!("SELECT CAST(n AS INT) FROM {schema}.total"), "218").await?;
            expect(&user, &format!("SELECT author FROM {schema}.tickets"), schema).await?;
        }
        // Only a table that was made after finalize rounds.
        let is_finalized = cluster_version(cluster).await? > RELEASED_VERSION;
        for (made, schema) in self.schemas.iter().enumerate() {
            let expected = if is_finalized && made == round { "-2 1 2" } else { "-1 1" };
            let keys = format!(
                "SELECT string_agg(DISTINCT key, ' ' ORDER BY key) FROM (SELECT split_part(partition_key, '=', -1) AS key \
                 FROM system.partitions WHERE table_name = '{schema}.cut' UNION SELECT whole::text FROM {schema}.cut) AS keys"
            );
            expect(&admin, &keys, expected).await?;
        }
        let rounds = self.schemas.len().to_string();
        wait_until("the change stream goes on", LIMIT, || async {
            expect(&admin, "SELECT count(*) FROM followed", &rounds).await.map(Some)
        })
        .await?;
        ensure!(sorted_rows(&admin.query(FOLLOWED_ID).await?)? == self.followed_id, "the stream lost its position");
        Ok(())
    }
}

/// The old binary must be of the last release, and the new one of another.
async fn check_releases(old: &Path, new: &Path) -> anyhow::Result<()> {
    let (old, new) = (version_of(old).await?, version_of(new).await?);
    let is_released = old["plan_key"].as_str().is_some_and(|key| key.starts_with(RELEASED_PLAN_KEY));
    ensure!(is_released && old["cluster_versions"]["max"] == RELEASED_VERSION, "not a binary of 7639f35e: {old}");
    ensure!(new["release"] != old["release"], "today's binary calls itself {} too", new["release"]);
    Ok(())
}

/// Asks both the cluster and the system.
async fn check_all_run(cluster: &Processes, binary: &Path) -> anyhow::Result<()> {
    all_nodes_run(&cluster.client(0)?, binary, 2 * NODES).await?;
    for pid in cluster.pids() {
        let running = fs::read_link(format!("/proc/{pid}/exe"))?;
        ensure!(running == fs::canonicalize(binary)?, "a node runs {}", running.display());
    }
    Ok(())
}

async fn cluster_version(cluster: &Processes) -> anyhow::Result<u64> {
    upgrade_status(&cluster.client(0)?).await?["cluster_version"].as_u64().context("no cluster version")
}

/// Finalizing has closed the way back.
async fn check_cannot_go_back(cluster: &mut Processes, old: &Path) -> anyhow::Result<()> {
    ensure!(cluster_version(cluster).await? > RELEASED_VERSION, "finalizing did not raise the version");
    cluster.stop_scheduler(0).await?;
    cluster.set_scheduler_binary(0, old);
    cluster.start_scheduler(0)?;
    let refusal = format!("supports cluster versions 1 to {RELEASED_VERSION}, but the cluster");
    wait_until("the former release refuses to start", LIMIT, || async {
        Ok(cluster.log("scheduler-1")?.contains(&refusal).then_some(()))
    })
    .await?;
    cluster.kill_scheduler(0)
}

#[test]
fn no_statement_fails_on_the_way_from_the_last_release_and_back() {
    run(async {
        let _turn = turns::alone().await?;
        let (old, new, store) = (released_binary()?, binary()?, tempfile::tempdir()?);
        check_releases(&old, &new).await?;
        let cluster = Loaded::idle(ProcessBuilder::default().binary(&old).secure()).await?;
        check_all_run(&cluster, &old).await?;
        let mut rounds = Rounds::start(&cluster.client(0)?, store.path()).await?;
        let mut loaded = Loaded::on(cluster).await?;
        rounds.next(&loaded.cluster).await?;
        for binary in [&new, &old, &new] {
            for node in 0..NODES {
                loaded.roll_one(node, binary).await?;
                // The first and the last scheduler now run different binaries.
                if node == 0 {
                    rounds.next(&loaded.cluster).await?;
                }
            }
            check_all_run(&loaded.cluster, binary).await?;
            ensure!(cluster_version(&loaded.cluster).await? == RELEASED_VERSION, "it finalized by itself");
        }
        loaded.finalize(&new).await?;
        loaded.check_nothing_failed()?;
        rounds.next(&loaded.cluster).await?;
        check_cannot_go_back(&mut loaded.cluster, &old).await?;
        loaded.cluster.stop().await
    });
}
