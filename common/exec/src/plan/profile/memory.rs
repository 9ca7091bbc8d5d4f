//! The most memory that the operators of one task reserve at once.
use std::sync::{Arc, OnceLock};

use datafusion::execution::{TaskContext, memory_pool::PeakRecordingPool, runtime_env::RuntimeEnv};

use crate::operators::copy_of;

#[derive(Debug, Default)]
pub(in crate::plan) struct TaskMemory {
    pool: OnceLock<Arc<PeakRecordingPool>>,
    /// The first stream's context and its copy: the other streams have the same one.
    first: OnceLock<(Arc<TaskContext>, Arc<TaskContext>)>,
}

impl TaskMemory {
    /// The same context with a pool that records.
    pub(in crate::plan) fn measuring(&self, context: &Arc<TaskContext>) -> Arc<TaskContext> {
        let (first, copy) = self.first.get_or_init(|| (Arc::clone(context), self.copy(context)));
        if Arc::ptr_eq(first, context) { Arc::clone(copy) } else { self.copy(context) }
    }

    fn copy(&self, context: &TaskContext) -> Arc<TaskContext> {
        let mut runtime = RuntimeEnv::clone(&context.runtime_env());
        let pool = self.pool.get_or_init(|| Arc::new(PeakRecordingPool::new(Arc::clone(context.memory_pool()))));
        runtime.memory_pool = pool.clone();
        Arc::new(copy_of(context, context.session_config().clone()).with_runtime(Arc::new(runtime)))
    }

    pub(super) fn peak_bytes(&self) -> Option<u64> {
        Some(self.pool.get()?.peak_reserved() as u64)
    }
}
