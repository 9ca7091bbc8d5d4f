//! Provokes races that random faults produce too rarely.
use ancho_control::state::{Command, ReplicaChange};
use ancho_core::{
    alter::ColumnChange,
    ids::{PartitionId, WriteId},
};
use arrow::datatypes::{DataType, Field};
use rand::{
    RngExt,
    seq::{IndexedRandom, IteratorRandom},
};

use super::{Scheduler, Then};
use crate::context::Context;

const MAX_COLUMNS: usize = 3;

impl Scheduler {
    /// Races with a table's first writes. The simulated disks cannot change columns, so no commit may precede it in the log.
    pub(super) fn add_column(&mut self, context: &mut Context<'_>) {
        let Some(term) = self.led.filter(|_| self.raft.is_idle() && context.rng.random_ratio(1, 30)) else { return };
        let empty = self.state.listed().filter(|table| {
            table.name.schema == "public"
                && table.schema.0.fields().len() < MAX_COLUMNS
                && table.partitions.values().all(|partition| partition.version == 0)
        });
        let Some(table) = empty.choose(context.rng) else { return };
        let command = Command::AlterColumns {
            table: table.id,
            schema_version: table.schema_version,
            change: ColumnChange::Add {
                column: Field::new(format!("c{}", table.schema_version), DataType::Int64, true),
            },
            write_id: WriteId(context.uuid()),
        };
        self.propose_in_term(term, command, Then::Nothing, context);
    }

    /// A proposal that timed out reaches the log after its partitions have changed hands.
    pub(super) fn repeat_decision(&mut self, context: &mut Context<'_>) {
        if !context.rng.random_ratio(1, 50) {
            return;
        }
        let Some(mut command) = self.decisions.choose(context.rng).cloned() else { return };
        let is_past = |id: PartitionId, epoch: u64| self.state.find_partition(id).is_some_and(|(_, p)| p.epoch > epoch);
        match &mut command {
            Command::Place { placements } => placements.retain(|place| is_past(place.partition, place.epoch)),
            Command::ChangeReplicas { changes } => changes.retain(|change| is_past(change.partition, change.epoch)),
            _ => return,
        }
        self.propose(command, Then::Nothing, context);
    }

    /// As when a follower finds its copy corrupt. Only the epoch tells a write that was prepared before.
    pub(super) fn drop_follower(&mut self, id: PartitionId, context: &mut Context<'_>) {
        let Some((_, partition)) = self.state.find_partition(id).filter(|(_, p)| p.owners.len() > 1) else { return };
        let owners = partition.owners[..partition.owners.len() - 1].to_vec();
        let changes = vec![ReplicaChange { partition: id, epoch: partition.epoch, owners }];
        self.propose(Command::ChangeReplicas { changes }, Then::Nothing, context);
    }
}
