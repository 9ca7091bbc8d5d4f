//! Gives each remote input of a `SortPreservingMergeExec` a call of its own.
//!
//! datafusion-distributed sends all streams of a task in one call, and stops reading it when its buffer is full. A merge
//! that waits for one stream while another has filled that buffer would wait forever.
use std::sync::Arc;

use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ExecutionPlan,
        metrics::MetricsSet,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
    },
};
use datafusion_distributed::{DistributedConfig, NetworkBoundaryExt};

use crate::operators::Operator;

/// What each of these calls may buffer.
const BUFFER_BYTES: usize = 4 << 20;

/// In the configuration that a network boundary is executed with: its streams are not read at the same pace.
#[derive(Debug)]
pub(crate) struct SeparateStreams;

#[derive(Debug)]
pub(super) struct Merge(Arc<dyn ExecutionPlan>);

impl Merge {
    pub(super) fn of(node: &Arc<dyn ExecutionPlan>) -> Option<Self> {
        let merge = node.downcast_ref::<SortPreservingMergeExec>()?;
        streams_remote_rows(merge.input()).then(|| Self(Arc::clone(node)))
    }
}

/// Whether the pace at which the plan is read reaches another stage. A sort reads all of its input first.
fn streams_remote_rows(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is_network_boundary()
        || (plan.downcast_ref::<SortExec>().is_none() && plan.children().into_iter().any(streams_remote_rows))
}

impl Operator for Merge {
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        // Then each stream is one batch, which the merge takes at once.
        if self.0.fetch().is_some_and(|rows| rows <= context.session_config().batch_size() / 8) {
            return self.0.execute(partition, context);
        }
        let mut config = context.session_config().clone().with_extension(Arc::new(SeparateStreams));
        if let Ok(distributed) = DistributedConfig::from_config_options_mut(config.options_mut()) {
            let buffer = &mut distributed.worker_connection_buffer_budget_bytes;
            *buffer = BUFFER_BYTES.min(*buffer);
        }
        self.0.execute(partition, crate::operators::with_config(&context, config))
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        None
    }

    fn metrics(&self) -> MetricsSet {
        self.0.metrics().unwrap_or_default()
    }
}
