//! Removes fencing checks, to show that the simulation notices.
//!
//! The product has no switch for that. A check compares a token in a command with the state, so the simulation overwrites
//! the token with the expected value just before `apply`. The other checks are skipped where a simulated process calls them.
//! A hold on data files is hidden from the sweep: in its roots, its state or the executors' answers.
use ancho_control::state::{
    ClusterState, Command, MoveAction, StagedPart,
    relayout::{RelayoutChange, RelayoutStep},
};
use ancho_core::{ids::PartitionId, release::Release};

macro_rules! fences {
    ($($name:ident)*) => {
        /// A check that can be removed. The README describes each.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Fence { $($name),* }

        impl Fence {
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

fences! {
    CommitEpoch CommitPrimary PrimaryIncarnation FollowerIncarnation CommitSchema DeleteBase RequestId GroupRequests
    ReadVersions NewPartitions SourcePosition OutboxEpoch SwapVersion ReplicaEpoch PlaceEpoch MoveVersion SnapshotLease
    CommandVersion ExecutorVersion ExecutorEpoch LeaseExpiry LeaseWait LeaderTerm KeepInDoubt
    JournalFiles RemoteFiles LocalFiles StagedFiles PinnedFiles EvictingFiles JournalReaders UnknownPartition
    AbsentOwner SilentExecutor FirstQuestion SecondQuestion
}

impl Fence {
    /// Whether it protects data files from sweeps. These come last.
    pub(crate) fn is_hold(self) -> bool {
        self as usize >= Self::JournalFiles as usize
    }

    /// Changes a command so that it passes this check in `state`.
    pub(crate) fn bypass(self, state: &ClusterState, command: &mut Command) {
        let partition = |id| state.find_partition(id).map(|(_, partition)| partition);
        match (self, &mut *command) {
            (Self::RequestId, Command::CommitWrite { request, .. } | Command::CommitTransaction { request, .. }) => {
                request.take_if(|request| state.written.find(&request.id).is_some());
            }
            (Self::CommitSchema, Command::CommitWrite { table, schema_version, .. }) => {
                *schema_version = state.tables.get(&*table).map_or(0, |table| table.schema_version);
            }
            (Self::CommitSchema, Command::CommitTransaction { parts, .. }) => {
                for part in parts {
                    part.schema_version = state.tables.get(&part.table).map_or(0, |table| table.schema_version);
                }
            }
            (_, Command::CommitWrite { parts, .. }) => parts.iter_mut().for_each(|part| self.bypass_part(state, part)),
            (_, Command::CommitTransaction { parts, .. }) => {
                parts.iter_mut().for_each(|part| self.bypass_part(state, &mut part.staged));
            }
            (Self::OutboxEpoch, Command::WithOutbox { parts, .. }) => {
                parts.iter_mut().for_each(|part| Self::CommitEpoch.bypass_part(state, &mut part.staged));
            }
            (Self::GroupRequests, Command::CommitGroup { requests, .. }) => {
                requests.retain(|request| state.written.find(&request.id).is_none());
            }
            (Self::ReadVersions, Command::WithReads { reads, .. }) => {
                for read in reads {
                    read.version = state.tables.get(&read.table).map_or(0, |table| table.version);
                }
            }
            (Self::NewPartitions, Command::WithReads { reads, .. }) => {
                reads.iter_mut().for_each(|read| read.newest_partition = PartitionId(u64::MAX));
            }
            (Self::SourcePosition, Command::WithPositions { positions, .. }) => {
                positions
                    .iter_mut()
                    .for_each(|update| update.expected = state.position(update.table).map(str::to_owned));
            }
            (Self::SwapVersion, Command::Relayout(change)) => {
                if let RelayoutChange::Advance { copy, step: RelayoutStep::Swap { version, .. } } = &mut **change {
                    let source = state.tables.get(&*copy).and_then(|copy| state.tables.get(&copy.layout_owner()?));
                    *version = source.map_or(0, |table| table.version);
                }
            }
            (Self::ReplicaEpoch, Command::ChangeReplicas { changes }) => {
                changes.iter_mut().for_each(|change| change.epoch = partition(change.partition).map_or(0, |p| p.epoch));
            }
            (Self::PlaceEpoch, Command::Place { placements }) => {
                placements.iter_mut().for_each(|place| place.epoch = partition(place.partition).map_or(0, |p| p.epoch));
            }
            (Self::MoveVersion, Command::AdvanceMoves { steps }) => {
                for step in steps {
                    if let MoveAction::Switch { version, .. } = &mut step.action {
                        *version = partition(step.partition).map_or(0, |p| p.version);
                    }
                }
            }
            (Self::ExecutorVersion, Command::RegisterExecutor { version, .. }) => {
                version.cluster_versions.max = Release::BUILT.cluster_versions.max;
            }
            _ => {}
        }
        if let Command::WithOutbox { command, .. }
        | Command::WithPositions { command, .. }
        | Command::WithReads { command, .. }
        | Command::CommitGroup { command, .. } = command
        {
            self.bypass(state, command);
        }
    }

    fn bypass_part(self, state: &ClusterState, part: &mut StagedPart) {
        let Some((_, partition)) = state.find_partition(part.partition) else { return };
        let mut owners = partition.owners.iter().filter_map(|id| state.executors.get(id));
        let Some(primary) = owners.next() else { return };
        match self {
            Self::CommitEpoch => part.epoch = partition.epoch,
            Self::CommitPrimary if part.executor != primary.id => {
                (part.executor, part.incarnation) = (primary.id.clone(), primary.incarnation.clone());
                // A new primary has a new epoch, which would mask this check.
                part.epoch = partition.epoch;
            }
            Self::PrimaryIncarnation => part.incarnation.clone_from(&primary.incarnation),
            Self::FollowerIncarnation => {
                part.protection.followers = owners.map(|owner| (owner.id.clone(), owner.incarnation.clone())).collect();
            }
            Self::DeleteBase => part.base = part.base.and(Some(partition.version)),
            _ => {}
        }
    }
}
