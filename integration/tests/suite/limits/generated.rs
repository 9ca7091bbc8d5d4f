//! Long and deep statements get their right answers.
use std::sync::Arc;

use ancho_integration::{client::single_integer, gate::pick, run, turns};
use anyhow::{Context, ensure};
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow_flight::sql::client::FlightSqlServiceClient;
use futures::TryStreamExt;
use tonic::transport::Endpoint;

use super::{Capped, chained, joined, nested};

/// The sums of `k` and of `v`, and that of `k` where `v` is NULL.
const SUM_K: i64 = 4950;
const SUM_V: i64 = 450;
const SUM_K_WITHOUT_V: i64 = 450;

#[test]
fn long_chains_are_answered() {
    run(async {
        let _turn = turns::shared().await?;
        let t = Capped::start("170s").await?;
        let (terms, branches) = (pick(1000, 5000), pick(100, 1000));
        let count = |condition: String| format!("SELECT count(*) FROM t WHERE {condition}");
        t.answers(&count(joined(5000, "k = #0", " OR ")), 10).await?;
        t.answers(&count(joined(terms, "(k = # AND v > 4)", " OR ")), 50).await?;
        t.answers(&count(joined(terms, "k <> #0", " AND ")), 90).await?;
        t.answers(&count(format!("NOT ({})", joined(terms, "k + v = #0", " OR "))), 80).await?;
        t.answers(&count(format!("k IN ({})", joined(terms, "#1", ", "))), 10).await?;
        t.answers(&count(format!("(k, v) IN ({})", joined(terms, "(#, 3)", ", "))), 10).await?;
        t.answers(&count(format!("CASE {} END = 7", joined(terms, "WHEN k = # THEN #", " "))), 1).await?;
        t.answers(&format!("SELECT sum({}) FROM t", joined(5000, "k", " + ")), 5000 * SUM_K).await?;
        t.answers(&format!("SELECT sum(length({})) FROM t", joined(terms, "s", " || ")), 100 * terms).await?;
        t.answers(&format!("SELECT count(*) FROM (VALUES {})", joined(terms, "(#, 'x')", ", ")), terms).await?;
        t.answers(&format!("SELECT count(*) FROM ({})", joined(1000, "SELECT # AS x", " UNION ALL ")), 1000).await?;
        t.answers(&format!("SELECT count(*) FROM ({})", joined(branches, "SELECT # % 7", " UNION ")), 7).await?;
        let reads = joined(branches, "SELECT k FROM t WHERE k = #", " UNION ALL ");
        t.answers(&format!("SELECT sum(k) FROM ({reads})"), SUM_K).await?;

        // From left to right: the sum overflows before anything is subtracted.
        let zeros = joined(100, "0", " + ");
        t.refuses(&format!("SELECT {zeros} + 9223372036854775807 + k - k FROM t"), "22003", "does not fit").await?;
        t.answers(&format!("SELECT CAST(({zeros} + 1.0) / 3 * 3000000000 AS BIGINT)"), 1_000_000_000).await?;
        let named = t.client.query(&format!("SELECT {} FROM t WHERE k = 2", joined(100, "k", " - "))).await?;
        ensure!(*named.schema.field(0).name() == joined(100, "t.k", " - "), "{}", named.schema);
        ensure!(single_integer(&named)? == 2 - 99 * 2);

        let reply = t.post(&format!("SELECT count(*) AS n FROM t WHERE {}", joined(terms, "k = #0", " OR "))).await?;
        ensure!(reply.contains(r#"{"n":10}"#), "{reply}");
        prepared(&t).await?;
        t.finish().await
    });
}

/// The parameters of a chain are announced as integers, and can be bound.
async fn prepared(t: &Capped) -> anyhow::Result<()> {
    let channel = Endpoint::from_shared(t.client.url().replace("grpc:", "http:"))?.connect().await?;
    let mut client = FlightSqlServiceClient::new(channel);
    let sql = format!("SELECT k + {} FROM t WHERE k = 2", joined(200, "?", " + "));
    let mut statement = client.prepare(sql, None).await?;
    ensure!(statement.parameter_schema()?.fields().iter().all(|field| field.data_type().is_integer()));
    let values = (1..=200).map(|i| (format!("${i}"), Arc::new(Int64Array::from(vec![i])) as ArrayRef));
    statement.set_parameters(RecordBatch::try_from_iter(values)?)?;
    let ticket = statement.execute().await?.endpoint.pop().and_then(|endpoint| endpoint.ticket).context("no ticket")?;
    let batches: Vec<RecordBatch> = client.do_get(ticket).await?.try_collect().await?;
    let expected: ArrayRef = Arc::new(Int64Array::from(vec![2 + 200 * 201 / 2]));
    ensure!(batches.iter().any(|batch| batch.column(0) == &expected), "{batches:?}");
    Ok(())
}

#[test]
fn deep_nesting_is_answered() {
    run(async {
        let _turn = turns::shared().await?;
        let t = Capped::start("170s").await?;
        let filled = SUM_V + SUM_K_WITHOUT_V;
        for (pattern, expected) in [
            ("coalesce(@, k)", filled),
            ("nvl(@, k)", filled),
            ("ifnull(@ + 1, k)", filled + 90 * 30 + 10 * 29),
            // The second argument fails where `v` is 1, and is not needed there.
            ("coalesce(@, k / (k % 10 - 1))", SUM_V - SUM_K_WITHOUT_V),
            ("nullif(@, -#)", SUM_V),
            ("CASE WHEN k >= 0 THEN (@) + 1 ELSE 0 END", SUM_V + 90 * 30),
            ("CASE WHEN k = # THEN 0 ELSE @ END", SUM_V - 3 * 45),
            ("CASE WHEN @ > 5 THEN 9 ELSE 0 END", 40 * 9),
            ("CAST((@) BETWEEN 1 AND 5 AS INT)", 50),
            ("abs(abs(-(@)))", SUM_V),
        ] {
            t.answers(&format!("SELECT sum({}) FROM t", nested(30, "v", pattern)), expected).await?;
        }
        let key = nested(30, "v", "coalesce(@, 1000)");
        t.answers(&format!("SELECT count(*) FROM t WHERE {key} > 5"), 50).await?;
        t.answers(&format!("SELECT count(*) FROM t JOIN (SELECT k AS j FROM t) ON j = {key}"), 90).await?;
        t.answers(&format!("SELECT count(*) FROM (SELECT {key} FROM t GROUP BY 1)"), 10).await?;
        t.answers(&format!("SELECT {}", nested(10, "7", "(SELECT @)")), 7).await?;
        let doubled = nested(30, "t", "(SELECT k + k AS k FROM @)");
        t.answers(&format!("SELECT sum(k) FROM {doubled} WHERE k > 5"), SUM_K << 30).await?;
        for (count, body, expected) in [
            (30, "SELECT coalesce(v, k) AS v, k FROM @", filled),
            (30, "SELECT CASE WHEN k >= 0 THEN v + 1 END AS v, k FROM @", SUM_V + 90 * 30),
            (pick(60, 400), "SELECT v + k - k AS v, k FROM @", SUM_V),
            (4, "SELECT * FROM @ UNION ALL SELECT * FROM @", SUM_V << 4),
        ] {
            t.answers(&chained(count, body, "SELECT sum(v) FROM @ WHERE v >= 0"), expected).await?;
        }
        t.finish().await
    });
}

#[test]
fn long_changes_are_made() {
    run(async {
        let _turn = turns::shared().await?;
        let t = Capped::start("170s").await?;
        let (terms, branches) = (pick(1000, 5000), pick(100, 1000));
        let (tens, ones) = (joined(terms, "k = #0", " OR "), joined(terms, "1", " + "));
        let filled = nested(30, "v", "coalesce(@, 0)");
        t.changes(&format!("UPDATE t SET v = {filled} + {ones} WHERE {tens}"), 10).await?;
        let merge = "MERGE INTO t USING (SELECT value AS j FROM range(50)) AS r ON k = j";
        t.changes(&format!("{merge} WHEN MATCHED AND ({tens}) THEN UPDATE SET v = {filled} + {ones}"), 5).await?;
        t.answers("SELECT sum(v) FROM t", SUM_V + 15 * terms).await?;
        let rows = joined(branches, "SELECT 100 + #, 1, 'y'", " UNION ALL ");
        t.changes(&format!("INSERT INTO t {rows}"), branches).await?;
        let values = pick(5000, 50_000);
        t.changes(&format!("INSERT INTO t VALUES {}", joined(values, "(100#, 1, 'z')", ", ")), values).await?;
        t.changes(&format!("DELETE FROM t WHERE {}", joined(terms, "k + # >= 100", " AND ")), branches + values)
            .await?;
        t.answers("SELECT sum(k) FROM t", SUM_K).await?;
        t.finish().await
    });
}
