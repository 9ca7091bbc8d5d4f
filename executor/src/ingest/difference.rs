//! A write without senders: each part is what its partition lacks of a snapshot.
use std::sync::OnceLock;

use ancho_core::{
    error::{Error, Result},
    node_calls::{NodeCalls, decode, encode},
};
use ancho_exec::plan::difference_call::{
    DIFFERENCE_CALL, DifferenceReply, DifferenceRequest, StagedDifference, WantedPart,
};
use cayenne::Difference;
use tokio_util::sync::CancellationToken;

use super::{Ingest, bounded, columns, run_to_end};
use crate::metric;

impl Ingest {
    /// Answers [`DIFFERENCE_CALL`].
    pub(crate) fn serve_differences(&self, calls: &NodeCalls) {
        let this = self.clone();
        calls.serve(DIFFERENCE_CALL, move |body| {
            let this = this.clone();
            Box::pin(async move {
                let request: DifferenceRequest = decode(&body)?;
                let stop = CancellationToken::new();
                let _stop_with_caller = stop.clone().drop_guard();
                let staging = async move { this.stage_differences(&request, &stop).await };
                encode(&run_to_end("copying files", staging).await??)
            })
        });
    }

    /// Stages all parts that differ, or none. The first failure stops the others.
    async fn stage_differences(
        &self,
        request: &DifferenceRequest,
        stop: &CancellationToken,
    ) -> Result<DifferenceReply> {
        let failure = &OnceLock::new();
        let mut staging = Vec::with_capacity(request.parts.len());
        for part in &request.parts {
            staging.push(async move {
                Box::pin(self.stage_wanted(request, part, stop)).await.unwrap_or_else(|error| {
                    failure.get_or_init(|| self.host.excuse(error));
                    stop.cancel();
                    None
                })
            });
        }
        let parts = bounded(staging).await.into_iter().flatten().collect();
        let is_aborted = stop.is_cancelled() || self.registry.was_dropped(request.write);
        let aborted = || is_aborted.then(|| Error::conflict(format!("write {} was aborted", request.write)));
        if let Some(error) = failure.get().cloned().or_else(aborted) {
            // A discard that came meanwhile has taken the list of partitions, and found nothing in some.
            for part in &request.parts {
                self.registry.replicate(request.write, part.partition);
            }
            self.drop_write(request.write, &error.message).await;
            return Err(error);
        }
        Ok(DifferenceReply { incarnation: self.incarnation.to_string(), parts })
    }

    async fn stage_wanted(
        &self,
        request: &DifferenceRequest,
        part: &WantedPart,
        stop: &CancellationToken,
    ) -> Result<Option<StagedDifference>> {
        if stop.is_cancelled() {
            return Ok(None);
        }
        let (partition, epoch) = (part.partition, part.epoch);
        let (assignment, _) = self.host.writable(partition, epoch, Some(request.schema_version)).await?;
        let stored = self.host.reached(partition, epoch, part.version, part.made_by).await?;
        // As on a follower, there is no open write that would tell a discard where to look.
        self.registry.replicate(request.write, partition);
        let options = self.host.partition_options();
        match self.host.snapshots().stage_difference(&stored, request, part, options, stop).await? {
            Difference::None => Ok(None),
            Difference::Incompatible => {
                Err(Error::unsupported(format!("{}: the snapshot has other columns", assignment.place())))
            }
            Difference::Staged { base_version, added, removed_rows } => {
                self.host.note_staged(partition, request.write, epoch);
                metrics::counter!(metric::STAGED_ROWS).increment(added.rows);
                metrics::counter!(metric::STAGED_BYTES).increment(added.bytes);
                self.host.check_whole(partition, epoch)?;
                let columns = columns::to_json(&added, added.rows)?;
                let (added_rows, added_bytes) = (added.rows, added.bytes);
                Ok(Some(StagedDifference { partition, base_version, added_rows, added_bytes, removed_rows, columns }))
            }
        }
    }
}
