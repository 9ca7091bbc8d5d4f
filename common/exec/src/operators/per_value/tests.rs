//! Results are the same with and without memos.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch, StringViewArray, TimestampMillisecondArray},
    compute::concat_batches,
};
use datafusion::{
    datasource::MemTable,
    physical_plan::{ExecutionPlan, collect},
    prelude::{SessionConfig, SessionContext},
};

use super::memo::Gain;
use crate::operators::replace;

/// Equal views stand for other strings in each batch, and the times lie around 1970.
fn session() -> SessionContext {
    let batch = |number: i64| {
        let rows = || number * 200..(number + 1) * 200;
        let text = |row: i64| (row % 5 > 0).then(|| format!("path/of/batch {number}/{}", row % 4));
        let time = |row: i64| (row % 7 > 0).then_some((row / 20 - 15) * 21_600_000 + row % 20 * 9_001 - 70_000);
        let columns: [(&str, ArrayRef); 3] = [
            ("id", Arc::new(Int64Array::from_iter_values(rows()))),
            ("s", Arc::new(rows().map(text).collect::<StringViewArray>())),
            ("t", Arc::new(rows().map(time).collect::<TimestampMillisecondArray>())),
        ];
        RecordBatch::try_from_iter(columns).unwrap().slice(3, 190)
    };
    let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
    for function in ancho_semantics::functions::functions() {
        session.register_udf(function.as_ref().clone());
    }
    let table = MemTable::try_new(batch(0).schema(), vec![(0..3).map(batch).collect()]).unwrap();
    session.register_table("t", Arc::new(table)).unwrap();
    session
}

fn reuses(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.metrics().is_some_and(|metrics| metrics.sum_by_name("reused_results").is_some())
        || plan.children().into_iter().any(reuses)
}

#[tokio::test]
async fn expressions_of_one_column_reuse_their_results_wherever_they_stand() {
    let session = session();
    for (sql, expected) in [
        ("SELECT upper(s), concat(s, '!'), s ILIKE '%BATCH 1%' FROM t", true),
        ("SELECT id FROM t WHERE split_part(s, '/', 4) = '2' OR id < 9", true),
        ("SELECT reverse(s) AS k, count(*) FROM t GROUP BY k ORDER BY k", true),
        ("SELECT max(md5(s)), count(*) FILTER (WHERE s ~ '[12]/3') FROM t", true),
        ("SELECT count(*) FROM t a JOIN t b ON lower(a.s) = b.s", true),
        // Only the rows of a branch reach its expression.
        ("SELECT CASE WHEN id % 4 > 0 THEN 6 / CAST(split_part(s, '/', 4) AS INT) ELSE id END FROM t", true),
        ("SELECT strftime(t, '%F'), strftime(t, '%d %H'), strftime(t, '%-M'), date_trunc('week', t) FROM t", true),
        ("SELECT to_char(t, 'Day'), to_char(t, 'a.m.'), to_char(t, 'HH24:MI') FROM t", true),
        ("SELECT strftime(t, '%F %g'), to_char(t, 'DD MS'), concat(strftime(t, '%Y'), t) FROM t", true),
        ("SELECT CAST(id AS VARCHAR), concat(s, id) FROM t", false),
        ("SELECT length(concat(s, uuid())) FROM t", false),
        ("SELECT repeat(s, 100) FROM t", false),
    ] {
        let plan = async || session.sql(sql).await.unwrap().create_physical_plan().await.unwrap();
        let (plain, replaced) = (plan().await, replace(plan().await, &session.copied_config(), |_| {}).unwrap());
        let rows = async |plan: &Arc<dyn ExecutionPlan>| {
            concat_batches(&plan.schema(), &collect(Arc::clone(plan), session.task_ctx()).await.unwrap()).unwrap()
        };
        assert_eq!(rows(&replaced).await, rows(&plain).await, "{sql}");
        assert_eq!(reuses(&replaced), expected, "{sql}");
        // DataFusion's join keeps its build side.
        drop(plain);
        assert_eq!(session.runtime_env().memory_pool.reserved(), 0, "{sql}");
    }
}

#[test]
fn a_memo_stops_when_values_are_new_or_the_expression_is_cheap() {
    for (rows, new, evaluating, pays) in
        [(100, 100, 9.0, true), (8192, 8100, 9.0, false), (70_000, 35_000, 2.0, true), (70_000, 35_000, 0.5, false)]
    {
        let mut gain = Gain::default();
        gain.record(rows, new, evaluating, 1.0);
        assert_eq!(gain.pays(), pays, "{new} of {rows}");
    }
}
