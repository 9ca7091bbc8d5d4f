//! The most memory that the operators of one task reserve at once.
use std::sync::{Arc, OnceLock};

use datafusion::execution::{
    TaskContext,
    memory_pool::{MemoryPool, PeakRecordingPool},
    runtime_env::RuntimeEnv,
};

use crate::{operators::task_context, plan::back_pressure::wrap_plain_pool};

#[derive(Debug, Default)]
pub(in crate::plan) struct TaskMemory(OnceLock<Arc<PeakRecordingPool>>);

impl TaskMemory {
    /// The context for a decoded plan, with a pool that records.
    pub(in crate::plan) fn measuring(&self, context: &TaskContext) -> Arc<TaskContext> {
        let mut runtime = RuntimeEnv::clone(&context.runtime_env());
        runtime.memory_pool = wrap_plain_pool(context.memory_pool(), |plain| -> Arc<dyn MemoryPool> {
            self.0.get_or_init(|| Arc::new(PeakRecordingPool::new(plain))).clone()
        });
        task_context(context, context.session_config().clone(), Arc::new(runtime))
    }

    pub(super) fn peak_bytes(&self) -> Option<u64> {
        Some(self.0.get()?.peak_reserved() as u64)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::{execution::memory_pool::MemoryConsumer, prelude::SessionContext};

    use super::*;

    #[test]
    fn streams_share_one_peak_and_copy_no_functions() {
        let (memory, task) = (TaskMemory::default(), SessionContext::new().task_ctx());
        let reservations = [10, 20].map(|bytes| {
            let stream = memory.measuring(&task);
            assert!(stream.scalar_functions().is_empty());
            let reservation = MemoryConsumer::new("test").register(stream.memory_pool());
            reservation.grow(bytes);
            reservation
        });
        assert_eq!(task.memory_pool().reserved(), 30);
        drop(reservations);
        assert_eq!(memory.peak_bytes(), Some(30));
    }
}
