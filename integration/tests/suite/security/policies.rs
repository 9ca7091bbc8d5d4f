//! Row policies: PostgreSQL's answers, and nothing that tells of the hidden rows and columns.
mod failing_expressions;

use std::sync::Arc;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    client::{Client, sorted_rows},
    run, turns,
};
use anyhow::{Result, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};

use super::{
    roles::{all, column, compare, denied, start},
    server::Server,
};
use crate::postgres::harness::{connect, rows};

const PASSWORD: &str = "a%20long%20password";

#[test]
fn reads_give_the_answers_of_postgresql() {
    run(compare(include_str!("policies/reads.sql")));
}

#[test]
fn writes_give_the_answers_of_postgresql() {
    run(compare(include_str!("policies/writes.sql")));
}

#[test]
fn definitions_give_the_answers_of_postgresql() {
    run(compare(include_str!("policies/definitions.sql")));
}

async fn refused(client: &Client, sql: &str, kind: ErrorKind) -> Result<()> {
    let outcome = client.update(sql).await;
    ensure!(outcome.as_ref().is_err_and(|failure| failure.kind() == kind), "{sql}: {outcome:?}");
    Ok(())
}

/// A new user's API key.
async fn user(admin: &Client, name: &str, role: &str) -> Result<String> {
    admin.update(&format!("CREATE USER {name} PASSWORD 'a long password' ROLE {role}")).await?;
    Ok(column(admin, &format!("CREATE API KEY {name} FOR {name}")).await?.remove(0))
}

/// Two datasets over one file, of which `live` stores no rows; and the results cache.
async fn apply_datasets(server: &Server, hidden: &str) -> Result<()> {
    let path = server.files.join("rows.csv");
    std::fs::write(&path, format!("tenant,n\nann,10\n{hidden}"))?;
    let from = format!("from: 'file://{}'", path.display());
    let spec = format!(
        "runtime:\n  caching:\n    sql_results:\n      enabled: true\n      item_ttl: 1h\ndatasets:\n  \
         - {{name: loaded, {from}, acceleration: {{enabled: true}}}}\n  - {{name: live, {from}, acceleration: {{enabled: false}}}}\n"
    );
    server.admin()?.apply(&spec).await?;
    Ok(())
}

/// One of two clusters, in which the users may read the same. The first is `ann`.
struct Side {
    server: Server,
    keys: Vec<(&'static str, String)>,
}

impl Side {
    /// With `has_more`, the hidden rows are many, and make the probes' expressions fail.
    async fn new(has_more: bool, users: &[(&'static str, &str)], probes: &str) -> Result<Self> {
        let server = start().await?;
        let admin = server.admin()?;
        let (count, secret) = if has_more { (500, "a") } else { (0, "b") };
        let mut keys = Vec::new();
        for (name, role) in users {
            keys.push((*name, user(&admin, name, role).await?));
        }
        apply_datasets(&server, if has_more { "bob,0\nbob,7\n" } else { "" }).await?;
        let setup = [
            "CREATE TABLE t (id INT PRIMARY KEY, tenant TEXT, n INT, note TEXT, secret TEXT) \
             WITH (indexes = 'n', maintained_aggregates = 'count(*); count(*), sum(n) GROUP BY tenant') \
             PARTITION BY (bucket(2, id))",
            &format!(
                "INSERT INTO t SELECT * FROM (VALUES (1, 'ann', 10, '1', '{secret}'), (2, 'ann', 20, '2', NULL)) \
                 UNION ALL SELECT 100 + value, 'bob', value % 2 * 99, 'x', 'c' FROM range({count})"
            ),
            "UPDATE t SET note = '3' WHERE id = 2",
            "CREATE TABLE teams (team TEXT, member TEXT)",
            "INSERT INTO teams VALUES ('red', 'ann'), ('red', 'rita')",
            "CREATE TABLE orders (id INT, team TEXT, amount INT) PARTITION BY (team)",
            &format!(
                "INSERT INTO orders SELECT 1, 'red', 10 UNION ALL SELECT value, 't' || value % 3, 0 FROM range({count})"
            ),
            "CREATE POLICY own ON t USING (tenant = current_user)",
            "CREATE POLICY own ON loaded USING (tenant = current_user)",
            "CREATE POLICY own ON live USING (tenant = current_user)",
            "CREATE POLICY own ON orders USING (team IN (SELECT team FROM teams WHERE member = current_user))",
            "CREATE VIEW masked AS SELECT id, CASE WHEN current_user = 'admin' THEN secret END AS secret FROM t WHERE id < 3",
            "GRANT SELECT (id, tenant, n, note), UPDATE ON t TO ann",
            "GRANT SELECT, INSERT, DELETE ON orders TO ann",
            "GRANT SELECT ON teams, masked, loaded, live TO ann",
            "GRANT CREATE ON SCHEMA public TO ann",
        ];
        all(&admin, &setup).await?;
        // Plans and results from before the policies held must not serve.
        let ann = server.client()?.with_token(&keys[0].1);
        for sql in probes.lines().filter(|sql| sql.starts_with("SELECT")) {
            for client in [&admin, &ann] {
                drop(client.query(sql).await);
            }
        }
        for table in ["t", "orders", "loaded", "live"] {
            admin.update(&format!("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")).await?;
        }
        Ok(Self { server, keys })
    }

    /// A table of which `ann` sees two columns. The others have this prefix, and with `has_more` there is a further one.
    async fn add_people(&self, prefix: &str, has_more: bool) -> Result<()> {
        let more = if has_more { format!(", {prefix}_more SERIAL") } else { String::new() };
        let setup = [
            &format!(
                "CREATE TABLE people (id INT, name TEXT, {prefix}_key INT PRIMARY KEY DEFAULT 1, \
                 {prefix}_pay INT DEFAULT 5 CHECK ({prefix}_pay > id), {prefix}_code INT NOT NULL{more}) \
                 WITH (indexes = '{prefix}_code') PARTITION BY (bucket(2, {prefix}_key))"
            ),
            &format!("INSERT INTO people (id, name, {prefix}_code) VALUES (1, 'ann', 7)"),
            "GRANT SELECT (id, name), INSERT (id, name), UPDATE (id, name), DELETE ON people TO ann",
        ];
        all(&self.server.admin()?, &setup).await
    }

    /// What each user gets over each protocol.
    async fn answers(&self, probes: &str) -> Result<Vec<String>> {
        let (http, mut answers) = (reqwest::Client::builder().no_proxy().build()?, Vec::new());
        let url = self.server.http_url(0);
        for (name, key) in &self.keys {
            let flight = self.server.client()?.with_token(key);
            let port = connect(&self.server.postgres_url(name, PASSWORD)).await?;
            for sql in probes.lines() {
                // The second run finds warm caches.
                for _ in 0..2 {
                    let answer = flight.query(sql).await.map(|answer| sorted_rows(&answer).ok());
                    answers.push(format!("{name}, Flight SQL: {sql}: {:?}", answer.map_err(|own| own.to_string())));
                }
                let answer = rows(&port, sql).await;
                let answer = answer.map_err(|error| error.as_db_error().map(|own| format!("{:?} {own}", own.code())));
                answers.push(format!("{name}, PostgreSQL: {sql}: {answer:?}"));
                let response = http.post(format!("{url}/v1/sql")).bearer_auth(key).body(sql.to_owned()).send().await?;
                answers.push(format!("{name}, HTTP: {sql}: {} {}", response.status(), response.text().await?.trim()));
            }
        }
        Ok(answers)
    }
}

const PROBES: &str = include_str!("policies/probes.sql");

/// The answers to the probes, which must be equal on both sides and include the `expected` ones.
async fn answers_alike(few: &Side, many: &Side, probes: &str, expected: &[&str]) -> Result<()> {
    let (wanted, found) = tokio::try_join!(few.answers(probes), many.answers(probes))?;
    let differences = wanted.iter().zip(&found).filter(|(wanted, found)| wanted != found);
    let differences = Vec::from_iter(differences.map(|(wanted, found)| format!("{wanted}\n{found}")));
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    // Equal answers prove nothing if all are errors.
    for expected in expected {
        ensure!(found.iter().any(|answer| answer == expected), "{expected}\n{}", found.join("\n"));
    }
    Ok(())
}

#[test]
fn clusters_that_differ_in_hidden_rows_and_columns_answer_alike() {
    run(async {
        let _turn = turns::shared().await?;
        let users = [("ann", "none")];
        let (few, many) = tokio::try_join!(Side::new(false, &users, PROBES), Side::new(true, &users, PROBES))?;
        let expected = [
            r#"ann, Flight SQL: SELECT count(*) AS c FROM t: Ok(Some([["2"]]))"#,
            r#"ann, PostgreSQL: SELECT id FROM t WHERE 100 / n > 4 ORDER BY id: Ok(["1", "2"])"#,
            r#"ann, PostgreSQL: SELECT id, note FROM t FOR VERSION AS OF 1 ORDER BY id: Ok(["1|1", "2|2"])"#,
        ];
        answers_alike(&few, &many, PROBES, &expected).await?;
        ensure!(column(&many.server.admin()?, "SELECT count(*) FROM t").await? == ["502"]);

        // A refresh counts hidden rows too.
        let (admin, ann) = (many.server.admin()?, many.server.client()?.with_token(&many.keys[0].1));
        ann.update("CREATE MATERIALIZED VIEW own_total AS SELECT sum(n) AS n FROM t").await?;
        admin.update("DELETE FROM t WHERE id = 100").await?;
        ann.update("REFRESH MATERIALIZED VIEW own_total").await?;
        let reported = "SELECT count(mode) + count(reason) + count(rows_changed) FROM system.refreshes WHERE table_name = 'own_total'";
        ensure!(column(&admin, reported).await? == ["4"] && column(&ann, reported).await? == ["0"]);
        admin.update("DROP MATERIALIZED VIEW own_total").await?;

        tokio::try_join!(few.add_people("left", false), many.add_people("right", true))?;
        let expected = [r#"ann, PostgreSQL: SELECT id, name FROM people: Ok(["1|ann"])"#];
        answers_alike(&few, &many, include_str!("policies/column_probes.sql"), &expected).await?;
        few.server.stop().await;
        many.server.stop().await;
        Ok(())
    });
}

mod full {
    use ancho_integration::{run, turns};
    use anyhow::ensure;

    use super::{PROBES, Side, answers_alike, column};

    #[test]
    fn two_users_get_the_same_answers_to_many_more_statements() {
        run(async {
            let _turn = turns::shared().await?;
            let probes = format!("{PROBES}{}", include_str!("policies/more_probes.sql"));
            let users = [("ann", "none"), ("rita", "read")];
            let (few, many) = tokio::try_join!(Side::new(false, &users, &probes), Side::new(true, &users, &probes))?;
            let expected = [
                r#"ann, PostgreSQL: SELECT * FROM live ORDER BY tenant: Ok(["ann|10"])"#,
                r#"rita, HTTP: SELECT count(*) AS c FROM orders: 200 OK [{"c":1}]"#,
            ];
            answers_alike(&few, &many, &probes, &expected).await?;
            let ann = many.server.client()?.with_token(&many.keys[0].1);
            many.server.admin()?.update("ALTER POLICY own ON loaded USING (FALSE)").await?;
            ensure!(column(&ann, "SELECT * FROM loaded ORDER BY tenant").await?.is_empty());
            few.server.stop().await;
            many.server.stop().await;
            Ok(())
        });
    }
}

#[test]
fn look_ups_keep_their_short_path_and_jwts_their_own_plans() {
    run(async {
        const LOOK_UP: &str = "SELECT n FROM t WHERE id = 1";
        let _turn = turns::shared().await?;
        let server = start().await?;
        let setup = [
            "CREATE TABLE t (id BIGINT PRIMARY KEY, tenant TEXT, n BIGINT)",
            "INSERT INTO t VALUES (1, 'red', 10), (2, 'jwt:eve', 20)",
            "CREATE ROLE staff",
            "GRANT SELECT ON t TO PUBLIC",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY own ON t USING (tenant = current_user OR tenant = current_setting('app.tenant', true))",
            "CREATE POLICY everything ON t TO staff USING (TRUE)",
        ];
        all(&server.admin()?, &setup).await?;
        let as_eve = |roles: &[&str]| -> Result<Client> {
            Ok(server.client()?.with_token(&server.provider.sign_for("eve", roles)?))
        };
        let (member, stranger) = (as_eve(&["staff"])?, as_eve(&["other"])?);
        for _ in 0..2 {
            ensure!(column(&member, LOOK_UP).await? == ["10"]);
            ensure!(column(&stranger, LOOK_UP).await?.is_empty());
            ensure!(column(&member, "SELECT sum(n) FROM t").await? == ["30"]);
            ensure!(column(&stranger, "SELECT sum(n) FROM t").await? == ["20"]);
        }
        stranger.update("SET app.tenant = 'red'").await?;
        ensure!(column(&stranger, LOOK_UP).await? == ["10"]);
        let plans = column(&stranger, &format!("EXPLAIN {LOOK_UP}")).await?;
        ensure!(plans.iter().any(|kind| kind == "short_path"), "{plans:?}");

        let writer = server.client()?.with_token(&user(&server.admin()?, "wes", "none").await?);
        server.admin()?.update("GRANT CREATE ON SCHEMA public TO wes").await?;
        let create = "CREATE MATERIALIZED VIEW ids AS SELECT id FROM t";
        writer.update("SET app.tenant = 'red'").await?;
        refused(&writer, create, ErrorKind::Unsupported).await?;
        all(&writer, &["RESET app.tenant", create, "DROP MATERIALIZED VIEW ids"]).await?;

        let checked = [
            "GRANT UPDATE ON t TO PUBLIC",
            "CREATE POLICY small ON t AS RESTRICTIVE FOR UPDATE USING (TRUE) WITH CHECK (n < 100)",
        ];
        all(&server.admin()?, &checked).await?;
        stranger.update("UPDATE t SET n = n + 50 WHERE id = 2").await?;
        for sql in ["n = n + 50", "n = NULL", "tenant = 'blue'"] {
            refused(&stranger, &format!("UPDATE t SET {sql} WHERE id = 2"), ErrorKind::PermissionDenied).await?;
        }
        ensure!(column(&stranger, "SELECT n FROM t WHERE id = 2").await? == ["70"]);
        server.stop().await;
        Ok(())
    });
}

#[test]
fn loads_are_checked_and_the_role_write_is_restricted() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let setup = [
            "CREATE TABLE t (id BIGINT PRIMARY KEY, tenant TEXT) WITH (on_conflict = 'replace')",
            "INSERT INTO t VALUES (1, 'bob')",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY own ON t USING (tenant = current_user)",
        ];
        all(&admin, &setup).await?;
        let wes = server.client()?.with_token(&user(&admin, "wes", "write").await?);
        let batch = |id: i64, tenant: &str| {
            let (id, tenant) = (Int64Array::from(vec![id]), StringArray::from(vec![tenant]));
            RecordBatch::try_from_iter([("id", Arc::new(id) as ArrayRef), ("tenant", Arc::new(tenant) as ArrayRef)])
        };
        wes.append("t", batch(2, "wes")?).await?;
        ensure!(wes.append("t", batch(3, "bob")?).await.is_err_and(|own| own.kind() == ErrorKind::PermissionDenied));
        // Neither replaces the hidden row of its key.
        ensure!(wes.append("t", batch(1, "wes")?).await.is_err_and(|own| own.kind() == ErrorKind::Invalid));
        refused(&wes, "INSERT INTO t VALUES (1, 'wes')", ErrorKind::Invalid).await?;
        for sql in [
            "INSERT OR REPLACE INTO t VALUES (1, 'wes')",
            "INSERT OVERWRITE t VALUES (4, 'wes')",
            "INSERT INTO t SELECT id + 10, 'wes' FROM __ancho_rows.t ON CONFLICT DO NOTHING",
            "UPDATE t SET t.tenant = 'bob'",
            "TRUNCATE t",
            "DROP TABLE t",
            "CREATE OR REPLACE TABLE t AS SELECT * FROM t",
            "ALTER TABLE t RENAME TO u",
            "ALTER TABLE t DISABLE ROW LEVEL SECURITY",
            "CREATE SNAPSHOT OF t",
            "RESTORE TABLE t TO VERSION 1",
        ] {
            refused(&wes, sql, ErrorKind::PermissionDenied).await?;
        }

        let port = connect(&server.postgres_url("wes", PASSWORD)).await?;
        for (row, state) in [("5\twes\n", None), ("6\tbob\n", Some("42501"))] {
            let copied = async {
                let mut sink = Box::pin(port.copy_in::<_, Bytes>("COPY t FROM STDIN").await?);
                sink.send(Bytes::from_static(row.as_bytes())).await?;
                sink.as_mut().finish().await
            };
            let error = copied.await.err();
            ensure!(error.as_ref().and_then(|error| Some(error.code()?.code())) == state, "{row}: {error:?}");
        }
        let exported: Vec<Bytes> = port.copy_out("COPY t TO STDOUT").await?.try_collect().await?;
        ensure!(exported.concat().len() == "2\twes\n5\twes\n".len(), "{exported:?}");
        drop(port);
        ensure!(column(&admin, "SELECT tenant FROM t ORDER BY id").await? == ["bob", "wes", "wes"]);
        server.stop().await;
        Ok(())
    });
}

#[test]
fn only_its_owner_redefines_what_a_policy_or_a_view_over_a_protected_table_depends_on() {
    run(async {
        const FUNCTION: &str = "FUNCTION is_open(k BIGINT) RETURNS BOOLEAN LANGUAGE SQL RETURN";
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let wes = server.client()?.with_token(&user(&admin, "wes", "write").await?);
        let setup = [
            "CREATE TABLE t AS SELECT * FROM (VALUES (1), (2)) AS s (k)",
            "CREATE SCHEMA lists",
            "CREATE TABLE lists.open AS SELECT 1 AS k, 2 AS other",
            "CREATE TABLE members AS SELECT 0 AS k",
            &format!("CREATE {FUNCTION} k = 1"),
            "CREATE FUNCTION shows(k BIGINT) RETURNS BOOLEAN LANGUAGE SQL RETURN is_open(k)",
            "CREATE VIEW keys AS SELECT k FROM lists.open",
            "CREATE VIEW shown AS SELECT k FROM t WHERE shows(k) OR k IN (SELECT k FROM keys)",
        ];
        all(&admin, &setup).await?;
        // As long as nothing is protected, the role is enough.
        all(&wes, &[&format!("CREATE OR REPLACE {FUNCTION} k < 2"), "CREATE VIEW own AS SELECT 0 AS k"]).await?;
        let policy = "CREATE POLICY listed ON t USING (k IN (SELECT k FROM members UNION ALL SELECT k FROM own))";
        all(&admin, &["ALTER TABLE t ENABLE ROW LEVEL SECURITY", policy]).await?;
        for sql in [
            &format!("CREATE OR REPLACE {FUNCTION} TRUE"),
            "DROP FUNCTION is_open CASCADE",
            "CREATE OR REPLACE VIEW keys AS SELECT 2 AS k",
            "ALTER VIEW keys RENAME TO former",
            "DROP VIEW keys",
            "CREATE OR REPLACE TABLE lists.open AS SELECT 2 AS k",
            "ALTER TABLE lists.open RENAME COLUMN k TO former",
            "ALTER TABLE members RENAME TO former",
            "DROP TABLE lists.open",
            "DROP SCHEMA lists CASCADE",
        ] {
            refused(&wes, sql, ErrorKind::PermissionDenied).await?;
        }
        all(&wes, &["CREATE OR REPLACE VIEW own AS SELECT -1 AS k", "ANALYZE members"]).await?;
        ensure!(column(&wes, "SELECT k FROM shown").await? == ["1"]);

        all(&admin, &["DROP TABLE lists.open"]).await?;
        wes.update("CREATE TABLE lists.mine AS SELECT 2 AS k").await?;
        for sql in ["CREATE VIEW lists.open AS SELECT 2 AS k", "ALTER TABLE lists.mine RENAME TO open"] {
            refused(&wes, sql, ErrorKind::PermissionDenied).await?;
        }
        server.stop().await;
        Ok(())
    });
}

#[test]
fn policies_outlast_reloads_replacements_and_drops() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let admin = server.admin()?;
        let rita = server.client()?.with_token(&user(&admin, "rita", "read").await?);
        apply_datasets(&server, "rita,1\n").await?;
        admin.update("CREATE TABLE t WITH (undo_retention = '1h') AS SELECT * FROM loaded").await?;
        for table in ["t", "loaded"] {
            admin.update(&format!("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")).await?;
            admin.update(&format!("CREATE POLICY own ON {table} USING ({table}.tenant = current_user)")).await?;
        }
        std::fs::write(server.files.join("rows.csv"), "tenant,n\nann,10\nrita,2\n")?;
        admin.action("ancho.refresh", r#"{"table": "loaded"}"#).await?;
        ensure!(column(&rita, "SELECT n FROM loaded").await? == ["2"]);
        for (change, table, seen) in [
            ("RESTORE TABLE t TO VERSION 1 AS copied", "copied", "1"),
            ("CREATE OR REPLACE TABLE t WITH (undo_retention = '1h') AS SELECT * FROM loaded", "t", "2"),
            ("ALTER TABLE t PARTITION BY (bucket(2, n))", "t", "2"),
            ("DROP TABLE t", "copied", "1"),
            ("UNDROP TABLE t AS back", "back", "2"),
        ] {
            admin.update(change).await?;
            let found = column(&rita, &format!("SELECT n FROM {table}")).await?;
            ensure!(found == [seen], "{change}: {found:?}");
        }
        server.stop().await;
        Ok(())
    });
}

/// Whether the snapshots of `t` that a client gets include this one.
async fn lists(client: &Client, id: &str) -> bool {
    let answer = client.action("ancho.snapshots", r#"{"table": "t"}"#).await;
    answer.is_ok_and(|body| String::from_utf8_lossy(&body).contains(id))
}

#[test]
fn the_snapshots_of_a_dropped_table_with_policies_stay_with_its_owner() {
    run(async {
        let _turn = turns::shared().await?;
        let server = start().await?;
        let (admin, store) = (server.admin()?, tempfile::tempdir()?);
        admin.apply(&format!("runtime: {{state: {{location: 'file://{}/'}}}}", store.path().display())).await?;
        let olga = server.client()?.with_token(&user(&admin, "olga", "write").await?);
        let wes = server.client()?.with_token(&user(&admin, "wes", "write").await?);
        let mut ids = Vec::new();
        for table in ["t", "plain"] {
            let create = format!("CREATE TABLE {table} WITH (undo_retention = '1h') AS SELECT 'secret' AS note");
            olga.update(&create).await?;
            olga.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
            let newest = format!("SELECT snapshot_id FROM system.snapshots WHERE table_name = '{table}'");
            ids.push(column(&admin, &newest).await?.remove(0));
        }
        let (id, of_plain) = (&ids[0], &ids[1]);
        let read = format!("SELECT note FROM t FOR SNAPSHOT AS OF '{id}'");
        // The snapshot is older than the row security.
        all(&olga, &["ALTER TABLE t ENABLE ROW LEVEL SECURITY", "DROP TABLE plain PURGE"]).await?;
        ensure!(column(&wes, &format!("SELECT note FROM plain FOR SNAPSHOT AS OF '{of_plain}'")).await? == ["secret"]);
        for change in ["DROP TABLE t", "PURGE DROPPED TABLE t", "CREATE TABLE t AS SELECT 'new' AS note"] {
            admin.update(change).await?;
            denied(&wes, &read).await?;
            refused(&wes, &format!("RESTORE TABLE t FROM SNAPSHOT '{id}' AS u"), ErrorKind::PermissionDenied).await?;
            ensure!(!lists(&wes, id).await && lists(&olga, id).await, "{change}");
            ensure!(column(&olga, &read).await? == ["secret"], "{change}");
        }
        for sql in [format!("RESTORE TABLE t FROM SNAPSHOT '{id}'"), format!("PIN SNAPSHOT '{id}' OF t")] {
            refused(&wes, &sql, ErrorKind::PermissionDenied).await?;
        }
        olga.update(&format!("RESTORE TABLE t FROM SNAPSHOT '{id}' AS u")).await?;
        ensure!(column(&olga, "SELECT note FROM u").await? == ["secret"]);
        ensure!(column(&wes, "SELECT note FROM u").await?.is_empty());

        // Now the cluster knows as little of the table as of one that an earlier release dropped.
        admin.update("CREATE SNAPSHOT OF t").await?;
        denied(&wes, &read).await?;
        ensure!(!lists(&wes, id).await && lists(&admin, id).await);
        ensure!(column(&admin, &read).await? == ["secret"]);
        server.stop().await;
        Ok(())
    });
}
