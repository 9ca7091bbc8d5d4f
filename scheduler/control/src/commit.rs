//! The decisions between a prepared write and its end, without I/O. The scheduler and the simulation both carry them out.
//!
//! ```text
//!   next_round ─► validate ─► propose ─► answered ─► Publish | Repeated | Abort | InDoubt
//!       ▲──── Retry | Rebase | AwaitHandOver ◄──┘
//! ```
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, TableId},
};

use crate::state::{
    ClusterState, Command, CommittedPart, Outcome, PositionUpdate, ReadVersions, StagedPart, Table, TransactionPart,
    ViewRead, WriteRequest,
};

/// How often a commit is proposed before its statement starts again.
const STATEMENT_ROUNDS: usize = 16;
/// The same for a transaction, which only its client can run again.
const TRANSACTION_ROUNDS: usize = 32;

/// The progress of one commit.
#[derive(Debug)]
pub struct Coordinator {
    is_transaction: bool,
    group: Vec<WriteRequest>,
    rounds_left: usize,
}

/// How a round begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// Validate the reads and rebase the parts that are [`behind`], then propose.
    Validate,
    Propose,
}

/// What follows the answer to a proposal.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// It is committed as these versions.
    Publish(Vec<CommittedPart>),
    /// The request was applied before, by this very write or by another.
    Repeated { rows: u64, is_same_write: bool },
    /// Begin the next round.
    Retry,
    /// First check the parts against these versions.
    Rebase(Vec<CommittedPart>),
    /// First wait for the move or relayout that holds these partitions.
    AwaitHandOver(Vec<PartitionId>),
    /// It is not committed, and never will be.
    Abort(Error),
    /// It may be committed, now or later. The owners learn that from the state.
    InDoubt(Error),
}

/// What a commit depends on, and what commits with it.
#[derive(Debug, Default)]
pub struct Attachments {
    pub reads: Option<(Vec<ReadVersions>, Vec<ViewRead>)>,
    pub positions: Vec<PositionUpdate>,
    pub outbox: Vec<TransactionPart>,
}

impl Step {
    /// Whether the prepared parts may be discarded if the write ends here.
    #[must_use]
    pub fn may_discard(&self) -> bool {
        !matches!(self, Self::Publish(_) | Self::InDoubt(_) | Self::Repeated { is_same_write: true, .. })
    }
}

impl Coordinator {
    /// For one write. `group` has the requests of a group commit, and is empty otherwise.
    #[must_use]
    pub fn statement(group: Vec<WriteRequest>) -> Self {
        Self { is_transaction: false, group, rounds_left: STATEMENT_ROUNDS }
    }

    #[must_use]
    pub fn transaction() -> Self {
        Self { is_transaction: true, group: Vec::new(), rounds_left: TRANSACTION_ROUNDS }
    }

    /// `None` once other writes have come between too often.
    pub fn next_round(&mut self, has_reads: bool) -> Option<Round> {
        self.rounds_left = self.rounds_left.checked_sub(1)?;
        Some(if self.is_transaction || has_reads { Round::Validate } else { Round::Propose })
    }

    /// The proposal for a `CommitWrite` or `CommitTransaction`. The state machine relies on this order of nesting.
    #[must_use]
    pub fn proposal(&self, mut command: Command, Attachments { reads, positions, outbox }: Attachments) -> Command {
        if self.group.len() > 1 {
            if let Command::CommitWrite { request, .. } = &mut command {
                *request = None;
            }
            command = Command::CommitGroup { requests: self.group.clone(), command: Box::new(command) };
        }
        if let Some((reads, views)) = reads {
            command = Command::WithReads { command: Box::new(command), reads, views };
        }
        if !positions.is_empty() {
            command = Command::WithPositions { command: Box::new(command), positions };
        }
        if !outbox.is_empty() {
            command = Command::WithOutbox { command: Box::new(command), parts: outbox };
        }
        command
    }

    #[must_use]
    pub fn answered(&self, answer: Result<Outcome>, has_reads: bool) -> Step {
        match answer {
            Ok(Outcome::Committed { parts }) => Step::Publish(parts),
            // A group of one is proposed as a plain write, so this answer is its `Overlaps`.
            Ok(Outcome::Repeated { rows }) if self.group.len() != 1 => {
                Step::Repeated { rows, is_same_write: !self.group.is_empty() }
            }
            Ok(Outcome::Repeated { .. } | Outcome::Overlaps { .. }) if !self.is_transaction => {
                Step::Abort(Error::conflict("a request of a group of inserts was applied before"))
            }
            Ok(Outcome::Outdated { .. }) if self.is_transaction || has_reads => Step::Retry,
            Ok(Outcome::Outdated { parts }) => Step::Rebase(parts),
            Ok(Outcome::Closing { partitions }) => Step::AwaitHandOver(partitions),
            Ok(other) => {
                Step::InDoubt(Error::internal(format!("the answer to a commit is of another kind: {other:?}")))
            }
            Err(error) if error.kind == ErrorKind::Unknown => Step::InDoubt(error),
            Err(error) => Step::Abort(error),
        }
    }
}

/// The parts that need a rebase in `state`, with their partitions' versions. Those that the commit refuses anyway are left
/// to it, since its errors say why.
#[must_use]
pub fn behind(state: &ClusterState, table: TableId, schema_version: u64, parts: &[StagedPart]) -> Vec<CommittedPart> {
    let table = state.tables.get(&table).filter(|table| table.schema_version == schema_version);
    let outdated = |part: &StagedPart| {
        let partition = table?.partitions.get(&part.partition).filter(|partition| partition.epoch == part.epoch)?;
        state.executors.get(&part.executor).filter(|owner| owner.incarnation == part.incarnation)?;
        (part.base? < partition.version)
            .then_some(CommittedPart { partition: partition.id, version: partition.version })
    };
    parts.iter().filter_map(outdated).collect()
}

/// What a commit names once its reads of these partitions are validated on `table`.
pub fn read_versions(table: &Table, partitions: impl Iterator<Item = PartitionId>) -> ReadVersions {
    let read = partitions.filter_map(|id| table.partitions.get(&id));
    let read: Vec<CommittedPart> = read.map(|p| CommittedPart { partition: p.id, version: p.version }).collect();
    ReadVersions {
        table: table.id,
        version: table.version,
        schema_version: table.schema_version,
        partitions: (read.len() < table.partitions.len()).then_some(read),
        newest_partition: table.partitions.keys().next_back().copied().unwrap_or_default(),
    }
}
