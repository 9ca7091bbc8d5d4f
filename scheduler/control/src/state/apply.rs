//! The transition function: one request in, the changed state and an answer out.
use ancho_core::{error::Error, ids::TableId};

use super::{
    cluster::{ClusterState, Dataset, Executor, Liveness},
    command::{Command, Outcome, Refusal, Request, Response, WriteRequest},
    positions::Subscription,
    writes::MadeBy,
    written::WrittenRecord,
};

/// What a command does to the state: an outcome, or a refusal that changed nothing.
pub(super) type Applied = Result<Outcome, Error>;

impl ClusterState {
    /// Applies a request and answers it. A request that was answered before is answered again with the same response
    /// and changes nothing. A refused command changes nothing but `revision`.
    pub fn apply(&mut self, request: Request) -> Response {
        if let Some(answer) = self.answered.find(&request.id) {
            return answer.clone();
        }
        self.revision += 1;
        let written = self.changes_only_rows_of(&request.command);
        let only_counts = matches!(request.command, Command::Counter(_));
        let securables = (written.is_none() && !only_counts).then(|| self.count_securables());
        let keeps_names = only_counts || self.keeps_names(&request.command);
        let outcome = self.execute_keeping(request.command, written, request.now_ms).map_err(Refusal::from);
        if outcome.is_ok() && !keeps_names {
            self.record_names(request.now_ms);
            self.sweep_counters(request.now_ms);
        }
        if securables.is_some_and(|before| self.count_securables() < before) {
            self.forget_grants_on_dropped();
        }
        let response = Response { outcome, revision: self.revision };
        self.answered.push(request.id, response.clone());
        response
    }

    /// The table of a commit that touches no other, and drops nothing. Such a command needs no walk over all tables.
    fn changes_only_rows_of(&self, command: &Command) -> Option<TableId> {
        match command {
            Command::CommitWrite { table, refreshed: None, .. } => {
                self.tables.get(table).filter(|table| table.load.is_none() && !table.is_hidden()).map(|table| table.id)
            }
            Command::CommitGroup { command, .. } | Command::WithLocks { command, .. } => {
                self.changes_only_rows_of(command)
            }
            _ => None,
        }
    }

    /// The error for the refusal of `command`. An answer is stored without its condition and details, so the command is
    /// tried on a copy of the state to learn them.
    pub(crate) fn explain_refusal(&self, command: Command, refusal: Refusal) -> Error {
        match self.clone().execute(command, 0) {
            Err(original) if original.message == refusal.message => original,
            _ => refusal.into(),
        }
    }

    /// Every command is checked as a whole before the first change: nothing may fail after it.
    pub(super) fn execute(&mut self, command: Command, now_ms: u64) -> Applied {
        self.check_locks(&command)?;
        match command {
            Command::InitCluster { cluster_id } => self.init_cluster(cluster_id),
            Command::RaiseClusterVersion { to } => self.raise_cluster_version(to),
            Command::RegisterExecutor { executor, incarnation, url, version, plan_key, streams, zone } => self
                .register_executor(Executor {
                    id: executor,
                    incarnation,
                    url,
                    release: version,
                    plan_key,
                    streams,
                    zone,
                    liveness: Liveness::Up,
                    loaded: Default::default(),
                    hindered: Default::default(),
                    draining: false,
                    stopped: false,
                }),
            Command::ExecutorDown { executor, incarnation } => self.executor_down(&executor, &incarnation, false),
            Command::ExecutorStopped { executor, incarnation } => self.executor_down(&executor, &incarnation, true),
            Command::ReportLoaded { executor, incarnation, loaded, hindered } => {
                self.report_loaded(&executor, &incarnation, loaded, hindered)
            }
            Command::ChangeLoaded { executor, incarnation, removed, loaded, hindered } => {
                self.change_loaded(&executor, &incarnation, &removed, &loaded, hindered)
            }
            Command::CommitGroup { requests, command } => self.commit_group(requests, *command, now_ms),
            Command::BeginTimeline { id } => self.begin_timeline(id, now_ms),
            Command::AwaitRestore { executor, waiting, adopted_from } => {
                self.await_restore(executor, waiting, adopted_from)
            }
            Command::Restore(restore) => self.restore(*restore, now_ms).map(|_| Outcome::Done),
            Command::RemoveExecutor { executor } => self.remove_executor(&executor),
            Command::CreateTable(table) => self.create_table(*table),
            Command::DropTable { name, if_exists } => self.drop_table(&name, if_exists),
            Command::ChangeObjects(change) => self.change_objects(*change),
            Command::RenewLoad { table } => self.renew_load(table),
            Command::AbandonLoad { table, renewals } => self.abandon_load(table, renewals),
            Command::RenameTable { name, to, if_exists } => self.rename_table(&name, to, if_exists),
            Command::AlterColumns { table, schema_version, change, write_id } => {
                self.alter_columns(table, schema_version, change, write_id, now_ms)
            }
            Command::SetParams { table, schema_version, params, definition } => {
                self.set_params(table, schema_version, params, definition)
            }
            Command::AlterConstraints(change) => self.alter_constraints(*change, now_ms),
            Command::AlterGeneration(change) => self.alter_generation(*change, now_ms),
            Command::Draw(draw) => self.draw(draw),
            Command::EnsurePartitions { table, partitions } => self.ensure_partitions(table, partitions),
            Command::DropEmptyPartitions { table, partitions } => {
                self.drop_empty_partitions(table, &partitions, now_ms)
            }
            Command::LayOutEmpty { table, schema_version, spec, partitions } => {
                self.lay_out_empty(table, schema_version, spec, partitions)
            }
            Command::Place { placements } => self.place(placements),
            Command::ChangeReplicas { changes } => self.change_replicas(changes),
            Command::StartMoves { moves } => self.start_moves(moves, now_ms),
            Command::AdvanceMoves { steps } => self.advance_moves(steps),
            Command::AcceptLoss { partition, epoch, owners, substitute } => {
                self.accept_loss(partition, epoch, owners, substitute)
            }
            Command::Streams(change) => self.change_streams(*change, now_ms),
            Command::AssignStreams { schedulers } => {
                self.stream_schedulers = schedulers;
                Ok(Outcome::Done)
            }
            Command::SetRooms { rooms } => {
                self.rooms = rooms;
                Ok(Outcome::Done)
            }
            Command::NameExecutor { executor, name } => self.name_executor(executor, name),
            Command::SetDraining { executor, draining } => self.set_draining(&executor, draining),
            Command::CommitWrite {
                table,
                write_id,
                overwrite,
                parts,
                refreshed,
                based_on,
                request,
                schema_version,
            } => {
                if let Some(request) = &request
                    && let Some(rows) = self.written_before(request, write_id, &parts)?
                {
                    return Ok(Outcome::Repeated { rows });
                }
                self.check_columns(table, write_id, &parts, schema_version)?;
                let refreshed = refreshed
                    .map(|dataset| Dataset { refreshed_at_ms: dataset.refreshed_at_ms.or(Some(now_ms)), ..dataset });
                let outcome = self.commit_write(
                    table,
                    MadeBy { write_id, at_ms: now_ms },
                    overwrite,
                    parts,
                    refreshed,
                    based_on,
                )?;
                if let (Outcome::Committed { .. }, Some(request)) = (&outcome, request) {
                    self.note_written(request, table, write_id, now_ms);
                }
                Ok(outcome)
            }
            Command::SetSnapshotLocation { location } => {
                self.snapshots.location = Some(location);
                Ok(Outcome::Done)
            }
            Command::DistrustSnapshot { partitions } => {
                for partition in partitions {
                    self.snapshots.distrust(partition);
                }
                Ok(Outcome::Done)
            }
            Command::TakeSnapshotLease { table, holder, length_ms } => {
                self.take_snapshot_lease(table, holder, length_ms, now_ms)
            }
            Command::RenewSnapshotLease { table, epoch, length_ms } => {
                self.renew_snapshot_lease(table, epoch, length_ms, now_ms)
            }
            Command::ReleaseSnapshotLease { table, epoch } => self.release_snapshot_lease(table, epoch),
            Command::RecordSnapshot { table, snapshot } => self.record_snapshot(table, *snapshot),
            Command::ForgetDropped { table } => {
                self.snapshots.dropped.remove(&table);
                Ok(Outcome::Done)
            }
            Command::Undo(change) => self.change_undo(change, now_ms),
            Command::Relayout(change) => self.change_relayout(*change, now_ms),
            Command::SourceCatalog(change) => self.change_source_catalog(*change),
            Command::Backups(change) => self.change_backups(*change),
            Command::ForgetColdTier { table } => {
                self.dropped_cold_tiers.remove(&table);
                Ok(Outcome::Done)
            }
            Command::NoteTrouble { name, trouble } => self.note_trouble(&name, trouble),
            Command::AwaitDataset { name, dataset } => self.await_dataset(name, dataset),
            Command::Named { request, command } => self.define_once(request, *command, now_ms),
            Command::CommitTransaction { parts, request } => self.end_transaction(parts, request, now_ms),
            Command::CommitDefinitions { definitions, parts, request } => {
                self.commit_definitions(&definitions, parts, request, now_ms)
            }
            Command::WithPositions { command, positions } => self.commit_with_positions(*command, positions, now_ms),
            Command::WithReads { command, reads, views } => self.commit_with_reads(*command, &reads, &views, now_ms),
            Command::Reserve { holder, tables, length_ms } => self.reserve(holder, &tables, length_ms, now_ms),
            Command::AbortWrites { writes } => {
                std::sync::Arc::make_mut(&mut self.aborted).add(writes, now_ms);
                Ok(Outcome::Done)
            }
            Command::SetPositions { positions } => self.set_positions(positions),
            Command::WithOutbox { command, parts } => self.commit_with_outbox(*command, parts, now_ms),
            Command::DiscardPending { table } => self.discard_pending(table),
            Command::Subscribe { subscriber, dataset, source } => {
                self.subscriptions.insert(subscriber, Subscription { dataset, source });
                Ok(Outcome::Done)
            }
            Command::Unsubscribe { subscriber } => {
                self.subscriptions.remove(&subscriber);
                Ok(Outcome::Done)
            }
            Command::Grants(change) => self.change_grants(&change),
            Command::GrantReadFiles { revoke, users } => self.grant_read_files(revoke, users),
            Command::SetResultsCache { options } => {
                self.objects_mut().results_cache = options;
                Ok(Outcome::Done)
            }
            Command::TakeOverFromOriginal {} => self.take_over_from_original(),
            Command::Owned { user, name, command } => self.create_owned(&user, name, *command, now_ms),
            Command::Users(change) => self.change_users(change, now_ms),
            Command::Refresh { dataset, step } => self.step_refresh(&dataset, step, now_ms),
            Command::InRefresh { dataset, id, command } => self.in_refresh(&dataset, id, *command, now_ms),
            Command::SchedulerStarted { node, uptime_ms, voters, refresh } => {
                self.scheduler_started((node, uptime_ms), voters, &refresh, now_ms)
            }
            Command::Departures(change) => self.change_departures(change, now_ms),
            Command::WorkloadClasses(change) => self.change_classes(change),
            Command::ExpireSnapshots { table, snapshots } => {
                self.snapshots.expire(table, &snapshots);
                Ok(Outcome::Done)
            }
            Command::RecordCheckpoints { table, location, checkpoints } => {
                self.record_checkpoints(table, &location, &checkpoints);
                Ok(Outcome::Done)
            }
            Command::Access(changes) => self.change_access(changes, now_ms),
            Command::Policies(change) => self.change_policies(*change),
            Command::Functions(change) => self.change_functions(change),
            Command::Sequences(change) => self.change_sequence(*change),
            Command::Counter(change) => self.change_counter(*change),
            Command::Enums(change) => self.change_enum(*change),
            Command::Locks(change) => Ok(self.change_locks(change, now_ms)),
            Command::WithLocks { locks, command } => {
                self.locks.check_held(&locks)?;
                self.execute(*command, now_ms)
            }
            Command::SetInputIndexes { view, indexes } => {
                self.set_input_indexes(view, indexes);
                Ok(Outcome::Done)
            }
            #[cfg(test)]
            Command::Probe(_) => Ok(Outcome::Done),
        }
    }

    /// Applies DDL, unless its request was applied before.
    fn define_once(&mut self, request: WriteRequest, command: Command, now_ms: u64) -> Applied {
        let name = match &command {
            Command::CreateTable(table) => Some(table.name.clone()),
            Command::ChangeObjects(change) => Some(change.subject()),
            Command::Undo(super::undo::UndoChange::Undrop { name, .. }) => Some(name.clone()),
            Command::DropTable { name, .. } | Command::RenameTable { name, .. } => Some(name.clone()),
            Command::AlterColumns { table, .. } | Command::SetParams { table, .. } => match self.tables.get(table) {
                Some(table) => Some(table.name.clone()),
                // It says that the table is gone.
                None => return self.execute(command, now_ms),
            },
            Command::AlterConstraints(change) => Some(self.existing_table(change.table)?.name.clone()),
            Command::AlterGeneration(change) => Some(self.existing_table(change.base.table)?.name.clone()),
            Command::Access(_)
            | Command::Enums(_)
            | Command::Functions(_)
            | Command::Policies(_)
            | Command::Sequences(_)
            | Command::WorkloadClasses(_) => None,
            _ => return Err(Error::internal("a request can name only writes and DDL")),
        };
        if let Some(record) = self.written.repeated(&request.id, request.statement)? {
            return Ok(Outcome::Repeated { rows: record.rows });
        }
        let former = name.as_ref().and_then(|name| self.table(name)).map(|table| table.id);
        let outcome = self.execute(command, now_ms)?;
        let table = match outcome {
            Outcome::Table { id, .. } => Some(id),
            _ => former,
        };
        self.written.push(
            request.id,
            WrittenRecord {
                table,
                table_name: name.map_or_else(|| "*".to_owned(), |name| name.to_string()),
                write_id: None,
                rows: request.rows,
                version: table.and_then(|id| self.tables.get(&id)).map_or(0, |table| table.version),
                at_ms: now_ms,
                statement: request.statement,
            },
            self.cluster_version,
        );
        Ok(outcome)
    }

    fn init_cluster(&mut self, cluster_id: String) -> Applied {
        if cluster_id.is_empty() {
            return Err(Error::invalid("the cluster id is empty; give the new cluster an id"));
        }
        if self.cluster_id.is_empty() {
            self.cluster_id = cluster_id;
        }
        Ok(Outcome::Done)
    }
}
