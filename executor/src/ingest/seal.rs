//! `Prepare`: the end of a write's rows. What is held must be exactly what was sent.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, TableId, WriteId},
};
use ancho_exec::plan::changes::KeyRule;
use ancho_proto::v1 as proto;
use cayenne::{TransactionPart, WriteSummary};
use futures::future::join;

use super::{
    Ingest, bounded, columns,
    open_write::{OpenWrite, Received, SealStep, WriteScope},
    part_writer::Staged,
};
use crate::{ids::write_id, metric, storage::Effect};

impl Ingest {
    /// Publishes what is committed, and seals the write with the rows that came along. Publishing comes first if keys, deletes
    /// or columns depend on it.
    pub(super) async fn prepare_write(&self, request: proto::PrepareRequest) -> Result<proto::SealReply> {
        let proto::PrepareRequest { seal, committed, key_rule, batches } = request;
        let seal = seal.ok_or_else(|| Error::invalid("a write is prepared without saying which"))?;
        self.host.check_lease()?;
        let key_rule = KeyRule::from_number(key_rule)?;
        let mut is_independent = seal.partitions.iter().all(only_appends);
        let mut publishing = Vec::with_capacity(committed.len());
        for commit in &committed {
            let (partition, made_by) = (PartitionId(commit.partition_id), write_id(&commit.write_id)?);
            is_independent = is_independent && self.host.can_append_during(partition, commit.version, made_by);
            publishing.push(self.publish_former(partition, commit.version, made_by));
        }
        let sealing = Box::pin(self.seal_write(seal, key_rule, batches));
        if is_independent {
            return join(bounded(publishing), sealing).await.1;
        }
        bounded(publishing).await;
        sealing.await
    }

    /// A partition that cannot get there fails the seal or the commit, which say why.
    async fn publish_former(&self, partition: PartitionId, version: u64, write: WriteId) {
        if self.host.publish(partition, version, write).await.is_ok() {
            // No `Publish` may come for it.
            self.registry.forget(write);
        }
    }

    /// Stages `batches` and seals the named partitions of a write, or drops the whole write on this executor. `key_rule` counts
    /// only if no sender came for the write.
    pub(super) async fn seal_write(
        &self,
        request: proto::SealRequest,
        key_rule: KeyRule,
        batches: Vec<proto::StageBatch>,
    ) -> Result<proto::SealReply> {
        let id = write_id(&request.write_id)?;
        self.host.check_lease()?;
        let overwrite = request.partitions.first().is_some_and(|p| p.overwrite);
        if request.partitions.iter().any(|p| p.overwrite != overwrite) {
            return Err(Error::invalid(format!("write {id}: some partitions are sealed to be overwritten, some not")));
        }
        let named: Vec<PartitionId> = request.partitions.iter().map(|p| PartitionId(p.partition_id)).collect();
        if !self.registry.knows(id) && self.host.is_staged_in(id, &named) {
            // Not ours to drop: its commit may be under way.
            return Err(Error::conflict(format!("write {id} was sealed before and its answer is not known any more")));
        }
        let scope = WriteScope { table: TableId(request.table_id), schema_version: request.schema_version, overwrite };
        let write = self.registry.open(id, scope, key_rule)?;
        self.awaited.follow(id, &request.partitions);
        let sealing = async {
            self.stage_batches(&write, batches).await?;
            self.seal_parts(&write, &request.partitions).await
        };
        match sealing.await {
            Ok(partitions) => {
                for over in request.partitions.iter().filter_map(absorbed_for_good).collect::<BTreeSet<_>>() {
                    self.registry.forget_absorbed(over, &named);
                }
                Ok(proto::SealReply { incarnation: self.incarnation.to_string(), partitions })
            }
            Err(error) => {
                self.drop_write(id, &error.message).await;
                Err(error)
            }
        }
    }

    async fn seal_parts(
        &self,
        write: &Arc<OpenWrite>,
        parts: &[proto::SealPartition],
    ) -> Result<Vec<proto::SealedPartition>> {
        let _sealing = write.sealing.lock().await;
        write.check_sealable(&parts.iter().map(|p| PartitionId(p.partition_id)).collect())?;
        let mut finishing = Vec::with_capacity(parts.len());
        for part in parts {
            let step = self.seal_step(write, part).await?;
            finishing.push(Box::pin(self.finish(write, part, step)));
        }
        let sealed = bounded(finishing).await.into_iter().collect::<Result<_>>()?;
        // Discarded meanwhile: the answer must not invite a commit.
        write.check()?;
        Ok(sealed)
    }

    async fn seal_step(&self, write: &Arc<OpenWrite>, part: &proto::SealPartition) -> Result<SealStep> {
        let partition = PartitionId(part.partition_id);
        let step = match write.take_for_seal(partition, part.epoch)? {
            Some(step) => step,
            // No sender had rows for it: an empty part, which matters when it overwrites.
            None => {
                self.feed(write, partition, part.epoch).await?;
                write
                    .take_for_seal(partition, part.epoch)?
                    .ok_or_else(|| Error::internal(format!("partition id {partition} lost its writer")))?
            }
        };
        let (place, stored) = self.host.writable(partition, part.epoch, None).await?;
        if let [over, savepoints @ ..] = earlier_writes(part)?.as_slice() {
            stored.keep_staged(over.0, &savepoints.iter().map(|id| id.0).collect::<Vec<_>>());
        }
        let held = match &step {
            SealStep::Already(sealed) => Received { rows: sealed.rows, deletes: sealed.deletes },
            SealStep::Finish { received, .. } => *received,
        };
        check_rows(&place.place(), write, held, expected(part))?;
        Ok(step)
    }

    async fn finish(
        &self,
        write: &Arc<OpenWrite>,
        part: &proto::SealPartition,
        step: SealStep,
    ) -> Result<proto::SealedPartition> {
        let partition = PartitionId(part.partition_id);
        let feed = match step {
            SealStep::Already(sealed) => return Ok(sealed),
            SealStep::Finish { feed, .. } => feed,
        };
        let Staged { summary: written, whole, base_version } = feed.finish(transaction_part(part)?).await?;
        let effect = if write.scope.overwrite { Effect::of_overwrite(&whole) } else { Effect::of(&whole) };
        let WriteSummary { data: summary, deleted_rows, .. } = written;
        metrics::counter!(metric::STAGED_ROWS).increment(summary.rows);
        metrics::counter!(metric::STAGED_BYTES).increment(summary.bytes);
        self.host.note_staged(partition, write.id, part.epoch);
        // Rows that repeat a key of the write are stored, too.
        let held = Received { rows: summary.rows + summary.deleted_rows, deletes: deleted_rows };
        check_rows(&format!("partition id {partition}, as stored"), write, held, expected(part))?;
        // Under another epoch or without a session the commit would be refused anyway; say so now.
        self.host.check_whole(partition, part.epoch)?;
        let builds_on_version = whole.deleted_rows > 0 || (whole.keys.is_some() && !write.scope.overwrite);
        let sealed = proto::SealedPartition {
            partition_id: part.partition_id,
            rows: held.rows,
            bytes: whole.data.bytes,
            columns: columns::to_json(&whole.data, effect.added)?,
            deletes: deleted_rows,
            base_version: builds_on_version.then_some(base_version),
            added: effect.added,
            removed: effect.removed,
        };
        write.sealed(partition, sealed.clone());
        Ok(sealed)
    }
}

fn only_appends(part: &proto::SealPartition) -> bool {
    part.expected_deletes == 0 && !part.overwrite && part.within.is_none()
}

/// The write that a statement absorbs, followed by those of its transaction's savepoints.
pub(super) fn earlier_writes(part: &proto::SealPartition) -> Result<Vec<WriteId>> {
    part.within.iter().flat_map(|within| within.over.split_whitespace()).map(write_id).collect()
}

/// The write that a statement absorbs, unless a savepoint can bring it back: a stop must then still wait for it.
fn absorbed_for_good(part: &proto::SealPartition) -> Option<WriteId> {
    let earlier = earlier_writes(part).ok()?;
    let (over, savepoints) = earlier.split_first()?;
    (!savepoints.contains(over)).then_some(*over)
}

fn transaction_part(part: &proto::SealPartition) -> Result<Option<TransactionPart>> {
    let Some(within) = &part.within else { return Ok(None) };
    let over = earlier_writes(part)?.first().map(|id| id.0);
    Ok(Some(TransactionPart { snapshot: within.snapshot, over }))
}

fn expected(part: &proto::SealPartition) -> Received {
    Received { rows: part.expected_rows, deletes: part.expected_deletes }
}

fn check_rows(place: &str, write: &OpenWrite, held: Received, expected: Received) -> Result<()> {
    if held == expected {
        return Ok(());
    }
    Err(Error::internal(format!(
        "{place}: write {} holds {} rows and {} deletes, and its senders sent {} and {}; nothing was written, start it \
         again",
        write.id, held.rows, held.deletes, expected.rows, expected.deletes
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletes_overwrites_and_transactions_depend_on_former_commits() {
        let append = || proto::SealPartition { expected_rows: 3, ..Default::default() };
        assert!(only_appends(&append()));
        assert!(!only_appends(&proto::SealPartition { expected_deletes: 1, ..append() }));
        assert!(!only_appends(&proto::SealPartition { overwrite: true, ..append() }));
        assert!(!only_appends(&proto::SealPartition { within: Some(proto::TransactionPart::default()), ..append() }));
    }

    #[test]
    fn the_write_of_a_savepoint_is_not_forgotten() {
        let absorbed = |over: String| {
            let within = Some(proto::TransactionPart { snapshot: 0, over });
            absorbed_for_good(&proto::SealPartition { within, ..Default::default() })
        };
        let (last, saved) = (WriteId::new(), WriteId::new());
        assert_eq!(absorbed(format!("{last} {saved}")), Some(last));
        assert_eq!(absorbed(format!("{saved} {saved}")), None);
        assert_eq!(absorbed(String::new()), None);
    }

    #[test]
    fn the_stored_form_of_savepoints_is_read() {
        let over = include_str!("../../../integration/fixtures/savepoints/over.txt").trim_end().to_owned();
        let within = Some(proto::TransactionPart { snapshot: 0, over });
        let writes = earlier_writes(&proto::SealPartition { within, ..Default::default() }).unwrap();
        assert_eq!(writes.iter().map(|id| id.0.as_bytes()[15]).collect::<Vec<_>>(), [3, 1, 2]);
    }
}
