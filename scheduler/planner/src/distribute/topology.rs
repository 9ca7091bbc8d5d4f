//! The one view of the cluster that a query plans on: committed versions and owners, taken once.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::{
    placement::{
        compute_groups::GroupReaders,
        readers::{ReadPreference, readers},
    },
    sessions::unserved,
    state::{ClusterState, Executor, Partition, Table},
};
use ancho_core::{
    error::Result,
    ids::{PartitionId, WriteId},
};
use ancho_exec::plan::{
    channels::Channels,
    host::ScanPartition,
    scan::{PlacedPartition, Slot},
    session::plan_key,
};

use super::{
    compute_group::ComputeGroup,
    demand::demand,
    partitioners::{Partitioners, bucket_layout},
};

/// Up to so many partitions, a statement may as well look at all of a table's.
pub(crate) const FEW_PARTITIONS: usize = 64;

/// In every query's session; all scans of the query see exactly these versions.
#[derive(Debug, Clone)]
pub struct Topology {
    /// The state the query sees.
    pub state: Arc<ClusterState>,
    /// Streams per task.
    pub streams: usize,
    /// Checked partition expressions.
    pub partitioners: Partitioners,
    /// Everything above the scans runs in the scheduler, on one stream.
    pub gather: bool,
    /// Scans tell the planner the bounds of columns.
    pub bounds: bool,
    /// Which replicas are read.
    pub preference: ReadPreference,
    /// What the transaction that plans has staged, by partition; nothing outside of one.
    pub staged: Arc<StagedWrites>,
    /// To the executors.
    pub channels: Channels,
}

/// The staged write in each partition that a transaction has changed.
pub type StagedWrites = BTreeMap<PartitionId, WriteId>;

/// In the session of a plan that reads replicas: all its tables.
#[derive(Debug, Default)]
pub(crate) struct QueryTables(pub(crate) Vec<Arc<Table>>);

impl Topology {
    /// What to read of partitions of a table, and where. Rows that are to be `named` are read where they will be deleted, at the
    /// primary, which also is the only one to have what a transaction has staged.
    ///
    /// # Errors
    /// `Unavailable`, naming table and partition, where no owner can serve it now.
    pub fn place(&self, table: &Table, partitions: &[&Partition], named: bool) -> Result<Vec<PlacedPartition>> {
        self.place_among(table, partitions, named, &[], None)
    }

    /// As [`Self::place`], choosing the replicas that meet those of the query's `others`, or else the members of its `group`.
    pub(crate) fn place_among(
        &self,
        table: &Table,
        partitions: &[&Partition],
        named: bool,
        others: &[Arc<Table>],
        group: Option<&ComputeGroup>,
    ) -> Result<Vec<PlacedPartition>> {
        let bucket_position = match table.partition_spec.expressions.len() {
            0 | 1 => Some(0),
            _ => bucket_layout(&*self.partitioners.of(table)?).map(|(position, _)| position),
        };
        if let Some(group) = group {
            let readers = GroupReaders::new(group.members(&self.state), table);
            let place = |partition: &&Partition| -> Result<PlacedPartition> {
                let member = readers.reader(partition).ok_or_else(|| group.has_no_member())?;
                Ok(self.place_at(partition, member, bucket_position))
            };
            return partitions.iter().filter(|p| p.version > 0).map(place).collect();
        }
        let chooses = !named && partitions.iter().any(|p| p.owners.len() > 1);
        let readers = chooses.then(|| self.readers(table, partitions, others));
        let place = |partition: &&Partition| {
            let owner = match &readers {
                Some(readers) if !self.staged.contains_key(&partition.id) => readers.get(&partition.id).copied(),
                _ => self.state.serving_primary(partition),
            };
            owner
                .map(|owner| self.place_at(partition, owner, bucket_position))
                .ok_or_else(|| unserved(&self.state, table, partition))
        };
        // An empty partition needs no owner: it has no rows to read.
        let placed: Result<_> =
            partitions.iter().filter(|p| p.version > 0 || self.staged.contains_key(&p.id)).map(place).collect();
        placed.inspect_err(|_| demand(&self.channels, &self.state, partitions))
    }

    /// Replicas are chosen over the whole table, so that tables that are bucketed alike agree. That is not worth it for a few
    /// partitions of many.
    fn readers(
        &self,
        table: &Table,
        partitions: &[&Partition],
        others: &[Arc<Table>],
    ) -> BTreeMap<PartitionId, &Executor> {
        let few = (partitions.len() <= FEW_PARTITIONS && table.partitions.len() > FEW_PARTITIONS).then(|| {
            let partitions = partitions.iter().map(|partition| (partition.id, Partition::clone(partition))).collect();
            Table { partitions, ..table.clone() }
        });
        readers(&self.state, few.as_ref().unwrap_or(table), others, &self.preference, Some(&plan_key()))
    }

    /// The executors of no group that are up and have another plan key. They must get no plan.
    #[must_use]
    pub fn of_other_releases(&self) -> Vec<Slot> {
        let key = plan_key();
        self.state.live_owners().filter(|executor| executor.plan_key != key).map(slot).collect()
    }

    fn place_at(&self, partition: &Partition, owner: &Executor, bucket_position: Option<usize>) -> PlacedPartition {
        let write_id = partition.commits.iter().rev().find(|c| c.version == partition.version).map(|c| c.write_id);
        let bucket = bucket_position.and_then(|position| partition.key.0.get(position)?.as_ref()?.parse().ok());
        PlacedPartition {
            scan: ScanPartition {
                partition: partition.id,
                epoch: partition.epoch,
                version: partition.version,
                write_id,
                staged: self.staged.get(&partition.id).copied(),
            },
            owner: slot(owner),
            bucket,
        }
    }
}

fn slot(executor: &Executor) -> Slot {
    Slot { executor: executor.id.0.clone(), url: executor.url.clone() }
}
