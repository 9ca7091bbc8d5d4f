//! What the model of data files sees of an executor's process.
use std::time::Instant;

use ancho_core::ids::PartitionId;

use super::Executor;

/// What a process does with a partition, by the assignments that it has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Unassigned,
    /// Assigned, and not served.
    Unavailable,
    /// Handed over, and still read.
    Leaving,
    Primary,
    /// Of this executor.
    Follower(usize),
}

impl Role {
    pub(crate) fn is_serving(self) -> bool {
        matches!(self, Self::Primary | Self::Follower(_))
    }
}

impl Executor {
    pub(crate) fn role(&self, id: PartitionId) -> Role {
        let Some(slot) = self.slots.get(&id).filter(|slot| slot.tenure.epoch().is_some()) else {
            return Role::Unassigned;
        };
        if slot.hindrance.is_some() {
            return Role::Unavailable;
        }
        if slot.leaving {
            return Role::Leaving;
        }
        let assignment = self.last.as_ref().and_then(|last| last.partitions.iter().find(|a| a.partition_id == id.0));
        let primary = assignment.and_then(|assignment| assignment.primary_url.strip_prefix("http://e")?.parse().ok());
        primary.map_or(Role::Primary, Role::Follower)
    }

    pub(crate) fn has_assignments(&self) -> bool {
        self.applied.is_some()
    }

    pub(crate) fn has_lease_at(&self, now: Instant) -> bool {
        self.lease.is_held_at(now)
    }

    /// The partitions that it knows, on disk or not.
    pub(crate) fn known_partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.slots.keys().copied()
    }

    /// The partitions that it is copying.
    pub(crate) fn copied_partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.copies.keys().copied()
    }
}
