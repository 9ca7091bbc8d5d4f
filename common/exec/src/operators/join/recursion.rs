//! Keeps the build sides that are the same in all iterations of a recursive query, each of which runs a fresh plan.
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use ancho_core::tree::Tree;
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::expressions::DynamicFilterPhysicalExpr,
    physical_plan::{ExecutionPlan, metrics::MetricsSet, stream::RecordBatchStreamAdapter, work_table::WorkTableExec},
};
use futures::StreamExt;
use parking_lot::Mutex;

use super::{Operator, PendingBuild};
use crate::operators::with_config;

type Plan = Arc<dyn ExecutionPlan>;

/// A work table is read once, so its name and its depth below a join identify that join.
type Place = (String, usize);

/// In the configuration of the iterations. It is weak, since an unfinished build holds that configuration.
struct Kept(Weak<Mutex<HashMap<Place, PendingBuild>>>);

const REPEATABLE_NODES: [&str; 8] = [
    "DataSourceExec",
    crate::operators::PACED_NODE,
    "CooperativeExec",
    "BarrierExec",
    "ProjectionExec",
    "FilterExec",
    "RepartitionExec",
    "CoalescePartitionsExec",
];

/// Runs a `RecursiveQueryExec`, and holds the build sides for as long as its stream.
#[derive(Debug)]
pub(super) struct Recursion(pub(super) Plan);

impl Operator for Recursion {
    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let builds = Arc::new(Mutex::new(HashMap::new()));
        let config = context.session_config().clone().with_extension(Arc::new(Kept(Arc::downgrade(&builds))));
        let rows = self.0.execute(stream, with_config(&context, config))?.inspect(move |_| {
            let _held = &builds;
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.0.schema(), rows)))
    }

    fn metrics(&self) -> MetricsSet {
        self.0.metrics().unwrap_or_default()
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        None
    }
}

/// The build side of an earlier iteration, if it can serve. Otherwise that of `start`.
pub(super) fn kept_or(
    context: &TaskContext,
    build: &Plan,
    probe: &Plan,
    start: impl FnOnce() -> Result<PendingBuild>,
) -> Result<PendingBuild> {
    let Some(kept) = context.session_config().get_extension::<Kept>().and_then(|kept| kept.0.upgrade()) else {
        return start();
    };
    let Some(place) = place(probe).filter(|_| is_repeatable(build)) else { return start() };
    let mut builds = kept.lock();
    let pending = builds.get(&place).cloned().map_or_else(start, Ok)?;
    builds.insert(place, pending.clone());
    Ok(pending)
}

fn place(node: &Plan) -> Option<Place> {
    match node.downcast_ref::<WorkTableExec>() {
        Some(table) => Some((table.name().to_owned(), 0)),
        None if node.name() == "RecursiveQueryExec" => None,
        None => node.children().into_iter().find_map(place).map(|(name, depth)| (name, depth + 1)),
    }
}

fn is_repeatable(node: &Plan) -> bool {
    let end = node.apply_expressions(&mut |expr| {
        let varies = expr.exists(|part| Ok(part.is_volatile_node() || part.is::<DynamicFilterPhysicalExpr>()))?;
        Ok(if varies { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    REPEATABLE_NODES.contains(&node.name())
        && matches!(end, Ok(TreeNodeRecursion::Continue))
        && node.children().into_iter().all(is_repeatable)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use arrow::{array::RecordBatch, datatypes::DataType};
    use datafusion::{
        logical_expr::{ColumnarValue, Volatility, create_udf},
        physical_plan::collect,
        prelude::{SessionConfig, SessionContext},
    };

    use super::*;
    use crate::operators::replace;

    #[tokio::test]
    async fn a_build_side_is_read_once_unless_it_is_volatile() {
        for (volatility, expected) in [(Volatility::Immutable, 1), (Volatility::Volatile, 4)] {
            let session = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(1));
            let calls = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&calls);
            let counted = Arc::new(move |values: &[ColumnarValue]| -> Result<ColumnarValue> {
                counter.fetch_add(1, Relaxed);
                Ok(values[0].clone())
            });
            session.register_udf(create_udf("counted", vec![DataType::Int64], DataType::Int64, volatility, counted));
            let edges = "SELECT a, counted(b) AS b FROM (VALUES (1, 2), (2, 3), (3, 4)) v(a, b)";
            let sql = format!(
                "WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT b FROM ({edges}) e JOIN r ON a = n) SELECT n FROM r"
            );
            let plan = session.sql(&sql).await.unwrap().create_physical_plan().await.unwrap();
            let plan = replace(plan, &SessionConfig::new(), |_| {}).unwrap();
            let rows = collect(Arc::clone(&plan), session.task_ctx()).await.unwrap();
            assert_eq!((rows.iter().map(RecordBatch::num_rows).sum::<usize>(), calls.load(Relaxed)), (4, expected));
            assert_eq!(session.task_ctx().memory_pool().reserved(), 0);
        }
    }
}
