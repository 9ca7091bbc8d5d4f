//! Roles as groups, owners and column grants.
use std::{sync::Arc, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    client::{Client, first_column},
    cluster::in_process::ClusterBuilder,
    postgres::Postgres,
    run, turns,
};
use anyhow::{Result, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use bytes::Bytes;
use futures::SinkExt;

use super::server::{ADMIN_PASSWORD, Server};
use crate::postgres::harness::{compare_lines, connect, rows, sqlstate};

/// That of all users in the scripts.
const PASSWORD: &str = "a%20long%20password";

pub(super) async fn start() -> Result<Server> {
    Server::start(1, 1, Duration::from_secs(600)).await
}

/// Runs the lines of a script on Ancho and on PostgreSQL: as admin, or after `name> ` in that user's connection.
pub(super) async fn compare(script: &str) -> Result<()> {
    let _turn = turns::shared().await?;
    let (server, postgres) = tokio::try_join!(start(), Postgres::start())?;
    postgres.execute("CREATE ROLE admin LOGIN SUPERUSER PASSWORD 'a long password'").await?;
    let urls = |user: Option<&str>| {
        let (user, password) = user.map_or(("admin", ADMIN_PASSWORD), |user| (user, PASSWORD));
        let theirs = format!("postgresql://{user}:{PASSWORD}@127.0.0.1:{}/postgres", postgres.port());
        [server.postgres_url(user, password), theirs]
    };
    compare_lines(script, urls).await?;
    server.stop().await;
    Ok(())
}

#[test]
fn groups_give_the_answers_of_postgresql() {
    run(compare(include_str!("roles/groups.sql")));
}

#[test]
fn owners_give_the_answers_of_postgresql() {
    run(compare(include_str!("roles/owners.sql")));
}

#[test]
fn column_grants_give_the_answers_of_postgresql() {
    run(compare(include_str!("roles/columns.sql")));
}

#[test]
fn default_privileges_give_the_answers_of_postgresql() {
    run(compare(include_str!("roles/defaults.sql")));
}

#[test]
fn all_privileges_give_the_answers_of_postgresql() {
    run(compare(include_str!("roles/all.sql")));
}

pub(super) async fn all(client: &Client, statements: &[&str]) -> Result<()> {
    for sql in statements {
        client.update(sql).await.map_err(|failure| anyhow::anyhow!("{sql}: {failure}"))?;
    }
    Ok(())
}

pub(super) async fn column(client: &Client, sql: &str) -> Result<Vec<String>> {
    first_column(&client.query(sql).await?)
}

pub(super) async fn denied(client: &Client, sql: &str) -> Result<()> {
    let outcome = client.query(sql).await.map(drop);
    ensure!(outcome.as_ref().is_err_and(|failure| failure.kind() == ErrorKind::PermissionDenied), "{sql}: {outcome:?}");
    Ok(())
}

#[test]
fn a_jwt_has_the_roles_that_its_claim_names() {
    run(async {
        const LOOK_UP: &str = "SELECT v FROM t WHERE k = 1";
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let setup = [
            "CREATE TABLE t (k BIGINT PRIMARY KEY, v TEXT)",
            "INSERT INTO t VALUES (1, 'one')",
            "CREATE ROLE staff",
            "CREATE ROLE analysts IN ROLE staff",
            "CREATE USER boss ROLE write",
            "GRANT SELECT ON t TO staff",
            "GRANT CREATE ON SCHEMA public TO analysts",
        ];
        all(&admin, &setup).await?;
        let as_eve = |roles: &[&str]| -> Result<Client> {
            Ok(server.client()?.with_token(&server.provider.sign_for("eve", roles)?))
        };
        let (member, stranger) = (as_eve(&["unknown", "analysts"])?, as_eve(&["boss"])?);
        // Twice, so that the second run finds warm caches.
        for _ in 0..2 {
            for sql in [LOOK_UP, "SELECT max(v) FROM t"] {
                ensure!(column(&member, sql).await? == ["one"]);
                denied(&stranger, sql).await?;
            }
        }
        denied(&stranger, "SET ROLE boss").await?;
        ensure!(column(&member, "SELECT pg_has_role('staff', 'USAGE')").await? == ["true"]);
        ensure!(column(&stranger, "SELECT pg_has_role('staff', 'USAGE')").await? == ["false"]);

        member.update("CREATE VIEW mine AS SELECT v FROM t").await?;
        ensure!(
            column(&admin, "SELECT viewowner FROM pg_catalog.pg_views WHERE viewname = 'mine'").await? == ["analysts"]
        );
        member.update("SET ROLE staff").await?;
        ensure!(column(&member, "SELECT current_user || ' ' || session_user").await? == ["staff jwt:eve"]);
        denied(&member, "SELECT * FROM mine").await?;
        admin.update("REVOKE staff FROM analysts").await?;
        denied(&member, LOOK_UP).await?;
        member.update("RESET ROLE").await?;
        denied(&member, "SELECT * FROM mine").await?;

        admin.update("GRANT staff TO \"jwt:eve\"").await?;
        ensure!(column(&stranger, LOOK_UP).await? == ["one"]);
        server.stop().await;
        Ok(())
    });
}

#[test]
fn a_view_reads_with_the_claims_of_its_owner_and_nothing_protected_without_one() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let setup = [
            "CREATE TABLE t AS SELECT * FROM (VALUES (1), (2)) AS s (k)",
            "CREATE TABLE plain AS SELECT 3 AS k",
            "CREATE ROLE guests",
            "CREATE USER ann",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY everything ON t USING (TRUE)",
            "CREATE POLICY few ON t AS RESTRICTIVE TO guests, ann USING (k = 1)",
            "GRANT SELECT ON t, plain TO ann",
            "GRANT CREATE ON SCHEMA public TO ann",
        ];
        all(&admin, &setup).await?;
        let as_eve = |roles: &[&str]| -> Result<Client> {
            Ok(server.client()?.with_token(&server.provider.sign_for("eve", roles)?))
        };
        let (guest, free) = (as_eve(&["write", "guests"])?, as_eve(&["write"])?);
        guest.update("CREATE VIEW v AS SELECT k FROM t").await?;
        admin.update("ALTER ROLE guests RENAME TO visitors").await?;
        ensure!(column(&admin, "SELECT k FROM v").await? == ["1"]);
        // Its owner reads with the claims of now, and others with those of the last definition.
        free.update("CREATE OR REPLACE VIEW v AS SELECT k FROM t WHERE k > 0").await?;
        ensure!(column(&admin, "SELECT k FROM v ORDER BY k").await? == ["1", "2"]);
        ensure!(column(&as_eve(&["write", "visitors"])?, "SELECT k FROM v ORDER BY k").await? == ["1"]);

        let ann = server.client()?.with_token(&column(&admin, "CREATE API KEY of_ann FOR ann").await?[0]);
        all(&ann, &["CREATE VIEW of_t AS SELECT k FROM t", "CREATE VIEW of_plain AS SELECT k FROM plain"]).await?;
        ensure!(column(&free, "SELECT k FROM of_t").await? == ["1"]);
        admin.update("DROP USER ann").await?;
        denied(&free, "SELECT k FROM of_t").await?;
        ensure!(column(&free, "SELECT k FROM of_plain").await? == ["3"]);
        admin.update("ALTER VIEW of_t OWNER TO admin").await?;
        ensure!(column(&free, "SELECT k FROM of_t ORDER BY k").await? == ["1", "2"]);
        server.stop().await;
        Ok(())
    });
}

#[test]
fn hidden_columns_are_not_listed_or_loaded() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let setup = [
            "CREATE TABLE p (id BIGINT, salary BIGINT)",
            "COMMENT ON COLUMN p.salary IS 'in euros'",
            "CREATE USER ann PASSWORD 'a long password'",
            "GRANT SELECT (id), INSERT (id) ON p TO ann",
        ];
        all(&admin, &setup).await?;
        let ann = server.client()?.with_token(&column(&admin, "CREATE API KEY of_ann FOR ann").await?[0]);
        for sql in ["DESCRIBE p", "SELECT column_name FROM information_schema.columns WHERE table_name = 'p'"] {
            ensure!(column(&ann, sql).await? == ["id"], "{sql}");
        }
        ensure!(column(&ann, "SELECT comment FROM system.comments").await?.is_empty());
        let grants = "SELECT privilege_type FROM system.grants WHERE object_type = 'column' ORDER BY 1";
        ensure!(column(&ann, grants).await? == ["INSERT (id)", "SELECT (id)"]);
        for sql in ["SUMMARIZE p", "SHOW CREATE TABLE p", "SELECT salary FROM p FOR VERSION AS OF 0"] {
            denied(&ann, sql).await?;
        }

        let batch = |name: &str| RecordBatch::try_from_iter([(name, Arc::new(Int64Array::from(vec![1])) as ArrayRef)]);
        ann.append("p", batch("id")?).await?;
        let refused = ann.append("p", batch("SALARY")?).await;
        ensure!(refused.is_err_and(|failure| failure.kind() == ErrorKind::PermissionDenied));
        let port = connect(&server.postgres_url("ann", PASSWORD)).await?;
        for (sql, state) in [("COPY p (id) FROM STDIN", None), ("COPY p (salary) FROM STDIN", Some("42501"))] {
            let copied = async {
                let mut sink = Box::pin(port.copy_in::<_, Bytes>(sql).await?);
                sink.send(Bytes::from_static(b"2\n")).await?;
                sink.as_mut().finish().await
            };
            let error = copied.await.err();
            ensure!(
                error.as_ref().map(|error| error.code().map_or("", |code| code.code())) == state,
                "{sql}: {error:?}"
            );
        }
        ensure!(rows(&port, "SELECT id FROM p ORDER BY id").await? == ["1", "2"]);
        drop(port);
        server.stop().await;
        Ok(())
    });
}

#[test]
fn owners_cannot_borrow_the_privileges_of_others() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let setup = [
            "CREATE TABLE t AS SELECT 'hidden' AS v",
            "CREATE USER ann",
            "CREATE USER wes ROLE write",
            "GRANT CREATE ON SCHEMA public TO ann",
            "GRANT SELECT ON t TO ann",
        ];
        all(&admin, &setup).await?;
        let ann = server.client()?.with_token(&column(&admin, "CREATE API KEY of_ann FOR ann").await?[0]);
        let wes = server.client()?.with_token(&column(&admin, "CREATE API KEY of_wes FOR wes").await?[0]);

        // By giving up a view.
        ann.update("CREATE VIEW kept AS SELECT v FROM t").await?;
        admin.update("REVOKE SELECT ON t FROM ann").await?;
        all(&ann, &["GRANT SELECT ON kept TO PUBLIC", "REVOKE ALL ON kept FROM ann"]).await?;
        denied(&ann, "SELECT * FROM kept").await?;

        // By no longer owning a view: each way closes it, also below a view of the admins, until it has a new owner.
        all(&admin, &["CREATE TABLE pay AS SELECT 7 AS k", "CREATE USER eve", "CREATE ROLE makers"]).await?;
        admin.update("GRANT CREATE ON SCHEMA public TO makers").await?;
        let eve = server.client()?.with_token(&column(&admin, "CREATE API KEY of_eve FOR eve").await?[0]);
        let unowned = "SELECT table_name FROM system.grants WHERE privilege_type = 'OWNER' AND grantee IS NULL";
        for (rights, loss, is_listed) in [
            ("GRANT makers TO bob", "DROP USER bob", true),
            ("GRANT makers TO bob", "REVOKE ALL ON of_bob FROM bob", true),
            ("ALTER USER bob ROLE write", "DROP USER bob", true),
            ("ALTER USER bob ROLE write", "ALTER USER bob ROLE none", false),
        ] {
            all(&admin, &["CREATE USER bob", rights, "GRANT SELECT ON pay TO bob"]).await?;
            let bob = server.client()?.with_token(&column(&admin, "CREATE API KEY of_bob FOR bob").await?[0]);
            bob.update("CREATE VIEW of_bob AS SELECT k FROM pay").await?;
            all(&admin, &["CREATE VIEW on_top AS SELECT k FROM of_bob", "GRANT SELECT ON of_bob, on_top TO eve"])
                .await?;
            let queries = ["SELECT k FROM of_bob", "SELECT k FROM on_top"];
            for sql in queries {
                ensure!(column(&eve, sql).await? == ["7"], "{loss}: {sql}");
            }
            all(&admin, &["REVOKE SELECT ON pay FROM bob", loss]).await?;
            for sql in queries {
                denied(&eve, sql).await?;
            }
            ensure!((column(&admin, unowned).await? == ["of_bob"]) == is_listed, "{loss}");
            admin.update("ALTER VIEW of_bob OWNER TO admin").await?;
            ensure!(column(&eve, queries[0]).await? == ["7"] && column(&admin, unowned).await?.is_empty(), "{loss}");
            all(&admin, &["DROP VIEW of_bob CASCADE", "DROP USER IF EXISTS bob"]).await?;
        }

        // The stored rows of a materialized view close too, and a new user of the owner's name does not open them.
        all(&admin, &["CREATE USER bob ROLE write"]).await?;
        let bob = server.client()?.with_token(&column(&admin, "CREATE API KEY of_bob FOR bob").await?[0]);
        bob.update("CREATE MATERIALIZED VIEW stored AS SELECT k FROM pay").await?;
        all(&admin, &["CREATE VIEW on_top AS SELECT k FROM stored", "GRANT SELECT ON stored, on_top TO eve"]).await?;
        let queries = ["SELECT k FROM stored", "SELECT k FROM on_top"];
        for (change, is_open) in [
            ("ALTER USER bob RENAME TO rob", true),
            ("DROP USER rob", false),
            ("CREATE USER bob", false),
            ("ALTER MATERIALIZED VIEW stored OWNER TO admin", true),
        ] {
            admin.update(change).await?;
            for sql in queries {
                match is_open {
                    true => ensure!(column(&eve, sql).await? == ["7"], "{change}: {sql}"),
                    false => denied(&eve, sql).await?,
                }
            }
            ensure!(column(&admin, unowned).await?.is_empty() == is_open, "{change}");
        }
        all(&admin, &["DROP MATERIALIZED VIEW stored CASCADE", "DROP USER bob"]).await?;

        // By renaming the labels that a policy tests.
        let labeled = [
            "CREATE TYPE level AS ENUM ('open', 'secret')",
            "CREATE TABLE papers (id SERIAL, level level)",
            "ALTER TABLE papers ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY only_open ON papers USING (level = 'open')",
        ];
        all(&admin, &labeled).await?;
        denied(&wes, "ALTER TYPE level RENAME VALUE 'secret' TO 'other'").await?;
        denied(&wes, "ALTER SEQUENCE papers_id_seq RESTART").await?;
        let refused = admin.update("ALTER TYPE level RENAME VALUE 'open' TO 'other'").await;
        ensure!(refused.as_ref().is_err_and(|failure| failure.kind() == ErrorKind::Unsupported), "{refused:?}");

        // By a policy below a view.
        let below = [
            "CREATE TABLE own AS SELECT 'hidden' AS v",
            "CREATE VIEW above AS SELECT v FROM own",
            "ALTER TABLE own ENABLE ROW LEVEL SECURITY",
            "ALTER TABLE own FORCE ROW LEVEL SECURITY",
            "CREATE POLICY guess ON own USING (v IN (SELECT t.v FROM t))",
        ];
        all(&ann, &below).await?;
        denied(&ann, "SELECT * FROM above").await?;
        let refused = ann.update("CREATE POLICY names ON own USING (EXISTS (SELECT missing FROM papers))").await;
        ensure!(refused.as_ref().is_err_and(|failure| !failure.to_string().contains("level")), "{refused:?}");
        admin.update("GRANT SELECT ON t TO ann").await?;
        ensure!(column(&ann, "SELECT * FROM above").await? == ["hidden"]);

        // By replacing a materialized view that was handed over.
        let protected = [
            "CREATE SCHEMA rules",
            "CREATE FUNCTION rules.shows(v TEXT) RETURNS BOOLEAN LANGUAGE SQL AS 'SELECT length(v) = 4'",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY only_short ON t USING (rules.shows(v))",
            "CREATE MATERIALIZED VIEW m AS SELECT 'first' AS v",
            "ALTER MATERIALIZED VIEW m OWNER TO admin",
        ];
        all(&admin, &protected).await?;
        for sql in ["CREATE OR REPLACE MATERIALIZED VIEW m AS SELECT v FROM t", "REFRESH MATERIALIZED VIEW m"] {
            wes.update(sql).await?;
            ensure!(column(&wes, "SELECT v FROM m").await?.is_empty(), "{sql}");
        }
        all(&admin, &["ALTER MATERIALIZED VIEW m OWNER TO admin", "REFRESH MATERIALIZED VIEW m"]).await?;
        ensure!(column(&wes, "SELECT v FROM m").await? == ["hidden"]);

        // By giving a policy another function.
        denied(&wes, "DROP SCHEMA rules CASCADE").await?;
        all(&admin, &["DROP SCHEMA rules CASCADE", "CREATE SCHEMA rules"]).await?;
        denied(&wes, "CREATE FUNCTION rules.shows(v TEXT) RETURNS BOOLEAN LANGUAGE SQL AS 'SELECT true'").await?;
        server.stop().await;
        Ok(())
    });
}

#[test]
fn actions_neither_size_nor_snapshot_a_table_whose_rows_are_hidden() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let setup = [
            "CREATE TABLE t AS SELECT 1 AS k",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE USER wes ROLE write",
        ];
        all(&admin, &setup).await?;
        let wes = server.client()?.with_token(&column(&admin, "CREATE API KEY of_wes FOR wes").await?[0]);
        for (client, count) in [(&admin, 1), (&wes, 0)] {
            let status: serde_json::Value = serde_json::from_slice(&client.action("ancho.cluster_status", "").await?)?;
            let (table, executor) = (&status["tables"][0], &status["executors"][0]);
            ensure!(table["rows"] == count && table["protection"].is_null() == (count == 0), "{status}");
            for number in [&table["bytes"], &table["version"], &table["partitions"], &executor["bytes"]] {
                ensure!((*number == 0) == (count == 0), "{status}");
            }
        }
        for body in
            [r#"{"table": "t"}"#, r#"{"table": "T", "create": true}"#, r#"{"table": "public.t", "unpin": true}"#]
        {
            let refused = wes.action("ancho.snapshots", body).await;
            ensure!(refused.is_err_and(|failure| failure.kind() == ErrorKind::PermissionDenied), "{body}");
        }
        server.stop().await;
        Ok(())
    });
}

#[test]
fn undrop_brings_back_the_creator_and_the_column_grants_that_were_not_revoked() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        all(&admin, &["ALTER SYSTEM SET undo_retention = '1h'", "CREATE USER wes ROLE write"]).await?;
        let wes = server.client()?.with_token(&column(&admin, "CREATE API KEY of_wes FOR wes").await?[0]);
        all(&wes, &["CREATE TABLE p AS SELECT 1 AS a, 2 AS b", "ALTER TABLE p ENABLE ROW LEVEL SECURITY"]).await?;
        let changes = [
            "CREATE ROLE ann",
            "CREATE ROLE bob",
            "CREATE ROLE cy",
            "CREATE ROLE dee",
            "GRANT SELECT (a, b), UPDATE (a) ON p TO ann, bob, cy, dee",
            "DROP TABLE p",
            "REVOKE UPDATE ON p FROM ann",
            "REVOKE ALL ON ALL TABLES IN SCHEMA public FROM cy",
            "DROP ROLE bob",
            "CREATE ROLE bob",
            "CREATE TABLE p (a INT, b INT)",
            "REVOKE SELECT (b) ON p FROM ann, dee",
            "ALTER ROLE dee RENAME TO eve",
        ];
        all(&admin, &changes).await?;
        let listed = |kind: &str| {
            format!(
                "SELECT grantee || ' ' || privilege_type FROM system.grants WHERE object_type = '{kind}' ORDER BY 1"
            )
        };
        let left = ["ann SELECT (a)", "eve SELECT (a)", "eve UPDATE (a)"];
        ensure!(column(&admin, &listed("dropped table")).await? == left);
        admin.update("CREATE USER will ROLE write").await?;
        let will = server.client()?.with_token(&column(&admin, "CREATE API KEY of_will FOR will").await?[0]);
        for sql in ["PURGE DROPPED TABLE p", "UNDROP TABLE p AS taken"] {
            denied(&will, sql).await?;
        }
        ensure!(column(&will, "SELECT table_name FROM system.dropped_tables").await?.is_empty());
        wes.update("UNDROP TABLE p AS back").await?;
        ensure!(column(&admin, &listed("column")).await? == left);
        ensure!(column(&wes, "SELECT a FROM back").await? == ["1"]);
        server.stop().await;
        Ok(())
    });
}

#[test]
fn the_role_write_gives_no_lasting_rights() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        all(&admin, &["CREATE ROLE writers IN ROLE write", "CREATE USER wes IN ROLE writers"]).await?;
        let wes = server.client()?.with_token(&column(&admin, "CREATE API KEY of_wes FOR wes").await?[0]);
        all(&wes, &["CREATE TABLE t AS SELECT 1 AS k", "ALTER TABLE t OWNER TO wes", "REASSIGN OWNED BY wes TO wes"])
            .await?;
        ensure!(column(&admin, "SELECT tableowner FROM pg_catalog.pg_tables WHERE tablename = 't'").await? == ["wes"]);
        for sql in [
            "GRANT SELECT ON t TO PUBLIC",
            "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC",
            "ALTER TABLE t OWNER TO writers",
            "REASSIGN OWNED BY wes TO writers",
            "CREATE SCHEMA AUTHORIZATION wes",
        ] {
            denied(&wes, sql).await?;
        }
        admin.update("REVOKE writers FROM wes").await?;
        denied(&wes, "SELECT * FROM t").await?;
        all(&admin, &["CREATE ROLE team ROLE wes", "GRANT CREATE ON SCHEMA public TO team"]).await?;
        denied(&wes, "REASSIGN OWNED BY wes TO team").await?;
        ensure!(column(&wes, "SELECT current_user").await? == ["wes"]);
        admin.update("ALTER USER wes NOLOGIN").await?;
        ensure!(wes.query("SELECT 1").await.is_err_and(|failure| failure.kind() == ErrorKind::Unauthenticated));
        server.stop().await;
        Ok(())
    });
}

#[test]
fn without_authentication_owners_are_created_and_roles_restrict() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ClusterBuilder::default().start().await?;
        let client = connect(&cluster.postgres_url()).await?;
        let dump = "BEGIN; CREATE TABLE t (k INT, v INT); ALTER TABLE public.t OWNER TO postgres; \
                    ALTER SCHEMA public OWNER TO postgres; COMMIT";
        rows(&client, dump).await?;
        rows(&client, "CREATE ROLE guest; GRANT INSERT (k) ON t TO guest").await?;
        drop(client);
        cluster.restart_schedulers(2).await?;
        let client = connect(&cluster.postgres_url()).await?;
        ensure!(rows(&client, "SELECT tableowner FROM pg_tables WHERE tablename = 't'").await? == ["postgres"]);
        for (sql, state) in [
            ("INSERT INTO t (v) VALUES (1)", "00000"),
            ("SELECT * FROM t", "00000"),
            ("SET ROLE guest", "00000"),
            ("SELECT * FROM t", "42501"),
            ("INSERT INTO t (k) VALUES (1)", "00000"),
            ("INSERT INTO t (v) VALUES (1)", "42501"),
            ("CREATE USER other", "42501"),
            ("ALTER TABLE t OWNER TO guest", "42501"),
            ("RESET ROLE", "00000"),
            ("ALTER TABLE t OWNER TO CURRENT_USER", "00000"),
        ] {
            let found = sqlstate(&client, sql).await;
            ensure!(found == state, "{sql}: {found}, not {state}");
        }
        ensure!(rows(&client, "SELECT tableowner FROM pg_tables WHERE tablename = 't'").await? == ["anonymous"]);
        drop(client);
        cluster.stop().await
    });
}
