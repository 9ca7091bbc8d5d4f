//! The one entry of the log that makes sealed parts visible, tried again on newer versions while other writes come between.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ancho_control::{
    commit::{Attachments, Coordinator, Round, Step, behind},
    sessions::wait_until,
    state::{ClusterState, Command, CommittedPart, StagedPart, TransactionPart, WriteRequest},
};
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    ids::PartitionId,
};
use ancho_exec::plan::{router::SentRows, write::WriteTarget};
use ancho_frontend::caller::{Caller, REQUEST_ID_HEADER};
use futures::{FutureExt, future::join_all};
use tokio::time::Instant;

use super::{
    Commit, Staged, WriteKind, Writer,
    calls::{Calls, finish_all},
    serializable::{Unit, Validation},
    transaction::{OwnWrite, OwnWrites},
    unique::WrittenKeys,
};

/// Longest time to wait in one go for a partition to change hands.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(10);

impl Writer {
    /// Makes sealed parts visible, all at once. Parts that delete rows and that other writes came before are checked
    /// against these first. Answers how many rows the request concerned, now or when it was applied before.
    pub(super) async fn commit(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
        mut parts: Vec<StagedPart>,
        (commit, keys): (&Commit<'_>, Option<&WrittenKeys>),
        staged: &mut Staged,
        caller: &Caller,
    ) -> Result<u64> {
        staged.touch(sent.values().flat_map(|sent| self.holders(target, &sent.route)));
        Box::pin(self.protect(&Calls::default(), target, &mut parts, caller)).await?;
        self.pass_locks(|| vec![target.table_id], Some(&commit.request), caller).await?;
        let entries = commit.entries.as_ref().map(OwnWrite::transaction_parts).unwrap_or_default();
        let mut of_table: Vec<_> = parts.iter().map(|part| (target.table_id, part)).collect();
        of_table.extend(entries.iter().map(|part| (part.table, &part.staged)));
        let unit = if commit.kind.fills() { Unit::Load } else { Unit::Statement };
        let searched = keys.filter(|keys| keys.depend_on_table()).map(|_| target.table_id).into_iter().collect();
        let turn = async { Ok::<_, Error>(Validation::begin(self, &of_table, searched, unit).await) };
        let is_reserved = self.node.state().reservation(target.table_id, ancho_core::clock::now_ms()).is_some();
        let aside = if is_reserved { caller.step_aside() } else { None };
        let mut validation = caller.unless_gone(Box::pin(turn)).await?;
        drop(aside);
        let mut coordinator = Coordinator::statement(commit.group.clone());
        while let Some(round) = coordinator.next_round(validation.is_needed()) {
            if round == Round::Validate {
                let state = caller.unless_gone(Box::pin(validation.next_state())).await?;
                let outdated = behind(&state, target.table_id, target.schema_version, &parts);
                let rebasing = self.rebase_write(&state, (target, sent), &mut parts, &outdated, keys);
                caller.unless_gone(Box::pin(validation.run(&state, rebasing))).await?;
            }
            let command = Command::CommitWrite {
                table: target.table_id,
                write_id: target.write_id,
                overwrite: commit.kind.overwrites(),
                parts: parts.clone(),
                refreshed: match commit.kind {
                    WriteKind::Refresh(dataset)
                    | WriteKind::Reload(dataset, _)
                    | WriteKind::Extend(dataset)
                    | WriteKind::Expire(dataset)
                    | WriteKind::Follow(dataset) => Some(dataset.clone()),
                    _ => None,
                },
                based_on: commit.based_on,
                request: Some(commit.request.clone()),
                schema_version: target.schema_version,
            };
            let command = coordinator.proposal(command, self.attachments(&validation, entries.clone()));
            // From here on a caller that goes away must not take back what may be committed.
            staged.settle();
            let answer = self.propose_for(caller, self.copies.around(command)).await;
            let step = coordinator.answered(answer, validation.is_needed());
            if step.may_discard() {
                staged.reopen();
            }
            match step {
                Step::Publish(parts) => {
                    drop(validation);
                    if let Some(write) = &commit.entries {
                        Box::pin(self.publish_behind(&write.target, &write.sent, &parts, false)).await;
                    }
                    if commit.group.is_empty() {
                        self.publish(target, sent, &parts).await;
                    } else {
                        self.publish_behind(target, sent, &parts, commit.group.len() > 1).await;
                    }
                    return Ok(commit.request.rows);
                }
                Step::Repeated { rows, .. } => return Ok(rows),
                Step::Retry => {}
                Step::Rebase(outdated) => {
                    let state = self.node.state();
                    let rebasing = self.rebase_write(&state, (target, sent), &mut parts, &outdated, keys);
                    caller.unless_gone(Box::pin(rebasing)).await?;
                }
                Step::AwaitHandOver(partitions) => {
                    caller.unless_gone(self.wait_for_hand_over(&partitions).map(Ok::<_, Error>)).await?;
                }
                Step::Abort(error) => return Err(error),
                // Each member of a group is told with its own request.
                Step::InDoubt(error) => {
                    return Err(in_doubt(commit.group.is_empty().then_some(&commit.request), error));
                }
            }
        }
        Err(came_between(target))
    }

    async fn rebase_write(
        &self,
        state: &ClusterState,
        (target, sent): (&WriteTarget, &BTreeMap<PartitionId, SentRows>),
        parts: &mut [StagedPart],
        outdated: &[CommittedPart],
        keys: Option<&WrittenKeys>,
    ) -> Result<()> {
        if !outdated.is_empty() {
            if target.overwrite {
                return Err(came_between(target));
            }
            self.rebase(target, sent, parts, outdated).await?;
        }
        let Some(keys) = keys else { return Ok(()) };
        Box::pin(self.verify_rebased(state, &[(target, sent)], outdated, keys)).await
    }

    /// Commits all that a transaction has staged. The `request` of a client is remembered. `caller` can end
    /// every wait but that for a proposed commit.
    ///
    /// # Errors
    /// As [`write`](Self::write). What was not committed is discarded.
    pub(crate) async fn commit_transaction(
        &self,
        own: &mut OwnWrites,
        request: Option<WriteRequest>,
        caller: &Caller,
    ) -> Result<()> {
        for entries in own.take_entries() {
            match caller.unless_gone(Box::pin(self.seal_entries(entries))).await {
                Ok((write, mut staged)) => {
                    staged.settle();
                    own.push(write);
                }
                Err(error) => return Err(self.abort(own, caller, error).await),
            }
        }
        let calls = Calls::default();
        let protecting: Vec<_> =
            own.iter_mut().map(|write| self.protect(&calls, &write.target, &mut write.parts, caller)).collect();
        if let Err(error) = finish_all(protecting).await {
            return Err(self.abort(own, caller, error).await);
        }
        let parts = own.parts();
        let written = || parts.iter().map(|part| part.table).collect();
        if let Err(error) = self.pass_locks(written, request.as_ref(), caller).await {
            return Err(self.abort(own, caller, error).await);
        }
        let of_tables: Vec<_> = parts.iter().map(|part| (part.table, &part.staged)).collect();
        let searched = own.keys().iter().filter(|(_, keys)| keys.depend_on_table()).map(|(table, _)| *table).collect();
        let turn = async { Ok::<_, Error>(Validation::begin(self, &of_tables, searched, Unit::Transaction).await) };
        let mut validation = match caller.unless_gone(Box::pin(turn)).await {
            Ok(validation) => validation,
            Err(error) => return Err(self.abort(own, caller, error).await),
        };
        let mut coordinator = Coordinator::transaction();
        while let Some(round) = coordinator.next_round(validation.is_needed()) {
            if round == Round::Validate
                && let Err(error) = caller.unless_gone(Box::pin(self.catch_up(own, &mut validation))).await
            {
                drop(validation);
                let error = self.abort(own, caller, error).await;
                return Box::pin(self.unless_repeated(request.as_ref(), error)).await;
            }
            let command = match (self.definitions.clone(), request.clone()) {
                (Some(definitions), Some(request)) => {
                    Command::CommitDefinitions { definitions, parts: own.parts(), request }
                }
                (Some(_), None) => return Err(Error::internal("DDL is committed without a request")),
                (None, request) => Command::CommitTransaction { parts: own.parts(), request },
            };
            let command = coordinator.proposal(command, self.attachments(&validation, Vec::new()));
            let answer = self.propose_for(caller, self.copies.around(command)).await;
            match coordinator.answered(answer, validation.is_needed()) {
                Step::Publish(parts) => {
                    drop(validation);
                    join_all(own.iter().map(|write| self.publish(&write.target, &write.sent, &parts))).await;
                    return Ok(());
                }
                Step::Repeated { .. } => {
                    self.discard_transaction(own).await;
                    return Ok(());
                }
                Step::Retry | Step::Rebase(_) => {}
                Step::AwaitHandOver(partitions) => {
                    let waiting = self.wait_for_hand_over(&partitions).map(Ok::<_, Error>);
                    if let Err(error) = caller.unless_gone(waiting).await {
                        return Err(self.abort(own, caller, error).await);
                    }
                }
                Step::InDoubt(error) => return Err(in_doubt(request.as_ref(), error)),
                Step::Abort(error) => return Err(self.abort(own, caller, error).await),
            }
        }
        self.discard_transaction(own).await;
        Err(Error::conflict("other writes came between; the transaction changed nothing, run it again"))
    }

    /// Discards a transaction, and returns the error for its client. A stopped caller does not wait for the owners.
    async fn abort(&self, own: &mut OwnWrites, caller: &Caller, error: Error) -> Error {
        let (writer, mut own) = (self.clone(), std::mem::take(own));
        let discarding = tokio::spawn(async move { writer.discard_transaction(&mut own).await });
        let _ = caller.unless_gone(discarding.map(Ok::<_, Error>)).await;
        super::transaction::given_up(error)
    }

    /// Fails a transaction, unless the write that came between was another run of the same request.
    async fn unless_repeated(&self, request: Option<&WriteRequest>, error: Error) -> Result<()> {
        let state = self.node.state();
        match request.and_then(|request| state.written.repeated(&request.id, request.statement).transpose()) {
            Some(written) => self.node.confirm_repeated(written?).await,
            None => Err(error),
        }
    }

    fn attachments(&self, validation: &Validation<'_>, outbox: Vec<TransactionPart>) -> Attachments {
        Attachments { reads: validation.validated(), positions: self.positions.clone(), outbox }
    }

    /// Checks the writes and the reads of a transaction against the commits since its last round.
    async fn catch_up(&self, own: &mut OwnWrites, validation: &mut Validation<'_>) -> Result<()> {
        let state = validation.next_state().await?;
        let outdated: Vec<CommittedPart> = own
            .iter()
            .flat_map(|write| behind(&state, write.target.table_id, write.target.schema_version, &write.parts))
            .collect();
        validation.run(&state, self.rebase_transaction(&state, own, &outdated)).await
    }

    async fn rebase_transaction(
        &self,
        state: &ClusterState,
        own: &mut OwnWrites,
        outdated: &[CommittedPart],
    ) -> Result<()> {
        let read = self.reads.as_ref().map(|reads| reads.set.table_ids()).unwrap_or_default();
        let tables = own.iter().map(|write| write.target.table_id);
        let blind: BTreeSet<_> = tables.filter(|table| own.only_inserts(*table) && !read.contains(table)).collect();
        for OwnWrite { target, sent, parts, .. } in own.iter_mut() {
            let mine: Vec<CommittedPart> =
                outdated.iter().filter(|part| sent.contains_key(&part.partition)).copied().collect();
            if !mine.is_empty() {
                let rebased = self.rebase(target, sent, parts, &mine).await;
                let is_blind = blind.contains(&target.table_id);
                rebased
                    .map_err(|error| if is_blind { super::key_rule::lost_key(error, &target.table) } else { error })?;
            }
        }
        for (table, keys) in own.keys() {
            let writes: Vec<_> = own
                .iter()
                .filter(|write| write.target.table_id == *table)
                .map(|write| (write.target.as_ref(), &write.sent))
                .collect();
            // Its statements found no duplicate, so another write came first.
            Box::pin(self.verify_rebased(state, &writes, outdated, keys)).await.map_err(|error| match error.condition {
                Some(Condition::DuplicateKey) => Error::conflict(
                    "a duplicate value violates a unique constraint; another write came first, and the transaction changed nothing",
                ),
                _ => error,
            })?;
        }
        Ok(())
    }

    /// Drops what a transaction has staged. An owner that is gone drops it when it starts again.
    pub(crate) async fn discard_transaction(&self, own: &mut OwnWrites) {
        let calls = own.drain().into_iter().flat_map(|write| {
            let urls: BTreeSet<String> =
                write.sent.values().flat_map(|sent| self.holders(&write.target, &sent.route)).collect();
            urls.into_iter().map(move |url| (write.target.write_id, url))
        });
        join_all(calls.map(|(write_id, url)| async move { self.discard(write_id, &url).await })).await;
    }

    /// Waits while partitions are about to change hands. When they have, the commit is refused and the statement runs again;
    /// when they stay, it goes through.
    async fn wait_for_hand_over(&self, partitions: &[PartitionId]) {
        let state = self.node.linearizable().await.unwrap_or_else(|_| self.node.state());
        let tables: BTreeSet<_> = partitions.iter().filter_map(|id| Some(state.find_partition(*id)?.0.id)).collect();
        for table in tables {
            self.wait_for_swap(&state, table).await;
        }
        let open = |state: &ClusterState| !partitions.iter().any(|id| state.is_closing(*id));
        // Whatever comes of it, the log has the last word.
        let _ = wait_until(self.node.watch(), open, Instant::now() + HAND_OVER_PATIENCE).await;
    }
}

fn came_between(target: &WriteTarget) -> Error {
    Error::conflict(format!(
        "table {}: other writes came between; nothing was changed, run the statement again",
        target.table
    ))
}

fn in_doubt(request: Option<&WriteRequest>, error: Error) -> Error {
    match request {
        Some(request) if error.kind == ErrorKind::Unknown => unknown_outcome(request, &error),
        _ => error,
    }
}

/// What a client is told who is to find out by itself.
pub(crate) fn unknown_outcome(request: &WriteRequest, error: &Error) -> Error {
    let id = &request.id;
    Error::unknown(format!(
        "it is not known whether the write was applied; SELECT * FROM system.writes WHERE request_id = '{id}' tells, and \
         the same statement sent again with the header {REQUEST_ID_HEADER}: {id} is applied once ({})",
        error.message
    ))
}
