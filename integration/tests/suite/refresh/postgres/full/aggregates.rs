//! Queries without acceleration: the aggregates that a database computes, and the connections that they take.
use ancho_integration::{
    Client, client::sorted_rows, cluster::in_process::ClusterBuilder, mysql::Mysql, postgres::Postgres, run, turns,
};
use anyhow::{Context, ensure};

use crate::refresh::writes::{here, there};

/// The collation `loose` ignores case.
const TABLE: &str = "CREATE TABLE t (id int, small smallint, big bigint, d decimal(9, 2), s varchar(9) COLLATE loose, \
    f float8, born date); INSERT INTO t VALUES (1, 32767, 9223372036854775807, 0.01, 'a', 0.1, '2026-01-01'), \
    (2, 32767, 9223372036854775806, 0.01, 'A', 0.2, '2026-01-01'), (3, -1, -5, -9999999.99, 'B', 1e300, '1999-12-31'), \
    (4, NULL, NULL, NULL, NULL, NULL, NULL), (5, 2, 1, NULL, 'a ', -1e300, NULL)";

/// Each with whether the database computes it.
const QUERIES: [(&str, bool); 12] = [
    ("SELECT count(*) FROM t", true),
    ("SELECT count(f), sum(small), avg(small), avg(big), sum(d), avg(d), min(d), max(born) FROM t", true),
    ("SELECT count(*), sum(id), avg(id), avg(d), min(big) FROM t WHERE id > 100", true),
    ("SELECT s, count(*), avg(d), max(big) FROM t GROUP BY s", true),
    ("SELECT min(s), max(s) FROM t WHERE id <> 5", true),
    ("SELECT born, d, sum(n) FROM (SELECT born, d, id AS n FROM t) x GROUP BY 1, 2 HAVING count(*) > 1", true),
    ("SELECT id FROM t JOIN (SELECT max(small) AS m FROM t) x ON small = m", true),
    ("SELECT sum(f) FROM t", false),
    ("SELECT f, count(*) FROM t GROUP BY f", false),
    ("SELECT count(*) FROM t WHERE length(s) = 1", false),
    ("SELECT count(*) FILTER (WHERE id > 1), sum(CAST(d AS INT)) FROM t", false),
    ("SELECT count(*) FROM (SELECT * FROM t LIMIT 2) x", false),
];

async fn check(client: &Client, from: &str, params: &str) -> anyhow::Result<()> {
    client.apply(&format!("datasets: [{{name: t, from: '{from}', params: {params}}}]")).await?;
    for (sql, is_pushed) in QUERIES {
        let plan = sorted_rows(&client.query(&format!("EXPLAIN {sql}")).await.context(sql)?)?.concat().concat();
        ensure!(plan.contains("AggregateExec") != is_pushed, "{sql}: {plan}");
        let pushed = sorted_rows(&client.query(sql).await.context(sql)?)?;
        let own = sorted_rows(&client.query(&format!("/*+ disable_rules(ancho_source_aggregates) */ {sql}")).await?)?;
        ensure!(pushed == own, "{sql}: {pushed:?}, and {own:?} without the rule");
    }
    ensure!(
        here(client, "SELECT concat_ws(' ', count(*), sum(small), avg(d)) FROM t").await?
            == ["5 65535 -3333333.323333"]
    );
    let overflow = client.query("SELECT sum(big) FROM t").await.err().map(|failure| failure.error);
    ensure!(overflow.as_ref().is_some_and(|error| error.kind == super::ErrorKind::OutOfRange), "{overflow:?}");
    Ok(())
}

#[test]
fn postgres_computes_exact_aggregates_on_few_connections() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        let loose = "CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false)";
        for sql in [loose, TABLE, "ALTER SYSTEM SET log_connections = on", "SELECT pg_reload_conf()"] {
            postgres.execute(sql).await?;
        }
        check(&client, "postgres:t", &postgres.params()).await?;
        let connections = postgres.log().matches("application_name=ancho").count();
        ensure!((2..=16).contains(&connections), "{connections} connections for 38 statements");

        // Idle connections hold no locks, and may be ended.
        postgres.execute("SET lock_timeout = '5s'; LOCK t; INSERT INTO t (id, born) VALUES (6, 'infinity')").await?;
        there(
            &postgres,
            "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'ancho'",
        )
        .await?;
        ensure!(here(&client, "SELECT CAST(max(born) + INTERVAL '1 day' AS TEXT) FROM t").await? == ["infinity"]);

        // More at once than the server accepts.
        let scans = (0..200).map(|_| tokio::spawn(super::scan(super::remote(&postgres, "pg_catalog.pg_am", &[]))));
        for scan in futures::future::try_join_all(scans).await? {
            ensure!(scan?.len() == 1);
        }
        // Slow readers in five pools, whose reserves add up to more than that.
        let readers = (0..130).map(|reader| {
            let size = (reader % 5 + 1).to_string();
            let remote = super::remote(&postgres, "t", &[("connection_pool_size", size.as_str())]);
            tokio::spawn(async move {
                let table = ancho_sources::open(&remote).await;
                tokio::time::sleep(std::time::Duration::from_secs(3)).await;
                table.map(drop)
            })
        });
        for opened in futures::future::try_join_all(readers).await? {
            opened?;
        }
        cluster.stop().await
    });
}

#[test]
fn mysql_computes_exact_aggregates() {
    run(async {
        let _turn = turns::shared().await?;
        let (mysql, cluster) = tokio::try_join!(Mysql::start(), ClusterBuilder::default().executors(1).start())?;
        mysql.execute(&TABLE.replace("loose", "utf8mb4_general_ci")).await?;
        check(&cluster.client()?, "mysql:t", &mysql.params()).await?;
        cluster.stop().await
    });
}
