//! A scan that is planned when it is first polled: by then the join above it has its keys for a secondary index.
use std::{
    fmt::{self, Debug, Formatter},
    sync::Arc,
};

use ancho_core::error::{Error, Result};
use ancho_exec::plan::pacing::pace;
use arrow::datatypes::SchemaRef;
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::{DataFusionError, Result as DfResult},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        metrics::MetricsSet,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{
    FutureExt, TryStreamExt,
    future::{BoxFuture, Shared},
    stream,
};

type Plan = Arc<dyn ExecutionPlan>;

/// A leaf with the rows and metrics of the plan that it makes.
pub(super) struct DeferredScanExec {
    plan: Shared<BoxFuture<'static, Result<Plan>>>,
    properties: Arc<PlanProperties>,
}

impl DeferredScanExec {
    /// `plan` must give this schema and number of streams. It reads index files, so it runs on a blocking thread.
    pub(super) fn new(schema: SchemaRef, streams: usize, plan: impl FnOnce() -> Result<Plan> + Send + 'static) -> Self {
        let planning = async move {
            let planned = tokio::task::spawn_blocking(plan).await;
            let planned = planned.map_err(|e| Error::internal(format!("an index look-up stopped: {e}")))??;
            pace(planned).map_err(|e| Error::internal(format!("planning a scan by index: {e}")))
        };
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(streams),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { plan: planning.boxed().shared(), properties: Arc::new(properties) }
    }
}

impl Debug for DeferredScanExec {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("DeferredScanExec")
    }
}

impl DisplayAs for DeferredScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        Debug::fmt(self, f)
    }
}

impl ExecutionPlan for DeferredScanExec {
    fn name(&self) -> &'static str {
        "DeferredScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> DfResult<Plan> {
        Ok(self)
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let opened = self.plan.clone().map(move |plan| plan.map_err(DataFusionError::from)?.execute(stream, context));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::once(opened).try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut metrics = MetricsSet::new();
        let mut open = vec![self.plan.peek()?.as_ref().ok()?];
        while let Some(node) = open.pop() {
            let children = node.children();
            if children.is_empty() {
                node.metrics().unwrap_or_default().iter().for_each(|metric| metrics.push(Arc::clone(metric)));
            }
            open.extend(children);
        }
        Some(metrics)
    }
}
