//! Notices over HTTP and Flight SQL: clauses without effect.
use ancho_core::notice::Notices;
use ancho_integration::{cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

/// Statements, and what has no effect in them.
const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("CREATE TABLE IF NOT EXISTS t (k INT PRIMARY KEY, s VARCHAR(2))", "the length of a string type"),
    ("CREATE TABLE IF NOT EXISTS a (k INT(11)[])", "the display width of an integer type"),
    ("CREATE TABLE IF NOT EXISTS a (k INT, PRIMARY KEY (k DESC))", "an order or operator class in a primary key"),
    ("CREATE TABLE IF NOT EXISTS a (k INT, PRIMARY KEY (k) DEFERRABLE)", "DEFERRABLE"),
    ("CREATE OR REPLACE TABLE c (k INT, PRIMARY KEY (k) INITIALLY DEFERRED)", "INITIALLY DEFERRED"),
    (
        "CREATE OR REPLACE TABLE c (k INT, PRIMARY KEY (k) NOT ENFORCED)",
        "a primary key is always enforced; NOT ENFORCED",
    ),
    ("CREATE OR REPLACE TABLE c (k INT GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME public.c_k CACHE 5))", "CACHE 5"),
    ("CREATE OR ALTER TABLE IF NOT EXISTS a (k INT)", "OR ALTER"),
    ("CREATE OR REPLACE VIEW v AS SELECT k FROM t WITH (NOLOCK)", "a table hint"),
    ("DROP VIEW IF EXISTS w PURGE", "PURGE"),
    ("INSERT OR REPLACE INTO t VALUES (1, CAST('a' AS CHAR(1)))", "the length of a string type"),
    ("INSERT /*+ append */ INTO t VALUES (2, 'b') ON CONFLICT DO NOTHING", "an optimizer hint inside a statement"),
    ("DELETE /*+ parallel */ FROM t WHERE k = 3", "an optimizer hint inside a statement"),
    ("SELECT s FROM t WITH (NOLOCK) WHERE k = 1", "a table hint"),
    ("WITH q AS NOT MATERIALIZED (SELECT k FROM t) SELECT count(*) FROM q", "NOT MATERIALIZED"),
    ("SELECT k FROM t DISTRIBUTE BY k", "DISTRIBUTE BY"),
    ("SELECT t.k FROM t GLOBAL JOIN t AS u ON t.k = u.k", "GLOBAL before JOIN"),
    ("SELECT row_number() IGNORE NULLS OVER () FROM t", "IGNORE NULLS or RESPECT NULLS of row_number"),
    ("DESCRIBE EXTENDED t", "EXTENDED or FORMATTED"),
    ("SHOW TERSE SCHEMAS", "TERSE"),
];

/// The notices in the headers, and the body.
async fn post(http: &reqwest::Client, url: &str, sql: &str) -> Result<(Vec<String>, Value)> {
    let (response, notices) = (http.post(url).body(sql.to_owned()).send().await?, Notices::default());
    notices.read_from(response.headers());
    Ok((notices.all(), serde_json::from_slice(&response.bytes().await?)?))
}

#[test]
fn clients_are_told_what_had_no_effect() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let http = reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false).build()?;
        let address = cluster.http_address().context("the HTTP port")?;
        let url = format!("http://{address}/v1/sql");
        for (sql, clause) in WITHOUT_EFFECT {
            // The second time it comes from a cached plan or a template.
            for _ in 0..2 {
                let (notices, body) = post(&http, &url, sql).await?;
                ensure!(notices == [format!("{clause} has no effect")], "{sql}: {notices:?} {body}");
            }
        }
        for sql in [
            "CREATE SCHEMA x",
            "DROP SCHEMA x PURGE",
            "CREATE TABLE IF NOT EXISTS t (s TEXT COLLATE NOCASE)",
            "SELECT * FROM v",
            "BEGIN; DELETE FROM t; ROLLBACK",
            "BEGIN; CREATE TABLE b (k INT); COMMIT",
            "BEGIN; DROP TABLE b; ROLLBACK",
            "SELECT * FROM b",
        ] {
            let (notices, body) = post(&http, &url, sql).await?;
            ensure!(notices.is_empty() && body["code"].is_null(), "{sql}: {notices:?} {body}");
        }

        let script = "BEGIN; SELECT * FROM t WITH (NOLOCK); DROP TABLE a; ROLLBACK";
        let background = format!("http://{address}/v1/queries?wait_ms=30000");
        for url in [&url, &background] {
            let (_, body) = post(&http, url, script).await?;
            ensure!(body["notices"] == json!(["a table hint has no effect"]), "{body}");
        }
        let (_, body) = post(&http, &url, "BEGIN; DROP TABLE b; CREATE TABLE b AS SELECT 1 / 0; COMMIT").await?;
        ensure!(body["sqlstate"] == "22012", "{body}");
        let (_, body) = post(&http, &url, "SELECT k FROM b").await?;
        ensure!(body["code"].is_null(), "{body}");
        cluster.stop().await
    });
}
