//! Execution settings that trade memory for speed. Each task chooses them from the memory that is free when it starts.
use datafusion::{
    config::ExecutionOptions,
    execution::memory_pool::{MemoryLimit, MemoryPool},
    prelude::SessionConfig,
};
use datafusion_distributed::DistributedConfig;

/// Widest range of integer keys for which a hash join indexes an array, however few keys there are.
const MAX_ARRAY_JOIN_RANGE: usize = 8_000_000;

/// The arrays of one join take at most the free memory divided by this. DataFusion fails a join whose array does not
/// fit, and builds no hash table instead.
const ARRAY_JOIN_SHARE: usize = 64;

/// The batch size that a scheduler asks for where a plan's rows are narrow.
pub const LARGE_BATCH_ROWS: usize = 32_768;

/// Free memory per stream that large batches need, since most of them are outside of the pool.
const LARGE_BATCH_MEMORY: usize = 256 << 20;

/// The same for a join's arrays: operators that spill can fill a small pool before a join asks for its array.
const AMPLE_MEMORY: usize = 512 << 20;

/// A connection to another task buffers at most the pool's size divided by this, but at least `MIN_CONNECTION_BUFFER`.
const CONNECTION_SHARE: usize = 32;
const MIN_CONNECTION_BUFFER: usize = 4 << 20;

/// Fits a task's settings to the free memory of `pool`.
pub(super) fn fit(config: &mut SessionConfig, pool: &dyn MemoryPool) {
    let free = match pool.memory_limit() {
        MemoryLimit::Finite(limit) => limit.saturating_sub(pool.reserved()),
        MemoryLimit::Infinite => usize::MAX,
        MemoryLimit::Unknown => 0,
    };
    if let MemoryLimit::Finite(limit) = pool.memory_limit()
        && let Ok(distributed) = DistributedConfig::from_config_options_mut(config.options_mut())
    {
        let buffer = &mut distributed.worker_connection_buffer_budget_bytes;
        *buffer = (limit / CONNECTION_SHARE).max(MIN_CONNECTION_BUFFER).min(*buffer);
    }
    let per_stream = free / config.target_partitions().max(1);
    let execution = &mut config.options_mut().execution;
    if per_stream >= AMPLE_MEMORY {
        // Each stream of a partitioned join has an array over the whole range.
        let range = per_stream / ARRAY_JOIN_SHARE / size_of::<u32>();
        execution.perfect_hash_join_small_build_threshold = range.min(MAX_ARRAY_JOIN_RANGE);
    } else if per_stream < LARGE_BATCH_MEMORY && execution.batch_size.get() == LARGE_BATCH_ROWS {
        execution.batch_size = ExecutionOptions::default().batch_size;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer};

    use super::*;

    const MIB: usize = 1 << 20;

    fn fitted(config: SessionConfig, streams: usize, limit: usize, used: usize) -> SessionConfig {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(limit));
        let reservation = MemoryConsumer::new("another query").register(&pool);
        reservation.grow(used);
        let mut config = config.with_target_partitions(streams);
        fit(&mut config, pool.as_ref());
        config
    }

    #[test]
    fn the_range_of_array_joins_follows_the_free_memory_per_stream() {
        let range = |streams, limit, used| {
            let config = fitted(SessionConfig::new(), streams, limit, used);
            config.options().execution.perfect_hash_join_small_build_threshold
        };
        assert_eq!(range(2, 8192 * MIB, 0), MAX_ARRAY_JOIN_RANGE);
        assert_eq!(range(2, 2048 * MIB, 0), 4_194_304);
        assert_eq!(range(2, 2048 * MIB, 1024 * MIB), 2_097_152);
        assert_eq!(range(16, 2048 * MIB, 0), 1024);
        assert_eq!(range(2, 128 * MIB, 0), 1024);
        assert_eq!(range(2, 2048 * MIB, 2048 * MIB), 1024);
    }

    #[test]
    fn large_batches_need_free_memory() {
        let rows = |asked, limit| fitted(SessionConfig::new().with_batch_size(asked), 2, limit, 0).batch_size();
        assert_eq!(rows(LARGE_BATCH_ROWS, 512 * MIB), LARGE_BATCH_ROWS);
        assert_eq!(rows(LARGE_BATCH_ROWS, 128 * MIB), 8192);
        assert_eq!(rows(8192, 1024 * MIB), 8192);
    }
}
