//! The results cache serves no stale rows, and neither it nor a materialized view gets around privileges.
use std::fs;

use ancho_integration::{Client, client::first_column, run, turns};
use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::server::{ADMIN_PASSWORD, LIMIT, Server};
use crate::{
    loading::integer,
    postgres::harness::{connect, rows},
};

const SUM: &str = "SELECT sum(k) AS n FROM v";

/// A user of one scheduler's HTTP port.
struct User {
    http: reqwest::Client,
    url: String,
    key: String,
}

impl User {
    /// The cache status and `n`, such as `HIT 3`, or else the HTTP status.
    async fn send(&self, body: Value, cache_control: &str) -> Result<String> {
        let request = self.http.post(&self.url).bearer_auth(&self.key).header("cache-control", cache_control);
        let response = request.header("content-type", "application/json").body(body.to_string()).send().await?;
        if !response.status().is_success() {
            return Ok(response.status().as_str().to_owned());
        }
        let status =
            response.headers().get("results-cache-status").map_or(Ok("OFF"), |value| value.to_str())?.to_owned();
        Ok(format!("{status} {}", serde_json::from_str::<Value>(&response.text().await?)?[0]["n"]))
    }

    async fn ask(&self, sql: &str) -> Result<String> {
        self.send(json!({ "sql": sql }), "").await
    }

    async fn twice(&self, sql: &str) -> Result<String> {
        Ok(format!("{}, {}", self.ask(sql).await?, self.ask(sql).await?))
    }
}

async fn user(server: &Server, admin: &Client, scheduler: usize, name: &str, role: &str) -> Result<User> {
    admin.update(&format!("CREATE USER {name} ROLE {role}")).await?;
    let key = first_column(&admin.query(&format!("CREATE API KEY {name} FOR {name}")).await?)?.remove(0);
    let http = reqwest::Client::builder().no_proxy().build()?;
    Ok(User { http, url: format!("{}/v1/sql", server.http_url(scheduler)), key })
}

/// `admin` writes through another scheduler than `ann` reads.
async fn nothing_is_stale(server: &Server, admin: &Client, ann: &User) -> Result<()> {
    for (change, sum) in [
        ("INSERT INTO t VALUES (4)", 7),
        ("CREATE OR REPLACE VIEW v AS SELECT 2 * k AS k FROM t", 14),
        ("CREATE OR REPLACE TABLE t AS SELECT 5 AS k", 10),
        ("CREATE OR REPLACE TABLE t AS SELECT 6 AS k", 12),
    ] {
        admin.update(change).await?;
        assert_eq!(ann.twice(SUM).await?, format!("MISS {sum}, HIT {sum}"), "{change}");
    }
    for (control, answer) in [("no-cache", "BYPASS 12"), ("max-age=0", "MISS 12"), ("max-stale=60", "HIT 12")] {
        assert_eq!(ann.send(json!({ "sql": SUM }), control).await?, answer);
    }
    for (bound, control, answer) in [(0, "no-store", "MISS 1"), (0, "", "MISS 1"), (9, "", "MISS 0"), (0, "", "HIT 1")]
    {
        let body = json!({ "sql": "SELECT count(*) AS n FROM t WHERE k > $1", "parameters": [bound] });
        assert_eq!(ann.send(body, control).await?, answer);
    }
    let file = server.files.join("a.csv");
    fs::write(&file, "k\n1\n")?;
    admin.apply(&format!("datasets: [{{name: direct, from: 'file://{}'}}]", file.display())).await?;
    for from in [
        "t WHERE k > (SELECT random())",
        "t WHERE now() > TIMESTAMP '2020-01-01 00:00:00'",
        "t WHERE current_setting('timezone') <> ''",
        "system.executors",
        "direct",
        &format!("read_csv('{}')", file.display()),
    ] {
        assert_eq!(ann.twice(&format!("SELECT count(*) AS n FROM {from}")).await?, "BYPASS 1, BYPASS 1", "{from}");
    }
    assert_eq!(ann.twice("SELECT k AS n, repeat('x', k * 5000) AS wide FROM t").await?, "MISS 6, MISS 6");
    // Each fits, but not all together.
    let padded = |n: usize| format!("SELECT {n} AS n, repeat('x', k * 1500) AS wide FROM t");
    for n in 0..8 {
        ann.ask(&padded(n)).await?;
    }
    assert_eq!([ann.ask(&padded(7)).await?, ann.ask(&padded(0)).await?], ["HIT 7", "MISS 0"]);
    Ok(())
}

async fn all_ports_share_it(server: &Server, cy: &User) -> Result<()> {
    let flight = server.client()?.with_token(&cy.key);
    assert_eq!((integer(&flight, SUM).await?, integer(&flight, SUM).await?), (12, 12));
    assert_eq!(cy.ask(SUM).await?, "HIT 12");
    let inside = flight.begin().await?;
    inside.update("INSERT INTO t VALUES (1)").await?;
    assert_eq!((integer(&inside, SUM).await?, integer(&flight, SUM).await?), (14, 12));
    inside.roll_back().await?;

    let port = connect(&server.postgres_url("cy", &cy.key)).await?;
    let hour = "SELECT extract(hour FROM TIMESTAMPTZ '2020-01-01 00:00:00+00')::int + k AS n FROM t";
    rows(&port, "SET dialect = 'ancho'").await?;
    for (zone, expected) in [("SET TIME ZONE 'Asia/Tokyo'", "15"), ("RESET timezone", "6")] {
        rows(&port, zone).await?;
        assert_eq!([rows(&port, hour).await?, rows(&port, hour).await?].concat(), [expected; 2]);
    }
    assert_eq!(cy.ask(hour).await?, "HIT 6");
    let extended = "SELECT max(k) AS n FROM t";
    port.query(extended, &[]).await?;
    assert_eq!(cy.ask(extended).await?, "HIT 6");
    Ok(())
}

async fn functions_are_current_and_have_owners(server: &Server, admin: &Client, ann: &User) -> Result<()> {
    let replace = |name: &str, value: i32| format!("CREATE OR REPLACE FUNCTION {name}() RETURNS INT RETURN {value}");
    let call = "SELECT max(f()) AS n FROM t";
    let di = server.client()?.with_token(&user(server, admin, 0, "di", "none").await?.key);
    admin.update("GRANT CREATE ON SCHEMA public TO di").await?;
    for value in [1, 2] {
        di.update(&replace("f", value)).await?;
        assert_eq!(ann.twice(call).await?, format!("MISS {value}, HIT {value}"));
    }
    admin.update(&replace("g", 1)).await?;
    let outcome = format!("{:?}", di.update(&replace("g", 2)).await);
    ensure!(outcome.contains("needs to own function g"), "{outcome}");
    admin.update("DROP USER di").await?;
    let successor = server.client()?.with_token(&user(server, admin, 0, "di", "none").await?.key);
    let outcome = format!("{:?}", successor.update("DROP FUNCTION f").await);
    ensure!(outcome.contains("needs to own function f"), "{outcome}");
    Ok(())
}

async fn labels_are_current(admin: &Client, ann: &User) -> Result<()> {
    for sql in ["CREATE TYPE e AS ENUM ('a', 'b')", "CREATE TABLE labeled (x e)", "INSERT INTO labeled VALUES ('a')"] {
        admin.update(sql).await?;
    }
    let last = "SELECT CAST(enum_last(x) AS TEXT) AS n FROM labeled";
    assert_eq!(ann.twice(last).await?, r#"MISS "b", HIT "b""#);
    admin.update("ALTER TYPE e ADD VALUE 'c'").await?;
    assert_eq!(ann.twice(last).await?, r#"MISS "c", HIT "c""#);
    Ok(())
}

async fn privileges_hold(server: &Server, admin: &Client, bo: &User) -> Result<()> {
    let (own, create) = (server.client()?.with_token(&bo.key), format!("CREATE MATERIALIZED VIEW m AS {SUM}"));
    admin.update("GRANT CREATE ON SCHEMA public TO bo").await?;
    assert_eq!([bo.ask(SUM).await?, bo.ask(&create).await?], ["403"; 2]);
    admin.update("GRANT SELECT ON v TO bo").await?;
    assert_eq!(bo.twice(SUM).await?, "MISS 12, HIT 12");
    own.update(&create).await?;
    own.update("REFRESH MATERIALIZED VIEW m").await?;
    admin.update("REVOKE SELECT ON v FROM bo").await?;
    assert_eq!(bo.ask(SUM).await?, "403");
    // Also an admin's refresh reads as the owner, whose successor of the same name is another user.
    for changes in [&["INSERT INTO t VALUES (1)"][..], &["DROP USER bo", "CREATE USER bo ROLE read"][..]] {
        for change in changes {
            admin.update(change).await?;
        }
        let outcome = format!("{:?}", admin.update("REFRESH MATERIALIZED VIEW m").await);
        ensure!(outcome.contains("user bo needs SELECT on table v"), "{outcome}");
    }
    assert_eq!(integer(admin, "SELECT n FROM m").await?, 12);
    Ok(())
}

#[test]
fn stored_results_are_current_and_the_users_own() {
    run(async {
        let _turn = turns::shared().await?;
        let server = Server::start(3, 1, 10 * LIMIT).await?;
        let admin = server.client()?.with_token(&server.client()?.log_in("admin", ADMIN_PASSWORD).await?);
        let ann = user(&server, &admin, 1, "ann", "admin").await?;
        let (bo, cy) = (user(&server, &admin, 1, "bo", "none").await?, user(&server, &admin, 0, "cy", "write").await?);
        admin.update("CREATE TABLE t AS SELECT 3 AS k").await?;
        admin.update("CREATE VIEW v AS SELECT k FROM t").await?;
        assert_eq!(ann.twice(SUM).await?, "OFF 3, OFF 3");

        let spec = |keys: &str| format!("runtime: {{caching: {{sql_results: {{{keys}}}}}}}");
        let applied = admin.action("ancho.apply", spec("max_size: 64KiB, stale_while_revalidate_ttl: 1m")).await?;
        ensure!(String::from_utf8_lossy(&applied).contains("a stale result is never served"), "{applied:?}");
        assert_eq!(serde_json::from_slice::<Value>(&applied)?["results_cache"], true);
        nothing_is_stale(&server, &admin, &ann).await?;
        admin.apply(&spec("encoding: zstd, eviction_policy: tiny_lfu")).await?;
        assert_eq!(ann.twice(SUM).await?, "MISS 12, HIT 12");
        all_ports_share_it(&server, &cy).await?;
        privileges_hold(&server, &admin, &bo).await?;
        functions_are_current_and_have_owners(&server, &admin, &ann).await?;
        labels_are_current(&admin, &ann).await?;
        for (keys, answers) in [("item_ttl: 0s", "MISS 14, MISS 14"), ("enabled: false", "OFF 14, OFF 14")] {
            admin.apply(&spec(keys)).await?;
            assert_eq!(ann.twice(SUM).await?, answers);
        }
        server.stop().await;
        Ok(())
    });
}
