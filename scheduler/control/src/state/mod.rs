//! The replicated state and its pure transition function.
//!
//! Applying a request is the only thing that changes a [`ClusterState`], and it is a pure function of the state and
//! the [`Request`]: no clock, no randomness, no I/O. Times and ids arrive inside the request; placement decisions are
//! made by the leader before it proposes ([`crate::placement`]) and arrive as plain data, so that schedulers of
//! different releases cannot disagree about them.
mod checkpoints;
mod cluster;
mod command;

mod aborted;
mod access;
mod alter;
mod apply;
mod backups;
mod catalog;
mod changes;
mod cold;
pub mod column_grants;
mod comments;
mod commit_log;
mod constraints;
mod datasets;
pub mod default_grants;
pub mod definitions;
mod departures;
mod dependencies;
pub mod details;
pub mod drafts;
mod emptied;
mod enums;
mod exchange;
mod executors;
mod file_readers;
mod foreign_keys;
pub mod functions;
mod generation;
mod grants;
mod groups;
mod history;
mod journal;
mod layout;
mod loads;
pub mod locations;
pub mod locks;
pub mod lookup;
mod materialized;
mod moves;
mod numbered;
mod outbox;
mod owners;
mod pairs;
pub mod policies;
mod positions;
mod reads;
mod recovery;
mod refreshes;
pub mod relayout;
mod replicas;
mod restore;
pub mod roles;
mod rooms;
mod schemas;
mod snapshots;
pub mod source_catalogs;
pub mod streams;
pub mod swap;
mod tables;
mod transactions;
pub mod undo;
mod users;
mod version;
mod view_indexes;
mod views;
pub mod workload_classes;
mod writes;

mod answered;
mod partitions;
mod shared_map;
mod statistics;
mod stored;
mod written;

mod invariants;

pub mod testing;
#[cfg(test)]
pub(crate) mod tests;

pub use access::Access;
pub use access::AccessVersion;
pub use alter::{Alteration, adjusted, fixed_difference, keeps_values};
pub use backups::{BackupChange, Coverage, JournalMode, NewBackup, Restores};
pub use catalog::{Catalog, CatalogChange};
pub use changes::TableChange;
pub use checkpoints::NewCheckpoint;
pub use cluster::{
    Awaited, ClusterState, ColumnSummary, CommitRecord, Dataset, Executor, Liveness, Load, Partition, Schema, Table,
    TableName,
};
pub use cold::ColdClaim;
pub use command::{
    AssignedPartition, Command, CommittedPart, NewPartition, NewTable, Outcome, Placement, Protection, Refusal,
    Request, Response, StagedPart, TransactionPart, WriteRequest,
};
pub use comments::MAX_COMMENT_BYTES;
pub use comments::{CommentTarget, Comments};
pub use constraints::{CONSTRAINTS, Constraint, ConstraintChange, Constraints};
pub use constraints::{ConstraintKind, KEY_NAME};
pub use departures::DepartureChange;
pub use emptied::Emptied;
pub use enums::{EnumChange, EnumType, EnumsVersion};
pub use file_readers::EVERYONE;
pub use foreign_keys::{ForeignKey, KeyAction, KeyClauses, KeyMatch, Link};
pub use generation::{
    CounterAction, CounterChange, CounterKey, Draw, FoundSequence, GENERATION, GeneratedColumn, Generation,
    GenerationChange, Identity, IdentityKind, NamedSequence, OwningColumn, Sequence, SequenceChange, SequencePosition,
};
pub use grants::{GrantChange, MAX_GRANTS, Privilege, Securable};
pub use invariants::violations;
pub use journal::{Checkpoint, Journal, JournalEntry, Uploaded};
pub use layout::check_layout;
pub use moves::{Move, MoveAction, MovePhase, MoveStep, NewMove, Relieves};
pub use outbox::DeliveryReport;
pub use owners::Owned;
pub use partitions::Partitions;
pub use positions::FIRST_POSITION;
pub use positions::{PositionUpdate, Subscription};
pub use reads::{MAX_RESERVATION_MS, ReadVersions, Reservation, ViewRead};
pub use recovery::{KeptLineage, Waiting};
pub use refreshes::{
    KEEP_REFRESHES, RefreshAttempt, RefreshEnd, RefreshRecord, RefreshRun, RefreshState, RefreshStep, Trigger,
};
pub use refreshes::{RefreshReport, StagedChange, StagedRefresh};
pub use replicas::ReplicaChange;
pub use restore::Relocation;
pub use restore::{Restore, RestoreReport};
pub use schemas::{ObjectChange, SchemaLease, TEMPORARY_SCHEMA, is_internal_schema, is_temporary_schema};
pub use shared_map::SharedMap;
pub use snapshots::{Dropped, LISTED_SNAPSHOTS, PublishedSnapshot, SnapshotLease, SnapshotPart, Snapshots};
pub use tables::MAX_NAME_BYTES;
pub use users::{ApiKey, MAX_USER_NAME_BYTES, MAX_USERS, Update, User, UserChange};
pub use view_indexes::InputIndex;
pub use views::{DropBehavior, View};
pub use writes::{KEEP_COMMITS, read_only};
pub use written::{Written, WrittenRecord};
