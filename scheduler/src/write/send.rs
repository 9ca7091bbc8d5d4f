//! Sends the rows of a write to their owners: from the tasks that produce them, or through this scheduler.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::state::Table;
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    ids::{PartitionId, TableId},
};
use ancho_exec::plan::{
    changes::WriteForm,
    router::{RowRouter, SentRows, UnsentRows},
    row_checks::KeyList,
    small_batches::always_concatenated,
    write::{WriteTarget, decode_keys, decode_sent},
};
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, refusal::PlanResult, write::without_final_sort};
use arrow::array::RecordBatch;
use datafusion::{
    execution::SendableRecordBatchStream, logical_expr::LogicalPlan, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{FutureExt, TryStreamExt};

use super::{
    WriteKind, Writer,
    assigner::LocalAssigner,
    constraints::Guard,
    fitting::Fitting,
    forward::{Chunk, Forwarding, pays_off},
    generated::input_schema,
    literal,
    outbox::{Entries, deleted_rows},
    reroute::Needs,
    scheduler_name,
    staged::Staged,
    target::{check_writable, fitted, narrowed, staging},
    unique::WrittenKeys,
};

/// A write whose rows are staged but not sealed.
pub(super) struct Sent {
    pub(super) target: Arc<WriteTarget>,
    pub(super) staged: Staged,
    /// What was sent where.
    pub(super) rows: BTreeMap<PartitionId, SentRows>,
    /// Those of these rows that go with the seal.
    pub(super) unsent: UnsentRows,
    /// What is still to be compared with the stored rows, if the table has unique constraints.
    pub(super) keys: Option<WrittenKeys>,
    /// The keys to deliver, if the table has write-back.
    pub(super) entries: Option<Entries>,
}

impl Sent {
    /// The rows that it writes or removes.
    pub(super) fn affected_rows(&self) -> u64 {
        self.rows.values().map(|sent| sent.rows + sent.removed).sum()
    }
}

/// How this scheduler sends rows.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Delivery {
    /// Even a few go ahead of the seal. A transaction survives a row that an owner refuses, but not a seal that fails.
    pub(super) ahead: bool,
    /// How long rows that come only once wait for their owner.
    pub(super) wait: Duration,
}

impl Delivery {
    /// For a statement of a transaction.
    pub(super) const AHEAD: Self = Self { ahead: true, wait: Duration::ZERO };
}

/// What went where, and what is still to go.
type Routed = (BTreeMap<PartitionId, SentRows>, UnsentRows);

impl Writer {
    /// The target, with the key rule of this writer for a plain insert or a whole load, or else of the table for the former.
    fn keyed(
        &self,
        mut target: Arc<WriteTarget>,
        (table, kind): (&Table, WriteKind<'_>),
        caller: &Caller,
    ) -> Arc<WriteTarget> {
        let of_table = || super::key_rule::of(&self.node.state(), table, caller.context().settings.dialect());
        let rule = match kind {
            WriteKind::Refresh(_) | WriteKind::Reload(..) => self.key_rule,
            _ if kind.is_plain_insert() => self.key_rule.or_else(of_table),
            _ => None,
        };
        if let Some(rule) = rule {
            Arc::make_mut(&mut target).key_rule = rule;
        }
        target
    }

    /// Stages the rows of a plan as a new write. Rows that cannot be sorted for lack of memory or disk are staged again
    /// unsorted, unless their order decides which row of a key stays.
    pub(super) async fn stage(
        &self,
        attempt: &Attempt,
        (table, kind): (&Table, WriteKind<'_>),
        mut input: LogicalPlan,
        new_target: impl Fn() -> Result<Arc<WriteTarget>> + Send,
        delivery: Delivery,
        caller: &Caller,
    ) -> PlanResult<Sent> {
        let newest = self.newest_partition(table.id);
        let view = self.view(Some(attempt));
        let (mut are_keys_counted, mut from_here) = (false, false);
        let drawn = self.draws.as_deref().map(|draws| (draws, draws.mark()));
        let failure = loop {
            if let Some((draws, mark)) = drawn {
                draws.rewind(mark);
            }
            let target = self.keyed(new_target()?, (table, kind), caller);
            let narrow = narrowed(&target, &input)?;
            let mut guard = match &narrow {
                Some(narrow) => Box::pin(self.guard_of_columns(&view, table, &narrow.schema)).await?,
                None => Box::pin(self.guard(&view, table, kind)).await?,
            };
            let sending = narrow.as_ref().unwrap_or(&target);
            let staged = Staged::new(self, &target);
            let is_guarded = target.form != WriteForm::Deletes
                && guard.as_ref().is_some_and(|guard| !guard.can_delegate(&sending.schema));
            // Rows that are returned are in this scheduler already.
            let passes_here = from_here
                || is_guarded
                || caller.returned().is_some()
                || self.policy.is_some()
                || (self.inserted.is_some() && literal::is_list(&input));
            let rows = match literal::rows(attempt.session(), &input, &target) {
                Some(rows) => Some(stream_of(rows)),
                None if passes_here => {
                    Some(caller.unless_gone(Box::pin(attempt.stream(fitted(input.clone(), sending)?))).await?)
                }
                None => None,
            };
            let outcome: PlanResult<Routed> = if let Some(rows) = rows {
                let wanted = if narrow.is_some() { Arc::clone(&sending.schema) } else { input_schema(table)? };
                let fitting = Fitting::new(&target.table, &sending.schema, &wanted)?;
                let router = self.router(table, sending, delivery)?;
                let routing = self.route(rows, (&fitting, sending), router, guard.as_mut(), delivery, caller);
                self.rerouting(Needs::Table(table), Box::pin(routing)).await.map_err(Into::into)
            } else {
                let guard = guard.as_mut().filter(|_| target.form != WriteForm::Deletes);
                let checks = guard.as_ref().map(|guard| guard.checks.clone()).unwrap_or_default();
                let plan = staging(input.clone(), sending, Arc::new(checks))?;
                self.rerouting(Needs::Table(table), Box::pin(self.send(attempt, plan, table, guard, caller))).await
            };
            let failure = match outcome {
                Ok(routed) => return Ok(self.sent(target, staged, routed, guard)?),
                Err(failure) => failure,
            };
            drop(staged);
            let adds_only = target.form == WriteForm::Rows;
            if failure.error.has_condition(Condition::ManyNewPartitions) && !from_here {
                // Keys that are generated, or differ from one run to the next, can only be counted as the rows pass.
                from_here = are_keys_counted || !adds_only || table.generates();
                are_keys_counted = true;
                if !from_here {
                    let creating = Box::pin(self.create_partitions(attempt, table, fitted(input.clone(), &target)?));
                    if let Err(failure) = caller.unless_gone(creating).await {
                        break failure;
                    }
                }
            } else if adds_only
                && failure.error.kind == ErrorKind::Exhausted
                && let Some(unsorted) = without_final_sort(&input)
            {
                let checking = super::unsorted::check(attempt, (table, &*target), &unsorted, &failure, caller);
                if let Err(refusal) = checking.boxed().await {
                    break refusal;
                }
                tracing::info!(table = %target.table, error = %failure.error, "writing the rows unsorted");
                input = unsorted;
            } else {
                break failure;
            }
        };
        self.undo_partitions(table.id, newest, &failure.error).await;
        Err(failure)
    }

    /// Stages rows that come to this scheduler, whose columns are matched by name. Changes have the columns of their form.
    pub(super) async fn stage_stream(
        &self,
        (table, kind): (&Table, WriteKind<'_>),
        target: Arc<WriteTarget>,
        rows: SendableRecordBatchStream,
        delivery: Delivery,
        caller: &Caller,
    ) -> Result<Sent> {
        let target = self.keyed(target, (table, kind), caller);
        let given = if target.form == WriteForm::Rows { rows.schema() } else { Arc::clone(&target.schema) };
        let fitting = Fitting::new(&target.table, &given, &input_schema(table)?)?;
        let mut guard = match target.form {
            WriteForm::Deletes => None,
            _ => Box::pin(self.guard(&self.view(None), table, kind)).await?,
        };
        let router = self.router(table, &target, delivery)?;
        let (staged, newest) = (Staged::new(self, &target), self.newest_partition(table.id));
        let routing = async {
            let mut rows = rows;
            if self.policy.is_none()
                && pays_off(&self.node.state(), (table, kind), (&fitting, &rows.schema()), guard.as_ref())
            {
                let first = caller.unless_gone(Chunk::read(&mut rows)).await?;
                if !first.is_last {
                    let checks = guard.as_ref().map(|guard| guard.checks.clone()).unwrap_or_default();
                    let forwarding =
                        Forwarding { writer: self, table, target: &target, fitting: &fitting, checks, delivery };
                    let sent = caller.unless_gone(Box::pin(forwarding.run(first, rows))).await?;
                    guard.iter_mut().for_each(|guard| guard.admit_delegated(table, KeyList::TooMany));
                    return Ok((sent, UnsentRows::new()));
                }
                rows = first.into_stream(rows.schema());
            }
            self.route(rows, (&fitting, &target), router, guard.as_mut(), delivery, caller).await
        };
        let outcome = self.rerouting(Needs::Table(table), Box::pin(routing)).await;
        match outcome {
            Ok(routed) => self.sent(target, staged, routed, guard),
            Err(error) => {
                drop(staged);
                self.undo_partitions(table.id, newest, &error).await;
                Err(error)
            }
        }
    }

    /// The write, unless the state says already that it cannot be committed.
    fn sent(
        &self,
        target: Arc<WriteTarget>,
        mut staged: Staged,
        (rows, unsent): Routed,
        guard: Option<Guard>,
    ) -> Result<Sent> {
        staged.touch(rows.values().map(|sent| sent.route.url.clone()));
        let state = self.node.state();
        if let Some(table) = state.tables.get(&target.table_id) {
            for partition in rows.keys().filter_map(|id| table.partitions.get(id)) {
                // A plan has the routes of the partitions that it reads, whatever has become of their followers.
                if target.form != WriteForm::Rows {
                    check_writable(&state, table, partition)?;
                }
                table.check_copies(partition)?;
            }
        }
        let (keys, entries) = guard.map_or((None, None), |guard| (guard.keys, guard.entries));
        Ok(Sent { target, staged, rows, unsent, keys, entries })
    }

    /// Lets the tasks of a plan send its rows.
    async fn send(
        &self,
        attempt: &Attempt,
        plan: LogicalPlan,
        table: &Table,
        guard: Option<&mut Guard>,
        caller: &Caller,
    ) -> PlanResult<Routed> {
        match caller.unless_gone(Box::pin(run_staging(attempt, plan))).await {
            Ok((sent, keys)) => {
                if let Some(guard) = guard {
                    guard.admit_delegated(table, keys);
                }
                Ok((sent, UnsentRows::new()))
            }
            Err(failure) => Err(self.unready_owner(table.id, &failure.error).map_or(failure, Into::into)),
        }
    }

    /// A task only hears that a partition takes no rows. The state says why, and whether waiting helps.
    fn unready_owner(&self, table: TableId, error: &Error) -> Option<Error> {
        if error.kind != ErrorKind::Unavailable || error.condition.is_some() || error.failed_call().is_some() {
            return None;
        }
        let state = self.node.state();
        let table = state.tables.get(&table)?;
        table.partitions.values().find_map(|partition| check_writable(&state, table, partition).err())
    }

    /// The sender of rows that pass through this scheduler.
    pub(super) fn router(&self, table: &Table, target: &Arc<WriteTarget>, delivery: Delivery) -> Result<RowRouter> {
        let assigner = Arc::new(LocalAssigner {
            node: self.node.clone(),
            wait: delivery.wait,
            schema_version: target.schema_version,
        });
        let router = RowRouter::new(Arc::clone(target), self.partitioners.of(table)?, assigner, self.channels.clone());
        Ok(router.called_by(scheduler_name(&self.node)))
    }

    /// Sends batches of the target's form from here.
    async fn route(
        &self,
        mut rows: SendableRecordBatchStream,
        (fitting, target): (&Fitting, &WriteTarget),
        mut router: RowRouter,
        mut guard: Option<&mut Guard>,
        delivery: Delivery,
        caller: &Caller,
    ) -> Result<Routed> {
        // Each batch draws its identity values through the log, and is checked by a query.
        if self.policy.is_some() || guard.as_ref().is_some_and(|guard| guard.generator.is_some()) {
            rows = always_concatenated(rows);
        }
        let routed = async {
            let mut has_grown = false;
            while let Some(batch) = rows.try_next().await? {
                if let Some(spec) = self.grown().filter(|_| !has_grown) {
                    router.spread_over(spec);
                    has_grown = true;
                }
                let changes = target.form.split(&batch)?;
                if let Some(added) = changes.added {
                    let mut added = fitting.fit(&added)?;
                    if let Some((generator, computed)) = guard.as_ref().and_then(|guard| guard.generator.as_ref()) {
                        let completed = generator.complete(&added, caller).await?;
                        added = computed.fit(&completed)?;
                    }
                    if let Some(policy) = &self.policy {
                        policy.verify(target.form, &batch, &added).await?;
                    }
                    if let Some(guard) = guard.as_mut() {
                        guard.admit(&added)?;
                        guard.entries.iter_mut().try_for_each(|entries| entries.add(&added, false))?;
                    }
                    if let Some(inserted) = self.inserted.as_ref().filter(|_| target.form == WriteForm::Rows) {
                        inserted.push(&added);
                    }
                    router.push_added(&added, &batch).await?;
                }
                if let Some(names) = changes.replaced {
                    router.delete(&names, true).await?;
                }
                if let Some(names) = changes.removed {
                    if let Some(entries) = guard.as_mut().and_then(|guard| guard.entries.as_mut()) {
                        entries.add(&deleted_rows(&target.schema, &batch)?, true)?;
                    }
                    router.delete(&names, false).await?;
                }
            }
            if delivery.ahead {
                router.finish().await.map(|report| (report, UnsentRows::new()))
            } else {
                router.finish_unless_small().await
            }
        };
        let (report, unsent) = caller.unless_gone(routed).await?;
        let mut sent = BTreeMap::new();
        add_report(&mut sent, report)?;
        Ok((sent, unsent))
    }
}

/// One batch as a stream.
pub(crate) fn stream_of(rows: RecordBatch) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(rows.schema(), futures::stream::iter([Ok(rows)])))
}

/// Runs the plan of a write, whose tasks report as they go.
async fn run_staging(attempt: &Attempt, plan: LogicalPlan) -> PlanResult<(BTreeMap<PartitionId, SentRows>, KeyList)> {
    let mut reports = attempt.stream(plan).await?;
    let mut sent: BTreeMap<PartitionId, SentRows> = BTreeMap::new();
    let (mut rows, mut keys) = (0_u64, KeyList::default());
    while let Some(report) = reports.try_next().await? {
        keys.append(decode_keys(&report)?);
        let report = decode_sent(&report)?;
        rows += report.iter().map(|part| part.rows).sum::<u64>();
        add_report(&mut sent, report)?;
        if let Some(progress) = attempt.progress() {
            progress.sent(rows);
        }
    }
    if let Some(progress) = attempt.progress() {
        progress.committing();
    }
    let is_complete = keys.rows().is_some_and(|listed| listed as u64 == rows);
    Ok((sent, if is_complete { keys } else { KeyList::TooMany }))
}

/// Adds a sender's report to what was sent to each partition.
pub(super) fn add_report(total: &mut BTreeMap<PartitionId, SentRows>, report: Vec<SentRows>) -> Result<()> {
    for sent in report {
        match total.get_mut(&sent.route.partition) {
            None => {
                total.insert(sent.route.partition, sent);
            }
            Some(known) if known.route.epoch == sent.route.epoch && known.route.executor == sent.route.executor => {
                known.rows += sent.rows;
                known.deletes += sent.deletes;
                known.removed += sent.removed;
            }
            Some(known) => {
                return Err(Error::stale_route(format!(
                    "partition {} moved from executor {} to {} during a write",
                    known.route.partition, known.route.executor, sent.route.executor
                )));
            }
        }
    }
    Ok(())
}
