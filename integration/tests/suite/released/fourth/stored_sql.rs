//! Definitions whose values differ between 0.3.0 and today, beside those of the fixture's schema `forms`.
use anyhow::{Context, ensure};

use crate::released::fixture::{Fixture, fails_with, gives};

/// Each would have another value on a node of 0.3.0.
const AFFECTED: [&str; 9] = [
    "CREATE TABLE fresh (k INT, x DOUBLE) PARTITION BY (CAST(x AS INT))",
    "ALTER TABLE fresh ADD COLUMN d INT DEFAULT 2.7",
    "ALTER TABLE fresh ADD COLUMN g INT GENERATED ALWAYS AS (x * 1) STORED",
    "ALTER TABLE fresh ADD CHECK (CAST(x AS INT) <> 9)",
    "CREATE UNIQUE INDEX ON fresh ((CAST(x AS INT)))",
    "CREATE POLICY even ON fresh USING (CAST(x AS INT) % 2 = 0)",
    "CREATE FUNCTION rounded(x DOUBLE) RETURNS INT RETURN x",
    "CREATE VIEW fresh_days AS SELECT ts::date AS day FROM forms.by_day WHERE k = 1",
    "CREATE MATERIALIZED VIEW longest AS SELECT max(long) AS l FROM forms.inputs",
];

fn definition(fixture: &Fixture, object: &str) -> anyhow::Result<String> {
    let csv = fixture.sql(&format!("SHOW CREATE {object}"))?;
    let text = csv.split_once('\n').context("no definition")?.1.trim_end();
    Ok(text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text).replace("\"\"", "\""))
}

/// Before finalize.
pub(super) fn only_the_same_values_are_stored(fixture: &Fixture) -> anyhow::Result<()> {
    let refused = |sql: &str| fails_with(fixture.sql(sql), "cluster upgrade finalize").with_context(|| sql.to_owned());
    refused(AFFECTED[0])?;
    fixture.sql("CREATE TABLE fresh (k INT DEFAULT 1 CHECK (k::bigint > 0), x DOUBLE) PARTITION BY (k % 2)")?;
    AFFECTED[1..].iter().try_for_each(|sql| refused(sql))?;
    fixture.sql(
        "ALTER TABLE fresh ADD COLUMN d INT DEFAULT in_dialect('ancho 0.3', 2.7); INSERT INTO fresh (x) VALUES (1)",
    )?;
    gives(fixture, "SELECT d FROM fresh", &["2"])?;
    fixture.sql("DROP TABLE fresh").map(drop)
}

/// Creates each object again in another schema, from what `SHOW CREATE` prints.
pub(super) fn printed_definitions_give_the_same_rows(fixture: &Fixture) -> anyhow::Result<()> {
    fixture.sql("CREATE SCHEMA again")?;
    let copy = |kind: &str, name: &str| {
        let sql = definition(fixture, &format!("{kind} forms.{name}"))?;
        // Comments come first, and say what names mean.
        let sql = &sql[sql.find("CREATE ").context("no statement")?..];
        let sql = sql.replacen("forms.", "again.", 1).replace("ON forms.inputs ", "ON again.inputs ");
        fixture.sql(&sql).with_context(|| sql.clone())
    };
    let is_same = |query: &str| {
        let [old, new] = ["forms", "again"].map(|schema| fixture.sql(&query.replace("{s}", schema)));
        let (old, new) = (old?, new?);
        ensure!(old == new, "{query} gives {new}, not {old}");
        Ok(())
    };
    for (table, columns) in [
        ("by_cast", "k, x"),
        ("by_xor", "a, b"),
        ("by_day", "k, ts"),
        ("by_text", "k, said"),
        ("generated", "k, x, a, b, said, short, long, huge, items"),
        ("defaults", "k"),
        ("inputs", "k, x, a, b, d"),
    ] {
        let (name, keys) = (format!("\"{table}\""), "split_part(partition_key, '=', -1) AS value");
        copy("TABLE", table)?;
        fixture.sql(&format!("INSERT INTO again.{name} ({columns}) SELECT {columns} FROM forms.{name}"))?;
        let shown = if table == "inputs" { columns } else { "*" };
        is_same(&format!("SELECT {shown} FROM {{s}}.{name} ORDER BY 1, 2"))?;
        is_same(&format!("SELECT {keys}, rows FROM system.partitions WHERE table_name = '{{s}}.{table}' ORDER BY 1"))?;
    }
    fails_with(fixture.sql("INSERT INTO again.inputs (k, x) VALUES (9, 9.6)"), "23514")?;
    fails_with(fixture.sql("INSERT INTO again.inputs (k, x) VALUES (9, 2.1)"), "23505")?;
    for view in ["scalars", "days", "intervals", "growth", "united", "kept"] {
        copy("VIEW", view)?;
        is_same(&format!("SELECT * FROM {{s}}.{view} ORDER BY 1"))?;
    }
    let except = "SELECT short FROM forms.inputs EXCEPT SELECT INTERVAL '1 day'";
    fixture.sql(&format!("CREATE VIEW again.others AS /* dialect: ancho 0.3 */ {except}"))?;
    gives(fixture, "SELECT * FROM again.others", &["24 hours"])?;
    copy("FUNCTION", "cut")?;
    gives(fixture, "SELECT again.cut(2.7)", &["2"])?;
    fixture
        .sql("CREATE TABLE again.alike LIKE forms.defaults; INSERT INTO again.alike (k, day) VALUES (1, DEFAULT)")?;
    gives(fixture, "SELECT cut, assigned, xor, day FROM again.alike", &["1,2,1,2024-01-06"])?;
    ensure!(!definition(fixture, "TABLE app.tickets")?.contains(" 0.3"), "a release is named where it does not matter");
    Ok(())
}

/// After finalize. The values are DuckDB's.
pub(super) fn new_definitions_have_the_new_values(fixture: &Fixture) -> anyhow::Result<()> {
    fixture.sql(&AFFECTED.join("; "))?;
    fixture.sql("INSERT INTO fresh (k, x) VALUES (1, 1.7), (2, 1.2), (3, 9.6)")?;
    fails_with(fixture.sql("INSERT INTO fresh (k, x) VALUES (4, 8.6)"), "23514")?;
    gives(fixture, "SELECT d, g, rounded(x) FROM fresh WHERE x = 1.7", &["3,2,2"])?;
    let keys = "SELECT partition_key FROM system.partitions WHERE table_name LIKE '%fresh' ORDER BY 1";
    gives(fixture, keys, &["CAST(x AS INT)=1", "CAST(x AS INT)=10", "CAST(x AS INT)=2"])?;
    gives(fixture, "SELECT day, l = INTERVAL '30 hours' FROM fresh_days, longest", &["2025-12-31,true"])?;
    fixture.sql("ALTER TABLE fresh ENABLE ROW LEVEL SECURITY; GRANT SELECT ON fresh TO eve")?;
    let seen = fixture.sql("SET ROLE eve; SELECT sum(k) FROM fresh")?;
    ensure!(seen.lines().last() == Some("4"), "the policy shows {seen}");
    for object in ["TABLE fresh", "VIEW fresh_days", "VIEW longest", "FUNCTION rounded"] {
        let text = definition(fixture, object)?;
        ensure!(!text.contains("dialect"), "{text}");
    }
    Ok(())
}
