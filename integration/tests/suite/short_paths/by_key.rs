//! `UPDATE` and `DELETE` by primary key, against the ordinary path on a second table. The metrics tell which path ran.
use std::sync::Arc;

use ancho_integration::{
    Client,
    cluster::processes::{ProcessBuilder, Processes},
    run, turns,
};
use anyhow::{Context, Result, ensure};
use arrow::{
    array::{ArrayRef, Int64Array, ListArray, RecordBatch, StringArray},
    datatypes::Int64Type,
};
use futures::future::{join, join_all};

use super::inserts::{lines, outcome};

const UPDATES: &str = r#"ancho_short_path_statements_total{kind="update"}"#;
const DELETES: &str = r#"ancho_short_path_statements_total{kind="delete"}"#;
const SHORT: bool = true;
const ORDINARY: bool = false;

/// `@` stands for a schema.
const SETUP: [&str; 7] = [
    "CREATE SCHEMA @",
    "CREATE TABLE @.t (k BIGINT PRIMARY KEY, n SMALLINT, price DECIMAL(6, 2), note TEXT) PARTITION BY (bucket(3, k))",
    "INSERT INTO @.t SELECT value, 1, 2.5, 'new' FROM range(0, 2000)",
    "CREATE TABLE @.c (a TEXT, b INT, v INT CHECK (v < 100), w INT UNIQUE, PRIMARY KEY (a, b)) PARTITION BY (a)",
    "INSERT INTO @.c SELECT CASE WHEN value < 20 THEN 'x' ELSE 'y' END, value % 20, 0, value FROM range(0, 40)",
    "CREATE TABLE @.u (k UUID PRIMARY KEY, other UUID)",
    "INSERT INTO @.u VALUES ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', NULL)",
];

/// A statement, its count or SQLSTATE, and its path.
const STATEMENTS: [(&str, Result<i64, &str>, bool); 29] = [
    ("DELETE FROM @.t WHERE k = 1", Ok(1), SHORT),
    ("DELETE FROM @.t WHERE k = 1", Ok(0), SHORT),
    ("DELETE FROM @.t r WHERE r.k = 2 OR r.k = 3 OR r.k = 2", Ok(2), SHORT),
    ("DELETE FROM @.t WHERE k IN (3, 4, 5, 5, 6, 7, 8, 9, -1, 5000)", Ok(6), SHORT),
    ("DELETE FROM @.t WHERE k = ANY(ARRAY[10, 11]) OR k = 12", Ok(3), SHORT),
    ("UPDATE @.t SET note = 'it''s', n = -7 WHERE k = 20", Ok(1), SHORT),
    ("UPDATE @.t SET n = n + 5, price = price - 0.25 WHERE k IN (20, 21, 1)", Ok(2), SHORT),
    ("UPDATE @.t SET note = upper(note), n = NULL WHERE k IN (22, 21) AND n = 1", Ok(1), SHORT),
    ("DELETE FROM @.t WHERE k IN (20, 21, 22, 23, 24, 25, 26, 27, 28) AND n = 1 AND k <> 23", Ok(5), SHORT),
    ("UPDATE @.t SET k = 1 WHERE k = 30", Ok(1), SHORT),
    ("UPDATE @.t SET k = 1 WHERE k = 31", Err("23505"), ORDINARY),
    ("UPDATE @.t SET n = n + 32767 WHERE k = 31", Err("22003"), ORDINARY),
    ("UPDATE @.t SET price = 1.005 WHERE k = 31", Ok(1), ORDINARY),
    ("UPDATE @.t SET n = CASE WHEN n > 0 THEN 1 ELSE 2.5 END WHERE k = 32", Ok(1), ORDINARY),
    ("DELETE FROM @.t WHERE k = 33 AND n IN (1, 2, 3, 4, 5, 6, 7, 8, 9)", Ok(1), ORDINARY),
    ("DELETE FROM @.t WHERE k = 34 AND NOT k IN (31, 32, 33, 34, 35, 36, 37, 38, 39)", Ok(0), ORDINARY),
    ("DELETE FROM @.t WHERE k = 34 AND (k IN (31, 32, 33, 34, 35, 36, 37, 38, 39)) = false", Ok(0), ORDINARY),
    ("DELETE FROM @.t WHERE k = 34 AND n + k IN (34, 36, 37, 38, 39, 40, 41, 42, 43)", Ok(0), ORDINARY),
    ("DELETE FROM @.t WHERE k = 34 OR n = 6", Ok(2), ORDINARY),
    ("DELETE FROM @.c WHERE a = 'x' AND b IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 99)", Ok(9), SHORT),
    (
        "DELETE FROM @.c WHERE (a, b) IN (('x', 8), ('x', 9), ('y', 0), ('y', 1), ('y', 2), ('y', 3), ('y', 4), \
         ('z', 10), ('y', 5))",
        Ok(7),
        SHORT,
    ),
    ("UPDATE @.c SET v = v + 99 WHERE a IN ('x', 'y') AND b = 10", Ok(2), SHORT),
    ("UPDATE @.c SET v = v + 99 WHERE a IN ('x', 'y') AND b = 10", Err("23514"), ORDINARY),
    ("UPDATE @.c SET w = 39 WHERE a = 'x' AND b = 11", Err("23505"), ORDINARY),
    ("UPDATE @.c SET w = 0, a = 'z' WHERE a = 'x' AND b = 11", Ok(1), SHORT),
    ("DELETE FROM @.c WHERE b = 12", Ok(2), ORDINARY),
    (
        "UPDATE @.u SET other = 'ABABABAB-ABAB-ABAB-ABAB-ABABABABABAB' \
         WHERE k = ANY(ARRAY['A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'])",
        Ok(1),
        SHORT,
    ),
    ("UPDATE @.u SET other = 'no UUID' WHERE k = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", Err("22P02"), ORDINARY),
    ("DELETE FROM @.u WHERE k = 'no UUID'", Err("22P02"), ORDINARY),
];

struct Paths<'a> {
    cluster: &'a Processes,
    short: Client,
    ordinary: Client,
}

impl Paths<'_> {
    async fn taken(&self) -> Result<f64> {
        Ok(self.cluster.scheduler_metrics([UPDATES, DELETES]).await?.iter().sum())
    }

    async fn check(
        &self,
        sql: &str,
        row: Option<RecordBatch>,
        expected: Result<i64, &str>,
        is_short: bool,
    ) -> Result<()> {
        let before = self.taken().await?;
        for (client, schema) in [(&self.short, "a"), (&self.ordinary, "b")] {
            let sql = sql.replace('@', schema);
            let found = outcome(match row.clone() {
                Some(row) => client.update_bound(&sql, row).await,
                None => client.update(&sql).await,
            });
            ensure!(found == expected, "{sql}: {found:?}");
        }
        let counted = self.taken().await? - before;
        ensure!(counted == f64::from(u8::from(is_short)), "{sql}: {counted} short statements");
        Ok(())
    }
}

async fn under_a_policy(paths: &Paths<'_>) -> Result<()> {
    paths.ordinary.update("CREATE ROLE clerk IN ROLE write").await?;
    for schema in ["a", "b"] {
        paths.ordinary.update(&format!("ALTER TABLE {schema}.t ENABLE ROW LEVEL SECURITY")).await?;
        paths.ordinary.update(&format!("CREATE POLICY low ON {schema}.t USING (n < 3) WITH CHECK (n < 9)")).await?;
    }
    for client in [&paths.short, &paths.ordinary] {
        client.update("SET ROLE clerk").await?;
    }
    paths.check("UPDATE @.t SET n = n + 1 WHERE k = 69", None, Ok(1), SHORT).await?;
    paths.check("UPDATE @.t SET n = n + 9 WHERE k = 69", None, Err("42501"), ORDINARY).await?;
    for client in [&paths.short, &paths.ordinary] {
        client.update("RESET ROLE").await?;
    }
    Ok(())
}

#[test]
fn changes_by_key_do_what_the_ordinary_path_does() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ProcessBuilder::default().schedulers(1).executors(2).start().await?;
        let paths = Paths { cluster: &cluster, short: cluster.client(0)?, ordinary: cluster.client(0)? };
        paths.ordinary.update("SET short_paths = off").await?;
        for sql in SETUP.iter().flat_map(|sql| ["a", "b"].map(|schema| sql.replace('@', schema))).collect::<Vec<_>>() {
            paths.ordinary.update(&sql).await.context(sql.clone())?;
        }
        for (sql, expected, is_short) in STATEMENTS {
            paths.check(sql, None, expected, is_short).await?;
        }
        lists_and_parameters(&paths).await?;
        long_lists_in_a_transaction(&paths.ordinary).await?;
        for client in [&paths.short, &paths.ordinary] {
            client.update("SET dialect = 'postgresql'").await?;
        }
        paths.check("UPDATE @.t SET n = n - 3, price = 2.5, note = 'x' WHERE k = 60", None, Ok(1), SHORT).await?;
        sums_of_decimals(&paths).await?;
        under_a_policy(&paths).await?;
        for table in ["t", "c", "u", "d"] {
            let (a, b) = (format!("SELECT * FROM a.{table}"), format!("SELECT * FROM b.{table}"));
            assert_eq!(lines(&paths.short, &a).await?, lines(&paths.short, &b).await?);
        }
        let changed = lines(&paths.short, "SELECT * FROM a.t WHERE k IN (1, 20, 22, 60)").await?;
        assert_eq!(changed, ["1 1 2.50 new", "20 -2 2.25 it's", "22 NULL 2.50 NEW", "60 -2 4.00 x"]);
        a_request_is_applied_once(&paths).await?;
        concurrent_changes_lose_nothing(&cluster.client(0)?).await?;
        only_a_locked_table_loses_its_short_path(&paths).await?;
        a_timeout_ends_the_look_up(&paths).await?;
        cluster.stop().await
    });
}

async fn only_a_locked_table_loses_its_short_path(paths: &Paths<'_>) -> Result<()> {
    const LOCKED: &str = "DELETE FROM @.c WHERE a = 'none' AND b = 1";
    paths.check(LOCKED, None, Ok(0), SHORT).await?;
    let holder = paths.cluster.client(0)?.begin().await?;
    holder.update("LOCK TABLE a.c, b.c").await?;
    for client in [&paths.short, &paths.ordinary] {
        client.update("SET lock_timeout = '20ms'").await?;
    }
    paths.check("DELETE FROM @.t WHERE k = -1", None, Ok(0), SHORT).await?;
    paths.check(LOCKED, None, Err("55P03"), ORDINARY).await?;
    holder.commit().await?;
    paths.check(LOCKED, None, Ok(0), SHORT).await
}

async fn lists_and_parameters(paths: &Paths<'_>) -> Result<()> {
    let row =
        |columns: Vec<ArrayRef>| RecordBatch::try_from_iter(["$1", "$2", "$3"].into_iter().zip(columns)).map(Some);
    let list =
        |keys: Vec<Option<i64>>| Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>([Some(keys)])) as ArrayRef;
    let number = |value: i64| Arc::new(Int64Array::from(vec![value])) as ArrayRef;

    let sql = "DELETE FROM @.t WHERE k = ANY($1)";
    paths.check(sql, row(vec![list(vec![Some(40), Some(41), Some(-5)])])?, Ok(2), SHORT).await?;
    paths.check(sql, row(vec![list(vec![Some(42), None])])?, Ok(1), ORDINARY).await?;
    let values = vec![number(3), Arc::new(StringArray::from(vec![None::<&str>])) as ArrayRef, number(50)];
    paths.check("UPDATE @.t SET n = n + $1, note = $2 WHERE k = $3", row(values)?, Ok(1), SHORT).await?;

    // More keys than another look-up may have, in a text that is too long for other shapes.
    let keys: Vec<String> = (500..4500).map(|key| key.to_string()).collect();
    paths.check(&format!("DELETE FROM @.t WHERE k IN ({})", keys.join(", ")), None, Ok(1500), SHORT).await
}

/// The ordinary path sets the items of these lists aside while it plans.
async fn long_lists_in_a_transaction(client: &Client) -> Result<()> {
    let list = |item: fn(i32) -> String| (100..300).chain(100..110).map(item).collect::<Vec<_>>().join(", ");
    let (numbers, texts) = (list(|n| n.to_string()), list(|n| format!("'{n}'")));
    let uuids = list(|n| format!("'00000000-0000-0000-0000-000000000{n}'"));
    let transaction = client.begin().await?;
    for (rows, expected) in [
        (format!("b.t WHERE k IN ({numbers}, NULL, -1)"), "200"),
        (format!("b.t WHERE k = ANY(ARRAY[{numbers}])"), "200"),
        (format!("b.t WHERE k >= 100 AND k NOT IN ({numbers})"), "200"),
        (format!("b.t WHERE k NOT IN ({numbers}, NULL)"), "0"),
        (format!("b.t WHERE k IN ({numbers}, 300, 301) AND k NOT IN ({numbers}, 300)"), "1"),
        (format!("b.t WHERE k IN ({numbers}) AND 1000 / (k - 99) > 0"), "200"),
        (format!("b.t WHERE k >= 100 AND n IN ({numbers}, 1)"), "400"),
        (format!("b.t WHERE k >= 100 AND n IN ({numbers}, 65537)"), "0"),
        (format!("b.t WHERE k >= 100 AND note IN ({texts}, NULL, 'new')"), "400"),
        (format!("b.t x JOIN b.t y ON x.k = y.k WHERE x.k IN ({numbers})"), "200"),
        (format!("b.u WHERE k IN ({uuids}, 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11')"), "1"),
    ] {
        assert_eq!(lines(&transaction, &format!("SELECT count(*) FROM {rows}")).await?, [expected], "{rows}");
    }
    assert_eq!(transaction.update(&format!("UPDATE b.t SET n = 9 WHERE k IN ({numbers}, NULL, 300)")).await?, 201);
    assert_eq!(transaction.update(&format!("DELETE FROM b.t WHERE k IN (NULL, {numbers})")).await?, 200);
    assert_eq!(lines(&transaction, &format!("SELECT k, n FROM b.t WHERE k IN ({numbers}, 300)")).await?, ["300 9"]);
    transaction.roll_back().await?;
    Ok(())
}

/// In PostgreSQL's dialect.
async fn sums_of_decimals(paths: &Paths<'_>) -> Result<()> {
    for sql in [
        "CREATE TABLE @.d (k INT PRIMARY KEY, wide DECIMAL(38, 2), amount NUMERIC)",
        "INSERT INTO @.d VALUES (1, 1, 1), (2, NULL, NULL)",
        "INSERT INTO @.d (k, wide) VALUES (3, 999999999999999999999999999999999990.00)",
    ] {
        for schema in ["a", "b"] {
            paths.ordinary.update(&sql.replace('@', schema)).await.context(sql)?;
        }
    }
    for (sql, expected, is_short) in [
        ("UPDATE @.t SET price = price + 1.5 WHERE k = 60", Ok(1), SHORT),
        ("UPDATE @.t SET price = price - 3 WHERE k = 61", Ok(1), SHORT),
        ("UPDATE @.t SET price = price + 0.005 WHERE k = 62", Ok(1), ORDINARY),
        ("UPDATE @.t SET price = price + 9999.99 WHERE k = 63", Err("22003"), ORDINARY),
        ("UPDATE @.d SET wide = wide + 9.99 WHERE k IN (1, 2, 3)", Ok(3), SHORT),
        ("UPDATE @.d SET wide = wide + 0.01 WHERE k IN (1, 2, 3)", Err("22003"), ORDINARY),
        ("UPDATE @.d SET amount = amount - 0.125 WHERE k = 1", Ok(1), SHORT),
    ] {
        paths.check(sql, None, expected, is_short).await?;
    }
    let prices = lines(&paths.short, "SELECT k, price FROM a.t WHERE k IN (61, 62, 63)").await?;
    assert_eq!(prices, ["61 -0.50", "62 2.51", "63 2.50"]);
    let wide = lines(&paths.short, "SELECT k, wide FROM a.d").await?;
    assert_eq!(wide, ["1 10.99", "2 NULL", "3 999999999999999999999999999999999999.99"]);
    assert_eq!(lines(&paths.short, "SELECT k FROM a.d WHERE amount = 0.875").await?, ["1"]);
    Ok(())
}

async fn a_request_is_applied_once(paths: &Paths<'_>) -> Result<()> {
    let (client, before) = (paths.short.clone().with_header("x-ancho-request-id", "once")?, paths.taken().await?);
    for _ in 0..2 {
        assert_eq!(client.update("UPDATE a.t SET n = n + 1 WHERE k = 70").await?, 1);
    }
    assert_eq!(lines(&paths.short, "SELECT n FROM a.t WHERE k = 70").await?, ["2"]);
    assert_eq!(paths.taken().await? - before, 1.0);
    Ok(())
}

/// Otherwise it would wait for the look-up to give up, and leave the error to the ordinary path.
async fn a_timeout_ends_the_look_up(paths: &Paths<'_>) -> Result<()> {
    let (client, before) = (paths.cluster.client(0)?, paths.taken().await?);
    client.update("SET statement_timeout = '500ms'").await?;
    (0..2).try_for_each(|executor| paths.cluster.pause_executor(executor, true))?;
    let deleted = outcome(client.update("DELETE FROM a.t WHERE k = 71").await);
    (0..2).try_for_each(|executor| paths.cluster.pause_executor(executor, false))?;
    assert_eq!((deleted, paths.taken().await? - before), (Err("57014"), 1.0));
    Ok(())
}

async fn concurrent_changes_lose_nothing(client: &Client) -> Result<()> {
    let adding: Vec<_> = (0..6).map(|_| client.update("UPDATE a.t SET n = n + 1 WHERE k IN (80, 81)")).collect();
    for changed in join_all(adding).await {
        assert_eq!(changed?, 2);
    }
    assert_eq!(lines(client, "SELECT n FROM a.t WHERE k IN (80, 81)").await?, ["7", "7"]);

    // Each changes the row that the other passes over. In either order, the second then changes both.
    for key in [90, 92, 94] {
        client.update(&format!("UPDATE a.t SET n = 2 WHERE k = {key}")).await?;
        let flip = |from, to| format!("UPDATE a.t SET n = {to} WHERE k IN ({key}, {}) AND n = {from}", key + 1);
        let (up, down) = (flip(1, 2), flip(2, 1));
        let (up, down) = join(client.update(&up), client.update(&down)).await;
        assert_eq!(up? + down?, 3);
    }
    Ok(())
}
