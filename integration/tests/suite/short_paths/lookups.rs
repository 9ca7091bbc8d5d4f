//! Look-ups against the ordinary path and against written-out rows. The metric tells which path ran.
use std::sync::Arc;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Answer, Client,
    client::{first_column, sorted_rows},
    cluster::processes::{ProcessBuilder, Processes},
    run, turns,
};
use anyhow::{Context, ensure};
use arrow::{
    array::{
        ArrayRef, BinaryArray, BooleanArray, Float64Array, Int64Array, ListArray, RecordBatch, Time64NanosecondArray,
    },
    datatypes::Int32Type,
};
use arrow_flight::sql::client::FlightSqlServiceClient;
use futures::TryStreamExt;
use tonic::transport::Endpoint;

const METRIC: &str = "ancho_short_path_statements_total";
const SHORT: bool = true;
const ORDINARY: bool = false;

const SETUP: [&str; 9] = [
    "CREATE TABLE t (k INT PRIMARY KEY, n INT, v TEXT, x DOUBLE) WITH (indexes = 'n') PARTITION BY (bucket(3, k))",
    "INSERT INTO t VALUES (1, 10, 'a', 0.5), (2, 10, 'b', 1.5), (3, NULL, NULL, NULL), (-4, 40, 'it''s', 0), (5, 50, 'e', 2)",
    "DELETE FROM t WHERE k = 5",
    "UPDATE t SET v = 'B' WHERE k = 2",
    "CREATE VIEW w AS SELECT k AS id, v FROM t WHERE n = 10",
    "CREATE TABLE c (a TEXT, b BIGINT, v INT, PRIMARY KEY (a, b)) PARTITION BY (a)",
    "INSERT INTO c VALUES ('x', 1, 11), ('x', 2, 12), ('y', 1, 21)",
    "CREATE TABLE keyless (k INT, v TEXT)",
    "INSERT INTO keyless VALUES (1, 'a'), (1, 'b')",
];

/// A query, its rows in the order of their texts, and its path.
const QUERIES: [(&str, &str, bool); 37] = [
    ("SELECT 1", "1", SHORT),
    ("SELECT * FROM t WHERE k = 1", "1,10,a,0.5", SHORT),
    ("SELECT * FROM t WHERE k = 3", "3,NULL,NULL,NULL", SHORT),
    ("SELECT * FROM t WHERE k = 5", "", SHORT),
    ("select r.v as name, r.k from t r where r.k=-4;", "it's,-4", SHORT),
    ("SELECT 7 FROM t WHERE k = 2", "7", SHORT),
    ("SELECT upper(v), n + 1, coalesce(x, 0) > 1 FROM t WHERE k = 1", "A,11,false", SHORT),
    ("SELECT v FROM t WHERE k IN (2, 1, 2, 99, NULL)", "B a", SHORT),
    ("SELECT k FROM t WHERE k IN (1, 2, 3, -4) ORDER BY k DESC LIMIT 2 OFFSET 1", "1 2", SHORT),
    ("SELECT k FROM t WHERE k IN (1, 2, 3, -4) AND k IN (3, 1, 8, 9)", "1 3", SHORT),
    ("SELECT k FROM t WHERE k IN (1, 2, 3, -4) AND k NOT IN (3, 1, 8, 9)", "-4 2", SHORT),
    ("SELECT k FROM t WHERE k = 1 AND k = 2", "", SHORT),
    ("SELECT k FROM t WHERE k IN (1, 2, 3) AND v <> 'a'", "2", SHORT),
    ("SELECT k FROM t WHERE k IN (1, 2, 3) AND x > 0.75", "2", SHORT),
    ("SELECT k FROM t WHERE n = 10", "1 2", SHORT),
    ("SELECT k FROM t WHERE n IN (40, 50)", "-4", SHORT),
    ("SELECT v FROM w WHERE id IN (2, -4)", "B", SHORT),
    ("SELECT v FROM c WHERE b = 2 AND a = 'x'", "12", SHORT),
    ("SELECT v FROM c WHERE a IN ('x', 'y', 'none') AND b IN (1, 3)", "11 21", SHORT),
    ("SELECT v FROM c WHERE (a = 'x' AND b = 2) OR (a = 'y' AND b = 1)", "12 21", SHORT),
    ("SELECT k FROM t WHERE k = 2 AND k = 2", "2", SHORT),
    ("SELECT k FROM t WHERE k = 2 AND k <> 2", "", SHORT),
    ("SELECT k FROM t WHERE k = 2 AND k <> 1", "2", SHORT),
    ("SELECT k = 2, 'x' FROM t WHERE k = 1", "false,x", SHORT),
    ("SELECT k = 1, 'y' FROM t WHERE k = 1", "true,y", SHORT),
    ("SELECT v, k FROM t WHERE k IN (1, -4) ORDER BY 2 LIMIT 1", "it's,-4", SHORT),
    (r"SELECT k FROM t WHERE k IN (1, -4) AND v IN ('it''s', '\a')", "-4", SHORT),
    ("SELECT v FROM c WHERE a = 'x'", "11 12", ORDINARY),
    ("SELECT v FROM t WHERE k = 1.5", "", ORDINARY),
    ("SELECT v FROM t WHERE k = 1.0", "a", ORDINARY),
    ("SELECT v FROM t WHERE k = 4294967297", "", ORDINARY),
    ("SELECT v FROM t WHERE k = NULL", "", ORDINARY),
    ("SELECT k FROM t WHERE k = 1 OR v = 'B'", "1 2", ORDINARY),
    ("SELECT count(*) FROM t WHERE k = 99", "0", ORDINARY),
    ("SELECT now() IS NULL FROM t WHERE k = 1", "false", ORDINARY),
    ("/*+ disable_rules(all) */ SELECT v FROM t WHERE k = 1", "a", ORDINARY),
    ("SELECT v FROM keyless WHERE k = 1", "a b", ORDINARY),
];

/// A key's type, a stored value, and an absent one.
const KEYS: [(&str, &str, &str); 12] = [
    ("TINYINT", "-128", "127"),
    ("BIGINT UNSIGNED", "18446744073709551615", "0"),
    ("DECIMAL(6, 2)", "12.5", "12.51"),
    ("TEXT", "'ä''?'", "''"),
    ("UUID", "'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'", "'00000000-0000-0000-0000-000000000000'"),
    ("DATE", "DATE '2024-02-29'", "'2024-03-01'"),
    ("TIMESTAMP", "TIMESTAMP '2024-02-29 01:02:03.5'", "'2024-02-29 01:02:03'"),
    ("TIMESTAMP WITH TIME ZONE", "'2024-02-29T01:02:03Z'", "'2024-02-29 01:02:04+00:00'"),
    ("SMALLINT", "7", "-7"),
    ("BYTEA", "x'00ff'", "x'00'"),
    ("BOOLEAN", "FALSE", "TRUE"),
    ("TIME", "TIME '00:00:01.5'", "TIME '00:00:01'"),
];

struct Paths<'a> {
    cluster: &'a Processes,
    short: Client,
    ordinary: Client,
}

impl Paths<'_> {
    async fn check(&self, sql: &str, expected: &str, is_short: bool) -> anyhow::Result<()> {
        let before = self.cluster.scheduler_metrics([METRIC]).await?[0];
        let short = self.short.query(sql).await.context(sql.to_owned())?;
        let ordinary = self.ordinary.query(sql).await.context(sql.to_owned())?;
        let counted = self.cluster.scheduler_metrics([METRIC]).await?[0] - before;
        ensure!(short.schema == ordinary.schema, "{sql}: {} against {}", short.schema, ordinary.schema);
        let rows = [text(&short)?, text(&ordinary)?];
        ensure!(rows == [expected; 2], "{sql}: {rows:?}");
        ensure!(counted == f64::from(u8::from(is_short)), "{sql}: {counted} short statements");
        Ok(())
    }

    async fn set(&self, setting: &str) -> anyhow::Result<()> {
        for client in [&self.short, &self.ordinary] {
            client.update(&format!("SET {setting}")).await?;
        }
        Ok(())
    }

    async fn check_fails(&self, sql: &str) -> anyhow::Result<()> {
        let short = self.short.query(sql).await.err().context(sql.to_owned())?.error;
        let ordinary = self.ordinary.query(sql).await.err().context(sql.to_owned())?.error;
        ensure!(
            short.kind != ErrorKind::Internal && short.sqlstate() == ordinary.sqlstate(),
            "{short} against {ordinary}"
        );
        Ok(())
    }

    /// The first column for bound values, in its order, and how many short statements gave it.
    async fn bound(&self, sql: &str, values: ArrayRef) -> anyhow::Result<(String, f64)> {
        let before = self.cluster.scheduler_metrics([METRIC]).await?[0];
        let channel = Endpoint::from_shared(self.short.url().replace("grpc:", "http:"))?.connect().await?;
        let mut client = FlightSqlServiceClient::new(channel);
        let mut statement = client.prepare(sql.to_owned(), None).await?;
        statement.set_parameters(RecordBatch::try_from_iter([("$1", values)])?)?;
        let schema = Arc::new(statement.dataset_schema()?.clone());
        let endpoint = statement.execute().await?.endpoint.pop();
        let ticket = endpoint.and_then(|endpoint| endpoint.ticket).context("no ticket")?;
        let batches: Vec<RecordBatch> = client.do_get(ticket).await?.try_collect().await?;
        let column = first_column(&Answer { schema, batches })?.join(" ");
        Ok((column, self.cluster.scheduler_metrics([METRIC]).await?[0] - before))
    }
}

fn text(answer: &Answer) -> anyhow::Result<String> {
    Ok(sorted_rows(answer)?.iter().map(|row| row.join(",")).collect::<Vec<_>>().join(" "))
}

#[test]
fn look_ups_give_what_the_ordinary_path_gives() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().schedulers(1).executors(2).start().await?;
        let paths = Paths { cluster: &cluster, short: cluster.client(0)?, ordinary: cluster.client(0)? };
        paths.ordinary.update("SET short_paths = off").await?;
        for sql in SETUP {
            paths.ordinary.update(sql).await.context(sql)?;
        }
        for (sql, expected, is_short) in QUERIES {
            paths.check(sql, expected, is_short).await?;
        }
        for (number, (data_type, stored, absent)) in KEYS.into_iter().enumerate() {
            let create =
                format!("CREATE TABLE k{number} (k {data_type} PRIMARY KEY, v INT) PARTITION BY (bucket(2, k))");
            paths.ordinary.update(&create).await?;
            paths.ordinary.update(&format!("INSERT INTO k{number} VALUES ({stored}, 1)")).await?;
            paths.check(&format!("SELECT v FROM k{number} WHERE k = {stored}"), "1", SHORT).await?;
            paths.check(&format!("SELECT v FROM k{number} WHERE k = {absent}"), "", SHORT).await?;
        }
        for sql in [
            "SELECT 1 / (n - 10) FROM t WHERE k = 1",
            "SELECT missing FROM t WHERE k = 1",
            "SELECT v FROM missing WHERE k = 1",
            "SELECT v FROM t WHERE k = 'one'",
            "SELECT v FROM k4 WHERE k = 'no UUID'",
        ] {
            paths.check_fails(sql).await?;
        }
        bound_values(&paths).await?;
        long_lists(&paths).await?;
        over_http(&cluster).await?;
        explain_and_transactions(&paths).await?;
        time_zones(&paths).await?;
        views_and_names(&paths).await?;
        drop(paths);
        cluster.stop().await
    });
}

async fn bound_values(paths: &Paths<'_>) -> anyhow::Result<()> {
    let cases: [(ArrayRef, &str, f64); 4] = [
        (Arc::new(Int64Array::from(vec![2])), "B", 1.0),
        (Arc::new(Int64Array::from(vec![2, 99, 1, 2])), "B a B", 1.0),
        (Arc::new(Int64Array::from(vec![None, Some(1)])), "a", 1.0),
        (Arc::new(Float64Array::from(vec![1.5])), "", 0.0),
    ];
    for (values, rows, statements) in cases {
        let found = paths.bound("SELECT v FROM t WHERE k = ? AND n = 10", Arc::clone(&values)).await?;
        ensure!(found == (rows.to_owned(), statements), "{values:?}: {found:?}");
    }
    let keys: [(&str, ArrayRef); 3] = [
        ("k9", Arc::new(BinaryArray::from_iter_values([&b"\x00"[..], &b"\x00\xff"[..]]))),
        ("k10", Arc::new(BooleanArray::from(vec![true, false]))),
        ("k11", Arc::new(Time64NanosecondArray::from(vec![1_000_000_000, 1_500_000_000]))),
    ];
    for (table, absent_and_stored) in keys {
        let found = paths.bound(&format!("SELECT v FROM {table} WHERE k = ?"), absent_and_stored).await?;
        ensure!(found == ("1".to_owned(), 1.0), "{table}: {found:?}");
    }
    Ok(())
}

/// `@` stands for items that no row has.
async fn long_lists(paths: &Paths<'_>) -> anyhow::Result<()> {
    let items = |count: i32, item: fn(i32) -> String| (100..100 + count).map(item).collect::<Vec<_>>().join(", ");
    let (numbers, many) = (items(100, |n| n.to_string()), items(1500, |n| n.to_string()));
    let (texts, rows) = (items(100, |n| format!("'{n}'")), items(100, |n| format!("('x', {n})")));
    let uuids = items(100, |n| format!("'00000000-0000-0000-0000-000000000{n}'"));
    for (sql, absent, expected, is_short) in [
        ("SELECT k FROM t WHERE k IN (2, @, 3, 2, 5)", &numbers, "2 3", SHORT),
        ("SELECT k FROM t WHERE k = ANY(ARRAY[2, @, 3, 2])", &numbers, "2 3", SHORT),
        ("SELECT k FROM t WHERE k IN (2, @, NULL, 3, 2)", &numbers, "2 3", SHORT),
        ("SELECT k FROM t WHERE k IN (1, 2, 3, -4, @) ORDER BY k DESC LIMIT 2 OFFSET 1", &numbers, "1 2", SHORT),
        ("SELECT k, k = 1 FROM t WHERE k IN (1, 2, 3, @) AND v <> 'a'", &numbers, "2,false", SHORT),
        ("SELECT k FROM t WHERE k IN (1, 2, @) OR k = 1", &numbers, "1 2", SHORT),
        ("SELECT k FROM t WHERE n IN (10, @, 10)", &numbers, "1 2", SHORT),
        ("SELECT v FROM c WHERE a IN ('y', @, 'x') AND b = 1", &texts, "11 21", SHORT),
        ("SELECT v FROM c WHERE (a, b) IN (('y', 1), @, ('y', 2), ('y', 1))", &rows, "21", SHORT),
        ("SELECT v FROM k4 WHERE k IN (@, 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11')", &uuids, "1", SHORT),
        ("SELECT k FROM t WHERE k = 1 AND NOT k IN (2, @)", &numbers, "1", ORDINARY),
        ("SELECT k FROM t WHERE k = 1 AND v IN (@, 'a')", &texts, "1", ORDINARY),
        ("SELECT k FROM t WHERE k IN (2, @, 4294967297)", &numbers, "2", ORDINARY),
        ("SELECT k FROM t WHERE k IN (2, @, 3, 2)", &many, "2 3", ORDINARY),
    ] {
        paths.check(&sql.replace('@', absent), expected, is_short).await?;
    }
    paths.check_fails(&format!("SELECT v FROM k4 WHERE k IN ({uuids}, 'no UUID')")).await?;
    for (last, statements) in [(Some(2), 1.0), (None, 0.0)] {
        let list = ListArray::from_iter_primitive::<Int32Type, _, _>([Some(vec![Some(2), Some(99), Some(1), last])]);
        let found = paths.bound("SELECT v FROM t WHERE k = ANY(?) ORDER BY k", Arc::new(list)).await?;
        ensure!(found == ("a B".to_owned(), statements), "{last:?}: {found:?}");
    }
    Ok(())
}

async fn over_http(cluster: &Processes) -> anyhow::Result<()> {
    let (host, port) = cluster.http_address(0);
    let http = reqwest::Client::builder().no_proxy().build()?;
    let before = cluster.metric(METRIC).await?;
    for (key, expected) in [(1, "v\r\na\r\n"), (2, "v\r\nB\r\n"), (99, "v\r\n")] {
        let request = http.post(format!("http://{host}:{port}/v1/sql")).header("accept", "text/csv");
        let body = request.body(format!("SELECT v FROM t WHERE k = {key}")).send().await?.text().await?;
        ensure!(body == expected, "{key}: {body:?}");
    }
    ensure!(cluster.metric(METRIC).await? - before == 3.0);
    Ok(())
}

/// The same texts in two zones.
async fn time_zones(paths: &Paths<'_>) -> anyhow::Result<()> {
    paths.ordinary.update("CREATE TABLE z (k INT PRIMARY KEY, ts TIMESTAMPTZ)").await?;
    paths.ordinary.update("INSERT INTO z VALUES (1, '2024-01-01T00:00:00Z')").await?;
    for (zone, shown, at_nine) in
        [("Asia/Tokyo", "2024-01-01T09:00:00+09:00", "1"), ("UTC", "2024-01-01T00:00:00Z", "")]
    {
        paths.set(&format!("TIME ZONE '{zone}'")).await?;
        paths.check("SELECT ts FROM z WHERE k = 1", shown, SHORT).await?;
        paths.check("SELECT k FROM z WHERE k = 1 AND ts = '2024-01-01 09:00:00'", at_nine, ORDINARY).await?;
    }
    Ok(())
}

/// Each change meets the template from before it.
async fn views_and_names(paths: &Paths<'_>) -> anyhow::Result<()> {
    let of_view = "SELECT v FROM w WHERE id = -4";
    paths.check(of_view, "", SHORT).await?;
    paths.ordinary.update("CREATE OR REPLACE VIEW w AS SELECT k AS id, v FROM t WHERE n > 10").await?;
    paths.check(of_view, "it's", SHORT).await?;
    paths.ordinary.update("DROP VIEW w").await?;
    paths.check_fails(of_view).await?;

    let renamed = "SELECT v FROM c WHERE a = 'y' AND b = 1";
    paths.check(renamed, "21", SHORT).await?;
    paths.ordinary.update("ALTER TABLE c RENAME TO d").await?;
    paths.check_fails(renamed).await?;

    let sql = "SELECT v FROM t WHERE k = 2";
    paths.ordinary.update("CREATE SCHEMA own").await?;
    paths.set("search_path = own, public").await?;
    paths.check(sql, "B", SHORT).await?;
    paths.ordinary.update("CREATE TABLE own.t (k INT PRIMARY KEY, v TEXT)").await?;
    paths.check(sql, "", SHORT).await?;
    paths.check("SELECT v FROM public.t WHERE k = 2", "B", SHORT).await?;
    paths.check("SELECT current_schema() FROM public.t WHERE k = 2", "own", ORDINARY).await?;
    paths.set("search_path = public").await?;
    paths.check(sql, "B", SHORT).await
}

async fn explain_and_transactions(paths: &Paths<'_>) -> anyhow::Result<()> {
    let sql = "SELECT v FROM t WHERE k = 1";
    for (client, is_named) in [(&paths.short, true), (&paths.ordinary, false)] {
        let plans = text(&client.query(&format!("EXPLAIN {sql}")).await?)?;
        ensure!(plans.contains("short_path,look-up in t by primary key (k)") == is_named, "{plans}");
    }
    let transaction = paths.short.begin().await?;
    transaction.update("UPDATE t SET v = 'new' WHERE k = 1").await?;
    ensure!(text(&transaction.query(sql).await?)? == "new");
    paths.check(sql, "a", SHORT).await?;
    transaction.commit().await?;
    paths.check(sql, "new", SHORT).await
}
