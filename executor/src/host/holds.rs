//! What schedulers hold here: the versions that their long statements read, and prepared writes.
use std::{future::ready, sync::Arc};

use ancho_core::{
    error::Result,
    holds::{DISCARD_CALL, PIN_CALL, PIN_LEASE, PREPARED_CALL, PreparedWrite},
    ids::{PartitionId, WriteId},
    node_calls::{NodeCalls, decode, encode},
};
use bytes::Bytes;
use tracing::{debug, info};

use super::PartitionHost;

impl PartitionHost {
    /// Answers the calls of [`ancho_core::holds`].
    pub(crate) fn serve_holds(self: &Arc<Self>, calls: &NodeCalls) {
        let host = Arc::clone(self);
        calls.serve(PIN_CALL, move |body| Box::pin(ready(host.lease_versions(&body))));
        let host = Arc::clone(self);
        calls.serve(PREPARED_CALL, move |_| Box::pin(ready(encode(&host.prepared_writes()))));
        let host = Arc::clone(self);
        calls.serve(DISCARD_CALL, move |body| Box::pin(Arc::clone(&host).discard_all_aborted(body)));
    }

    /// Skips versions that are not here: their reader gets the error, if it comes.
    pub(super) fn lease_versions(&self, body: &[u8]) -> Result<Bytes> {
        let versions: Vec<(PartitionId, u64)> = decode(body)?;
        let pin = |(id, version): (PartitionId, u64)| self.slot(id)?.fit_partition().ok()?.pin(Some(version)).ok();
        let pins: Vec<_> = versions.into_iter().filter_map(pin).collect();
        tokio::spawn(async move {
            tokio::time::sleep(PIN_LEASE).await;
            drop(pins);
        });
        Ok(Bytes::new())
    }

    pub(crate) fn prepared_writes(&self) -> Vec<PreparedWrite> {
        let mut prepared = Vec::new();
        for slot in self.all_slots() {
            if let (Ok(stored), Some(table), Some(epoch)) = (slot.fit_partition(), slot.table(), slot.epoch()) {
                let writes = stored.staged().into_iter().map(|staged| WriteId(staged.write_id));
                prepared.extend(writes.map(|write| PreparedWrite { write, table, partition: slot.id, epoch }));
            }
        }
        prepared
    }

    async fn discard_all_aborted(self: Arc<Self>, body: Bytes) -> Result<Bytes> {
        let parts: Vec<(PreparedWrite, u64)> = decode(&body)?;
        // On its own task: the leader's timeout must not interrupt a discard.
        let discarding = tokio::spawn(async move {
            for (part, committed) in parts {
                if let Err(error) = self.discard_aborted(part, committed).await {
                    debug!(partition = %part.partition, write = %part.write, %error, "an aborted write stays for now");
                }
            }
        });
        let _ = discarding.await;
        Ok(Bytes::new())
    }

    /// Discards a write that no version after `committed` can name. Up to that one, it may still have to be published.
    pub(crate) async fn discard_aborted(&self, part: PreparedWrite, committed: u64) -> Result<()> {
        let stored = self.reached(part.partition, part.epoch, committed, None).await?;
        if stored.staged_write(part.write.0).is_some() {
            self.discard_in(part.write, Some(&[part.partition])).await?;
            info!(partition = %part.partition, write = %part.write, "discarded a write that its scheduler abandoned");
        }
        Ok(())
    }
}
