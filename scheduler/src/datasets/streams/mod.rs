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
//! * `definitions` – the streamed datasets; `assignment` – their schedulers; `following` – what each scheduler runs
//! * `checkpoint` – what the cluster state holds of a stream
//! * `group` – the apply loop; `member` – one of its datasets; `horizon` – how far they commit together
//! * `reader`, `backlog`, `spill` – transactions that are received and not yet committed
//! * `merge` – one change per key; `stage` – from there to the executors
//! * `through` – writes that commit in the source
//! * `pending`, `delivery`, `echoes` – write-back: the outbox, its way to the source, and what the stream brings back
//! * `keyed` – stored rows by their keys
mod applying;
pub(crate) mod assignment;
mod backlog;
mod checkpoint;
mod columns;
mod copy;
mod definitions;
mod delivery;
mod echoes;
pub(crate) mod following;
mod group;
mod horizon;
pub(crate) mod keyed;
mod member;
mod merge;
pub(crate) mod metrics;
mod pending;
mod reader;
mod replay;
mod spill;
pub(crate) mod stage;
mod subscription;
mod supervisor;
pub(crate) mod through;

use std::{sync::Arc, time::Duration};

use ancho_common::{
    clock::now_ms,
    compute::Compute,
    duty::catch_panic,
    error::{Error, Result},
    ids::TableId,
    source::remote::Remote,
    spec::DatasetSpec,
};
use ancho_control::state::ClusterState;
use ancho_sources::changes::ChangeSource;
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use futures::{FutureExt, future::BoxFuture};
use tokio_util::task::AbortOnDropHandle;

use self::checkpoint::{Checkpoint, Halt};
pub(crate) use self::{
    applying::apply,
    supervisor::{DUTY, run},
};
use crate::context::StatementContext;

/// Without a change of the state, lags are measured and ended tasks replaced this often.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A table that follows a change stream.
struct Streamed {
    table: TableId,
    spec: DatasetSpec,
    source: Arc<dyn ChangeSource>,
}

/// Why a stream cannot go on.
#[derive(Debug, Clone)]
enum Fault {
    /// It is tried again from its stored position.
    Failed(Error),
    /// Only a new initial copy helps.
    Halted(Halt),
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The age of the oldest change that is not visible yet. Only its scheduler knows that; the others give the lag of the
/// last commit. `None` for a table that follows no stream.
pub(crate) fn lag(engine: &StatementContext, table: TableId) -> Option<Duration> {
    let millis = match engine.writer().streams().get(table) {
        Some(progress) => progress.behind_since_ms.map_or(0, |since| now_ms().saturating_sub(since)),
        None => Checkpoint::of(&engine.node().state(), table).filter(|stored| stored.halt.is_none())?.lag_ms,
    };
    Some(Duration::from_millis(millis))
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

/// The pauses between attempts, without end.
fn pauses(first: Duration, longest: Duration) -> ExponentialBackoff {
    ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest).without_max_times().build()
}
