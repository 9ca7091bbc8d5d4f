//! Streams that take over each other's zones return every row once, in whatever order they are polled.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use cayenne::{Partition, ScanRequest, WriteMode, scan_balanced};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, DynamicFilterPhysicalExpr, lit};
use datafusion::physical_plan::ExecutionPlan;
use futures::TryStreamExt;
use tempfile::TempDir;

use crate::block_scan::{metric, predicate};
use crate::harness::{create, delete, first_column, put};

/// 98 zones.
const ROWS: i64 = 800_000;

fn ids(from: i64, to: i64) -> RecordBatch {
    RecordBatch::try_from_iter([("id", Arc::new(Int64Array::from_iter_values(from..to)) as ArrayRef)]).unwrap()
}

async fn stored(dir: &TempDir) -> Partition {
    let partition = create(dir.path(), ids(0, 0).schema());
    put(&partition, WriteMode::Append, &[ids(0, ROWS)]).await;
    partition
}

fn start(plan: &Arc<dyn ExecutionPlan>, stream: usize) -> SendableRecordBatchStream {
    plan.execute(stream, Arc::default()).unwrap()
}

async fn rest(stream: SendableRecordBatchStream) -> Vec<i64> {
    let batches: Vec<RecordBatch> = stream.try_collect().await.unwrap();
    first_column(&batches)
}

/// The rows of two streams, of which the first stalls after one batch until the second has ended.
async fn with_a_stall(plan: &Arc<dyn ExecutionPlan>) -> [Vec<i64>; 2] {
    let mut stalled = start(plan, 0);
    let mut first = first_column(&[stalled.try_next().await.unwrap().unwrap()]);
    let second = rest(start(plan, 1)).await;
    first.extend(rest(stalled).await);
    [first, second]
}

#[tokio::test]
async fn an_idle_stream_takes_over_half_of_a_range_unless_that_is_ruled_out() {
    let dir = TempDir::new().unwrap();
    let partition = stored(&dir).await;
    let pins = [partition.pin(None).unwrap()];
    let predicates = vec![predicate(&ids(0, 0), "id < 390000")];
    let request = ScanRequest { predicates, streams: 2, ..ScanRequest::default() };
    // All are planned before a zone map is cached, so the whole range is in the first stream.
    let [plan, alone] = [(); 2].map(|()| scan_balanced(&pins, &request, 2).unwrap());
    let fixed = [
        cayenne::scan_cached(&pins, &request),
        scan_balanced(&pins, &ScanRequest { in_order: true, ..request.clone() }, 2),
        scan_balanced(&pins, &ScanRequest { row_ids: true, ..request.clone() }, 2),
        scan_balanced(&pins, &ScanRequest { limit: Some(500_000), ..request.clone() }, 2),
    ];

    let [first, second] = with_a_stall(&plan).await;
    assert!(first.iter().copied().eq(0..262_144) && second.iter().copied().eq(262_144..390_000));
    assert_eq!(["zones_total", "zones_pruned", "rows_scanned"].map(|name| metric(&plan, name)), [98, 50, 800_000]);
    assert!(with_a_stall(&plan).await == [first, second], "each stream repeats its rows");

    assert!(rest(start(&alone, 1)).await.is_empty(), "a stream that has not started keeps its rows");
    for plan in fixed {
        assert_eq!(with_a_stall(&plan.unwrap()).await.map(|rows| rows.len()), [390_000, 0]);
    }
}

#[tokio::test]
async fn random_schedules_return_the_rows_of_a_model() {
    let dir = TempDir::new().unwrap();
    let (partition, all) = (stored(&dir).await, ROWS + 90_000);
    put(&partition, WriteMode::Append, &[ids(ROWS, all)]).await;
    let is_deleted = |id: i64| id % 50_021 == 0;
    delete(&partition, is_deleted).await;
    let pins = [partition.pin(None).unwrap()];
    let mut seed = 11_u64;
    let mut random = move |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % below
    };
    for round in 0..8_usize {
        let (low, every) = (random(100_000) as i64, if round % 2 == 0 { 1_i64 } else { 997 });
        let exact = predicate(&ids(0, 0), &format!("id >= {low} AND id % {every} = 0"));
        let top_k = Arc::new(DynamicFilterPhysicalExpr::new(vec![Arc::new(Column::new("id", 0))], lit(true)));
        let predicates = vec![exact, Arc::clone(&top_k) as Arc<dyn PhysicalExpr>];
        let request = ScanRequest { predicates, streams: 2, ..ScanRequest::default() };
        let plan = scan_balanced(&pins, &request, 2).unwrap();
        let mut streams = vec![start(&plan, 0), start(&plan, 1)];
        let (mut seen, mut polls, slow) = (vec![0_u8; all as usize], 0_usize, random(2));
        // In half of the rounds a filter that keeps all rows ranks the zones, from some time on.
        let ranks_at = (round >= 4).then(|| 1 + random(80));
        while !streams.is_empty() {
            polls += 1;
            if Some(polls) == ranks_at {
                top_k.update(predicate(&ids(0, 0), "id > -1")).unwrap();
            }
            let turn: usize = if random(20) == 0 { slow } else { 1 - slow };
            let at = turn.min(streams.len() - 1);
            match streams[at].try_next().await.unwrap() {
                Some(batch) => first_column(&[batch]).into_iter().for_each(|id| seen[id as usize] += 1),
                None => drop(streams.remove(at)),
            }
        }
        let expected = |id: i64| u8::from(id >= low && id % every == 0 && !is_deleted(id));
        assert_eq!((0..all).find(|id| seen[*id as usize] != expected(*id)), None, "round {round}");
    }
}
