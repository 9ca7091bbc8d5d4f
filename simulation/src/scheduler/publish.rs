//! Snapshots and pins, step by step as the publisher does it: lease, uploads, the head by a conditional write, the log. Any
//! scheduler may begin one, and stall between any two steps for longer than its lease lasts.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{Command, Outcome as Applied, PublishedSnapshot, Response, SnapshotPart, Table};
use ancho_core::{
    error::Result,
    ids::{PartitionId, TableId},
    snapshot::{
        ENGINE, Head, HeadEntry, StoredObject,
        change::{ATTEMPTS, Change, Step, step},
    },
};
use rand::{RngExt, seq::IteratorRandom};
use uuid::Uuid;

use super::{
    AfterIndex, Scheduler, Then, Waiting,
    propose::Outcome,
    statement::{node_of, read_of},
};
use crate::{
    context::{Context, Timer},
    fence::Fence,
    message::{Answer, Call, Node},
    settings::{EXECUTOR_LIMIT, INDEX_LIMIT, OPERATOR_UNTIL, SNAPSHOT_LEASE_MS},
    store,
};

/// A change of a table's head that is under way.
#[derive(Debug)]
pub(super) struct Publication {
    id: Uuid,
    /// As it was when its uploads began.
    table: Arc<Table>,
    epoch: u64,
    /// It pins or unpins instead, under the epoch of whoever had the lease last.
    pins: bool,
    parts: BTreeMap<PartitionId, SnapshotPart>,
    /// What is to be written, and the head that it is to replace.
    pending: Option<(Head, Option<Uuid>)>,
    attempts: u32,
}

impl Scheduler {
    /// Now and then a snapshot or a pin is asked for.
    pub(super) fn begin_publication(&mut self, context: &mut Context<'_>) {
        if !context.rng.random_ratio(1, if context.time <= OPERATOR_UNTIL { 40 } else { 300 }) {
            return;
        }
        let is_idle = |table: &&Arc<Table>| self.publications.values().all(|running| running.table.id != table.id);
        let Some(table) = self
            .state
            .tables
            .values()
            .filter(|table| table.layout_owner().is_none() && table.partitions.values().any(|p| p.version > 0))
            .filter(is_idle)
            .choose(context.rng)
            .cloned()
        else {
            return;
        };
        let last = self
            .state
            .snapshots
            .leases
            .get(&table.id)
            .filter(|_| context.rng.random_ratio(1, 5))
            .map(|lease| lease.epoch);
        let take = Command::TakeSnapshotLease {
            table: table.id,
            holder: self.index.to_string(),
            length_ms: SNAPSHOT_LEASE_MS,
        };
        let (number, id) = (context.number(), context.uuid());
        self.publications.insert(
            number,
            Publication {
                id,
                table,
                epoch: last.unwrap_or(0),
                pins: last.is_some(),
                parts: BTreeMap::new(),
                pending: None,
                attempts: 0,
            },
        );
        match last {
            Some(_) => later(number, context),
            None => self.propose(take, Then::Leased(number), context),
        }
    }

    pub(super) fn leased(&mut self, number: u64, outcome: &Outcome, context: &mut Context<'_>) {
        let (Some(publication), Outcome::Applied(Response { outcome: Ok(Applied::Lease { epoch }), .. })) =
            (self.publications.get_mut(&number), outcome)
        else {
            return self.end_publication(number, context);
        };
        publication.epoch = *epoch;
        later(number, context);
    }

    /// Asks the primaries for the versions that one state names.
    pub(super) fn upload(&mut self, number: u64, known: bool, context: &mut Context<'_>) {
        let Some(publication) = self.publications.get_mut(&number) else { return };
        let held = self.state.check_lease(publication.table.id, publication.epoch).is_ok()
            || context.oracle.removed.contains(&Fence::SnapshotLease);
        let Some(table) = self
            .state
            .tables
            .get(&publication.table.id)
            .filter(|table| known && held && table.partitions.values().any(|p| p.version > 0))
            .cloned()
        else {
            return self.end_publication(number, context);
        };
        publication.table = Arc::clone(&table);
        for partition in table.partitions.values().filter(|partition| partition.version > 0) {
            let Some(node) = self.state.serving_primary(partition).and_then(node_of) else {
                return self.end_publication(number, context);
            };
            let call = context.call(Node::Executor(node), Call::Export(read_of(partition)), EXECUTOR_LIMIT);
            self.calls.insert(call, Waiting::Publication(number, partition.id));
        }
    }

    pub(super) fn uploaded(
        &mut self,
        number: u64,
        partition: PartitionId,
        answer: Option<Answer>,
        context: &mut Context<'_>,
    ) {
        let Some(publication) = self.publications.get_mut(&number) else { return };
        let Some(Answer::Exported(mut versions)) = answer else { return self.end_publication(number, context) };
        let version = publication.table.partitions[&partition].version;
        versions.truncate(usize::try_from(version).unwrap_or(usize::MAX));
        let Some(manifest) = context.upload(versions) else { return self.end_publication(number, context) };
        publication.parts.insert(partition, SnapshotPart { version, manifest });
        if publication.parts.len() == publication.table.partitions.values().filter(|p| p.version > 0).count() {
            later(number, context);
            let renew = Command::RenewSnapshotLease {
                table: publication.table.id,
                epoch: publication.epoch,
                length_ms: SNAPSHOT_LEASE_MS,
            };
            self.propose(renew, Then::Nothing, context);
        }
    }

    /// The next request of a change reaches the store: the conditional write if one is due, otherwise a look at the head.
    pub(super) fn change_head(&mut self, number: u64, context: &mut Context<'_>) {
        let Some(publication) = self.publications.get_mut(&number) else { return };
        if !publication.pins && publication.parts.is_empty() {
            // So far it only has its lease.
            return self.linearize(AfterIndex::Publication(number), INDEX_LIMIT, context);
        }
        let table = publication.table.id;
        let found = context.store.heads.get(&table).cloned();
        if let Some((head, condition)) = publication.pending.take() {
            if context.store_answers() && found.as_ref().map(|found| found.change_id) == condition {
                context.oracle.head_written(table, found.as_ref(), &head, publication.pins);
                context.store.heads.insert(table, head);
                if context.store_answers() {
                    return self.record(number, context);
                }
                context.oracle.counts.answers_lost += 1;
            }
            return later(number, context);
        }
        publication.attempts += 1;
        if publication.attempts > ATTEMPTS {
            return self.end_publication(number, context);
        }
        if context.store_answers() {
            let (condition, needed) =
                (found.as_ref().map(|found| found.change_id), self.state.snapshots.needed(&folder(table)));
            match step(found, &Head::new("", ""), (publication.epoch, publication.id), |head| {
                publication.change(head, &needed, context)
            }) {
                Ok(Step::Write(head)) => publication.pending = Some((head, condition)),
                Ok(Step::Done(_)) => return self.record(number, context),
                Err(_) => {
                    context.oracle.counts.fenced += 1;
                    return self.end_publication(number, context);
                }
            }
        }
        later(number, context);
    }

    fn record(&mut self, number: u64, context: &mut Context<'_>) {
        let Some(publication) = self.publications.get(&number).filter(|publication| !publication.pins) else {
            return self.end_publication(number, context);
        };
        let (table, HeadEntry { id, set, epoch, table_version, rows, bytes, published_ms, .. }) =
            (publication.table.id, publication.entry(context));
        let snapshot = PublishedSnapshot {
            id,
            location: store::location(),
            folder: folder(table),
            set,
            epoch,
            table_version,
            rows,
            bytes,
            uploaded_bytes: bytes,
            published_ms,
            partitions: publication.parts.clone(),
            damaged: false,
        };
        self.propose(Command::RecordSnapshot { table, snapshot: Box::new(snapshot) }, Then::Recorded(number), context);
    }

    pub(super) fn end_publication(&mut self, number: u64, context: &mut Context<'_>) {
        if let Some(Publication { table, epoch: epoch @ 1.., pins: false, .. }) = self.publications.remove(&number) {
            self.propose(Command::ReleaseSnapshotLease { table: table.id, epoch }, Then::Nothing, context);
        }
    }
}

impl Publication {
    fn change(&self, head: &mut Head, needed: &[Uuid], context: &Context<'_>) -> Result<Change> {
        Ok(Change::from(match head.snapshots.first().map(|oldest| oldest.id) {
            _ if !self.pins => head.advance(&self.entry(context), &self.table.snapshot_policy()?, needed),
            Some(oldest) if self.epoch.is_multiple_of(2) => head.pin(oldest)?,
            _ => head.unpin(),
        }))
    }

    fn entry(&self, context: &Context<'_>) -> HeadEntry {
        HeadEntry {
            id: self.id,
            engine: ENGINE.to_owned(),
            set: StoredObject::of(self.id.to_string(), &[]),
            table_id: self.table.id.0,
            table_version: self.table.version,
            rows: self.table.rows(),
            bytes: self.table.bytes(),
            epoch: self.epoch,
            published_ms: u64::try_from(context.time.as_millis()).unwrap_or(u64::MAX),
            schema_fingerprint: String::new(),
        }
    }
}

fn folder(table: TableId) -> String {
    format!("table-{table}")
}

fn later(number: u64, context: &mut Context<'_>) {
    let stalls = context.rng.random_ratio(1, 5);
    let wait = context.between(5, if stalls { 4 * SNAPSHOT_LEASE_MS } else { 100 });
    context.after(wait, Timer::Head(number));
}
