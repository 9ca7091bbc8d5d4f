//! The commands and outcomes of cluster version 4 and later. `version.rs` has the steps for a new one.
//!
//! They are stored under their own names, beside those of [`Command`](super::Command) and [`Outcome`](super::Outcome), which
//! are released and take no further variant.
use ancho_core::ids::TableId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A change of the replicated state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddedCommand {
    Departures(super::departures::DepartureChange),
    WorkloadClasses(super::workload_classes::ClassChange),
    /// Unlists snapshots of a table that the store no longer lists. The newest stays.
    ExpireSnapshots {
        table: TableId,
        snapshots: Vec<Uuid>,
    },
    /// Gives the journals of a table checkpoints that no write has brought.
    RecordCheckpoints {
        table: TableId,
        location: Box<ancho_core::snapshot::SnapshotLocation>,
        checkpoints: Vec<super::NewCheckpoint>,
    },
    Functions(super::functions::FunctionChange),
    Sequences(Box<super::SequenceChange>),
    Counter(Box<super::CounterChange>),
    Enums(Box<super::EnumChange>),
    /// Changes of roles, owners and privileges: all or none.
    Access(Vec<super::roles::AccessChange>),
    Locks(super::locks::LockChange),
    Policies(Box<super::policies::PolicyChange>),
    /// Replaces the indexes that an incremental view needs in its inputs.
    SetInputIndexes {
        view: TableId,
        indexes: Vec<super::InputIndex>,
    },
    #[cfg(test)]
    Probe(super::tests::added::Probe),
}

/// What an [`AddedCommand`] did, where no released outcome says it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddedOutcome {
    Lock(super::locks::LockOutcome),
    #[cfg(test)]
    Probed(u64),
}
