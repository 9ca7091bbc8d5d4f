//! JSON documents, and eight queries on their paths: beside plain columns, and beside ClickHouse's JSON type.

use anyhow::Context;

use super::hashed_ids;
use crate::{
    compare::{RowSet, diff},
    findings::{Findings, percentile},
    runner::{SqlEngine, geometric_mean_ms},
};

/// The table of the documents.
pub const DOCUMENTS: &str = "documents";
/// The table with a column for each of their fields.
pub const PLAIN: &str = "plain";

pub const CREATE_DOCUMENTS: &str = "CREATE TABLE documents (id BIGINT, doc JSON)";
pub const CREATE_IN_CLICKHOUSE: &str =
    "CREATE TABLE documents (id Int64, doc JSON) ENGINE = MergeTree ORDER BY tuple()";

#[derive(Clone, Copy)]
enum Type {
    Integer,
    Text,
}

/// The path of each scalar, and its value from `id` and the hash `h`. Its plain column has `_` for `.`.
const FIELDS: [(&str, Type, &str); 12] = [
    ("ts", Type::Integer, "1700000000 + id"),
    ("kind", Type::Text, "CASE h % 7 WHEN 0 THEN 'purchase' WHEN 1 THEN 'cart' WHEN 2 THEN 'search' ELSE 'view' END"),
    ("user.id", Type::Integer, "h % 499979"),
    ("user.country", Type::Text, "'c' || (h % 499979 % 41)"),
    ("user.plan", Type::Text, "CASE WHEN h % 499979 % 5 = 0 THEN 'paid' ELSE 'free' END"),
    ("device.os", Type::Text, "['android', 'ios', 'linux', 'macos', 'windows'][h % 5 + 1]"),
    ("device.version", Type::Integer, "h % 17"),
    ("page", Type::Text, "'/products/' || (h % 19997 * (h % 101) // 101)"),
    ("cents", Type::Integer, "h % 100003"),
    ("load_ms", Type::Integer, "h % 1999"),
    ("session", Type::Text, "md5(CAST(id AS VARCHAR))"),
    ("coupon", Type::Text, "CASE WHEN h % 997 = 0 THEN 'save' || (h % 23) END"),
];

/// DuckDB's expression for a document. One without a coupon lacks the key.
const DOCUMENT: &str = r#"concat(
    '{"ts":', ts, ',"kind":"', kind, '","user":{"id":', user_id, ',"country":"', user_country, '","plan":"', user_plan,
    '"},"device":{"os":"', device_os, '","version":', device_version, '},"page":"', page, '","cents":', cents,
    ',"load_ms":', load_ms, ',"coupon":"' || coupon || '"', ',"session":"', session,
    '","tags":["t', id % 13, '","t', id % 29, '"]}')"#;

/// `<path>` stands for a field. Each `LIMIT` has one right answer.
const QUERIES: [(&str, &str); 8] = [
    ("filtered count", "SELECT count(*) FROM <table> WHERE <kind> = 'purchase' AND <cents> > 50000"),
    ("by kind", "SELECT <kind>, count(*), sum(<cents>) FROM <table> GROUP BY 1"),
    ("by two nested keys", "SELECT <user.country>, <device.os>, sum(<load_ms>) FROM <table> GROUP BY 1, 2"),
    ("one hour", "SELECT <kind>, count(*) FROM <table> WHERE <ts> BETWEEN 1700003600 AND 1700007199 GROUP BY 1"),
    ("distinct users", "SELECT count(DISTINCT <user.id>) FROM <table> WHERE <user.plan> = 'paid'"),
    ("top pages", "SELECT <page>, count(*) FROM <table> GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10"),
    ("search", "SELECT count(*), max(<device.version>) FROM <table> WHERE <page> LIKE '%/77%'"),
    ("rare key", "SELECT <coupon>, count(*), sum(<cents>) FROM <table> WHERE <coupon> IS NOT NULL GROUP BY 1"),
];

/// How a query names the fields.
#[derive(Clone, Copy)]
enum Side {
    Paths,
    Plain,
    ClickHouse,
}

impl Side {
    fn sql(self, template: &str) -> String {
        let table = if matches!(self, Self::Plain) { PLAIN } else { DOCUMENTS };
        FIELDS.iter().fold(template.replace("<table>", table), |sql, (path, field_type, _)| {
            let field = match (self, field_type) {
                (Self::Paths, Type::Integer) => format!("CAST(doc->>'$.{path}' AS BIGINT)"),
                (Self::Paths, Type::Text) => format!("(doc->>'$.{path}')"),
                (Self::Plain, _) => path.replace('.', "_"),
                // The typed subcolumns are its fastest form.
                (Self::ClickHouse, Type::Integer) => format!("doc.{path}.:Int64"),
                (Self::ClickHouse, Type::Text) => format!("doc.{path}.:String"),
            };
            sql.replace(&format!("<{path}>"), &field)
        })
    }
}

/// DuckDB's script that writes both tables to Parquet files, whose names are SQL literals, and makes views of them.
pub fn generate(rows: u64, plain_file: &str, documents_file: &str) -> String {
    let columns = FIELDS.map(|(path, _, value)| format!("{value} AS {}", path.replace('.', "_"))).join(", ");
    format!(
        "COPY (SELECT id, {columns} FROM ({})) TO {plain_file}; CREATE VIEW {PLAIN} AS FROM read_parquet({plain_file}); \
         COPY (SELECT id, {DOCUMENT} AS doc FROM {PLAIN}) TO {documents_file}; \
         CREATE VIEW {DOCUMENTS} AS FROM read_parquet({documents_file})",
        hashed_ids(rows)
    )
}

/// Sums that depend on the length of each document, and on where it has the session of its `id`.
///
/// # Errors
/// The query fails.
pub async fn checksum(engine: &mut dyn SqlEngine) -> anyhow::Result<RowSet> {
    let sql = "SELECT count(*), sum(length(doc)), sum(strpos(doc, md5(CAST(id AS VARCHAR)))) FROM documents";
    RowSet::from_batches(&engine.run(sql).await?)
}

/// The engines with their tables loaded.
pub struct Engines<'a> {
    pub ancho: &'a mut dyn SqlEngine,
    pub clickhouse: &'a mut dyn SqlEngine,
    /// It gives the right answers, from the plain columns.
    pub duckdb: &'a mut dyn SqlEngine,
}

impl Engines<'_> {
    /// Runs each query on the three sides in turns, and checks every answer.
    ///
    /// # Errors
    /// A query fails, or an answer differs from DuckDB's.
    pub async fn measure(&mut self, repeat: u16, findings: &mut Findings) -> anyhow::Result<()> {
        const PEERS: [(usize, &str, f64); 2] = [(1, "plain columns", 1.5), (2, "clickhouse", 1.0)];
        let (mut first, mut later) = (Vec::new(), Vec::new());
        for (name, template) in QUERIES {
            let times = self.times(template, repeat).await.context(name)?;
            let medians = times.each_ref().map(|runs| percentile(&runs[1..], 50));
            for (side, peer, _) in PEERS {
                findings.cost(&format!("  {name}"), "ms", medians[0], (peer, medians[side]), None);
            }
            first.push(times.map(|runs| runs[0]));
            later.push(medians);
        }
        let mean = |times: &[[f64; 3]], side: usize| geometric_mean_ms(times.iter().map(|query| query[side]));
        for (side, peer, aim) in PEERS {
            findings.cost("queries on JSON paths, first runs", "ms", mean(&first, 0), (peer, mean(&first, side)), None);
            findings.cost("queries on JSON paths", "ms", mean(&later, 0), (peer, mean(&later, side)), Some(aim));
        }
        Ok(())
    }

    /// The milliseconds of each run: on paths, on plain columns, and in ClickHouse.
    async fn times(&mut self, template: &str, repeat: u16) -> anyhow::Result<[Vec<f64>; 3]> {
        let expected = RowSet::from_batches(&self.duckdb.run(&Side::Plain.sql(template)).await?)?;
        let mut times = [Vec::new(), Vec::new(), Vec::new()];
        for _ in 0..=repeat {
            for (side, times) in [Side::Paths, Side::Plain, Side::ClickHouse].into_iter().zip(&mut times) {
                let sql = side.sql(template);
                let result = match side {
                    Side::Paths | Side::Plain => self.ancho.run_timed(&sql).await?,
                    Side::ClickHouse => self.clickhouse.run_timed(&sql).await?,
                };
                let found = RowSet::from_batches(&result.batches)?;
                diff(&expected, &found).with_context(|| format!("{sql}: the answer differs from DuckDB's"))?;
                times.push(result.elapsed.as_secs_f64() * 1e3);
            }
        }
        Ok(times)
    }
}
