//! What a write asks of the owners of its partitions: seal, rebase, publish, discard.
use std::collections::{BTreeMap, HashMap};

use ancho_common::{
    error::{Error, Result},
    ids::{ExecutorId, PartitionId, WriteId},
    plan::{router::SentRows, write::WriteTarget},
    trace,
};
use ancho_control::state::{ColumnSummary, CommittedPart, Protection, StagedPart};
use ancho_proto::v1::{
    DiscardRequest, PublishPartition, PublishRequest, RebasePartition, RebaseRequest, SealPartition, SealReply,
    SealRequest, TransactionPart, executor_client::ExecutorClient,
};
use futures::future::{join_all, try_join_all};

use super::{Writer, scheduler_name};

/// Largest answer of an executor: statistics of many partitions with long bounds.
const MAX_REPLY: usize = 64 << 20;

impl Writer {
    /// `within` says where a statement stands in its transaction.
    pub(super) async fn seal(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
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
        let calls = by_owner.into_iter().map(|((executor, url), partitions)| async move {
            let request = SealRequest {
                write_id: target.write_id.to_string(),
                table_id: target.table_id.0,
                partitions,
                schema_version: target.schema_version,
            };
            let mut client = self.client(&url)?;
            let reply = client.seal(trace::request(request)).await.map_err(|status| self.failed(&url, status))?;
            staged_parts(&executor, reply.into_inner(), sent)
        });
        Ok(try_join_all(calls).await?.into_iter().flatten().collect())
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
        for rebased in try_join_all(calls).await?.into_iter().flatten() {
            if let Some(part) = parts.iter_mut().find(|part| part.partition.0 == rebased.partition_id) {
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
        let calls = by_owner.into_iter().map(|(url, partitions)| async move {
            let request = PublishRequest { write_id: target.write_id.to_string(), partitions };
            let outcome =
                async { self.client(&url)?.publish(trace::request(request)).await.map_err(Error::from) }.await;
            if let Err(error) = outcome {
                tracing::warn!(%url, %error, table = %target.table, "an owner was not told of a commit");
            }
        });
        join_all(calls).await;
    }

    pub(super) async fn discard(&self, write_id: WriteId, url: &str) {
        if let Ok(mut client) = self.client(url) {
            // An owner that is gone drops the write when it starts again.
            let _ = client.discard(DiscardRequest { write_id: write_id.to_string() }).await;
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

/// Names the executor that an error comes from, unless the rows themselves are at fault.
pub(super) fn said_by(url: &str, error: Error) -> Error {
    if error.condition.is_some() { error } else { error.context(&format!("executor {url}")) }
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
