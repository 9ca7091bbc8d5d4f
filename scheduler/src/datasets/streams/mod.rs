//! Datasets that follow the change stream of a database or a topic.
//!
//! ```text
//!   source ─► reader ─► backlog ─► horizon of the group ─► merge ─► stage ─► commit: rows and positions
//!      ▲                                                                                │
//!      └────────────────────────────────── confirm ─────────────────────────────────────┘
//! ```
//!
//! Each commit names the position that it continues from, and is rejected if another one is stored. So every change is
//! applied once, whichever process fails.
//!
//! * `applying` – `apply` and `refresh`; `copy` – the initial copy; `columns` – which columns are followed
//! * `replay` – the initial copy of a source that has only changes
//! * `supervisor` – what the leader runs; `subscription` – what a source keeps for a table
//! * `server_warnings` – settings with which a stream harms its source
//! * `definitions` – the streamed datasets; `assignment` – their schedulers; `following` – what each scheduler runs
//! * `checkpoint` – what the cluster state holds of a stream
//! * `group` – the apply loop; `member` – one of its datasets; `horizon` – how far they commit together
//! * `log` – what its tables share; `status` – their lag; `limits` – when they give up
//! * `evolution` – changes of columns without a new copy
//! * `reader`, `backlog` – transactions that are received and not yet committed
//! * `change_set` – one of them; `budget`, `spill` – its memory and its file
//! * `merge` – one change per key; `keyless` – the same without one; `stage` – from there to the executors
//! * `cascades` – what a source's foreign keys do outside of its log
//! * `pushed` – changes that a client sends
//! * `through` – writes that commit in the source
//! * `pending`, `delivery`, `echoes` – write-back: the outbox, its way to the source, and what the stream brings back
//! * `keyed` – stored rows by their keys
mod applying;
pub(crate) mod assignment;
mod backlog;
mod budget;
mod cascades;
mod change_set;
mod checkpoint;
mod columns;
mod copy;
mod definitions;
mod delivery;
mod echoes;
mod evolution;
pub(crate) mod following;
mod group;
mod horizon;
pub(crate) mod keyed;
mod keyless;
mod limits;
mod log;
mod member;
mod merge;
pub(crate) mod metrics;
mod pending;
pub(crate) mod pushed;
mod reader;
mod replay;
mod server_warnings;
mod spill;
pub(crate) mod stage;
pub(crate) mod status;
mod subscription;
mod supervisor;
pub(crate) mod through;

use std::{sync::Arc, time::Duration};

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    compute::Compute,
    duty::catch_panic,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    source::remote::Remote,
    spec::{DatasetSpec, Writes},
};
use ancho_sources::changes::ChangeSource;
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use futures::{FutureExt, future::BoxFuture};
use tokio_util::task::AbortOnDropHandle;

use self::checkpoint::{Checkpoint, Halt};
pub(crate) use self::{
    applying::apply,
    server_warnings::server_warnings,
    subscription::triggers_notice,
    supervisor::{DUTY, run},
};

/// Without a change of the state, ended tasks are replaced this often.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A table that follows a change stream.
struct Streamed {
    table: TableId,
    spec: DatasetSpec,
    source: Arc<dyn ChangeSource>,
}

impl Streamed {
    /// Whether a new copy loses nothing, so that a gap needs no person. A replayed log may lack rows.
    fn heals(&self) -> bool {
        !self.source.replays() && self.spec.writes() != Writes::Local
    }

    /// Whether the leader copies it again.
    fn needs_copy(&self, state: &ClusterState) -> bool {
        match Checkpoint::of(state, self.table).map(|stored| stored.halt) {
            Some(None) => false,
            Some(Some(Halt::Gap(_))) => self.heals(),
            Some(Some(Halt::Outdated(_))) | None => true,
        }
    }

    /// Whether the other datasets of its source wait for its new copy, however long that takes.
    fn is_awaited(&self, state: &ClusterState) -> bool {
        let id = self.table;
        state.tables.get(&id).is_some_and(|table| table.load.is_none() && table.version > 0)
            && state.stream_status(id).is_none_or(|status| !status.commits_apart)
            && self.needs_copy(state)
            && (Checkpoint::stored(state, id).is_none_or(|stored| !stored.copy_fails) || is_being_copied(state, id))
    }

    /// What its status says after a [`Halt::Gap`].
    fn gap_error(&self, cause: &str) -> Error {
        match self.heals() {
            true => Error::corrupt(format!("the change stream has stopped: {cause}; the table is being copied again")),
            false => checkpoint::gap_error(&self.spec.name, cause),
        }
    }
}

/// Why a stream cannot go on.
#[derive(Debug, Clone)]
enum Fault {
    /// It is tried again from its stored position.
    Failed(Error),
    /// A change cannot be stored.
    Poisoned(Error),
    /// The source's columns have changed in this way, or with `None` the table's have.
    Changed(Option<String>),
    /// Only a new initial copy helps.
    Halted(Halt),
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl Fault {
    /// The same, having come up while changes were read or staged.
    fn of_changes(self) -> Self {
        match self {
            Self::Failed(error) if matches!(error.kind, ErrorKind::Invalid | ErrorKind::OutOfRange) => {
                Self::Poisoned(error)
            }
            other => other,
        }
    }

    fn into_error(self) -> Error {
        match self {
            Self::Failed(error) | Self::Poisoned(error) => error,
            Self::Changed(_) => Error::conflict("the columns have changed"),
            Self::Halted(Halt::Gap(cause) | Halt::Outdated(cause)) => Error::invalid(cause),
        }
    }
}

/// What the connector has to say about the stored rows of a streamed table.
pub(crate) fn warning(state: &ClusterState, spec: &DatasetSpec, table: TableId) -> Option<String> {
    let source = ancho_sources::changes(spec.source.remote().filter(|_| spec.is_streamed())?).ok()?;
    let stored = Checkpoint::of(state, table)?;
    match &stored.missed {
        Some(cause) => Some(format!("it may have missed changes until it is dropped and applied again: {cause}")),
        None => source.warning(&stored.position()),
    }
}

fn spawn_on(duty: &'static str, threads: &Compute, work: BoxFuture<'static, ()>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(threads.handle().spawn(catch_panic(duty, work).map(drop)))
}

fn remote_of(spec: &DatasetSpec) -> Result<&Remote> {
    spec.source.remote().ok_or_else(|| Error::internal(format!("dataset {} has no change stream", spec.name)))
}

/// Whether a copy that will replace the table is being loaded.
fn is_being_copied(state: &ClusterState, table: TableId) -> bool {
    state.tables.values().any(|other| other.load.is_some_and(|load| load.replaces == Some(table)))
}

/// Whether an executor serves each partition that has been written.
fn is_served(state: &ClusterState, table: &Table) -> bool {
    table.partitions.values().all(|p| p.version == 0 || state.serving_owner(p).is_some())
}

/// The pauses between attempts, without end.
fn pauses(first: Duration, longest: Duration) -> ExponentialBackoff {
    ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest).without_max_times().build()
}
