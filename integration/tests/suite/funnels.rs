//! Windows, constraints, generated columns, sorted writes, `NOT IN` and `COPY … TO` a directory, whose rows stay on the executors.
use std::sync::Arc;

use ancho_integration::{
    Client,
    cluster::{
        in_process::{Cluster, ClusterBuilder},
        network::Network,
        processes::ProcessBuilder,
        relays::Relays,
    },
    object_store::S3Server,
    run, turns,
};
use anyhow::{Result, bail, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};

use crate::{
    everyday::constraints::check,
    mixed_releases::{holds, plan},
};

const BUCKETS: &str = "PARTITION BY (bucket(4, k))";
const GATHERING: &str = "/*+ disable_rules(ancho_spread_not_in) */";
const ONE_STREAM: &str = "/*+ disable_rules(ancho_spread_sorted_writes) */";

/// Heartbeats and progress reports come with time, not with rows. The additional rows take 576 kB in each column.
const NOISE_BYTES: usize = 64 << 10;

/// Statements on so many rows, each with whether its rows pass the scheduler.
fn statements(rows: usize) -> Vec<(String, bool)> {
    let (source, checked) = (format!("s{rows}"), format!("c{rows}"));
    let columns = "(k BIGINT CHECK (k >= 0), v BIGINT UNIQUE)";
    let unmatched = |test: &str| format!("SELECT count(*) FROM {source} WHERE v {test} (SELECT v + 1 FROM {source})");
    let window = |call: &str| {
        let joined = format!("{source} a JOIN {source} b USING (k)");
        format!("SELECT max(w) FROM (SELECT {call} OVER (PARTITION BY k % 100 ORDER BY a.v) AS w FROM {joined})")
    };
    vec![
        (window("lag(b.v) IGNORE NULLS"), false),
        (window("max(b.v) FILTER (WHERE k % 3 = 0)"), false),
        (format!("CREATE TABLE {checked} {columns} {BUCKETS} AS SELECT * FROM {source}"), false),
        (format!("INSERT OVERWRITE {checked} SELECT * FROM {source}"), false),
        (format!("UPDATE {checked} SET v = v + 1"), false),
        (format!("INSERT INTO {checked} SELECT * FROM {source}"), false),
        (format!("CREATE TABLE g{rows} (k INT, v BIGINT, w BIGINT AS (v + k)) PARTITION BY (bucket(8, k))"), false),
        (format!("INSERT INTO g{rows} (k, v) SELECT * FROM {source}"), false),
        (format!("UPDATE g{rows} SET v = v + 1"), false),
        (format!("INSERT INTO g{rows} (k, v) SELECT * FROM {source} ORDER BY v DESC"), false),
        (unmatched("NOT IN"), false),
        (unmatched("<> ALL"), false),
        (format!("COPY {source} TO 's3://lake/{source}/' (format parquet)"), false),
        // These show that the measurement sees rows.
        (format!("{ONE_STREAM} INSERT INTO g{rows} (k, v) SELECT * FROM {source} ORDER BY v DESC"), true),
        (format!("{GATHERING} {}", unmatched("NOT IN")), true),
        (format!("COPY {source} TO 's3://lake/{source}.parquet'"), true),
    ]
}

#[test]
fn bytes_into_the_scheduler_stay_level_at_ten_times_the_rows() {
    run(async {
        let _turn = turns::shared().await?;
        let (server, network) = (S3Server::start().await?, Arc::new(Network::Relays(Relays::default())));
        let Network::Relays(relays) = network.as_ref() else { bail!("the network has no relays") };
        let builder = ProcessBuilder::default().executors(2).network(Some(Arc::clone(&network)));
        let cluster = builder.s3(&server, &server.endpoint()).start().await?;
        let client = cluster.client(0)?;
        let mut measured = Vec::new();
        for rows in [8_000, 80_000] {
            client.update(&format!("CREATE TABLE s{rows} (k BIGINT, v BIGINT) {BUCKETS}")).await?;
            client.update(&format!("INSERT INTO s{rows} SELECT value, value * 98765432101 FROM range({rows})")).await?;
            // The first join and the first window fetch samples of the table.
            plan(&client, &format!("SELECT * FROM s{rows} a JOIN s{rows} b ON a.v = b.v")).await?;
            plan(&client, &format!("SELECT lag(v) OVER (PARTITION BY k ORDER BY v) FROM s{rows}")).await?;
            for (sql, passes) in statements(rows) {
                let before = relays.received(0);
                client.query(&sql).await?;
                measured.push((sql, passes, relays.received(0) - before));
            }
            holds(&client, &format!("SELECT count(DISTINCT v) FROM c{rows}"), &(2 * rows).to_string()).await?;
            holds(&client, &format!("SELECT count(*) FROM g{rows} WHERE w = v + k"), &(3 * rows).to_string()).await?;
        }
        let (small, large) = measured.split_at(measured.len() / 2);
        for ((_, _, few), (sql, passes, many)) in small.iter().zip(large) {
            ensure!((*many > few + NOISE_BYTES) == *passes, "{sql}: {few} bytes, then {many}\n{measured:#?}");
        }
        directories(&client, &server).await?;
        cluster.stop().await
    });
}

/// Checks that a directory holds its manifest and exactly the files that this lists, and says how many they are.
async fn listed_files(server: &S3Server, directory: &str, rows: u64) -> Result<usize> {
    let name = format!("{directory}/_manifest.json");
    let manifest: serde_json::Value = serde_json::from_slice(&server.read(&name).await?)?;
    let files = manifest["files"].as_array().cloned().unwrap_or_default();
    let mut expected = vec![name];
    expected.extend(files.iter().filter_map(|file| Some(format!("{directory}/{}", file["name"].as_str()?))));
    let mut found = server.keys(directory).await?;
    found.sort();
    let total: u64 = files.iter().filter_map(|file| file["rows"].as_u64()).sum();
    ensure!(found == expected && manifest["rows"] == rows && total == rows, "{found:?} {manifest}");
    Ok(files.len())
}

fn without_random_names(manifest: &[u8]) -> Result<serde_json::Value> {
    let mut manifest: serde_json::Value = serde_json::from_slice(manifest)?;
    for file in manifest["files"].as_array_mut().into_iter().flatten() {
        file["name"] = file["name"].as_str().map(|name| name.replace(|c: char| c.is_ascii_hexdigit(), "0")).into();
    }
    Ok(manifest)
}

async fn directories(client: &Client, server: &S3Server) -> Result<()> {
    let steps = [
        ("SELECT count(*), sum(k) FROM read_parquet('s3://lake/s8000/') WHERE v = k * 98765432101", "8000 31996000"),
        ("COPY s8000 TO 's3://lake/s8000/' (format parquet)", "!42P07 not empty"),
        ("COPY s8000 (k) TO 's3://lake/a b/' (format csv, compression gzip)", "8000"),
        ("SELECT count(*), sum(k) FROM read_csv('s3://lake/a b/')", "8000 31996000"),
        ("COPY (SELECT k FROM s8000 ORDER BY v DESC) TO 's3://lake/sorted/' (format csv)", "8000"),
        ("COPY (SELECT k FROM s8000 LIMIT 5) TO 's3://lake/five/' (format jsonl)", "5"),
        ("COPY (SELECT k % 7 AS r, count(*) AS n FROM s8000 GROUP BY 1) TO 's3://lake/groups/' (format csv)", "7"),
        ("SELECT sum(r), sum(n) FROM read_csv('s3://lake/groups/')", "21 8000"),
        ("COPY (SELECT * FROM s8000 WHERE k < 0) TO 's3://lake/none/' (format parquet)", "0"),
        ("SELECT count(v) FROM read_parquet('s3://lake/none/')", "0"),
        ("COPY (SELECT [k] AS l FROM s8000) TO 's3://lake/lists/' (format csv)", "!0A000 CSV"),
        ("COPY s8000 TO 's3://lake/*/' (format csv)", "!42000 pattern"),
        ("COPY (SELECT 1 / (k - 7999) AS q FROM s8000) TO 's3://lake/failed/' (format csv)", "!22012 division by zero"),
    ];
    check(client, &steps).await?;
    ensure!(listed_files(server, "s80000", 80_000).await? >= 2);
    ensure!(listed_files(server, "s8000", 8000).await? >= 2);
    ensure!(listed_files(server, "none", 0).await? == 1 && listed_files(server, "sorted", 8000).await? == 1);
    let descending: Vec<String> = (0..8000).rev().map(|k| k.to_string()).collect();
    for key in server.keys("sorted").await?.iter().filter(|key| key.contains("part-")) {
        ensure!(server.read(key).await? == format!("k\n{}\n", descending.join("\n")), "{key} is not in order");
    }
    let (written, stored) =
        (server.read("sorted/_manifest.json").await?, include_bytes!("../../fixtures/copy_manifest/_manifest.json"));
    ensure!(without_random_names(&written)? == without_random_names(stored)?, "{}", String::from_utf8_lossy(&written));
    ensure!(server.read("failed/_manifest.json").await.is_err());
    Ok(())
}

type Members = fn(i64) -> Option<Option<i64>>;

/// Subqueries, each with what it makes of the row `k`.
const SUBQUERIES: [(&str, Members); 6] = [
    ("SELECT v * 2 FROM t WHERE v IS NOT NULL", |k| value(k).map(|v| Some(v * 2))),
    ("SELECT DISTINCT CAST(v AS INT) FROM t WHERE v % 3 = 0", |k| value(k).filter(|v| v % 3 == 0).map(Some)),
    ("SELECT v FROM t WHERE k < 9", |k| (k < 9).then(|| value(k))),
    ("SELECT v FROM t WHERE k < 10", |k| (k < 10).then(|| value(k))),
    ("SELECT v FROM t WHERE k = 9", |k| (k == 9).then(|| value(k))),
    ("SELECT v FROM t WHERE k % 2 = 2", |_| None),
];

fn value(k: i64) -> Option<i64> {
    (k % 10 != 9).then_some(k / 2)
}

#[test]
fn not_in_minds_nulls_and_empty_subqueries_on_all_executors() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(3).start().await?;
        let client = cluster.client()?;
        let rows = "SELECT value, CASE WHEN value % 10 <> 9 THEN value >> 1 END FROM range(12000)";
        client.update(&format!("CREATE TABLE t (k BIGINT, v BIGINT) {BUCKETS} AS {rows}")).await?;
        for (subquery, member) in SUBQUERIES {
            let members: std::collections::HashSet<Option<i64>> = (0..12_000).filter_map(member).collect();
            let differs = |v: Option<i64>| v.is_some() && !members.contains(&v) && !members.contains(&None);
            let kept: Vec<i64> = (0..12_000).filter(|k| members.is_empty() || differs(value(*k))).collect();
            let expected = format!("{} {}", kept.len(), kept.iter().sum::<i64>());
            for (hint, test) in [("", "NOT IN"), ("", "<> ALL"), (GATHERING, "NOT IN")] {
                let sql = format!("{hint} SELECT count(*), coalesce(sum(k), 0) FROM t WHERE v {test} ({subquery})");
                holds(&client, &sql, &expected).await?;
                if hint.is_empty() {
                    let text = plan(&client, &sql).await?;
                    ensure!(!text.contains("null_aware"), "{sql}\n{text}");
                }
            }
        }
        // This subquery reads 40 rows for each that would be gathered: too many for two executors, but not for three.
        client.update(&format!("CREATE TABLE large {BUCKETS} AS SELECT value AS k FROM range(480000)")).await?;
        let sql = "SELECT count(*) FROM t WHERE v NOT IN (SELECT max(k % 3) FROM large)";
        holds(&client, sql, "10798").await?;
        let text = plan(&client, sql).await?;
        ensure!(!text.contains("null_aware"), "{text}");
        // A second run of these could give other rows.
        for subquery in ["SELECT v FROM t LIMIT 9", "SELECT v FROM t WHERE random() < 0.5"] {
            let text = plan(&client, &format!("SELECT k FROM t WHERE v NOT IN ({subquery})")).await?;
            ensure!(text.contains("null_aware"), "{text}");
        }
        cluster.stop().await
    });
}

/// Two executors with a table `s` of so many rows.
async fn with_source(rows: usize) -> Result<(Cluster, Client)> {
    let cluster = ClusterBuilder::default().executors(2).start().await?;
    let client = cluster.client()?;
    client.update(&format!("CREATE TABLE s {BUCKETS} AS SELECT value AS k FROM range({rows})")).await?;
    Ok((cluster, client))
}

#[test]
fn tasks_evaluate_a_check_as_the_scheduler_does() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_source(8).await?;
        let cases = [
            ("TEXT", "lower(x) LIKE 'a%' AND x NOT IN ('ab', 'ac')", "'A'", "'ab'"),
            ("DECIMAL(9, 2)", "CASE WHEN x > 0 THEN x / 3 ELSE -x END < 1", "2.99", "3"),
            ("UUID", "x <> 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "NULL", "'A0EEBC999C0B4EF8BB6D6BB9BD380A11'"),
            ("INT[]", "cardinality(x) = 2", "[1, 2]", "[1]"),
            ("TIMESTAMPTZ", "extract(hour FROM x) < 12", "'2024-01-01T11:00:00Z'", "'2024-01-01T23:00:00Z'"),
        ];
        for (n, (data_type, condition, good, bad)) in cases.into_iter().enumerate() {
            client.update(&format!("CREATE TABLE c{n} (k BIGINT, x {data_type} CHECK ({condition}))")).await?;
            let violation = format!("!23514 c{n}_x_check");
            for (value, from_tasks, from_here) in [(good, "8", "1"), (bad, violation.as_str(), violation.as_str())] {
                check(&client, &[(&format!("INSERT INTO c{n} SELECT k, {value} FROM s"), from_tasks)]).await?;
                check(&client, &[(&format!("INSERT INTO c{n} VALUES (0, {value})"), from_here)]).await?;
            }
            holds(&client, &format!("SELECT count(*) FROM c{n}"), "9").await?;
        }
        cluster.stop().await
    });
}

#[test]
fn tasks_compute_generated_columns_as_the_scheduler_does() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_source(8).await?;
        let cases = [
            ("TEXT", "'Ab'", "TEXT AS (lower(x) || '!')", "ab!"),
            ("DECIMAL(9, 2)", "2.5", "DECIMAL(9, 1) AS (CASE WHEN x > 0 THEN x * 3 END)", "7.5"),
            ("DOUBLE", "2.7", "INT AS (round(x))", "3"),
            ("TEXT", "'A0EEBC999C0B4EF8BB6D6BB9BD380A11'", "UUID AS (x)", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
            ("TIMESTAMPTZ", "'2024-01-01T11:00:00Z'", "INT AS (extract(hour FROM x))", "11"),
            ("INT", "4", "BIGINT[] AS ([x, x + 1])", "[4, 5]"),
        ];
        for (n, (data_type, value, generated, expected)) in cases.into_iter().enumerate() {
            client.update(&format!("CREATE TABLE g{n} (k BIGINT, x {data_type}, y {generated})")).await?;
            client.update(&format!("INSERT INTO g{n} (k, x) SELECT k, {value} FROM s")).await?;
            client.update(&format!("INSERT INTO g{n} (k, x) VALUES (0, {value})")).await?;
            holds(&client, &format!("SELECT count(*), y FROM g{n} GROUP BY y"), &format!("9 {expected}")).await?;
        }
        let columns = "(k BIGINT, y BIGINT AS (nullif(k, 20) * 2) NOT NULL UNIQUE CHECK (y < 100))";
        client.update(&format!("CREATE TABLE c {columns} PARTITION BY (bucket(4, y))")).await?;
        let steps = [
            ("INSERT INTO c (k) SELECT k FROM s", "8"),
            ("INSERT INTO c (k) SELECT k + 7 FROM s", "!23505 (14)"),
            ("INSERT INTO c (k) SELECT k + 20 FROM s", "!23502 column y"),
            ("INSERT INTO c (k) SELECT k + 43 FROM s", "!23514 c_y_check"),
            ("UPDATE c SET k = k + 8", "8"),
            ("SELECT count(*), sum(y) FROM c", "8 184"),
            ("SELECT k FROM c WHERE y = 30", "15"),
        ];
        check(&client, &steps).await?;
        cluster.stop().await
    });
}

#[test]
fn the_last_row_of_a_key_wins_wherever_a_write_is_sorted() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_source(40_000).await?;
        // Each with the number of buckets, and what stays in the scheduler's part of the plan.
        let tables = [
            ("(k BIGINT PRIMARY KEY, v BIGINT)", 8, "CoalescePartitionsExec"),
            ("(v BIGINT CHECK (v >= 0), k INT PRIMARY KEY)", 8, "CoalescePartitionsExec"),
            ("(k INT PRIMARY KEY, v BIGINT)", 2, "SortPreservingMergeExec"),
            ("(k INT PRIMARY KEY, v INT CHECK (v >= 0))", 8, "CoalescePartitionsExec"),
        ];
        for (n, (columns, buckets, kept)) in tables.into_iter().enumerate() {
            client
                .update(&format!(
                    "CREATE TABLE t{n} {columns} WITH (on_conflict = 'replace') PARTITION BY (bucket({buckets}, k))"
                ))
                .await?;
            let insert = format!("INSERT INTO t{n} (k, v) SELECT k % 100 AS r, k AS v FROM s ORDER BY v");
            for (hint, order, last) in
                [("", "DESC", "0 99"), (ONE_STREAM, "", "39900 39999"), ("", "LIMIT 500", "400 499")]
            {
                client.update(&format!("{hint} {insert} {order}")).await?;
                holds(&client, &format!("SELECT min(v), max(v) FROM t{n}"), last).await?;
            }
            let text = plan(&client, &insert).await?;
            let here = text.split('└').next().unwrap_or_default();
            ensure!(here.contains(kept) && !here.contains("SortExec"), "{text}");
            ensure!(here.contains("PartitionWriteExec") == (buckets == 2), "{text}");
        }
        // The sort key is not inserted, or not all of it.
        client
            .update(
                "CREATE TABLE u (k INT PRIMARY KEY, v TEXT) WITH (on_conflict = 'replace') PARTITION BY (bucket(8, k))",
            )
            .await?;
        for (order, last) in [("s.k DESC", "0 99"), ("r, s.k", "39900 39999"), ("s.k DESC OFFSET 1", "0 99")] {
            let insert = format!("INSERT INTO u SELECT k % 100 AS r, k || '' FROM s ORDER BY {order}");
            let text = plan(&client, &insert).await?;
            ensure!(!text.contains("RoundRobinBatch"), "{text}");
            client.update(&insert).await?;
            holds(&client, "SELECT min(v::INT), max(v::INT) FROM u", last).await?;
        }
        cluster.stop().await
    });
}

#[test]
fn the_order_of_a_derived_table_holds_across_batches() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, client) = with_source(70_000).await?;
        let (sorted, top) = ("(SELECT k FROM s ORDER BY k DESC)", "(SELECT k FROM s ORDER BY k DESC LIMIT 69000)");
        let cases = [
            (format!("SELECT k * 2 FROM {sorted}"), 70_000, 139_998),
            (format!("SELECT k FROM {top} WHERE k % 2 = 0"), 34_500, 69_998),
            (format!("SELECT k FROM {top} WHERE k % 2 = 0 LIMIT 100 OFFSET 20000"), 100, 29_998),
            (format!("SELECT unnest([k * 4 + 2, k * 4]) FROM {sorted}"), 140_000, 279_998),
            (format!("SELECT max(k) FROM (SELECT k FROM {top} WHERE k % 2 = 0 OFFSET 34499)"), 1, 1000),
        ];
        for (sql, count, first) in cases {
            let batches = client.query(&sql).await?.batches;
            let rows = batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec());
            ensure!(rows.eq((0..count).map(|n| first - 2 * n)), "{sql}");
            // Several streams would lose the order only now and then.
            let text = plan(&client, &sql).await?;
            ensure!(!text.contains("maintains_sort_order"), "{text}");
        }
        cluster.stop().await
    });
}

mod full {
    use std::time::Duration;

    use ancho_integration::wait_until;

    use super::*;

    #[test]
    fn a_copy_that_loses_an_executor_keeps_the_files_of_one_attempt() {
        run(async {
            let _turn = turns::shared().await?;
            let server = S3Server::start().await?;
            let builder = ProcessBuilder::default().executors(2).partition_wait(Duration::from_secs(30));
            let mut cluster = builder.s3(&server, &server.endpoint()).start().await?;
            let client = cluster.client(0)?;
            client.update(&format!("CREATE TABLE t (k BIGINT) WITH (replicas = 2) {BUCKETS}")).await?;
            client.update("INSERT INTO t SELECT value FROM range(8000)").await?;
            cluster.pause_executor(0, true)?;
            let losing = async {
                let has_file = || async { Ok(server.keys("t").await?.pop()) };
                let early =
                    wait_until("the other executor has written a file", Duration::from_secs(20), has_file).await;
                cluster.kill_executor(0).and(early)
            };
            let (rows, early) = tokio::join!(client.update("COPY t TO 's3://lake/t/' (format csv)"), losing);
            ensure!(rows? == 8000 && !server.keys("t").await?.contains(&early?));
            listed_files(&server, "t", 8000).await?;
            holds(&client, "SELECT count(*), sum(k) FROM read_csv('s3://lake/t/')", "8000 31996000").await?;
            cluster.start_executor(0)?;
            cluster.wait_ready().await?;
            cluster.stop().await
        });
    }
}
