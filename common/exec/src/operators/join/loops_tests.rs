//! Joins that have neither keys nor an index, and test all pairs.
use std::sync::Arc;

use arrow::array::RecordBatch;
use datafusion::{
    common::JoinType,
    datasource::memory::MemorySourceConfig,
    physical_plan::{ExecutionPlan, joins::NestedLoopJoinExec},
};
use futures::{FutureExt, StreamExt};

use super::{
    HASH_JOIN, HashJoin, LOOP_JOIN, Operator, SPILLING_JOIN, Switches,
    search_tests::{Inputs, leaf, rows},
    tests::{AMPLE, KINDS, run, spilled},
};
use crate::operators::spill::{once, testing::context};

/// Leaves rows of both sides without a match.
const FILTER: &str = "(bx * px + bi) % 23 = 7";
const TINY: usize = 2000;

#[tokio::test]
async fn every_kind_is_right_in_memory_and_spilled() {
    let inputs = Inputs::new(1, 100, 30);
    for kind in KINDS {
        assert_eq!(inputs.join(kind, FILTER, false, 2).implementation(), Some((LOOP_JOIN, true)));
        for memory in [AMPLE, TINY] {
            inputs.check(kind, FILTER, false, memory).await;
        }
    }
}

#[tokio::test]
async fn either_side_may_be_empty() {
    for inputs in [Inputs::new(1, 0, 10), Inputs::new(1, 10, 0)] {
        for kind in KINDS {
            inputs.check(kind, FILTER, false, AMPLE).await;
        }
    }
    for kind in KINDS {
        Inputs::new(1, 100, 0).check(kind, FILTER, false, TINY).await;
    }
}

#[tokio::test]
async fn semi_joins_skip_the_rows_that_have_a_match() {
    let inputs = Inputs::new(1, 100, 40);
    for kind in &KINDS[4..] {
        let tested = inputs.check(*kind, "bi * pi >= 0", false, AMPLE).await;
        assert!(tested <= 1000, "{kind} tested {tested} pairs");
    }
}

/// It has no filter and no output columns, and its build input can be executed only once.
fn all_pairs(disabled: &str) -> HashJoin {
    let build = once(leaf(&rows("b", 1, 100), 1).execute(0, context(AMPLE, 32)).unwrap());
    let probe = leaf(&rows("p", 2, 30), 3);
    let node = NestedLoopJoinExec::try_new(build, probe, None, &JoinType::Left, Some(Vec::new())).unwrap();
    HashJoin::of_loops(&node, &Switches::without(|name| name == disabled)).unwrap()
}

#[tokio::test]
async fn the_build_input_is_executed_once_whatever_is_switched_off() {
    for disabled in ["", HASH_JOIN] {
        let join = all_pairs(disabled);
        assert_eq!(run(&join, TINY).await.unwrap().len(), 3000);
        assert!(spilled(&join));
    }
    let error = run(&all_pairs(SPILLING_JOIN), TINY).await.unwrap_err();
    assert!(error.to_string().contains("HashJoinInput"), "{error}");
}

/// Each join would test a billion pairs without returning a row, and its inputs never wait.
#[tokio::test]
async fn loops_can_be_cancelled_within_a_batch() {
    let (inputs, build, probe) = (Inputs::new(5, 10, 10), rows("b", 1, 1000), rows("p", 2, 8000));
    let repeated = |rows: &RecordBatch, times: usize| -> Arc<dyn ExecutionPlan> {
        MemorySourceConfig::try_new_exec(&[vec![rows.clone(); times]], rows.schema(), None).unwrap()
    };
    for kind in [JoinType::Inner, JoinType::LeftSemi, JoinType::RightAnti] {
        let mut join = inputs.join(kind, "bi * pi = -1", false, 1);
        (join.build, join.probe) = (repeated(&build, 64), repeated(&probe, 2));
        let context = context(AMPLE, 8192);
        let mut stream = join.execute(0, Arc::clone(&context)).unwrap();
        let probed = || join.metrics().sum_by_name("input_rows").unwrap().as_usize();
        while probed() == 0 {
            // Renews the task's budget, without which the inputs would stay pending.
            tokio::task::yield_now().await;
            assert!(stream.next().now_or_never().is_none(), "{kind}");
        }
        assert_eq!(probed(), 8000, "{kind}");
        drop(stream);
        assert_eq!(context.memory_pool().reserved(), 0, "{kind}");
    }
}
