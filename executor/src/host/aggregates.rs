//! Scans that return the states of a maintained aggregate, and the memory for these states.
use std::sync::Arc;

use ancho_core::{
    compute::Compute,
    error::{Error, Result},
    node_calls::NodeCalls,
};
use ancho_exec::plan::{
    aggregate_call::{AggregateCall, CALL, encode_reply},
    host::{LocalAggregate, LocalScan},
};
use bytes::Bytes;
use cayenne::{AggregateCache, AggregateRequest, PartitionOptions, PinnedVersion};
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
        let pins = self.pin_all(&request).await?;
        if pins.is_empty() {
            return Ok(Arc::new(EmptyExec::new(request.schema).with_partitions(request.streams)));
        }
        let LocalAggregate { group_by, measures, filter_id } = aggregate;
        let aggregate = AggregateRequest { group_by, measures, predicates: request.predicates, filter_id };
        let plan = self.aggregates.scan(&pins, &aggregate, request.streams);
        plan.map_err(|e| from_storage(&format!("reading table {}", request.table), e))
    }

    /// Answers the schedulers' short path. It runs on the compute runtime, where the upkeep of its views then runs too.
    pub(crate) fn serve_aggregates(self: &Arc<Self>, calls: &NodeCalls, compute: Compute) {
        let host = Arc::clone(self);
        calls.serve(CALL, move |request| {
            let (host, compute) = (Arc::clone(&host), compute.clone());
            Box::pin(async move { compute.run(async move { host.get_aggregate(&request).await }).await })
        });
    }

    async fn get_aggregate(&self, request: &[u8]) -> Result<Bytes> {
        let AggregateCall { executor_id, scan, aggregate, max_bytes } = AggregateCall::decode(request)?;
        if executor_id != self.executor_id.0 {
            let own = &self.executor_id;
            return Err(Error::stale_route(format!("a call meant for executor {executor_id} reached executor {own}")));
        }
        let pins = self.pin_all(&scan).await?;
        let LocalAggregate { group_by, measures, filter_id } = aggregate;
        let aggregate = AggregateRequest { group_by, measures, predicates: Vec::new(), filter_id };
        let groups = self.aggregates.get(&pins, &aggregate, max_bytes).await;
        encode_reply(groups.map_err(|e| from_storage(&format!("reading table {}", scan.table), e))?.as_ref())
    }

    async fn pin_all(&self, request: &LocalScan) -> Result<Vec<PinnedVersion>> {
        self.lease.check_read(&self.executor_id.0)?;
        metrics::counter!(metric::SCANS).increment(1);
        self.load_for_scan(&request.partitions).await?;
        let mut pins = Vec::with_capacity(request.partitions.len());
        for wanted in &request.partitions {
            let pin = self.pin(wanted).await.map_err(|e| self.excuse(e))?;
            check_columns(request, &pin)?;
            pins.push(pin);
        }
        Ok(pins)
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
