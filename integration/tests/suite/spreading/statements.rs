//! What works on one partition works on each automatic layout.
use ancho_integration::{run, turns};

use super::*;

/// Runs statements on a table that has spread and on one that has not, and compares their outcomes and rows.
async fn compare(key: &str, layout: &str, more: &[&str]) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (cluster, client) = start(2).await?;
    let upserts = if key.is_empty() { "" } else { ", on_conflict = 'replace'" };
    for (table, spread) in [("many", "auto"), ("one", "off")] {
        // Half of the rows have 0 in `a`, and the others in `b`.
        let script = format!(
            "CREATE TABLE {table} (k BIGINT, a BIGINT, b BIGINT, v INT{key}) WITH (spread = '{spread}'{upserts});
             INSERT INTO {table} SELECT value, value * (value % 2), value * (1 - value % 2), value FROM range(0, 2000)"
        );
        execute(&client, &script).await?;
    }
    expect(&client, &about("many", "partition_by"), layout).await?;
    let statements = [
        "CREATE INDEX ON $t (v)",
        "INSERT INTO $t VALUES (1, 1, 0, -1), (5000, 5000, 0, 7)",
        "UPDATE $t SET k = k + 10000, a = a + 10000 WHERE v BETWEEN 100 AND 199",
        "UPDATE $t SET k = k + 2, a = a + 2 WHERE v BETWEEN 1900 AND 1999",
        "DELETE FROM $t WHERE v % 10 = 3",
        "MERGE INTO $t AS t USING (VALUES (9), (6000)) AS s (k) ON t.k = s.k WHEN MATCHED THEN UPDATE SET v = -9 \
         WHEN NOT MATCHED THEN INSERT VALUES (s.k, s.k, 0, -6)",
    ];
    let alterations = [
        r#"ALTER TABLE $t RENAME COLUMN k TO "K, ""k"")""#,
        "ALTER TABLE $t RENAME COLUMN a TO k",
        "ALTER TABLE $t ALTER COLUMN v TYPE BIGINT",
        "ALTER TABLE $t ADD COLUMN w INT",
        "INSERT INTO $t VALUES (11, 11, 0, -11, 1)",
        "ALTER TABLE $t ADD UNIQUE (w)",
    ];
    for sql in statements.iter().chain(more).chain(&alterations) {
        let many = client.update(&sql.replace("$t", "many")).await.context(sql.to_string())?;
        ensure!(many == client.update(&sql.replace("$t", "one")).await?, "{sql}: {many} rows");
    }
    for sql in [
        "SELECT * FROM $t",
        "SELECT * FROM $t WHERE v = 7",
        "SELECT v FROM $t WHERE k = 11 AND b = 0",
        r#"SELECT v FROM $t WHERE "K, ""k"")" = 12"#,
        "SELECT v FROM $t FOR VERSION AS OF 1 WHERE k = 12",
    ] {
        expect(&client, &sql.replace("$t", "many"), &text(&client, &sql.replace("$t", "one")).await?).await?;
    }
    fails(&client, "INSERT INTO many VALUES (7000, 7000, 0, 0, 1)", "unique").await?;
    let definition = text(&client, "SHOW CREATE TABLE many").await?;
    ensure!(!definition.contains("PARTITION BY"), "{definition}");
    execute(&client, "CREATE TABLE alike (LIKE many INCLUDING STORAGE); TRUNCATE many").await?;
    expect(&client, &about("alike", "partitions"), "1").await?;
    expect(&client, "SELECT count(*) FROM many", "0").await?;
    cluster.stop().await
}

#[test]
fn on_numbered_partitions() {
    run(compare("", "auto_number(16, 16)", &["INSERT OVERWRITE $t SELECT * FROM $t WHERE k < 1500"]));
}

#[test]
fn on_buckets_of_one_column() {
    const UPSERT: &str = "INSERT INTO $t VALUES (5, 5, 0, 1) ON CONFLICT (k) DO UPDATE SET v = $t.v + excluded.v";
    run(compare(", PRIMARY KEY (k)", r#"auto_bucket(16, "k")"#, &[UPSERT]));
}

#[test]
fn on_buckets_of_the_whole_key() {
    const UPSERT: &str = "INSERT INTO $t VALUES (5, 5, 0, 1) ON CONFLICT (a, b) DO UPDATE SET v = $t.v + excluded.v";
    run(compare(", PRIMARY KEY (a, b)", r#"auto_bucket(16, "a", "b")"#, &[UPSERT]));
}
