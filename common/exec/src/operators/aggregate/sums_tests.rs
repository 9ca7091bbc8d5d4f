//! Shared sums against the calls' own accumulators: the same values, types and errors.
use std::sync::Arc;

use ancho_core::error::{Error, ErrorKind};
use ancho_semantics::exact::{average::exact_average, rule::ExactArithmetic, sum::checked_sum};
use arrow::{
    array::{ArrayRef, Decimal128Array, Int16Array, Int64Array, RecordBatch},
    buffer::NullBuffer,
    datatypes::DataType,
};
use datafusion::{
    datasource::MemTable,
    physical_plan::{aggregates::AggregateExec, collect},
    prelude::{SessionConfig, SessionContext},
};

use super::{HashAggregate, tests::sorted};
use crate::operators::replace;

/// Four sliced batches, whose NULLs begin in the second. `large` is in two rows of the third, as `a` and as `d`.
fn context(large: i64, is_valid: bool, streams: usize) -> SessionContext {
    let batch = |batch: i64| {
        let rows = || batch * 300..batch * 300 + 303;
        let is_large = |row: i64| row == 701 || row == 705;
        let values = || rows().map(|row| if is_large(row) { large } else { row * 37 % 1000 - 400 });
        let nulls = |every: i64| {
            let valid = rows().map(|row| if is_large(row) { is_valid } else { batch == 0 || row / 6 % every != 0 });
            Some(valid.collect::<NullBuffer>())
        };
        let decimals = Decimal128Array::new(values().map(|value| i128::from(value) * 3).collect(), nulls(3));
        let columns: [(&str, ArrayRef, bool); 4] = [
            ("n", Arc::new(Int64Array::from_iter_values(rows())), false),
            ("a", Arc::new(Int64Array::new(values().collect(), nulls(5))), true),
            ("s", Arc::new(Int16Array::new(rows().map(|row| (row % 50) as i16).collect(), nulls(7))), true),
            ("d", Arc::new(decimals.with_data_type(DataType::Decimal128(22, 2))), true),
        ];
        RecordBatch::try_from_iter_with_nullable(columns).unwrap().slice(3, 300)
    };
    let config = SessionConfig::new().with_target_partitions(streams).with_batch_size(300);
    let context = SessionContext::new_with_config(config);
    context.register_udaf(Arc::unwrap_or_clone(checked_sum()));
    context.register_udaf(Arc::unwrap_or_clone(exact_average()));
    context.add_analyzer_rule(Arc::new(ExactArithmetic));
    let table = MemTable::try_new(batch(0).schema(), vec![(0..4).map(batch).collect()]).unwrap();
    context.register_table("t", Arc::new(table)).unwrap();
    context
}

async fn outcome(context: &SessionContext, sql: &str, is_ours: bool) -> Result<Vec<Vec<u8>>, ErrorKind> {
    let mut plan = context.sql(sql).await.unwrap().create_physical_plan().await.unwrap();
    if is_ours {
        plan = replace(plan, &context.copied_config(), |_| {}).unwrap();
    }
    collect(plan, context.task_ctx()).await.map(|batches| sorted(&batches)).map_err(|error| Error::from(error).kind)
}

#[tokio::test]
async fn results_and_errors_are_those_of_the_accumulators() {
    // With the least large value that overflows.
    let calls = [
        ("sum(d), sum(s), max(a)", None),
        ("avg(a), avg(s), count(d), count(*)", None),
        ("sum(a)", Some(i64::MAX)),
        ("avg(a + 1), sum(3 - 2 * s), sum(a - a), sum(7)", Some(i64::MAX)),
        ("sum(a * a * 0), sum(-a + s)", Some(1 << 40)),
        ("sum(CAST(a AS INT))", Some(1 << 40)),
        ("sum(d * (1 - s)), avg(d + 1), sum(d - n), count(*) FILTER (WHERE s > 9)", None),
        ("sum(CASE WHEN n < 700 THEN a + 1 ELSE s END), avg(CASE WHEN s > 20 THEN d END)", None),
    ];
    for (large, is_valid, streams) in [(9, true, 1), (1 << 40, true, 2), (i64::MAX, true, 1), (i64::MAX, false, 2)] {
        let context = context(large, is_valid, streams);
        for (calls, overflows_at) in calls {
            for rest in ["", "GROUP BY n % 4", "GROUP BY (n + 4) / 8", "WHERE n < 0"] {
                let sql = format!("SELECT {calls} FROM t {rest}");
                let found = outcome(&context, &sql, true).await;
                assert_eq!(found, outcome(&context, &sql, false).await, "{sql} with {large}");
                let overflows = is_valid && !rest.contains("WHERE") && overflows_at.is_some_and(|least| large >= least);
                assert_eq!(found.is_err(), overflows, "{sql} with {large}");
            }
        }
    }
}

#[tokio::test]
async fn calls_over_one_column_and_constants_share_one_total() {
    let sql = "SELECT n, sum(a), sum(a + 1), sum(5 - 2 * a), avg(a), count(*) FROM t GROUP BY n";
    let mut plan = context(0, true, 1).sql(sql).await.unwrap().create_physical_plan().await.unwrap();
    while !plan.is::<AggregateExec>() {
        plan = Arc::clone(plan.children()[0]);
    }
    let node = plan.downcast_ref::<AggregateExec>().unwrap();
    let program = |is_on| HashAggregate::of(node, is_on).unwrap().spec.input_program.clone();
    let shared = program(true).unwrap();
    assert!(shared.measures.iter().all(|measures| !measures.is_empty()) && program(false).is_none());
    assert_eq!(shared.nodes.iter().filter(|node| node.is_summed).count(), 1);
}
