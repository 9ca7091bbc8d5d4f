//! What a write asks of the owners of its partitions: seal, rebase, publish, discard.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use ancho_control::state::{ColumnSummary, CommittedPart, Partition, Protection, StagedPart, Table};
use ancho_core::{
    error::{Error, Result},
    ids::{ExecutorId, PartitionId, WriteId},
    trace::{self, TraceContext},
};
use ancho_exec::plan::{
    router::{SentRows, UnsentRows},
    write::WriteTarget,
};
use ancho_proto::v1::{
    CommittedVersion, DiscardRequest, PrepareRequest, PublishPartition, PublishRequest, RebasePartition, RebaseRequest,
    SealPartition, SealReply, SealRequest, TransactionPart, executor_client::ExecutorClient,
};
use futures::future::{join_all, try_join_all};

use super::{Writer, deferred::Publication, reroute::Needs, scheduler_name};

/// Largest answer of an executor: statistics of many partitions with long bounds.
const MAX_REPLY: usize = 64 << 20;

impl Writer {
    /// `unsent` rows go along. `within` says where a statement stands in its transaction.
    pub(super) async fn seal(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
        mut unsent: UnsentRows,
        within: Option<&(dyn Fn(PartitionId) -> TransactionPart + Sync)>,
    ) -> Result<Vec<StagedPart>> {
        let mut by_owner: HashMap<(ExecutorId, String), Vec<SealPartition>> = HashMap::new();
        for part in sent.values() {
            by_owner.entry((part.route.executor.clone(), part.route.url.clone())).or_default().push(SealPartition {
                partition_id: part.route.partition.0,
                epoch: part.route.epoch,
                expected_rows: part.rows,
                expected_deletes: part.deletes,
                overwrite: target.overwrite,
                within: within.map(|within| within(part.route.partition)),
            });
        }
        let table = self.node.state().tables.get(&target.table_id).cloned();
        let mut deferred = self.deferred.take(target.table_id);
        let mut calls = Vec::with_capacity(by_owner.len());
        for ((executor, url), partitions) in by_owner {
            let committed = table.as_ref().map(|table| newest_commits(table, &partitions)).unwrap_or_default();
            if let Some(publication) = &mut deferred {
                publication.omit(&url, &committed);
            }
            let batches = unsent.remove(&executor).unwrap_or_default();
            let seal = SealRequest {
                write_id: target.write_id.to_string(),
                table_id: target.table_id.0,
                partitions,
                schema_version: target.schema_version,
            };
            calls.push(async move {
                let mut client = self.client(&url)?;
                let request =
                    PrepareRequest { seal: Some(seal), committed, key_rule: target.key_rule.number(), batches };
                let reply = client.prepare(trace::request(request)).await;
                staged_parts(&executor, reply.map_err(|status| self.failed(&url, status))?.into_inner(), sent)
            });
        }
        if let Some(rest) = deferred {
            self.spawn_publication(rest);
        }
        Ok(self.rerouting(epochs(sent), Box::pin(try_join_all(calls))).await?.into_iter().flatten().collect())
    }

    /// Lets the owners check parts against what was committed since they were sealed.
    pub(super) async fn rebase(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
        parts: &mut [StagedPart],
        outdated: &[CommittedPart],
    ) -> Result<()> {
        let state = self.node.state();
        let made_by = |part: &CommittedPart| {
            let partition = state.tables.get(&target.table_id)?.partitions.get(&part.partition)?;
            partition.commits.iter().find(|commit| commit.version == part.version).map(|commit| commit.write_id)
        };
        let mut by_owner: HashMap<String, Vec<RebasePartition>> = HashMap::new();
        for part in outdated {
            let Some(sent) = sent.get(&part.partition) else { continue };
            by_owner.entry(sent.route.url.clone()).or_default().push(RebasePartition {
                partition_id: part.partition.0,
                epoch: sent.route.epoch,
                version: part.version,
                version_write_id: made_by(part).map(|id| id.to_string()).unwrap_or_default(),
            });
        }
        let calls = by_owner.into_iter().map(|(url, partitions)| async move {
            let request = RebaseRequest { write_id: target.write_id.to_string(), partitions };
            let reply =
                self.client(&url)?.rebase(trace::request(request)).await.map_err(|status| self.failed(&url, status))?;
            Ok::<_, Error>(reply.into_inner().partitions)
        });
        let calls = Box::pin(try_join_all(calls));
        let replies = self.rerouting(epochs(sent), calls).await?;
        let by_id: HashMap<_, _> = replies.into_iter().flatten().map(|part| (part.partition_id, part)).collect();
        for part in parts {
            if let Some(rebased) = by_id.get(&part.partition.0) {
                part.base = Some(rebased.base_version);
                (part.rows, part.deleted) = (rebased.added, rebased.removed);
            }
        }
        Ok(())
    }

    /// Tells the owners. A lost message does no harm: a reader that comes first brings the commit along.
    pub(super) async fn publish(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
        parts: &[CommittedPart],
    ) {
        self.send_publications(target.write_id, self.publications(target, sent, parts)).await;
    }

    /// As [`publish`](Self::publish), but returns at once, unless too many commits are unpublished already. If it
    /// `defers`, the table's next write or [`publish_deferred`](Self::publish_deferred) tells the owners.
    pub(super) async fn publish_behind(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
        parts: &[CommittedPart],
        defers: bool,
    ) {
        let Ok(permit) = Arc::clone(&self.unpublished).try_acquire_owned() else {
            return self.publish(target, sent, parts).await;
        };
        let by_owner = self.publications(target, sent, parts);
        let publication = Publication { write_id: target.write_id, by_owner, trace: TraceContext::current(), permit };
        if defers {
            self.defer(target.table_id, publication);
        } else {
            self.spawn_publication(publication);
        }
    }

    /// Has an owner publish the newest commits of these partitions, which any scheduler may have answered already.
    pub(super) async fn publish_newest(&self, url: &str, partitions: &[&Partition]) {
        let mut by_write: BTreeMap<WriteId, Vec<PublishPartition>> = BTreeMap::new();
        for partition in partitions {
            let Some(commit) = partition.commits.last() else { continue };
            let part =
                PublishPartition { partition_id: partition.id.0, epoch: partition.epoch, version: commit.version };
            by_write.entry(commit.write_id).or_default().push(part);
        }
        for (write_id, parts) in by_write {
            if !self.send_publication(write_id, url, parts).await {
                return;
            }
        }
    }

    /// What each owner is to publish, by its URL.
    fn publications(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
        parts: &[CommittedPart],
    ) -> HashMap<String, Vec<PublishPartition>> {
        let mut by_owner: HashMap<String, Vec<PublishPartition>> = HashMap::new();
        for part in parts {
            let Some(sent) = sent.get(&part.partition) else { continue };
            for url in self.holders(target, &sent.route) {
                by_owner.entry(url).or_default().push(PublishPartition {
                    partition_id: part.partition.0,
                    epoch: sent.route.epoch,
                    version: part.version,
                });
            }
        }
        by_owner
    }

    pub(super) async fn send_publications(&self, write_id: WriteId, by_owner: HashMap<String, Vec<PublishPartition>>) {
        let calls = by_owner
            .into_iter()
            .map(|(url, partitions)| async move { self.send_publication(write_id, &url, partitions).await });
        join_all(calls).await;
    }

    /// Answers whether the owner was told.
    async fn send_publication(&self, write_id: WriteId, url: &str, partitions: Vec<PublishPartition>) -> bool {
        let request = PublishRequest { write_id: write_id.to_string(), partitions };
        let call = async { self.client(url)?.publish(trace::request(request)).await.map_err(Error::from) };
        let Some(outcome) = self.unless_suspected(url, Box::pin(call)).await else { return false };
        if let Err(error) = &outcome {
            tracing::warn!(%url, %error, write = %write_id, "an owner was not told of a commit");
        }
        outcome.is_ok()
    }

    pub(super) async fn discard(&self, write_id: WriteId, url: &str) {
        if let Ok(mut client) = self.client(url) {
            // An owner that is gone drops the write when it starts again.
            let request = DiscardRequest { write_id: write_id.to_string() };
            // On its own task, so that a suspect that is only slow still gets it.
            let call = tokio::spawn(async move { client.discard(request).await.is_ok() });
            self.unless_suspected(url, call).await;
        }
    }

    /// What a call to an executor ended with.
    pub(super) fn failed(&self, url: &str, status: tonic::Status) -> Error {
        Error::of_transport(&scheduler_name(&self.node), url, &status).unwrap_or_else(|| said_by(url, status.into()))
    }

    pub(crate) fn client(&self, url: &str) -> Result<ExecutorClient<tonic::transport::Channel>> {
        Ok(ExecutorClient::new(self.channels.get(url)?)
            .max_decoding_message_size(MAX_REPLY)
            .max_encoding_message_size(MAX_REPLY))
    }
}

fn epochs(sent: &BTreeMap<PartitionId, SentRows>) -> Needs<'static> {
    Needs::Epochs(sent.iter().map(|(id, sent)| (*id, sent.route.epoch)).collect())
}

/// Names the executor that an error comes from, unless the rows themselves are at fault.
pub(super) fn said_by(url: &str, error: Error) -> Error {
    if error.condition.is_some() { error } else { error.context(&format!("executor {url}")) }
}

/// The newest commit of each of these partitions that has one.
fn newest_commits(table: &Table, parts: &[SealPartition]) -> Vec<CommittedVersion> {
    let newest = |part: &SealPartition| {
        let partition = table.partitions.get(&PartitionId(part.partition_id)).filter(|p| p.epoch == part.epoch)?;
        let commit = partition.commits.last()?;
        let write_id = commit.write_id.to_string();
        Some(CommittedVersion { partition_id: part.partition_id, version: commit.version, write_id })
    };
    parts.iter().filter_map(newest).collect()
}

fn staged_parts(
    executor: &ExecutorId,
    reply: SealReply,
    sent: &BTreeMap<PartitionId, SentRows>,
) -> Result<Vec<StagedPart>> {
    let incarnation = reply.incarnation;
    reply
        .partitions
        .into_iter()
        .map(|sealed| {
            let partition = PartitionId(sealed.partition_id);
            let expected = sent.get(&partition).ok_or_else(|| {
                Error::internal(format!("executor {executor} sealed partition {partition}, which was not asked for"))
            })?;
            if (sealed.rows, sealed.deletes) != (expected.rows, expected.deletes) {
                return Err(Error::internal(format!(
                    "executor {executor} holds {} rows and {} deletes of the {} and {} sent to partition {partition}",
                    sealed.rows, sealed.deletes, expected.rows, expected.deletes
                )));
            }
            let columns: Vec<ColumnSummary> = serde_json::from_str(&sealed.columns)
                .map_err(|e| Error::internal(format!("statistics of partition {partition} cannot be read: {e}")))?;
            Ok(StagedPart {
                partition,
                epoch: expected.route.epoch,
                executor: executor.clone(),
                incarnation: incarnation.clone(),
                rows: sealed.added,
                bytes: sealed.bytes,
                columns,
                deleted: sealed.removed,
                base: sealed.base_version,
                protection: Protection::default(),
            })
        })
        .collect()
}
