//! What others are told of the disk cache.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    compute::Compute,
    ids::PartitionId,
    node_calls::{NodeCalls, decode, encode},
    snapshot::{HOT_FILES_CALL, STORE_ONLY_CALL},
};

use crate::{fetch::Hot, host::PartitionHost, metric};

impl PartitionHost {
    /// Answers [`STORE_ONLY_CALL`] and [`HOT_FILES_CALL`], and warms the copies that come here on `compute`.
    pub(crate) fn serve_disk_cache(self: &Arc<Self>, calls: &NodeCalls, compute: Compute) {
        self.copies.warm_on(compute);
        let host = Arc::clone(self);
        calls.serve(STORE_ONLY_CALL, move |_| Box::pin(std::future::ready(encode(&host.store_only_bytes()))));
        let host = Arc::clone(self);
        calls.serve(HOT_FILES_CALL, move |body| {
            let files =
                decode::<PartitionId>(&body).and_then(|id| host.slot(id).ok_or_else(|| host.unknown(id))?.partition());
            Box::pin(std::future::ready(files.and_then(|partition| encode(&Hot::of(&partition)))))
        });
    }

    /// The bytes of remote files, of each table that has some.
    pub(super) fn store_only_bytes(&self) -> BTreeMap<String, u64> {
        let mut tables = BTreeMap::new();
        for slot in self.all_slots() {
            let bytes = slot.partition().map_or(0, |partition| partition.remote_bytes());
            if let Some(assignment) = (bytes > 0).then(|| slot.assignment()).flatten() {
                *tables.entry(assignment.table).or_default() += bytes;
            }
        }
        tables
    }
}

/// Sets the gauge of each table, and that of a table in `former` alone to 0.
pub(super) fn record(tables: &BTreeMap<String, u64>, former: &BTreeMap<String, u64>) {
    for table in tables.keys().chain(former.keys()) {
        let bytes = usize::try_from(tables.get(table).copied().unwrap_or(0)).unwrap_or(usize::MAX);
        metrics::gauge!(metric::STORE_ONLY_BYTES, "table" => table.clone()).set(metric::number(bytes));
    }
}
