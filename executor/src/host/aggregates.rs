//! Scans that return the states of a maintained aggregate, and the memory for these states.
use std::sync::Arc;

use ancho_common::{
    error::Result,
    plan::host::{LocalAggregate, LocalScan},
};
use cayenne::{AggregateCache, AggregateRequest, PartitionOptions};
use datafusion::{
    execution::memory_pool::MemoryLimit,
    physical_plan::{ExecutionPlan, empty::EmptyExec},
};

use super::{PartitionHost, scan::check_columns};
use crate::{metric, storage::from_storage};

/// The states take at most this share of the queries' pool, on top of it.
const POOL_SHARE: usize = 10;
const SMALLEST_BYTES: usize = 8 << 20;
const UNLIMITED_BYTES: usize = 512 << 20;

pub(super) fn cache(options: &PartitionOptions) -> AggregateCache {
    AggregateCache::new(limit(options.memory_pool.as_ref().map(|pool| pool.memory_limit())))
}

fn limit(pool: Option<MemoryLimit>) -> usize {
    match pool {
        Some(MemoryLimit::Finite(bytes)) => (bytes / POOL_SHARE).max(SMALLEST_BYTES).min(bytes),
        _ => UNLIMITED_BYTES,
    }
}

impl PartitionHost {
    pub(super) async fn plan_aggregate(
        &self,
        request: LocalScan,
        aggregate: LocalAggregate,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.lease.check_read(&self.executor_id.0)?;
        metrics::counter!(metric::SCANS).increment(1);
        let mut pins = Vec::with_capacity(request.partitions.len());
        for wanted in &request.partitions {
            let pin = self.pin(wanted).await.map_err(|e| self.excuse(e))?;
            check_columns(&request, &pin)?;
            pins.push(pin);
        }
        if pins.is_empty() {
            return Ok(Arc::new(EmptyExec::new(request.schema).with_partitions(request.streams)));
        }
        let LocalAggregate { group_by, measures, filter_id } = aggregate;
        let aggregate = AggregateRequest { group_by, measures, predicates: request.predicates, filter_id };
        let plan = self.aggregates.scan(&pins, &aggregate, request.streams);
        plan.map_err(|e| from_storage(&format!("reading table {}", request.table), e))
    }

    /// Bytes of maintained aggregates in memory.
    pub(crate) fn aggregate_bytes(&self) -> usize {
        self.aggregates.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_a_tenth_of_the_pool_with_a_floor() {
        let limits = [1000, 40, 4].map(|mib: usize| limit(Some(MemoryLimit::Finite(mib << 20))) >> 20);
        assert_eq!(limits, [100, 8, 4]);
        assert_eq!(limit(None), 512 << 20);
    }
}
