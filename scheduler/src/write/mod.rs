//! The path of a write: rows are staged on the owners of their partitions, one Raft entry makes them visible in all
//! partitions at once, and the owners are told. A failure before the entry leaves nothing behind.
//!
//! ```text
//!   target ─► rows to the primaries ─► seal ─► protect: followers, object store ─► commit ─► publish
//! ```
pub(crate) mod abandoned;
pub mod assigner;
mod calls;
pub(crate) mod claims;
mod commit;
pub(crate) mod computed_keys;
mod constraints;
mod deferred;
pub(crate) mod difference;
pub(crate) mod drafts;
pub(crate) mod draws;
pub(crate) mod expressions;
mod first_load;
pub(crate) mod foreign_keys;
mod forward;
mod gaps;
pub(crate) mod generated;
mod growing;
pub(crate) mod held;
pub(crate) mod journal_uploads;
pub(crate) mod key_rule;
pub(crate) mod key_work;
pub(crate) mod keys;
pub(crate) mod labels;
pub(crate) mod literal;
pub mod load;
mod locked;
mod new_partitions;
pub(crate) mod open_work;
pub mod optimize;
pub(crate) mod outbox;
mod owners;
pub(crate) mod policies;
pub(crate) mod progress;
mod protect;
pub(crate) mod pushes;
pub(crate) mod replaced;
mod reroute;
mod rewind;
mod send;
pub(crate) mod sequences;
pub(crate) mod serializable;
mod small;
mod staged;
mod target;
pub(crate) mod text;
pub mod transaction;
pub(crate) mod unique;
mod unsorted;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    placement::growth::{self, GrowthPolicy},
    raft::RaftNode,
    state::{
        ClusterState, Dataset, PositionUpdate, StagedPart, Table, WriteRequest, lookup::still_loading, streams::Copies,
    },
};
use ancho_core::{
    error::{Condition, Error, Result},
    ids::{PartitionId, TableId},
};
use ancho_exec::plan::{
    changes::{KeyRule, WriteForm},
    channels::Channels,
    router::{SentRows, UnsentRows},
    write::WriteTarget,
};
use ancho_frontend::{caller::Caller, returned::not_kept};
use ancho_planner::{
    attempt::Attempt,
    distribute::{partitioners::Partitioners, topology::StagedWrites},
    refusal::PlanResult,
    session::Sessions,
};
use ancho_proto::v1::TransactionPart;
use datafusion::{execution::SendableRecordBatchStream, logical_expr::LogicalPlan};
use futures::future::join;
use tokio::sync::Semaphore;

use self::{
    draws::Draws,
    progress::StreamProgress,
    protect::check_followers,
    send::{Delivery, Sent},
    serializable::{CommitQueue, Reads},
    staged::Staged,
    target::{based_on, target, target_with},
    transaction::OwnWrite,
    unique::{Scope, WrittenKeys},
};

pub(crate) use ancho_exec::plan::fitting;

pub(super) use self::target::planned;
pub(crate) use self::target::{check_takes_writes, fitted_to, in_columns, routes};
pub(crate) use self::{commit::unknown_outcome, send::stream_of, small::GroupError};

/// What kind of write it is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum WriteKind<'a> {
    /// Adds rows.
    Append,
    /// Adds rows, which replace those with their keys whatever the table's options say.
    Replace,
    /// Adds the first rows of a new table, which cannot be read before.
    Fill,
    /// The rows replace all rows of the table.
    Overwrite,
    /// As `Overwrite`, and ends a load of a dataset under this definition.
    Refresh(&'a Dataset),
    /// As `Refresh`, unasked, in the place of this table, which has lost a partition.
    Reload(&'a Dataset, &'a Table),
    /// Adds what is new in the source of a dataset, which was found by comparing it with the table.
    Extend(&'a Dataset),
    /// Applies the changes that are new in the source of a dataset, and notes how far it has come.
    Follow(&'a Dataset),
    /// Deletes rows of a dataset that are too old. It counts as being what its source gives, as it did before.
    Expire(&'a Dataset),
    /// Rows go, and others may take their place.
    Change(WriteForm),
}

impl WriteKind<'_> {
    pub(crate) fn overwrites(self) -> bool {
        matches!(self, Self::Overwrite | Self::Refresh(_) | Self::Reload(..))
    }

    pub(crate) fn form(self) -> WriteForm {
        match self {
            Self::Change(form) => form,
            Self::Expire(_) => WriteForm::Deletes,
            Self::Follow(_) => WriteForm::Changes,
            _ => WriteForm::Rows,
        }
    }

    /// Whether the table decides what becomes of a row whose key exists; see [`key_rule::of`].
    pub(crate) fn is_plain_insert(self) -> bool {
        matches!(self, Self::Append | Self::Fill | Self::Overwrite)
    }

    /// What mirrors a source keeps the newest row of a key; a row that is changed takes no other one's place.
    fn key_rule(self) -> KeyRule {
        match self {
            Self::Append | Self::Replace | Self::Fill | Self::Overwrite => KeyRule::LastArrival,
            Self::Refresh(_) | Self::Reload(..) | Self::Extend(_) => KeyRule::Newest,
            Self::Expire(_) | Self::Follow(_) | Self::Change(_) => KeyRule::Unique,
        }
    }

    /// It may be the first write of a table.
    fn fills(self) -> bool {
        matches!(self, Self::Fill | Self::Refresh(_) | Self::Reload(..))
    }
}

/// What goes with sealed parts into their commit.
struct Commit<'a> {
    kind: WriteKind<'a>,
    /// The table, and its version, that the rows were made from and that they put an end to.
    based_on: Option<(TableId, u64)>,
    request: WriteRequest,
    /// All requests of a write of a short path, which is answered before it is published. Empty for any other write.
    group: Vec<WriteRequest>,
    /// What it adds to the outbox of a dataset with write-back.
    entries: Option<OwnWrite>,
}

impl<'a> Commit<'a> {
    fn new(kind: WriteKind<'a>, request: WriteRequest) -> Self {
        Self { kind, based_on: None, request, group: Vec::new(), entries: None }
    }
}

/// Commits of one scheduler that are answered and not yet published. A partition remembers many more by write id, so an owner
/// that missed them all still catches up.
const MOST_UNPUBLISHED: usize = 16;

/// Carries writes out.
#[derive(Debug, Clone)]
pub struct Writer {
    node: RaftNode,
    channels: Channels,
    /// Source positions that commit with the rows.
    positions: Vec<PositionUpdate>,
    /// The new copies of streamed datasets that the commit concerns.
    copies: Copies,
    /// What the rows were made from, if the write is serializable.
    reads: Option<Arc<Reads>>,
    /// The identity values of a statement that may run again.
    draws: Option<Arc<Draws>>,
    /// The types and sequences that a transaction sees, for rows that come without a plan.
    view: Option<Arc<ClusterState>>,
    /// Where the rest of an ingestion goes, once its table has gained partitions.
    grown: Option<Arc<std::sync::OnceLock<ancho_core::partition::PartitionSpec>>>,
    /// See [`Self::filling_in_turn`].
    fills_in_turn: bool,
    /// Of a transaction with savepoints.
    log: Option<Arc<rewind::WriteLog>>,
    /// The DDL that commits with a transaction.
    definitions: Option<Box<ancho_control::state::definitions::Definitions>>,
    /// What a transaction sees, and where its reads go, if this verifies a new constraint for it.
    seen: Option<(Arc<ClusterState>, Arc<ancho_planner::reads::ReadSet>)>,
    /// Each write gives its journals a checkpoint of the committed version.
    renews_checkpoints: bool,
    /// For plain inserts, in place of the table's.
    key_rule: Option<KeyRule>,
    /// The parameters whose constraints and identities apply, in place of the table's.
    rules: Option<Arc<BTreeMap<String, String>>>,
    /// What each new row must pass.
    policy: Option<Arc<policies::RowPolicy>>,
    /// Those of this scheduler's sessions.
    locks: Option<Arc<crate::locks::Locks>>,
    /// Where the rows of an insert are listed for the check of its foreign keys.
    inserted: Option<Arc<key_work::Inserted>>,
    commit_queue: Arc<CommitQueue>,
    in_progress: Arc<abandoned::InProgress>,
    claims: Arc<claims::Claims>,
    streams: Arc<StreamProgress>,
    /// For the expressions and queries that enforce constraints.
    sessions: Option<Arc<Sessions>>,
    partitioners: Partitioners,
    /// A permit for each commit that is published behind its answer.
    unpublished: Arc<Semaphore>,
    deferred: Arc<deferred::Deferred>,
    /// How long ingested rows wait for the owner of their partition.
    partition_wait: Duration,
    /// When a table without `PARTITION BY` gets partitions.
    pub(crate) growth: GrowthPolicy,
}

impl Writer {
    /// Through this node and these connections.
    #[must_use]
    pub fn new(node: RaftNode, channels: Channels) -> Self {
        Self {
            node,
            channels,
            positions: Vec::new(),
            copies: Copies::default(),
            reads: None,
            draws: None,
            view: None,
            grown: None,
            fills_in_turn: false,
            log: None,
            definitions: None,
            seen: None,
            renews_checkpoints: false,
            key_rule: None,
            rules: None,
            policy: None,
            inserted: None,
            locks: None,
            commit_queue: Arc::default(),
            in_progress: Arc::default(),
            claims: Arc::default(),
            streams: Arc::default(),
            sessions: None,
            partitioners: Partitioners::default(),
            unpublished: Arc::new(Semaphore::new(MOST_UNPUBLISHED)),
            deferred: Arc::default(),
            partition_wait: Duration::ZERO,
            growth: GrowthPolicy::default(),
        }
    }

    /// The same, whose ingestion waits so long for an owner: its rows come once, so it cannot be tried again.
    #[must_use]
    pub fn waiting(self, partition_wait: Duration) -> Self {
        Self { partition_wait, ..self }
    }

    /// The same, able to write to tables with constraints.
    pub(crate) fn with_sessions(self, sessions: Sessions) -> Self {
        Self { sessions: Some(Arc::new(sessions)), ..self }
    }

    fn sessions(&self) -> Result<&Sessions> {
        self.sessions.as_deref().ok_or_else(|| Error::unsupported("this writer cannot enforce constraints"))
    }

    /// The same, for one write that commits together with these positions, also if it has no rows. The write fails with
    /// `Conflict` unless the stored positions are the expected ones.
    pub(crate) fn with_positions(&self, positions: Vec<PositionUpdate>) -> Self {
        Self { positions, ..self.clone() }
    }

    /// The same, whose plain inserts and whole loads follow `rule` whatever the table's options say.
    pub(crate) fn with_key_rule(&self, rule: impl Into<Option<KeyRule>>) -> Self {
        Self { key_rule: rule.into(), ..self.clone() }
    }

    /// The same for the rows of a copy, which need only the constraints, identities and generated columns of `rules`.
    pub(crate) fn enforcing_only(self, rules: &Table) -> Self {
        Self { rules: Some(Arc::new(rules.params.clone())), ..self }
    }

    /// The same, which takes identity values from `draws` first, and notes new ones there.
    pub(crate) fn with_draws(self, draws: Option<Arc<Draws>>) -> Self {
        Self { draws, ..self }
    }

    pub(crate) fn with_view(self, view: Option<Arc<ClusterState>>) -> Self {
        Self { view, ..self }
    }

    /// The state whose types and sequences a write uses.
    pub(crate) fn view(&self, attempt: Option<&Attempt>) -> Arc<ClusterState> {
        let planned = attempt.and_then(|attempt| {
            attempt.session().config().get_extension::<ancho_planner::distribute::topology::Topology>()
        });
        let planned = planned.map(|topology| Arc::clone(&topology.state));
        planned.or_else(|| self.view.clone()).unwrap_or_else(|| self.node.state())
    }

    pub(crate) fn with_inserted(self, inserted: Option<Arc<key_work::Inserted>>) -> Self {
        Self { inserted, ..self }
    }

    pub(crate) fn with_copies(self, copies: Copies) -> Self {
        Self { copies, ..self }
    }

    /// How far the change streams have come that this scheduler writes.
    pub(crate) fn streams(&self) -> &Arc<StreamProgress> {
        &self.streams
    }

    /// Writes the rows of `input`, whose columns are the table's in order, or those of the kind's form, and says how many
    /// rows of the table it concerned.
    ///
    /// # Errors
    /// `Cancelled` if the caller went away before the commit. Nothing was changed, except for kind `Unknown`: then the request id in the text tells what became of it.
    pub async fn write(
        &self,
        attempt: &Attempt,
        state: &ClusterState,
        table: &Table,
        input: LogicalPlan,
        kind: WriteKind<'_>,
        caller: &Caller,
    ) -> PlanResult<u64> {
        if table.load.is_some() && !kind.fills() {
            return Err(still_loading(table).into());
        }
        let mut laid_out = None;
        if kind.form() == WriteForm::Rows && growth::is_fresh(state, table) {
            laid_out =
                caller.unless_gone(Box::pin(self.lay_out_for_plan(attempt, (state, table, kind), &input))).await?;
        }
        let (state, table) = laid_out.as_ref().map_or((state, table), |(state, table)| (&**state, &**table));
        let based_on = based_on(state, table, &input, kind)?;
        let routing = Box::pin(self.routing_for_plan((state, table, kind), &input)).await;
        let new_target = || target(state, table, kind).map(|target| growing::routed_by(target, routing.as_ref()));
        let input = in_key_order(table, input)?;
        let sent = self.stage(attempt, (table, kind), input, new_target, Delivery::default(), caller).await?;
        let commit = Commit { based_on, ..Commit::new(kind, asked_by(caller, sent.affected_rows())) };
        let is_anywhere = sent.keys.as_ref().is_some_and(WrittenKeys::depend_on_table);
        let touched: Option<Vec<PartitionId>> = (!is_anywhere).then(|| sent.rows.keys().copied().collect());
        match self.end(table, sent, commit, caller).await {
            // A key that it did not find may have been added since; run again, it finds it.
            Err(error)
                if kind.form() == WriteForm::Changes
                    && error.has_condition(Condition::DuplicateKey)
                    && self.written_since(table, touched.as_deref()).await? =>
            {
                let text =
                    format!("table {}: another row has the key; other writes came between, run it again", table.name);
                Err(Error::conflict(text).into())
            }
            ended => Ok(ended?),
        }
    }

    /// Whether any of these partitions, or without a list any at all, has a newer version than in this state of its table.
    async fn written_since(&self, table: &Table, partitions: Option<&[PartitionId]>) -> Result<bool> {
        let version = |table: &Table, id: &PartitionId| table.partitions.get(id).map_or(0, |p| p.version);
        let state = self.node.linearizable().await?;
        Ok(state.tables.get(&table.id).is_some_and(|now| match partitions {
            Some(partitions) => partitions.iter().any(|id| version(now, id) != version(table, id)),
            None => now.version != table.version,
        }))
    }

    /// As [`write`](Self::write), inside a transaction that has staged `own` so far: the rows are staged on top of it, and
    /// that becomes a part of what is answered. `None` if there were no rows.
    ///
    /// # Errors
    /// As [`write`](Self::write). Once rows were sealed, only such as end the transaction.
    pub(super) async fn write_within(
        &self,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        input: LogicalPlan,
        kind: WriteKind<'_>,
        caller: &Caller,
        own: &StagedWrites,
    ) -> PlanResult<Option<OwnWrite>> {
        self.avoid_full_disks(table, kind).await?;
        let new_target = || self.target_within(state, table, kind);
        let input = in_key_order(table, input)?;
        let sent = self.stage(attempt, (table, kind), input, new_target, Delivery::AHEAD, caller).await?;
        Ok(self.end_within(sent, (table, own), caller).await?)
    }

    /// A new write of a table inside a transaction, as its snapshot has it.
    fn target_within(&self, state: &ClusterState, table: &Table, kind: WriteKind<'_>) -> Result<Arc<WriteTarget>> {
        if table.load.is_some() {
            return Err(still_loading(table));
        }
        if kind.overwrites() || kind.fills() {
            return Err(Error::unsupported(
                "INSERT OVERWRITE is not offered inside a transaction; DELETE and INSERT are",
            ));
        }
        // Rows of the snapshot's columns could not be committed any more, and their owners would refuse them.
        let since = match self.node.state().tables.get(&table.id) {
            Some(now) if now.schema_version == table.schema_version => return target(state, table, kind),
            Some(now) if now.partition_spec != table.partition_spec => "it was repartitioned",
            Some(_) => "its columns were changed",
            None => "it was dropped",
        };
        Err(Error::conflict(format!(
            "table {}: {since} after the transaction began; nothing of the transaction can be applied, begin a new one",
            table.name
        )))
    }

    /// Whether every partition of a table has an owner that takes rows now.
    ///
    /// # Errors
    /// `Unavailable`, naming the partition.
    pub fn check_owners(&self, state: &ClusterState, table: &Table) -> Result<()> {
        routes(state, table)?;
        check_followers(state, table)
    }

    /// Writes rows that come to this scheduler, and says how many they were.
    ///
    /// # Errors
    /// As [`write`](Self::write), and those of the stream.
    pub async fn ingest(
        &self,
        state: &ClusterState,
        table: &Table,
        rows: SendableRecordBatchStream,
        kind: WriteKind<'_>,
        caller: &Caller,
    ) -> Result<u64> {
        if table.load.is_some() && !kind.fills() {
            return Err(still_loading(table));
        }
        let (laid_out, rows, _claim) = match kind.form() == WriteForm::Rows && growth::is_fresh(state, table) {
            true => caller.unless_gone(Box::pin(self.lay_out_for_stream((state, table, kind), rows))).await?,
            false => (None, rows, None),
        };
        let (state, table) = laid_out.as_ref().map_or((state, table), |(state, table)| (&**state, &**table));
        let delivery = Delivery { ahead: false, wait: self.partition_wait };
        let (sender, target, rows) = self.growing((state, table, kind), target(state, table, kind)?, rows);
        let sent = sender.stage_stream((table, kind), target, rows, delivery, caller).await?;
        let commit = Commit::new(kind, asked_by(caller, sent.affected_rows()));
        self.end(table, sent, commit, caller).await
    }

    /// As [`ingest`](Self::ingest), inside a transaction; see [`write_within`](Self::write_within).
    ///
    /// # Errors
    /// As these.
    pub(super) async fn ingest_within(
        &self,
        (state, table): (&ClusterState, &Table),
        rows: SendableRecordBatchStream,
        kind: WriteKind<'_>,
        caller: &Caller,
        own: &StagedWrites,
    ) -> Result<Option<OwnWrite>> {
        self.avoid_full_disks(table, kind).await?;
        let target = self.target_within(state, table, kind)?;
        let delivery = Delivery { ahead: true, wait: self.partition_wait };
        let sent = self.stage_stream((table, kind), target, rows, delivery, caller).await?;
        self.end_within(sent, (table, own), caller).await
    }

    /// From rows that were sent to a part of a transaction.
    async fn end_within(
        &self,
        sent: Sent,
        (table, own): (&Table, &StagedWrites),
        caller: &Caller,
    ) -> Result<Option<OwnWrite>> {
        let Sent { target, mut staged, rows: sent, unsent, keys, entries } = sent;
        staged.touch(sent.values().map(|s| s.route.url.clone()));
        if sent.is_empty() {
            staged.settle();
            return Ok(None);
        }
        if let Some(log) = &self.log {
            log.push(target.write_id, &sent);
        }
        let parts = caller.unless_gone(self.seal_within((table, own), &target, (&sent, unsent), keys.as_ref())).await;
        // Some owners may have sealed: what the transaction had staged there comes back only with a savepoint.
        let parts = parts.map_err(self::transaction::given_up)?;
        staged.settle();
        Ok(Some(OwnWrite { target, sent, parts, keys, entries }))
    }

    /// Seals a write so that queries can read it on top of the versions in `table`, and verifies its unique keys.
    async fn seal_within(
        &self,
        (table, own): (&Table, &StagedWrites),
        target: &WriteTarget,
        (sent, unsent): (&BTreeMap<PartitionId, SentRows>, UnsentRows),
        keys: Option<&WrittenKeys>,
    ) -> Result<Vec<StagedPart>> {
        let within = |partition: PartitionId| TransactionPart {
            // A partition that came after the snapshot was taken had no rows in it.
            snapshot: table.partitions.get(&partition).map_or(0, |p| p.version),
            over: self.over(own, partition),
        };
        let mut parts = self.seal(target, sent, unsent, Some(&within)).await?;
        if let Some(keys) = keys {
            Box::pin(self.verify_unique((table, own), target, &mut parts, keys)).await?;
        }
        Ok(parts)
    }

    /// From rows that were sent to the commit of the write.
    async fn end(&self, table: &Table, sent: Sent, mut commit: Commit<'_>, caller: &Caller) -> Result<u64> {
        let rows = sent.affected_rows();
        let Sent { target, mut staged, rows: mut sent, unsent, keys, entries } = sent;
        let target = target.as_ref();
        // Deleting rows makes no duplicate.
        let keys = keys.filter(|_| target.form != WriteForm::Deletes);
        if commit.kind.overwrites() {
            // Partitions without new rows become empty with the same commit. An emptied one gets none, or it would never expire.
            let may_expire = self.is_partitioned_by_value(table)?;
            for route in &target.routes {
                let is_emptied = table.partitions.get(&route.partition).is_some_and(|p| p.version > 0 && p.rows == 0);
                if !(may_expire && is_emptied) {
                    sent.entry(route.partition).or_insert_with(|| SentRows::none(route.clone()));
                }
            }
        }
        staged.touch(sent.values().map(|s| s.route.url.clone()));
        if let WriteKind::Reload(_, lost) = commit.kind
            && !lost.is_in_memory()
            && !lost.snapshot_policy()?.allows(lost.rows(), rows)
        {
            return Err(Error::invalid(format!(
                "the source has only {rows} of {} rows left; `ancho refresh {}` takes them",
                lost.rows(),
                lost.name
            )));
        }
        // Changes that concern no row have been applied, too, and a source that has nothing to make up for a loss has been read.
        let after_loss = matches!(commit.kind, WriteKind::Extend(_))
            && self
                .node
                .state()
                .tables
                .get(&target.table_id)
                .and_then(|table| table.dataset.as_ref())
                .is_some_and(|dataset| dataset.refreshed_at_ms.is_none());
        if sent.is_empty() && !commit.kind.fills() && !matches!(commit.kind, WriteKind::Follow(_)) && !after_loss {
            staged.settle();
            return self.found_nothing(target, &commit, caller).await;
        }
        let committing = async {
            let sealing = async {
                match &keys {
                    None => self.seal(target, &sent, unsent, None).await,
                    Some(keys) if keys.scope == Scope::NewRows => {
                        let parts = self.seal(target, &sent, unsent, None).await?;
                        Box::pin(self.verify_new_rows((target, &sent), keys)).await.map(|()| parts)
                    }
                    Some(keys) => {
                        self.seal_within((table, &StagedWrites::new()), target, (&sent, unsent), Some(keys)).await
                    }
                }
            };
            // Not `try_join`: a seal that is dropped halfway could outlast its discard.
            let both = async { Ok::<_, Error>(join(Box::pin(sealing), self.prepare_entries(entries, caller)).await) };
            let (parts, entries) = caller.unless_gone(both).await?;
            let parts = parts?;
            if let Some((write, guard)) = entries? {
                staged.attach(guard);
                commit.entries = Some(write);
            }
            self.commit(target, &sent, parts, (&commit, keys.as_ref()), &mut staged, caller).await
        };
        let rows = match ancho_core::trace::Span::child("commit").run(Box::pin(committing)).await {
            Err(error) if commit.group.is_empty() => self.rows_of_other_run(&error, caller).await?.ok_or(error)?,
            committed => committed?,
        };
        if commit.group.is_empty() && caller.may_repeat() && caller.returned().is_some() {
            self.check_first(target, caller, rows).await?;
        }
        Ok(rows)
    }

    /// Fails if a concurrent request with the same ID was committed instead of this write, whose rows must not be returned.
    async fn check_first(&self, target: &WriteTarget, caller: &Caller, rows: u64) -> Result<()> {
        // The write is committed, so no error may invite a retry.
        let state = self.node.linearizable().await.map_err(|error| Error::unknown(error.message))?;
        match state.written.repeated(caller.request(), caller.statement())? {
            Some(written) if written.write_id != Some(target.write_id) => Err(not_kept(rows)),
            _ => Ok(()),
        }
    }

    /// The rows of a concurrent run of the same request, if that may have added the key of this `error`.
    async fn rows_of_other_run(&self, error: &Error, caller: &Caller) -> Result<Option<u64>> {
        if !error.is_key_taken() || !caller.may_repeat() {
            return Ok(None);
        }
        let state = self.node.linearizable().await?;
        let Some(written) = state.written.repeated(caller.request(), caller.statement())? else { return Ok(None) };
        self.node.confirm_repeated(written).await?;
        Ok(Some(written.rows))
    }

    /// Empties a table, and says how many rows it had.
    ///
    /// # Errors
    /// As [`write`](Self::write); `Conflict` when another write came between.
    pub async fn clear(&self, state: &ClusterState, table: &Table, caller: &Caller) -> Result<u64> {
        if table.load.is_some() {
            return Err(still_loading(table));
        }
        let target = target(state, table, WriteKind::Overwrite)?;
        let full = |id: PartitionId| table.partitions.get(&id).filter(|p| p.rows > 0);
        let sent: BTreeMap<PartitionId, SentRows> = target
            .routes
            .iter()
            .filter(|route| full(route.partition).is_some())
            .map(|route| (route.partition, SentRows::none(route.clone())))
            .collect();
        let commit = Commit::new(WriteKind::Overwrite, asked_by(caller, table.rows()));
        if sent.is_empty() {
            return self.found_nothing(&target, &commit, caller).await;
        }
        let mut staged = Staged::new(self, &target);
        let mut parts = caller.unless_gone(self.seal(&target, &sent, UnsentRows::new(), None)).await?;
        // The rows that are counted here are those that go.
        for part in &mut parts {
            part.base = full(part.partition).map(|p| p.version);
        }
        self.commit(&target, &sent, parts, (&commit, None), &mut staged, caller).await
    }

    /// Brings the rows that a table had before it promised to keep them in an object store there, by a write without rows.
    ///
    /// # Errors
    /// As [`write`](Self::write).
    pub async fn begin_journals(&self, state: &ClusterState, table: &Table) -> Result<()> {
        let Some(location) = state.journal_location(&table.params)? else { return Ok(()) };
        let lacks = |id: &PartitionId| {
            table.partitions.get(id).is_some_and(|p| p.version > 0 && self.needs_checkpoint(p, &location))
        };
        if !table.partitions.keys().any(lacks) {
            return Ok(());
        }
        let (kind, caller) = (WriteKind::Append, Caller::default());
        check_followers(state, table)?;
        // It changes no row, so tables that are read-only take it, too.
        let target = Arc::new(target_with(table, kind, routes(state, table)?));
        let routes = target.routes.iter().filter(|route| lacks(&route.partition));
        let rows = routes.map(|route| (route.partition, SentRows::none(route.clone()))).collect();
        let staged = Staged::new(self, &target);
        let sent = Sent { staged, target, rows, unsent: UnsentRows::new(), keys: None, entries: None };
        let commit = Commit::new(kind, asked_by(&caller, 0));
        self.end(table, sent, commit, &caller).await.map(drop)
    }

    /// A statement that had nothing to do to a table.
    ///
    /// # Errors
    /// Those of the log.
    pub async fn nothing(&self, table: &Table, caller: &Caller) -> Result<u64> {
        let commit = Commit::new(WriteKind::Append, asked_by(caller, 0));
        self.found_nothing(&target_with(table, commit.kind, Vec::new()), &commit, caller).await
    }

    /// The end of a write that has no part. A request that the client named is remembered all the same: sent again when
    /// there are rows for it, it must not be applied then.
    async fn found_nothing(&self, target: &WriteTarget, commit: &Commit<'_>, caller: &Caller) -> Result<u64> {
        if !caller.may_repeat() && self.positions.is_empty() {
            return Ok(0);
        }
        let mut nothing = Staged::new(self, &Arc::new(target.clone()));
        nothing.settle();
        self.commit(target, &BTreeMap::new(), Vec::new(), (commit, None), &mut nothing, caller).await
    }
}

/// What transport errors call this scheduler.
pub(crate) fn scheduler_name(node: &RaftNode) -> String {
    format!("scheduler {}", node.node_id())
}

/// The request behind a write, and the rows that it is told.
pub(crate) fn asked_by(caller: &Caller, rows: u64) -> WriteRequest {
    WriteRequest { id: caller.request().to_owned(), rows, statement: caller.statement() }
}

/// The last row of a key wins, so the rows of a text file must keep their order.
pub(crate) fn in_key_order(table: &Table, input: LogicalPlan) -> Result<LogicalPlan> {
    if table.primary_key.is_empty() { Ok(input) } else { ancho_connectors::file::in_file_order(input) }
}
