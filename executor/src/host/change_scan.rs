//! Counts and reads the change between two versions of partitions, for incremental views.
use std::sync::Arc;

use ancho_core::{
    compute::Compute,
    error::{Error, Result},
    node_calls::{NodeCalls, decode, encode},
};
use ancho_exec::plan::{
    budget::SharedPool,
    change_scan::{COUNT_CALL, VersionPair, WeightedRows},
    host::{LocalScan, ScanPartition},
};
use bytes::Bytes;
use cayenne::{ScanRequest, changed_rows, count_changed_rows};
use datafusion::error::DataFusionError;
use futures::{StreamExt, TryStreamExt, stream};

use super::{PartitionHost, scan::check_columns};
use crate::storage::from_storage;

impl PartitionHost {
    /// Answers the call of [`ancho_exec::plan::change_scan`].
    pub(crate) fn serve_change_counts(self: &Arc<Self>, calls: &NodeCalls, compute: Compute) {
        let host = Arc::clone(self);
        calls.serve(COUNT_CALL, move |body| Box::pin(compute.run(Arc::clone(&host).count_changes(body))));
    }

    async fn count_changes(self: Arc<Self>, body: Bytes) -> Result<Bytes> {
        let pairs: Vec<VersionPair> = decode(&body)?;
        let mut counts: Vec<Option<u64>> = Vec::with_capacity(pairs.len());
        for VersionPair { partition, epoch, before, after, write } in pairs {
            let wanted = ScanPartition { partition, epoch, version: after, write_id: write, staged: None };
            let after = self.pin(&wanted).await?;
            counts.push(match (before > 0).then(|| after.partition().pin(Some(before))).transpose() {
                Ok(before) => Some(count_changed_rows(before.as_ref(), &after)),
                Err(cayenne::Error::VersionExpired { .. }) => None,
                Err(error) => return Err(failed(error)),
            });
        }
        encode(&counts)
    }

    /// All versions are pinned at once, and the partitions are read one after the other.
    pub(super) async fn read_changes(&self, request: LocalScan, since: Vec<u64>) -> Result<WeightedRows> {
        let mut pairs = Vec::with_capacity(since.len());
        for (wanted, before) in request.partitions.iter().zip(since) {
            let after = self.pin(wanted).await.map_err(|error| self.excuse(error))?;
            let before = (before > 0).then(|| after.partition().pin(Some(before))).transpose().map_err(failed)?;
            before.iter().chain([&after]).try_for_each(|pin| check_columns(&request, pin))?;
            pairs.push((before, after));
        }
        let scan = ScanRequest {
            projection: request.projection,
            predicates: request.predicates,
            memory_pool: self.memory_pool().map(SharedPool::of_scan),
            ..ScanRequest::default()
        };
        let changes = stream::iter(pairs).map(move |(before, after)| {
            changed_rows(before.as_ref(), &after, &scan).map_err(|error| DataFusionError::from(failed(error)))
        });
        Ok(changes.try_flatten().boxed())
    }
}

fn failed(error: cayenne::Error) -> Error {
    from_storage("reading the changes of a partition", error)
}
