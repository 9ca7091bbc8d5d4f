//! Tells primary partitions how they are scanned, and reports the orders that they took on.
use std::{collections::HashMap, future::ready, sync::Arc};

use ancho_core::{
    compute::Compute,
    error::Result,
    ids::{PartitionId, TableId},
    node_calls::{NodeCalls, decode, encode},
};
use ancho_exec::plan::layout_calls::{REORDERS_CALL, Reorder, SCANS_CALL, ScanCount};
use bytes::Bytes;
use cayenne::Partition;

use super::PartitionHost;

impl PartitionHost {
    /// Answers the calls of [`ancho_exec::plan::layout_calls`].
    pub(crate) fn serve_reorders(self: &Arc<Self>, calls: &NodeCalls, compute: Compute) {
        let host = Arc::clone(self);
        calls.serve(REORDERS_CALL, move |_| Box::pin(ready(encode(&host.reorders()))));
        let host = Arc::clone(self);
        calls.serve(SCANS_CALL, move |body| {
            let host = Arc::clone(&host);
            Box::pin(compute.run(async move { host.note_scans(&body) }))
        });
    }

    fn note_scans(&self, body: &[u8]) -> Result<Bytes> {
        let mut by_table: HashMap<TableId, Vec<ScanCount>> = HashMap::new();
        for count in decode::<Vec<ScanCount>>(body)? {
            by_table.entry(count.table).or_default().push(count);
        }
        for (table, id, partition) in self.primary_partitions() {
            let mut is_due = false;
            for count in by_table.get(&table).into_iter().flatten() {
                let scans = count.everywhere + count.partitions.get(&id).copied().unwrap_or(0);
                is_due |= partition.note_scans(&count.filtered, &count.others, scans);
            }
            if is_due && let Some(runner) = self.compaction.read().as_ref() {
                runner.written(&partition);
            }
        }
        Ok(Bytes::new())
    }

    fn reorders(&self) -> Vec<Reorder> {
        let reorder = |(table, id, partition): (TableId, PartitionId, Partition)| {
            let learned = partition.learned_order()?;
            Some(Reorder {
                table,
                partition: id,
                columns: learned.columns,
                former: learned.former,
                scans: learned.scans,
                skippable_rows: learned.skippable_rows,
                rows: learned.rows,
                changes: learned.changes.into(),
                changed_ms: learned.changed_ms,
            })
        };
        self.primary_partitions().into_iter().filter_map(reorder).collect()
    }

    /// Only these compact.
    pub(super) fn primary_partitions(&self) -> Vec<(TableId, PartitionId, Partition)> {
        let slots = self.all_slots().into_iter().filter(|slot| slot.primary().is_none());
        slots.filter_map(|slot| Some((slot.table()?, slot.id, slot.fit_partition().ok()?))).collect()
    }
}
