//! Roles, grants, local files and the audit log.
mod catalog;
mod files;
mod port;
mod undo;
mod user;
mod values;

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use ancho_core::{error::ErrorKind, identity::Secret, rpc};
use ancho_executor::{Executor, ExecutorHandle, ExecutorOptions};
use ancho_integration::{client::Client, ports::free_port, wait_until};
use ancho_scheduler::{Scheduler, SchedulerHandle, SchedulerOptions, authentication::AuthOptions};
use anyhow::{Context, Result, ensure};
use arrow_flight::sql::client::FlightSqlServiceClient;
use serde_json::Value;
use tempfile::TempDir;

use self::user::{Port, User, on_both_ports};

const ADMIN_PASSWORD: &str = "the admin's password";

/// A scheduler with authentication, an audit log and `--restrict-local-files`, and one executor.
struct Guarded {
    scheduler: SchedulerHandle,
    executor: ExecutorHandle,
    admin: User,
    dir: TempDir,
}

impl Guarded {
    /// With the tables `notes (k, v)` and `private (k, v)`, of one row each.
    async fn start(port: Port) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::create_dir(dir.path().join("files"))?;
        let internal = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?));
        let mut options = SchedulerOptions {
            node_id: Some(1),
            internal,
            peers: [(1, format!("http://{internal}"))].into(),
            session_ttl: Duration::from_secs(30),
            local_files: vec![dir.path().join("files")],
            auth: Some(AuthOptions { admin_password: Some(Secret::new(ADMIN_PASSWORD)), ..AuthOptions::default() }),
            audit_log: Some(dir.path().join("audit.jsonl")),
            restrict_local_files: true,
            ..SchedulerOptions::new(dir.path().join("files/scheduler"))
        };
        options.postgres.address = (port == Port::Postgres).then_some((Ipv4Addr::LOCALHOST, 0).into());
        let scheduler = Scheduler::start(options).await?;
        scheduler.node().wait_ready(Duration::from_secs(60)).await?;
        let urls = vec![format!("http://{internal}")];
        let executor = Executor::start(ExecutorOptions::new(dir.path().join("files/executor"), urls)).await?;
        let mut login = FlightSqlServiceClient::new(rpc::channel(&format!("http://{}", scheduler.flight_addr()))?);
        login.handshake("admin", ADMIN_PASSWORD).await?;
        let admin = log_in(&scheduler, "admin", ADMIN_PASSWORD, login.token().context("no token")?).await?;
        wait_until("the executor is up", Duration::from_secs(60), || async {
            Ok((admin.query("SELECT * FROM system.executors WHERE state = 'up'").await?.len() == 1).then_some(()))
        })
        .await?;
        admin.update("CREATE TABLE notes AS SELECT 1 AS k, 'public' AS v").await?;
        admin.update("CREATE TABLE private AS SELECT 1 AS k, 'hidden' AS v").await?;
        Ok(Self { scheduler, executor, admin, dir })
    }

    /// A new user with an API key, which needs no password hash.
    async fn user(&self, name: &str, grants: &[&str]) -> Result<User> {
        self.admin.update(&format!("CREATE USER {name}")).await?;
        for grant in grants {
            self.admin.update(&format!("GRANT {grant} TO {name}")).await?;
        }
        let key = column(&self.admin, &format!("CREATE API KEY {name} FOR {name}")).await?;
        log_in(&self.scheduler, name, &key[0], &key[0]).await
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// `user event outcome` of each record.
    fn audited(&self) -> Result<Vec<String>> {
        let summary = |line: &str| -> Result<String> {
            let record: Value = serde_json::from_str(line)?;
            Ok(["user", "event", "outcome"].map(|field| record[field].as_str().unwrap_or_default()).join(" "))
        };
        fs::read_to_string(self.path("audit.jsonl"))?.lines().map(summary).collect()
    }

    async fn stop(self) {
        self.executor.shutdown().await;
        self.scheduler.shutdown().await;
    }
}

/// The user's SQL goes to the PostgreSQL port if that is open.
async fn log_in(scheduler: &SchedulerHandle, name: &str, password: &str, bearer: &str) -> Result<User> {
    let client = Client::new(&format!("grpc://{}", scheduler.flight_addr()))?;
    let url = scheduler.postgres_addr().map(|at| format!("postgresql://{name}:{password}@{at}/ancho"));
    User::new(client.with_token(bearer), url).await
}

async fn column(client: &User, sql: &str) -> Result<Vec<String>> {
    client.query(sql).await.with_context(|| sql.to_owned())
}

/// Runs the statements that must work, then those that must be denied, and reports all that do otherwise.
async fn expect(client: &User, allowed: &[&str], denied: &[&str]) -> Result<()> {
    let mut wrong = Vec::new();
    for sql in allowed {
        wrong.extend(client.query(sql).await.err().map(|failure| format!("{sql}: {failure}")));
    }
    for sql in denied {
        let mut outcomes = client.attempts(sql).await;
        outcomes
            .retain(|outcome| !outcome.as_ref().is_err_and(|failure| failure.kind() == ErrorKind::PermissionDenied));
        wrong.extend(outcomes.iter().map(|outcome| format!("{sql} was not denied: {outcome:?}")));
    }
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

/// A query is authorized for the tables that it names now, not for those of its cached plan.
async fn a_shadowed_table_has_no_say(cluster: &Guarded) -> Result<()> {
    let bob = cluster.user("bob", &["SELECT ON notes"]).await?;
    cluster.admin.update("CREATE SCHEMA near").await?;
    bob.update("SET search_path = near, public").await?;
    assert_eq!(column(&bob, "SELECT v FROM notes").await?, ["public"]);
    for change in [
        "CREATE TABLE near.notes AS SELECT 'near' AS v",
        "GRANT SELECT ON near.notes TO bob",
        "REVOKE SELECT ON notes FROM bob",
    ] {
        cluster.admin.update(change).await?;
    }
    assert_eq!(column(&bob, "SELECT v FROM notes").await?, ["near"]);
    Ok(())
}

on_both_ports!(a_user_reads_and_sees_only_what_was_granted);
async fn a_user_reads_and_sees_only_what_was_granted(cluster: &Guarded) -> Result<()> {
    let ann = cluster.user("ann", &["SELECT ON notes"]).await?;
    let allowed = ["WITH private AS (SELECT * FROM notes) SELECT * FROM private", "DESCRIBE notes"];
    let denied = [
        "SELECT * FROM private",
        "SELECT * FROM notes WHERE k IN (SELECT k FROM ancho.public.private)",
        "WITH private AS (SELECT * FROM private) SELECT * FROM private",
        "SELECT * FROM private FOR VERSION AS OF 1",
        "SELECT * FROM __ancho_rows.private",
        "SELECT * FROM system.users",
        "EXPLAIN SELECT * FROM private",
        "DESCRIBE private",
        "DESCRIBE SELECT * FROM private",
        "SUMMARIZE private",
        "SHOW CREATE TABLE private",
        "INSERT INTO notes VALUES (2, 'x')",
        "DROP TABLE notes",
        "GRANT SELECT ON private TO ann",
    ];
    expect(&ann, &allowed, &denied).await?;
    cluster.admin.query("SELECT * FROM private").await?;
    for sql in ["SUMMARIZE notes", "DESCRIBE SELECT * FROM notes"] {
        assert_eq!(column(&ann, sql).await?, ["k", "v"], "{sql}");
    }
    for (user, table, hint) in
        [(&ann, "ntoes", Some("notes")), (&ann, "privat", None), (&cluster.admin, "privat", Some("private"))]
    {
        let error = user.query(&format!("SELECT * FROM {table}")).await.unwrap_err().to_string();
        assert_eq!(error.split("did you mean ").nth(1).and_then(|rest| rest.split('?').next()), hint, "{error}");
    }
    assert_eq!(column(&ann, "SELECT table_name FROM system.clustering_advice").await?, ["notes"]);
    for listing in ["information_schema.tables WHERE table_schema = 'public'", "system.tables", "system.grants"] {
        assert_eq!(column(&ann, &format!("SELECT table_name FROM {listing}")).await?, ["notes"], "{listing}");
    }
    assert_eq!(ann.flight.action("ancho.rebalance", "").await.unwrap_err().kind(), ErrorKind::PermissionDenied);

    // The second run has a cached plan.
    for _ in 0..2 {
        assert_eq!(column(&ann, "SELECT v FROM notes").await?, ["public"]);
    }
    let inside = ann.begin().await?;
    assert_eq!(column(&inside, "SELECT v FROM notes").await?, ["public"]);
    cluster.admin.update("REVOKE SELECT ON notes FROM ann").await?;
    expect(&ann, &[], &["SELECT v FROM notes"]).await?;
    assert_eq!(inside.query("SELECT v FROM notes").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    inside.roll_back().await?;
    a_shadowed_table_has_no_say(cluster).await?;

    let audited = cluster.audited()?;
    for record in ["admin ddl ok", "admin user ok", "admin grant ok", "ann statement denied", "ann ddl denied"] {
        assert!(audited.iter().any(|found| found == record), "{record} is not in {audited:?}");
    }
    Ok(())
}

mod full {
    use std::{os::unix::fs::symlink, sync::Arc};

    use arrow::array::{ArrayRef, Int64Array, RecordBatch};
    use arrow_flight::sql::CommandGetTables;
    use futures::TryStreamExt;

    use super::*;

    on_both_ports!(each_statement_needs_its_privileges);
    async fn each_statement_needs_its_privileges(cluster: &Guarded) -> Result<()> {
        writes(cluster).await?;
        roles(cluster).await?;
        owners_and_views(cluster).await?;
        transactions(cluster).await?;
        constraints(cluster).await?;
        failed_checks(cluster).await?;
        upserts(cluster).await?;
        Ok(())
    }

    async fn writes(cluster: &Guarded) -> Result<()> {
        cluster.admin.update("CREATE TABLE inbox (k BIGINT, v TEXT)").await?;
        let blind = cluster.user("blind", &["INSERT, UPDATE, DELETE, TRUNCATE ON inbox", "SELECT ON notes"]).await?;
        let allowed = [
            "INSERT INTO inbox VALUES (1, 'a')",
            "TRUNCATE inbox",
            "INSERT INTO inbox SELECT * FROM notes",
            "UPDATE inbox SET v = 'b'",
            "DESCRIBE inbox",
        ];
        let denied = [
            "SELECT count(*) FROM inbox",
            "INSERT INTO inbox SELECT * FROM inbox",
            "INSERT INTO inbox SELECT * FROM private",
            "INSERT INTO inbox VALUES (2, 'a') RETURNING *",
            "WITH u AS (UPDATE inbox SET v = 'c' RETURNING *) SELECT * FROM u",
            // Denied only when it runs. The leading comment keeps `attempts` from also trying it as a query.
            "/**/ WITH u AS (UPDATE inbox SET v = 'c') INSERT INTO inbox SELECT * FROM inbox",
            "WITH d AS (DELETE FROM private) INSERT INTO inbox VALUES (2, 'a')",
            "WITH r AS (SELECT * FROM inbox), i AS (INSERT INTO inbox SELECT * FROM r) INSERT INTO inbox SELECT * FROM r",
            "UPDATE inbox SET k = k + 1",
            "UPDATE inbox SET v = 'c' RETURNING *",
            "UPDATE inbox SET v = (SELECT max(b) FROM inbox AS i (a, b))",
            "UPDATE inbox SET v = (SELECT max(b) FROM __ancho_rows.inbox AS i (a, b))",
            "DELETE FROM inbox WHERE v = 'b'",
            "DELETE FROM inbox USING private",
            "MERGE INTO inbox USING notes ON inbox.k = notes.k WHEN MATCHED THEN DELETE",
            "EXPLAIN DELETE FROM notes",
            "CREATE TABLE copied AS SELECT * FROM notes",
            "ALTER TABLE inbox ADD COLUMN c INT",
            "OPTIMIZE TABLE inbox",
            "ANALYZE",
            "CREATE SNAPSHOT OF inbox",
            "COMMENT ON TABLE inbox IS 'x'",
        ];
        expect(&blind, &allowed, &denied).await?;
        assert_eq!(column(&cluster.admin, "SELECT v FROM inbox").await?, ["b"]);
        let row = RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from(vec![7])) as ArrayRef)])?;
        assert_eq!(blind.flight.append("notes", row).await.unwrap_err().kind(), ErrorKind::PermissionDenied);

        let datasets: Value = serde_json::from_slice(&blind.flight.action("ancho.datasets", "").await?)?;
        let entries = datasets.as_array().context("a list")?;
        let mut names: Vec<&str> = entries.iter().filter_map(|entry| entry["name"].as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["inbox", "notes"]);
        let key = column(&cluster.admin, "CREATE API KEY listing FOR blind").await?.remove(0);
        let mut flight =
            FlightSqlServiceClient::new(rpc::channel(&format!("http://{}", cluster.scheduler.flight_addr()))?);
        flight.set_token(key);
        let public = CommandGetTables { db_schema_filter_pattern: Some("public".into()), ..Default::default() };
        let ticket = flight.get_tables(public).await?.endpoint.remove(0).ticket.context("a ticket")?;
        let listed: Vec<RecordBatch> = flight.do_get(ticket).await?.try_collect().await?;
        assert_eq!(listed.iter().map(RecordBatch::num_rows).sum::<usize>(), 2);
        Ok(())
    }

    async fn constraints(cluster: &Guarded) -> Result<()> {
        cluster.admin.update("CREATE TABLE pairs (id INT PRIMARY KEY, a VARCHAR, b INT, UNIQUE (a, b))").await?;
        cluster.admin.update("INSERT INTO pairs VALUES (1, 'hidden', 1), (2, 'hidden', 2)").await?;
        let bob = cluster.user("bob", &["UPDATE, ALTER ON pairs"]).await?;
        for (client, may_read) in [(&bob, false), (&cluster.admin, true)] {
            let text = client.update("UPDATE pairs SET b = 1").await.unwrap_err().to_string();
            assert!(text.contains("duplicate value"), "{text}");
            assert_eq!(text.contains("hidden"), may_read, "{text}");
        }
        let denied = [
            "ALTER TABLE pairs ADD CHECK (a::int > 0)",
            "ALTER TABLE pairs ADD UNIQUE (a)",
            "ALTER TABLE pairs ADD COLUMN c INT CHECK (a::int > 0)",
            "CREATE UNIQUE INDEX ON pairs (a)",
        ];
        expect(&bob, &["ALTER TABLE pairs ADD COLUMN c INT"], &denied).await
    }

    async fn failed_checks(cluster: &Guarded) -> Result<()> {
        let create = "CREATE TABLE codes (id INT PRIMARY KEY, code VARCHAR, n INT, \
                      CHECK (CASE WHEN n = 0 THEN TRUE ELSE code::int > 0 END))";
        cluster.admin.update(create).await?;
        cluster.admin.update("INSERT INTO codes VALUES (1, 'hidden', 0)").await?;
        let cleo = cluster.user("cleo", &["INSERT, UPDATE ON codes"]).await?;
        for sql in ["UPDATE codes SET n = 1", "INSERT OR REPLACE INTO codes (id, n) VALUES (1, 1)"] {
            let whole = cluster.admin.update(sql).await.unwrap_err();
            assert!(whole.to_string().contains("hidden"), "{sql}: {whole}");
            let hidden = cleo.update(sql).await.unwrap_err();
            assert!(!hidden.to_string().contains("hidden"), "{sql}: {hidden}");
            assert_eq!(hidden.sqlstate, whole.sqlstate, "{sql}");
        }
        let own = cleo.update("INSERT INTO codes VALUES (2, 'mine', 1)").await.unwrap_err();
        assert!(own.to_string().contains("mine"), "{own}");
        let violation = cleo.update("UPDATE codes SET n = 1, code = '0'").await.unwrap_err();
        assert!(violation.to_string().contains("violates constraint"), "{violation}");
        Ok(())
    }

    async fn upserts(cluster: &Guarded) -> Result<()> {
        cluster
            .admin
            .update("CREATE TABLE keyed (k BIGINT PRIMARY KEY, v TEXT) WITH (on_conflict = 'replace')")
            .await?;
        cluster.admin.update("INSERT INTO keyed VALUES (1, 'kept')").await?;
        fs::write(cluster.path("files/keyed.csv"), "k,v\n1,copied\n")?;
        let copy = format!("COPY keyed FROM '{}'", cluster.path("files/keyed.csv").display());
        let row = RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from(vec![1])) as ArrayRef)])?;
        let ida = cluster.user("ida", &["INSERT ON keyed", "READ FILES"]).await?;
        let skipping = [
            "INSERT INTO keyed VALUES (1, 'x'), (2, 'new') ON CONFLICT DO NOTHING",
            "INSERT OR IGNORE INTO keyed VALUES (1, 'x')",
        ];
        let replacing =
            ["INSERT INTO keyed VALUES (1, 'x')", "INSERT OR REPLACE INTO keyed VALUES (1, 'x')", copy.as_str()];
        expect(&ida, &skipping, &replacing).await?;
        assert_eq!(ida.flight.append("keyed", row.clone()).await.unwrap_err().kind(), ErrorKind::PermissionDenied);
        assert_eq!(column(&cluster.admin, "SELECT v FROM keyed ORDER BY k").await?, ["kept", "new"]);

        cluster.admin.update("GRANT UPDATE ON keyed TO ida").await?;
        assert_eq!(ida.flight.append("keyed", row).await?, 1);
        expect(&ida, &replacing, &[]).await?;
        assert_eq!(column(&cluster.admin, "SELECT v FROM keyed ORDER BY k").await?, ["copied", "new"]);
        Ok(())
    }

    async fn roles(cluster: &Guarded) -> Result<()> {
        let rita = cluster.user("rita", &["read"]).await?;
        let changes = ["CREATE TABLE made AS SELECT * FROM private", "DELETE FROM made WHERE k = 1", "DROP TABLE made"];
        expect(&rita, &["SELECT * FROM private", "SELECT * FROM system.partitions"], &changes).await?;
        assert_eq!(column(&rita, "SHOW GRANTS").await?, ["rita"]);
        cluster.admin.update("GRANT write TO rita").await?;
        expect(&rita, &changes, &["CREATE USER other", "GRANT admin TO rita", "SELECT * FROM system.api_keys"]).await?;
        for action in ["apply", "refresh", "drain", "restore_cluster", "upgrade_finalize", "no_such_action"] {
            let refused = rita.flight.action(&format!("ancho.{action}"), "{}").await.unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "{action}");
        }
        Ok(())
    }

    async fn owners_and_views(cluster: &Guarded) -> Result<()> {
        let admin = &cluster.admin;
        admin.update("CREATE SCHEMA lab").await?;
        admin.update("CREATE VIEW lengths AS SELECT length(v) AS n FROM private").await?;
        let olga = cluster.user("olga", &["CREATE ON SCHEMA lab", "SELECT ON notes, lengths"]).await?;
        assert_eq!(column(&olga, "SELECT n FROM lengths").await?, ["6"]);
        let former = column(admin, "SELECT n FROM lengths FOR VERSION AS OF 1").await.unwrap_err();
        assert!(format!("{former:#}").contains("views have no versions"), "{former:#}");
        let allowed = [
            "CREATE TABLE lab.mine AS SELECT * FROM notes",
            "ALTER TABLE lab.mine RENAME TO renamed",
            "DELETE FROM lab.renamed WHERE k = 1",
            "CREATE VIEW lab.mirror AS SELECT * FROM notes",
            "SELECT * FROM lab.mirror",
            "CREATE VIEW lab.listing AS SELECT table_name FROM system.tables",
        ];
        let denied = [
            "SELECT * FROM lengths, private",
            "CREATE VIEW lab.leak AS SELECT * FROM private",
            "CREATE TABLE lab.leak AS SELECT * FROM private",
            "CREATE TABLE lab.leak (LIKE private)",
            "ALTER TABLE lab.renamed RENAME TO public.moved",
            "DROP SCHEMA lab CASCADE",
        ];
        expect(&olga, &allowed, &denied).await?;
        assert_eq!(column(&olga, "SELECT * FROM lab.listing ORDER BY 1").await?, ["notes", "renamed"]);
        admin.update("REVOKE ALL ON notes FROM olga").await?;
        admin.update("DROP TABLE lab.renamed").await?;
        admin.update("CREATE TABLE lab.renamed (a INT)").await?;
        expect(&olga, &[], &["SELECT * FROM lab.mirror", "SELECT * FROM lab.renamed"]).await
    }

    async fn transactions(cluster: &Guarded) -> Result<()> {
        let tom = cluster.user("tom", &["SELECT, INSERT ON notes"]).await?;
        let key = column(&cluster.admin, "CREATE API KEY other").await?.remove(0);
        // Only Flight SQL can name the transaction of another connection.
        let own = tom.flight.begin().await?;
        own.update("INSERT INTO notes VALUES (2, 'tom')").await?;
        let other = own.clone().with_header("authorization", &format!("Bearer {key}"))?;
        expect(&User::new(other.clone(), None).await?, &[], &["SELECT * FROM notes", "DELETE FROM notes"]).await?;
        assert_eq!(other.roll_back().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
        assert_eq!(other.commit().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
        own.commit().await?;

        let own = tom.begin().await?;
        assert_eq!(column(&own, "SELECT v FROM notes ORDER BY k").await?, ["public", "tom"]);
        cluster.admin.update("REVOKE SELECT ON notes FROM tom").await?;
        expect(&own, &[], &["SELECT v FROM notes"]).await?;
        Ok(own.roll_back().await?)
    }

    on_both_ports!(paths_are_confined_and_secrets_are_not_shown);
    async fn paths_are_confined_and_secrets_are_not_shown(cluster: &Guarded) -> Result<()> {
        let root = cluster.dir.path().display().to_string();
        fs::write(cluster.path("note.csv"), "a\n1\n")?;
        fs::write(cluster.path("files/in.csv"), "a\n2\n")?;
        symlink(cluster.path("note.csv"), cluster.path("files/link.csv"))?;
        let read = |name: &str| format!("SELECT * FROM read_csv('{root}/{name}')");
        let export = |name: &str| format!("COPY notes TO '{root}/{name}'");
        let located = |name: &str| format!("ALTER TABLE notes SET (snapshots_location = 'file://{root}/{name}')");
        let outside = [read("note.csv"), read("files/../note.csv"), read("files/link.csv"), export("out.csv")];
        let outside: Vec<&str> = outside.iter().map(String::as_str).collect();

        let will = cluster.user("will", &["write", "READ FILES"]).await?;
        let http = cluster.scheduler.http_addr().context("no HTTP")?;
        // Even if it were allowed, it would reach only this cluster, and only with variables that are not set.
        let bucket = format!(
            "COPY notes TO 's3://lake/a.csv' (s3_endpoint 'http://{http}', s3_key '${{env:ANCHO_UNSET}}', \
                 s3_secret '${{env:ANCHO_UNSET}}')"
        );
        let created = format!("CREATE TABLE placed (a INT) WITH (snapshots_location = 'file://{root}/files/s')");
        expect(&will, &[&read("files/in.csv"), &export("files/out.csv")], &outside).await?;
        expect(&will, &[], &[&bucket, &created, &located("files/s")]).await?;
        let cold = format!(
            "ALTER TABLE notes SET (cayenne_datalake_location = 's3://lake', cayenne_datalake_s3_key = 'id', \
                 cayenne_datalake_s3_secret = '${{env:ANCHO_UNSET}}', cayenne_datalake_s3_endpoint = 'http://{http}')"
        );
        expect(&will, &[], &[&cold]).await?;
        expect(&cluster.admin, &[&located("files/s")], &[&located("s")]).await?;
        expect(&cluster.admin, &[], &outside).await?;
        assert!(!cluster.path("out.csv").exists());

        let spec = |from: String| {
            format!(
                "version: v1\nkind: Cluster\ndatasets:\n- from: {from}\n  name: d\n  acceleration: {{enabled: true}}\n"
            )
        };
        let refused = cluster.admin.flight.apply(&spec(format!("file://{root}/note.csv"))).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::PermissionDenied, "{refused}");
        cluster.admin.flight.apply(&spec(format!("file://{root}/files/in.csv"))).await?;
        let dora = cluster.user("dora", &["SELECT ON d"]).await?;
        fs::write(cluster.path("files/in.csv"), "a,b\n3,4\n")?;
        // With new columns the table is replaced, and keeps its grants.
        cluster.admin.flight.apply(&spec(format!("file://{root}/files/in.csv"))).await?;
        assert_eq!(column(&dora, "SELECT a FROM d").await?, ["3"]);
        expect(&will, &[], &["DROP TABLE d"]).await?;

        let applied =
            cluster.admin.flight.action("ancho.apply", spec(format!("http://{http}/a.csv?token=hunter2"))).await;
        let mut shown = vec![format!("{applied:?}")];
        assert!(applied.is_err() && shown[0].contains("a secret in a URL would be stored"), "{shown:?}");
        shown.push(format!("{:?}", cluster.admin.flight.action("ancho.datasets", "").await?));
        for sql in [
            "CREATE USR x PASSWORD 'hunter2'",
            "EXPLAIN CREATE USER x PASSWORD 'hunter2'",
            "COPY notes TO 's3://key:hunter2@lake/a.csv'",
            "ALTER USER will PASSWORD 'a' 'hunter2'",
        ] {
            shown.push(will.update(sql).await.unwrap_err().to_string());
        }
        expect(&will, &[], &["CREATE USER x PASSWORD 'hunter2'"]).await?;
        shown.push(fs::read_to_string(cluster.path("audit.jsonl"))?);
        assert!(shown.iter().all(|text| !text.contains("hunter2")), "{shown:#?}");
        Ok(())
    }
}
