//! The rewrites give the answers and names of the plain forms, and large values are refused.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::{
    array::{Int64Array, RecordBatch, StringArray},
    util::pretty::pretty_format_batches,
};
use datafusion::prelude::SessionContext;

use super::session::SESSION;

async fn answer(sql: &str) -> Result<String> {
    let context = SessionContext::new_with_state(SESSION.clone());
    let rows = RecordBatch::try_from_iter([
        ("k", Arc::new(Int64Array::from(vec![Some(0), Some(7), None])) as _),
        ("s", Arc::new(StringArray::from(vec![Some("a"), None, Some("cc")])) as _),
    ])?;
    // Not registered: clones of a session share their catalog.
    let table = context.read_batch(rows)?.alias("t")?;
    let expr = table.parse_sql_expr(sql)?;
    Ok(pretty_format_batches(&table.select([expr])?.collect().await?)?.to_string())
}

/// The rows of an answer, without its heading.
async fn rows(sql: &str) -> Vec<String> {
    let answer = answer(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    answer.lines().skip(3).take(3).map(|line| line.trim_matches(['|', ' ']).to_owned()).collect()
}

fn nested(depth: usize, innermost: &str, pattern: &str) -> String {
    (0..depth).fold(innermost.to_owned(), |inner, _| pattern.replace('@', &inner))
}

#[tokio::test]
async fn a_chain_has_the_values_and_the_name_of_the_nested_form() {
    for (chain, plain) in [
        ("ancho_chain('*/+-', k, 3, 2, 0.25, k)", "k * 3 / 2 + 0.25 - k"),
        ("ancho_chain('ccc', s, '-', s, '!')", "s || '-' || s || '!'"),
        ("ancho_chain('cc', s, k, 1)", "s || k || 1"),
        ("ancho_chain('&|', k, 5, 8)", "k & 5 | 8"),
    ] {
        assert_eq!(answer(chain).await.unwrap(), answer(plain).await.unwrap());
    }
    let overflow = answer("ancho_chain('+-', 9223372036854775807, k, k)").await.unwrap_err();
    assert_eq!(overflow.sqlstate(), "22003");
}

#[tokio::test]
async fn compiled_conditionals_are_lazy() {
    assert_eq!(rows(&nested(30, "k", "coalesce(@ + 1, 100 / k, -100)")).await, ["30", "37", "-71"]);
    assert_eq!(rows(&nested(30, "k", "CASE WHEN k = 0 THEN 0 ELSE @ END")).await, ["0", "7", ""]);
    assert_eq!(rows(&nested(30, "k > 1", "(@) BETWEEN true AND true")).await, ["false", "true", ""]);
    let failing = answer(&nested(30, "nullif(k, 0)", "coalesce(@, 100 / k)")).await.unwrap_err();
    assert_eq!(failing.sqlstate(), "22012");
}

#[tokio::test]
async fn large_values_are_refused_and_loose_estimates_are_not() {
    for sql in [
        "repeat('x', 2000000000)",
        "repeat(s, 2000000000 + k)",
        "lpad(s, 2000000000)",
        "replace(repeat(s, 100000), 'c', repeat('y', 100000))",
        "regexp_replace(repeat(s, 30000), '', repeat('y', 100000), 'g')",
        "array_repeat(k, 2000000000)",
        "array_resize([k], 2000000000)",
        "range(k, 2000000000)",
        "generate_series(TIMESTAMP '2000-01-01', TIMESTAMP '2100-01-01', INTERVAL '1 second')",
        "array_to_string(range(100000), repeat(s, 100000))",
    ] {
        let error: Error = answer(sql).await.unwrap_err();
        assert!(error.sqlstate() == "54000" && error.message.contains("--memory"), "{sql}: {error}");
    }
    assert_eq!(rows("length(replace(repeat(s, 100000), 'z', repeat('y', 100000)))").await, ["100000", "", "200000"]);
}
