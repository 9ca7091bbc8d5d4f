//! Two tables that differ only in hidden rows answer alike to statements whose expressions fail for those rows.
use ancho_integration::{run, turns};
use anyhow::{Result, ensure};
use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{PASSWORD, all, start, user};
use crate::postgres::harness::{connect, rows};

/// Only the second has hidden rows.
const TABLES: [&str; 2] = ["t_own", "t_all"];

/// Each shows the rows of `ann`.
const POLICIES: [&str; 7] = [
    "owner = current_user",
    "lower(owner) = current_user",
    "md5(owner) = md5(current_user)",
    "owner IN (SELECT name FROM members)",
    "EXISTS (SELECT 1 FROM members WHERE name >= owner)",
    "owner = (SELECT max(name) FROM members WHERE name = owner)",
    "id < 0 OR owner IN (SELECT name FROM members)",
];

/// The rules that a hint disables.
const HINTS: [&str; 10] = [
    "",
    "",
    "all",
    "ancho_push_filters",
    "push_down_filter",
    "ancho_push_filters, ancho_push_projections",
    "optimize_projections",
    "ancho_block_scan",
    "ancho_hash_join, ancho_join_filters",
    "common_sub_expression_eliminate, eliminate_filter, eliminate_outer_join",
];

/// Each is positive for the visible rows, and fails for a hidden one.
const VALUES: [&str; 7] = [
    "100 / n",
    "note::int",
    "pay + pay",
    "(doc->>'k')::int",
    "CASE WHEN pay > 8000 THEN 1 / 0 ELSE 1 END",
    "CASE WHEN n = 0 THEN ('x' || id)::int ELSE 1 END",
    "100 / (98 - ascii(owner))",
];

/// Conditions that cannot fail, and keep a visible row and a hidden one.
const FILTERS: [&str; 5] = ["TRUE", "id IN (1, 101)", "n < 15", "pay > 0", "owner LIKE '%n%'"];

/// `@` is the table, `{value}` and `{filter}` are drawn. None of them changes a value.
const STATEMENTS: [&str; 18] = [
    "SELECT id FROM @ WHERE {value} > 0 AND {filter}",
    "SELECT id FROM @ WHERE id = 101 AND {value} > 0",
    "SELECT id FROM @ WHERE {filter} AND ({value} > 5 OR {value} < 3)",
    "SELECT id FROM (SELECT id, {value} AS v FROM @ WHERE {filter}) s WHERE v > 0",
    "SELECT id, {value} AS v FROM @ WHERE {filter} ORDER BY v, id LIMIT 1",
    "SELECT owner, count(*) FROM @ WHERE {value} > 0 GROUP BY owner",
    "SELECT v, count(*) FROM (SELECT {value} AS v FROM @ WHERE {filter}) s GROUP BY v HAVING v > 0",
    "SELECT id, k FROM @ JOIN numbers ON k = {value} WHERE {filter}",
    "SELECT k, sum({value}) FROM numbers JOIN @ ON k = id GROUP BY k",
    "SELECT id, k FROM numbers LEFT JOIN @ ON k = id AND {value} > 0 AND {filter}",
    "SELECT id, k FROM numbers JOIN @ ON k < {value} WHERE {filter}",
    "SELECT k FROM numbers WHERE EXISTS (SELECT 1 FROM @ WHERE id = k AND {value} > 0)",
    "SELECT k FROM numbers WHERE k NOT IN (SELECT {value} FROM @ WHERE {filter})",
    "SELECT v FROM (SELECT {value} AS v FROM @ UNION ALL SELECT k FROM numbers) s WHERE v > 1",
    "WITH s AS (SELECT id, {value} AS v FROM @) SELECT a.id FROM s a JOIN s b ON a.v = b.v WHERE b.v > 0",
    "UPDATE @ SET n = n WHERE {value} > 0 AND {filter} RETURNING id",
    "DELETE FROM @ WHERE {value} < 0 AND {filter} RETURNING id",
    "MERGE INTO @ USING numbers ON id = k AND {value} > 0 WHEN MATCHED THEN UPDATE SET n = n",
];

/// In these, the failing part reads no column of the table, or reaches it only by inference.
const INDIRECT: [&str; 6] = [
    "SELECT k FROM numbers LEFT JOIN @ ON k = id AND pay > 0 AND CASE WHEN pay > 8000 THEN 1 / 0 ELSE 1 END > 0",
    "SELECT id FROM (SELECT k::text AS z FROM numbers) d JOIN @ ON note IN (z) WHERE z::int > 0",
    "SELECT id FROM (SELECT k::text AS z FROM numbers) d JOIN @ ON note BETWEEN z AND z WHERE z::int > 0",
    "SELECT id FROM @ WHERE CASE WHEN pay > 8000 THEN 1 / 0 END = 1",
    "SELECT id FROM @ WHERE id = 101 AND 1 / 0 = 1",
    "SELECT id FROM @ WHERE pay > 8000 AND note LIKE repeat('_%', 20000)",
];

fn hinted(rules: &str, sql: &str) -> String {
    if rules.is_empty() { sql.to_owned() } else { format!("/*+ disable_rules({rules}) */ {sql}") }
}

/// Under each policy, runs the indirect statements with each of the `hints`, and `count` generated ones.
async fn compare(seed: u64, hints: &[&str], count: usize) -> Result<()> {
    let _turn = turns::shared().await?;
    let server = start().await?;
    let admin = server.admin()?;
    user(&admin, "ann", "none").await?;
    let setup = [
        "CREATE TABLE members AS SELECT 'ann' AS name",
        "CREATE TABLE numbers AS SELECT * FROM (VALUES (1), (2), (10), (101)) AS s (k)",
        "GRANT SELECT ON members, numbers TO ann",
    ];
    all(&admin, &setup).await?;
    let hidden = r#", (101, 'bon', 0, 9223372036854775807, 'secret', '{"k": "x"}'), (102, 'bob', 0, 9000, 'y', '{}')"#;
    for (table, hidden) in TABLES.into_iter().zip(["", hidden]) {
        let setup = [
            format!(
                "CREATE TABLE {table} (id INT PRIMARY KEY, owner TEXT, n INT, pay BIGINT, note TEXT, doc JSON) \
                 WITH (indexes = 'n', maintained_aggregates = 'count(*) GROUP BY owner') PARTITION BY (bucket(2, id))"
            ),
            format!(
                r#"INSERT INTO {table} VALUES (1, 'ann', 10, 1, '1', '{{"k": 1}}'), (2, 'ann', 50, 5, '2', '{{"k": 2}}'){hidden}"#
            ),
            format!("GRANT SELECT, UPDATE, DELETE ON {table} TO ann"),
            format!("CREATE POLICY own ON {table} USING (FALSE)"),
            format!("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY"),
        ];
        all(&admin, &setup.each_ref().map(String::as_str)).await?;
    }

    let ann = connect(&server.postgres_url("ann", PASSWORD)).await?;
    let mut rng = StdRng::seed_from_u64(seed);
    let mut draw = |items: &[&'static str]| items.choose(&mut rng).copied().unwrap_or_default();
    for policy in POLICIES {
        for table in TABLES {
            admin.update(&format!("ALTER POLICY own ON {table} USING ({policy})")).await?;
        }
        ensure!(rows(&ann, "SELECT id FROM t_all ORDER BY id").await? == ["1", "2"], "{policy}");
        let mut statements = Vec::from_iter(hints.iter().flat_map(|rules| INDIRECT.map(|sql| hinted(rules, sql))));
        for _ in 0..count {
            let sql = draw(&STATEMENTS).replace("{value}", draw(&VALUES)).replace("{filter}", draw(&FILTERS));
            statements.push(hinted(draw(&HINTS), &sql));
        }
        let mut answered = 0;
        for sql in &statements {
            let mut answers = Vec::new();
            for table in TABLES {
                let mut answer = rows(&ann, &sql.replace('@', table)).await;
                if let Ok(found) = &mut answer {
                    found.sort_unstable();
                }
                answers.push(answer.map_err(|error| {
                    error.as_db_error().map(|own| format!("{:?} {own}", own.code()).replace(table, "@"))
                }));
            }
            ensure!(answers[0] == answers[1], "seed {seed}, policy {policy}: {sql}: {answers:?}");
            answered += usize::from(answers[0].is_ok());
        }
        // Equal answers prove nothing if they are errors.
        ensure!(4 * answered >= 3 * statements.len(), "seed {seed}, policy {policy}: only {answered} succeed");
    }
    drop(ann);
    server.stop().await;
    Ok(())
}

#[test]
fn errors_reveal_no_hidden_row() {
    run(compare(1, &["ancho_push_filters"], 10));
}

mod full {
    use ancho_integration::run;

    use super::{HINTS, compare};

    #[test]
    fn errors_of_many_more_statements_reveal_no_hidden_row() {
        run(compare(2, &HINTS, 400));
    }
}
