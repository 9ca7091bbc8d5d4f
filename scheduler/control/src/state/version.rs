//! The cluster version: what it allows, and the command that raises it.
//!
//! To add something that an older release cannot read or would apply differently:
//!
//! | addition | gate |
//! |---|---|
//! | a command, or a variant, field or value in one | return the new version from [`Command::since`] |
//! | an outcome | return it only from a gated command |
//! | a field of the state | omit it while it has its default, and set it only in a gated command. Add it to the stored [`Catalog`](super::Catalog) if a restore needs it |
//! | a rule of `apply` | branch on [`ClusterState::cluster_version`], never on the running release |
//! | a statement or stored format | call [`ClusterState::require`] before the first effect |
//!
//! Then add a sample to `integration/golden/`.
//!
//! # A new command
//!
//! 1. Add a variant to [`Command`], and one to [`Outcome`] if none fits.
//! 2. Add its arm to `execute` in `apply.rs`, and to [`Command::since`].
//! 3. Add a sample to `commands.jsonl` of its version in `integration/golden/`.
//! 4. List it where the default does not fit:
//!
//! | function | lists the commands that |
//! |---|---|
//! | `raft::catalog::Need::of` | wait until the catalog in the object store has them |
//! | `raft::reserve::adds_data` | a scheduler with a full disk refuses |
//! | `raft::submit::fenced` | are refused within a cancelled refresh |
//! | `raft::submit::is_ddl` | are refused with PostgreSQL's SQLSTATE |
//! | `placement::stamp_command` | get the owners of their new partitions from the leader |
//! | `define_once` in `apply.rs` | [`Command::Named`] applies once for a client's request |
//!
//! Propose it with `raft::submit::propose`. `Step::Apply` makes it a part of a transaction.
use ancho_core::{
    error::{Error, Result},
    release::ClusterVersion,
    table_options::ON_CONFLICT,
};

use super::{
    apply::Applied,
    cluster::{ClusterState, Executor},
    command::{Command, Outcome},
    grants::Privilege,
    roles::AccessChange,
    schemas::ObjectChange,
    undo::UndoChange,
};

impl Command {
    /// The oldest cluster version at which this command may enter the log.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        // No wildcard: the author of a new command has to decide.
        match self {
            // These raise an older cluster, which takes no others.
            Self::RaiseClusterVersion { .. } | Self::ExecutorStopped { .. } => ClusterVersion::V1,
            Self::Named { command, .. }
            | Self::WithPositions { command, .. }
            | Self::WithReads { command, .. }
            | Self::InRefresh { command, .. }
            | Self::WithOutbox { command, .. }
            | Self::Owned { command, .. }
            | Self::CommitGroup { command, .. } => command.since(),
            Self::CommitDefinitions { definitions, .. } => definitions.since(),
            Self::WithLocks { command, .. } => command.since().max(ClusterVersion::V5),
            Self::Undo(UndoChange::PurgeHistory { .. }) => ClusterVersion::V5,
            Self::ChangeObjects(change) if matches!(**change, ObjectChange::ExchangeTables { .. }) => {
                ClusterVersion::V5
            }
            Self::CreateTable(table) if table.params.contains_key(ON_CONFLICT) => ClusterVersion::V5,
            Self::SetParams { params, .. } if params.contains_key(ON_CONFLICT) => ClusterVersion::V5,
            Self::Grants(change) if change.privileges.contains(&Privilege::Truncate) => ClusterVersion::V5,
            Self::Access(changes) if changes.iter().any(names_truncate) => ClusterVersion::V5,
            #[cfg(test)]
            Self::Probe(since) => *since,
            Self::AbandonLoad { .. }
            | Self::AbortWrites { .. }
            | Self::AcceptLoss { .. }
            | Self::Access(_)
            | Self::AdvanceMoves { .. }
            | Self::AlterColumns { .. }
            | Self::AlterConstraints(_)
            | Self::AlterGeneration(_)
            | Self::AssignStreams { .. }
            | Self::AwaitDataset { .. }
            | Self::AwaitRestore { .. }
            | Self::Backups(_)
            | Self::BeginTimeline { .. }
            | Self::ChangeLoaded { .. }
            | Self::ChangeObjects(_)
            | Self::ChangeReplicas { .. }
            | Self::CommitTransaction { .. }
            | Self::CommitWrite { .. }
            | Self::Counter(_)
            | Self::CreateTable(_)
            | Self::Departures(_)
            | Self::DiscardPending { .. }
            | Self::DistrustSnapshot { .. }
            | Self::Draw(_)
            | Self::DropEmptyPartitions { .. }
            | Self::DropTable { .. }
            | Self::EnsurePartitions { .. }
            | Self::Enums(_)
            | Self::ExecutorDown { .. }
            | Self::ExpireSnapshots { .. }
            | Self::ForgetColdTier { .. }
            | Self::ForgetDropped { .. }
            | Self::Functions(_)
            | Self::GrantReadFiles { .. }
            | Self::Grants(_)
            | Self::InitCluster { .. }
            | Self::LayOutEmpty { .. }
            | Self::Locks(_)
            | Self::NameExecutor { .. }
            | Self::NoteTrouble { .. }
            | Self::Place { .. }
            | Self::Policies(_)
            | Self::RecordCheckpoints { .. }
            | Self::RecordSnapshot { .. }
            | Self::Refresh { .. }
            | Self::RegisterExecutor { .. }
            | Self::Relayout(_)
            | Self::ReleaseSnapshotLease { .. }
            | Self::RemoveExecutor { .. }
            | Self::RenameTable { .. }
            | Self::RenewLoad { .. }
            | Self::RenewSnapshotLease { .. }
            | Self::ReportLoaded { .. }
            | Self::Reserve { .. }
            | Self::Restore(_)
            | Self::SchedulerStarted { .. }
            | Self::Sequences(_)
            | Self::SetDraining { .. }
            | Self::SetInputIndexes { .. }
            | Self::SetParams { .. }
            | Self::SetPositions { .. }
            | Self::SetResultsCache { .. }
            | Self::SetRooms { .. }
            | Self::SetSnapshotLocation { .. }
            | Self::SourceCatalog(_)
            | Self::StartMoves { .. }
            | Self::Streams(_)
            | Self::Subscribe { .. }
            | Self::TakeOverFromOriginal { .. }
            | Self::TakeSnapshotLease { .. }
            | Self::Undo(_)
            | Self::Unsubscribe { .. }
            | Self::Users(_)
            | Self::WorkloadClasses(_) => ClusterVersion::V4,
        }
    }
}

fn names_truncate(change: &AccessChange) -> bool {
    match change {
        AccessChange::Grants(own) => own.privileges.contains(&Privilege::Truncate),
        AccessChange::Defaults(own) => own.privileges.contains(&Privilege::Truncate),
        _ => false,
    }
}

impl Executor {
    /// Checks that it can run in a cluster at `version`.
    pub(super) fn check_supports(&self, version: ClusterVersion) -> Result<()> {
        self.release.cluster_versions.check(&format!("executor {} at {}", self.id, self.url), version)
    }
}

impl ClusterState {
    /// The version that every node must support. It never falls.
    #[must_use]
    pub fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    /// Checks that the cluster has reached the version that `what` needs.
    ///
    /// # Errors
    /// `Unsupported`, naming both versions and the remedy.
    pub fn require(&self, needed: ClusterVersion, what: &str) -> Result<()> {
        self.cluster_version.require(needed, what)
    }

    /// Executors are checked here and when they register, so the log orders the two and neither can miss the other.
    pub(super) fn raise_cluster_version(&mut self, to: ClusterVersion) -> Applied {
        if to <= self.cluster_version {
            return Ok(Outcome::Done);
        }
        self.check_raise(to)?;
        let former = std::mem::replace(&mut self.cluster_version, to);
        self.upgrade_grants(former);
        // A new cluster gets its version before its ID. The users of an upgraded one keep reading files.
        if to >= ClusterVersion::V3 && self.cluster_id.is_empty() {
            self.accounts.file_readers = super::file_readers::FileReaders::nobody();
        }
        Ok(Outcome::Done)
    }

    /// Checks that every executor that is up supports version `to`.
    pub(crate) fn check_raise(&self, to: ClusterVersion) -> Result<()> {
        if let Some(old) = self.live_executors().find(|executor| executor.release.cluster_versions.max < to) {
            return Err(Error::conflict(format!(
                "cannot raise the cluster version to {to}: executor {} at {} supports versions {}; upgrade or stop it",
                old.id, old.url, old.release.cluster_versions
            )));
        }
        Ok(())
    }
}

/// Version 1 is not serialised, so that the state stays what release 0.1.0 writes.
pub(super) fn is_v1(version: &ClusterVersion) -> bool {
    *version == ClusterVersion::V1
}
