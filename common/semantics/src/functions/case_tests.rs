//! With all rules of a session, the branches of a CASE are computed for their own rows only.
use std::sync::Arc;

use arrow::{
    array::{BooleanArray, Int64Array, RecordBatch},
    util::pretty::pretty_format_batches,
};
use datafusion::{execution::SessionStateBuilder, prelude::SessionContext};

use super::analyzer_rules;

fn context() -> SessionContext {
    let state = SessionStateBuilder::new().with_default_features().with_analyzer_rules(analyzer_rules());
    let context = SessionContext::new_with_state(state.build());
    let rows = RecordBatch::try_from_iter([
        ("id", Arc::new(Int64Array::from_iter_values(0..40)) as _),
        ("k", Arc::new(Int64Array::from_iter((0..40).map(|i| (i % 4 != 3).then_some(i % 4)))) as _),
        ("b", Arc::new(BooleanArray::from_iter((0..40).map(|i| (i % 3 != 0).then_some(i % 3 == 1)))) as _),
    ]);
    context.register_batch("t", rows.unwrap()).unwrap();
    context
}

async fn rows(sql: &str) -> String {
    let batches = context().sql(sql).await.unwrap().collect().await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    pretty_format_batches(&batches).unwrap().to_string()
}

#[tokio::test]
async fn a_branch_is_computed_for_its_rows_only() {
    for condition in [
        "CASE WHEN k = 0 THEN false ELSE 100 / k > 60 END",
        "CASE WHEN k <> 0 THEN 100 / k > 60 ELSE false END",
        "CASE WHEN k <> 0 THEN 100 / k > 60 END",
        "CASE k WHEN 0 THEN false ELSE 100 / k > 60 END",
        "CASE WHEN k = 0 THEN false WHEN 100 / k > 60 THEN true ELSE false END",
        "CASE WHEN k = 0 THEN false ELSE CAST(substr('x123', k + 1) AS INT) < 0 OR 100 % k = 0 AND k < 2 END",
        "coalesce(nullif(k <> 0, true), 100 / k > 60)",
        "NOT CASE WHEN k = 0 THEN true ELSE NOT CASE WHEN k = 0 THEN true ELSE 100 / k > 60 END END",
    ] {
        let found = rows(&format!("SELECT count(*) AS n FROM t WHERE {condition}")).await;
        assert_eq!(found, rows("SELECT count(*) AS n FROM t WHERE k = 1").await, "{condition}");
        let found = rows(&format!("SELECT id, coalesce({condition}, false) AS c FROM t ORDER BY id")).await;
        assert_eq!(found, rows("SELECT id, coalesce(k = 1, false) AS c FROM t ORDER BY id").await, "{condition}");
    }
}

#[tokio::test]
async fn what_cannot_fail_is_left_to_the_engine_and_null_stays_null() {
    let plan = context().sql("SELECT id FROM t WHERE CASE WHEN b THEN k > 1 ELSE id > 3 END").await.unwrap();
    let plan = plan.into_optimized_plan().unwrap().to_string();
    assert!(!plan.contains("Int8"), "{plan}");
    let found =
        rows("SELECT CASE WHEN k = 0 THEN b ELSE 1 / k > 9 AND b END AS c, count(*) AS n FROM t GROUP BY 1 ORDER BY 1")
            .await;
    let plain = "SELECT CASE WHEN k = 0 THEN b WHEN k IS NULL AND b THEN NULL WHEN b IS NULL AND k IS NULL THEN NULL ELSE false END AS c, \
             count(*) AS n FROM t GROUP BY 1 ORDER BY 1";
    assert_eq!(found, rows(plain).await);
}
