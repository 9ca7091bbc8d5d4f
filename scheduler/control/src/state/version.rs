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
    spec::DatasetSpec,
    storable::INTERVAL,
    table_options::{REORDER, SPREAD, has_new_tuning, undo::UNDO_RETENTION},
};

use super::{
    apply::Applied,
    cluster::{ClusterState, Executor},
    command::{Command, Outcome},
};

impl Command {
    /// The oldest cluster version at which this command may enter the log.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        match self {
            Self::Named { command, .. } => command.since(),
            Self::CreateTable(table) if table.params.contains_key(super::KEY_NAME) => ClusterVersion::V4,
            Self::SetParams { params, .. } if params.contains_key(super::KEY_NAME) => ClusterVersion::V4,
            Self::CreateTable(table)
                if table.dataset.is_none() && super::Generation::stores_sequences(&table.params) =>
            {
                ClusterVersion::V4
            }
            Self::AlterGeneration(change) if change.generation.names_sequences() => ClusterVersion::V4,
            Self::CreateTable(table) if table.params.contains_key(REORDER) => ClusterVersion::V4,
            Self::SetParams { params, .. } if params.contains_key(REORDER) => ClusterVersion::V4,
            Self::CreateTable(table) if table.dataset.is_none() && table.params.contains_key(super::GENERATION) => {
                ClusterVersion::V3
            }
            Self::CreateTable(table) if table.schema.0.fields().iter().any(|f| *f.data_type() == INTERVAL) => {
                ClusterVersion::V3
            }
            Self::AlterColumns { change, .. } => change.since(),
            Self::AlterGeneration(change) => change.base.since().max(ClusterVersion::V3),
            Self::Draw(_) => ClusterVersion::V3,
            Self::Undo(_) => ClusterVersion::V3,
            Self::CommitDefinitions { definitions, .. } => definitions.since(),
            Self::CreateTable(table) if table.params.contains_key(UNDO_RETENTION) => ClusterVersion::V3,
            Self::SetParams { params, .. } if params.contains_key(UNDO_RETENTION) => ClusterVersion::V3,
            Self::LayOutEmpty { .. } => ClusterVersion::V3,
            Self::CreateTable(table) if table.params.contains_key(SPREAD) => ClusterVersion::V3,
            Self::SetParams { params, .. } if params.contains_key(SPREAD) => ClusterVersion::V3,
            Self::CreateTable(table) if has_new_tuning(&table.params) => ClusterVersion::V2,
            Self::SetParams { params, .. } if has_new_tuning(params) => ClusterVersion::V2,
            Self::CreateTable(table) => {
                let named = definition_since(table.dataset.as_ref().map(|dataset| &dataset.definition));
                named.max(table.name.since()).max(super::constraints::since(&table.params))
            }
            Self::AlterConstraints(change) if change.constraints.details != Default::default() => ClusterVersion::V4,
            Self::AlterConstraints(change) => change.since(),
            Self::AbortWrites { .. } | Self::SetResultsCache { .. } => ClusterVersion::V3,
            Self::Relayout(change) if matches!(**change, super::relayout::RelayoutChange::Grow { .. }) => {
                ClusterVersion::V4
            }
            Self::Relayout(_) | Self::Backups(_) | Self::SourceCatalog(_) => ClusterVersion::V3,
            Self::RenameTable { to, .. } => to.since(),
            Self::ChangeObjects(change) => change.subject().since().max(ClusterVersion::V2),
            Self::CommitWrite { refreshed, .. } => {
                definition_since(refreshed.as_ref().map(|dataset| &dataset.definition))
            }
            Self::SetParams { definition, .. } => definition_since(definition.as_ref()),
            Self::AwaitDataset { dataset, .. } => definition_since(Some(&dataset.definition)),
            // The way out of version 1. Release 0.1.0 cannot read it, so its proposer first asks every scheduler.
            Self::RaiseClusterVersion { .. } => ClusterVersion::V1,
            Self::BeginTimeline { .. } | Self::AwaitRestore { .. } => ClusterVersion::V2,
            Self::Restore(restore) => restore.since(),
            Self::Users(change) if change.has_scram_verifier() => ClusterVersion::V3,
            Self::GrantReadFiles { .. } | Self::TakeOverFromOriginal {} => ClusterVersion::V3,
            Self::WithReads { command, .. } if matches!(**command, Self::CommitGroup { .. }) => ClusterVersion::V3,
            Self::WithPositions { command, .. }
            | Self::WithReads { command, .. }
            | Self::InRefresh { command, .. }
            | Self::WithOutbox { command, .. }
            | Self::Owned { command, .. }
            | Self::CommitGroup { command, .. } => command.since().max(ClusterVersion::V2),
            Self::SetPositions { .. }
            | Self::Reserve { .. }
            | Self::Subscribe { .. }
            | Self::Unsubscribe { .. }
            | Self::DiscardPending { .. }
            | Self::Refresh { .. }
            | Self::Users(_)
            | Self::Grants(_)
            | Self::ChangeLoaded { .. }
            | Self::DropEmptyPartitions { .. }
            | Self::ForgetColdTier { .. }
            | Self::SchedulerStarted { .. } => ClusterVersion::V2,
            Self::SetRooms { .. } | Self::NameExecutor { .. } | Self::AssignStreams { .. } | Self::Streams(_) => {
                ClusterVersion::V3
            }
            Self::WorkloadClasses(_)
            | Self::Access(_)
            | Self::Departures(_)
            | Self::Locks(_)
            | Self::Sequences(_)
            | Self::Counter(_)
            | Self::Enums(_)
            | Self::Policies(_)
            | Self::ExpireSnapshots { .. }
            | Self::RecordCheckpoints { .. }
            | Self::SetInputIndexes { .. }
            | Self::Functions(_) => ClusterVersion::V4,
            #[cfg(test)]
            Self::Probe(since) => *since,
            Self::InitCluster { .. }
            | Self::RegisterExecutor { .. }
            | Self::ExecutorDown { .. }
            | Self::ExecutorStopped { .. }
            | Self::ReportLoaded { .. }
            | Self::DropTable { .. }
            | Self::EnsurePartitions { .. }
            | Self::Place { .. }
            | Self::ChangeReplicas { .. }
            | Self::StartMoves { .. }
            | Self::AdvanceMoves { .. }
            | Self::CommitTransaction { .. }
            | Self::RenewLoad { .. }
            | Self::AbandonLoad { .. }
            | Self::SetDraining { .. }
            | Self::AcceptLoss { .. }
            | Self::RemoveExecutor { .. }
            | Self::SetSnapshotLocation { .. }
            | Self::DistrustSnapshot { .. }
            | Self::TakeSnapshotLease { .. }
            | Self::RenewSnapshotLease { .. }
            | Self::ReleaseSnapshotLease { .. }
            | Self::RecordSnapshot { .. }
            | Self::ForgetDropped { .. }
            | Self::NoteTrouble { .. } => ClusterVersion::V1,
        }
    }
}

/// A definition that cannot be read is only stored and compared, which every release does alike.
fn definition_since(definition: Option<&String>) -> ClusterVersion {
    let spec = definition.and_then(|text| DatasetSpec::from_definition(text).ok());
    spec.map_or(ClusterVersion::V1, |spec| spec.since())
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
        self.cluster_version = to;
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
