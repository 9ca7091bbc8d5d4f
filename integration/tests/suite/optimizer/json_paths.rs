//! Constant JSON paths come from path columns, wherever the documents have been. `generated` compares many more with oracles.
use std::{fs, path::Path, sync::Arc};

use ancho_integration::{Client, client::sorted_rows, cluster::in_process::ClusterBuilder, run, turns};
use ancho_types::json_paths::{Lookup, Part, PathColumn};
use anyhow::{Context, ensure};
use arrow::{datatypes::DataType, util::display::array_value_to_string};
use cayenne::{Partition, PartitionOptions, ScanRequest};
use datafusion::physical_plan::collect;

use super::scan_metric;
use crate::{postgres::harness, scripts::script};

const OFF: &str = "/*+ disable_rules(ancho_json_paths) */";
const ROWS: &str = include_str!("../../../fixtures/json_paths/rows.sql");

/// Each query with its rows, as `a,b c,d`. Only the document with a repeated key may be parsed.
const QUERIES: [(&str, &str); 14] = [
    ("SELECT id FROM t WHERE doc->>'n' = '12'", "12"),
    ("SELECT doc->>'kind', count(*) FROM t GROUP BY 1", "k0,5000 k1,5000 k2,5000 k3,5000"),
    ("SELECT sum(TRY_CAST(doc->>'n' AS BIGINT)), count(doc->>'n') FROM t", "199963002,20000"),
    ("SELECT id FROM t WHERE doc->>'n' IN ('many', '12')", "12 17999 8999"),
    ("SELECT count(*) FROM t WHERE doc->>'kind' = 'k0' AND CAST(doc->>'n' AS INT) BETWEEN 100 AND 199", "25"),
    ("SELECT sum(CASE WHEN id < 10 THEN CAST(doc->>'n' AS SMALLINT) END) FROM t", "45"),
    ("SELECT max(doc->>'price'), sum(CAST(doc->>'price' AS DECIMAL(9, 2))) FROM t", "99.50,1000000.00"),
    ("SELECT count(*) FROM t WHERE CAST(doc->>'$.price' AS DOUBLE) > 98", "400"),
    ("SELECT count(*) FROM t WHERE CAST(doc->'user'->>'vip' AS BOOLEAN)", "6667"),
    ("SELECT count(*), min(doc #>> '{rare}') FROM t WHERE doc->>'rare' IS NOT NULL", "40,rä10007"),
    ("SELECT count(doc->>'$.user.absent') FROM t", "0"),
    ("SELECT sum(CAST(doc->>'n' AS BIGINT)) FROM t JOIN (VALUES (1), (2)) v(k) ON id = k", "3"),
    ("SELECT count(u->>'vip') FROM (SELECT doc->'user' AS u FROM t UNION ALL SELECT doc->'user' FROM t)", "40000"),
    ("SELECT a.id FROM t a JOIN t b ON a.doc->>'n' = b.doc->>'n' WHERE b.id = 8999", "17999 8999"),
];

async fn rows(client: &Client, sql: &str) -> anyhow::Result<String> {
    let rows = sorted_rows(&client.query(sql).await.with_context(|| sql.to_owned())?)?;
    Ok(rows.iter().map(|row| row.join(",")).collect::<Vec<_>>().join(" "))
}

async fn check_queries(client: &Client, column: &str, queries: &[(&str, &str)]) -> anyhow::Result<()> {
    for (sql, expected) in queries {
        let sql = sql.replace("doc", column);
        let found = rows(client, &sql).await?;
        ensure!(found == *expected, "{sql} gives {found}");
        let indexed = scan_metric(client, &sql, "json_rows_indexed").await?;
        let parsed = scan_metric(client, &sql, "json_rows_parsed").await?;
        ensure!(indexed > 0 && parsed < 20, "{sql}: {indexed} rows are indexed, and {parsed} parsed");
    }
    Ok(())
}

#[test]
fn paths_are_read_as_columns() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        script(&client, ROWS).await?;
        check_queries(&client, "doc", &QUERIES).await?;
        let texts = format!("{OFF} SELECT id, doc FROM t WHERE id % 7 = 0 OR id = 19000");
        let written = rows(&client, &texts).await?;
        ensure!(
            written.contains(r#"7,{"kind": "k3", "n": 7, "price": 7.50, "user": {"vip": false}, "rare": "r\u00e47"}"#)
        );
        ensure!(!rows(&client, &format!("{OFF} EXPLAIN {}", QUERIES[0].0)).await?.contains("__ancho_path"));

        // The third zone has a repeated key, and the second a text that is no number.
        for (filter, zones) in [("doc->>'kind' = 'k9'", 2), ("id % 9000 <> 8999 AND CAST(doc->>'n' AS INT) > 8191", 1)]
        {
            let pruned = scan_metric(&client, &format!("SELECT max(id) FROM t WHERE {filter}"), "zones_pruned").await?;
            ensure!(pruned == zones, "{filter}: {pruned}");
        }
        let failing = "SELECT count(*) FROM t WHERE CAST(doc->>'n' AS BIGINT) < 5";
        for sql in [failing.to_owned(), format!("{OFF} {failing}")] {
            ensure!(client.query(&sql).await.is_err_and(|failure| failure.error.message.contains("many")), "{sql}");
        }

        let port = harness::connect(&cluster.postgres_url()).await?;
        let last = "SELECT doc->>'kind', doc->>'user' FROM t WHERE id IN (1, 19000) ORDER BY id";
        ensure!(harness::rows(&port, last).await? == [r#"k1|{"vip": false}"#, r#"again|{"vip": false}"#]);
        ensure!(rows(&client, last).await? == r#"k0,{"vip":false} k1,{"vip":false}"#);

        let guarded = "SELECT sum((doc->>'price')::numeric) = 0.5 FROM t \
            WHERE doc->>'kind' <> 'k3' AND (doc->>'n')::int < 1 AND (doc->>'price')::numeric > 0";
        ensure!(harness::rows(&port, guarded).await? == ["t"]);
        let plan = harness::rows(&port, &format!("EXPLAIN {guarded}")).await?.join("\n");
        ensure!(plan.contains(r#""n":Int32"#) && plan.contains(r#""price":Decimal256"#), "{plan}");

        // A cast must not fail for the rows that a policy hides.
        let policy = "CREATE USER bob PASSWORD 'a long password'; GRANT SELECT ON t TO bob; \
            ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id % 9000 <> 8999)";
        script(&client, policy).await?;
        port.batch_execute("SET ROLE bob").await?;
        let hidden = "SELECT count(*) FROM t WHERE (doc->>'n')::int > 5 AND doc->>'kind' = 'k3'";
        ensure!(harness::rows(&port, hidden).await? == ["4997"]);
        script(&client, "DROP POLICY p ON t; ALTER TABLE t DISABLE ROW LEVEL SECURITY").await?;

        for (change, column) in [
            ("UPDATE t SET note = 1", "doc"),
            ("ALTER TABLE t RENAME COLUMN doc TO body; ALTER TABLE t DROP COLUMN note", "body"),
            ("UPDATE t SET body = body; OPTIMIZE TABLE t", "body"),
        ] {
            script(&client, change).await?;
            check_queries(&client, column, &[QUERIES[1], QUERIES[2], QUERIES[9]]).await.context(change)?;
            ensure!(rows(&client, &texts.replace("doc", column)).await? == written, "{change}");
        }
        script(&client, "DELETE FROM t WHERE body->>'n' = 'many'").await?;
        ensure!(rows(&client, &failing.replace("doc", "body")).await? == "5");
        script(&client, "ALTER TABLE t DROP COLUMN body; ALTER TABLE t ADD COLUMN body JSON").await?;
        ensure!(rows(&client, "SELECT count(*), count(body->>'kind') FROM t").await? == "19998,0");

        // Only a maintained aggregate that reads the column keeps its paths out of the scan.
        for (filter, has_paths) in [("CAST(id AS TEXT) <> ''body''", true), ("body IS NULL", false)] {
            script(&client, &format!("ALTER TABLE t SET (maintained_aggregates = 'count(*) WHERE {filter}')")).await?;
            let plan = rows(&client, "EXPLAIN SELECT count(body->>'kind') FROM t").await?;
            ensure!(plan.contains("__ancho_path") == has_paths, "{filter}: {plan}");
        }
        cluster.stop().await
    });
}

#[test]
fn sorts_and_joins_treat_paths_as_columns() {
    // One number is written so that only the cast reads it.
    const TABLE: &str = r#"CREATE TABLE t (id BIGINT, doc JSON) PARTITION BY (bucket(1, id));
        INSERT INTO t SELECT value, CAST('{"kind": "k' || value % 4 || '", "n": '
            || CASE WHEN value = 100 THEN '" 50000"' ELSE CAST(value AS TEXT) END || '}' AS JSON)
        FROM range(40000) ORDER BY value;
        CREATE TABLE wanted (n BIGINT); INSERT INTO wanted VALUES (5), (9000), (50000)"#;
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let client = cluster.client()?;
        script(&client, TABLE).await?;
        let join = "SELECT id FROM t JOIN wanted ON CAST(doc->>'n' AS INT) = n";
        for (sql, expected) in [
            ("SELECT id FROM t ORDER BY CAST(doc->>'n' AS BIGINT) DESC LIMIT 2", "100 39999"),
            ("SELECT id FROM t ORDER BY doc->>'kind', CAST(doc->'n' AS INT) DESC LIMIT 2", "100 39996"),
            (join, "100 5 9000"),
        ] {
            for sql in [sql.to_owned(), format!("{OFF} {sql}")] {
                let found = rows(&client, &sql).await?;
                ensure!(found == expected, "{sql} gives {found}");
            }
        }
        let passed = scan_metric(&client, join, "output_rows").await?;
        ensure!(passed == 3, "{passed}");
        let pruned = scan_metric(&client, &format!("{join} WHERE n < 6"), "zones_pruned").await?;
        ensure!(pruned == 4, "{pruned}");

        let plan = rows(&client, "EXPLAIN SELECT id + 1 FROM t WHERE doc->>'kind' = 'k1'").await?;
        ensure!(plan.contains("projection=[id], predicate=__ancho_path"), "{plan}");
        let plan = rows(&client, "EXPLAIN SELECT a.id FROM t a JOIN t b ON a.id = b.id WHERE a.doc->>'kind' = 'k1'");
        let plan = plan.await?;
        ensure!(plan.contains("estimated_rows=10000"), "{plan}");
        cluster.stop().await
    });
}

#[test]
fn a_stored_partition_gives_its_paths() {
    run(async {
        let (fixture, dir) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/json_paths"), tempfile::tempdir()?);
        fs::create_dir(dir.path().join("files"))?;
        fs::copy(fixture.join("partition.db"), dir.path().join("partition.db"))?;
        for file in fs::read_dir(fixture.join("files"))? {
            let file = file?;
            fs::copy(file.path(), dir.path().join("files").join(file.file_name()))?;
        }
        let paths = [
            ("kind", Part::Text),
            ("n", Part::Value(DataType::Int64)),
            ("n", Part::Rest(DataType::Int64)),
            ("price", Part::Text),
            ("user.vip", Part::Value(DataType::Boolean)),
            ("rare", Part::Text),
        ];
        let field = |(number, (keys, part)): (usize, (&str, Part))| {
            let keys = keys.split('.').map(str::to_owned).collect();
            Arc::new(PathColumn { column: "doc".to_owned(), keys, lookup: Lookup::Last, part }.field(number))
        };
        let fields: Vec<_> = paths.into_iter().enumerate().map(field).collect();
        let pin = Partition::open(dir.path(), PartitionOptions::default())?.pin(None)?.with_json_paths(&fields);
        let request = ScanRequest { projection: Some(vec![0, 3, 4, 5, 6, 7, 8]), ..ScanRequest::default() };
        let (plan, mut count) = (cayenne::scan(&[pin], &request)?, 0);
        for batch in collect(Arc::clone(&plan), Arc::default()).await? {
            for row in 0..batch.num_rows() {
                let found = batch.columns().iter().map(|column| array_value_to_string(column, row));
                let found = found.collect::<Result<Vec<_>, _>>()?;
                let id: i64 = found[0].parse()?;
                let kind = if id == 19_000 { "again".to_owned() } else { format!("k{}", id % 4) };
                let n = if id % 9000 == 8999 { ",many".to_owned() } else { format!("{id},") };
                let rare = if id % 500 == 7 { format!("rä{id}") } else { String::new() };
                ensure!(
                    found.join(",") == format!("{id},{kind},{n},{}.50,{},{rare}", id % 100, id % 3 == 0),
                    "{found:?}"
                );
                count += 1;
            }
        }
        let parsed = plan.metrics().and_then(|metrics| metrics.sum_by_name("json_rows_parsed"));
        ensure!((count, parsed.map(|rows| rows.as_usize())) == (20_000, Some(5)));
        Ok(())
    });
}
