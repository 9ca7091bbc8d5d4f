//! Tells a relayout which rows differ between two versions of a partition.
use std::{collections::HashMap, future::ready, pin::Pin, sync::Arc};

use ancho_core::{
    compute::Compute,
    error::{Error, Result},
    holds::PIN_LEASE,
    ids::PartitionId,
    node_calls::{NodeCalls, decode},
};
use ancho_exec::plan::{
    host::ScanPartition,
    row_changes::{CHANGES_CALL, ChangedRows, ChangesRequest, END, FREEZE_CALL, PAGE_BYTES},
};
use bytes::Bytes;
use cayenne::{PinnedVersion, ScanRequest, rows_only_in};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream, Peekable},
};
use parking_lot::Mutex;
use uuid::Uuid;

use super::PartitionHost;
use crate::storage::from_storage;

type Frames = BoxStream<'static, Result<Vec<u8>>>;
/// By cursor and next page.
type Cursors = Arc<Mutex<HashMap<(Uuid, u64), Peekable<Frames>>>>;

impl PartitionHost {
    /// Answers the calls of [`ancho_exec::plan::row_changes`].
    pub(crate) fn serve_row_changes(self: &Arc<Self>, calls: &NodeCalls, compute: Compute) {
        let host = Arc::clone(self);
        calls.serve(FREEZE_CALL, move |body| Box::pin(ready(host.freeze(&body))));
        let (host, cursors) = (Arc::clone(self), Cursors::default());
        calls.serve(CHANGES_CALL, move |body| {
            Box::pin(compute.run(Arc::clone(&host).next_page(Arc::clone(&cursors), body)))
        });
    }

    fn freeze(&self, body: &[u8]) -> Result<Bytes> {
        let versions: Vec<(PartitionId, u64)> = decode(body)?;
        for partition in versions.iter().filter_map(|(id, _)| self.slot(*id)?.fit_partition().ok()) {
            partition.keep_large_files(PIN_LEASE);
        }
        self.lease_versions(body)
    }

    async fn next_page(self: Arc<Self>, cursors: Cursors, body: Bytes) -> Result<Bytes> {
        let request: ChangesRequest = decode(&body)?;
        let open = cursors.lock().remove(&(request.cursor, request.page));
        let mut frames = match open {
            Some(frames) => frames,
            None if request.page == 0 => self.changes(request).await?.peekable(),
            None => return Err(Error::unavailable("the cursor of a partition's changes has expired")),
        };
        let mut page = Vec::new();
        while let Some(next) = Pin::new(&mut frames).peek().await {
            if !page.is_empty() && page.len() + next.as_ref().map_or(0, Vec::len) > PAGE_BYTES {
                let key = (request.cursor, request.page + 1);
                cursors.lock().insert(key, frames);
                tokio::spawn(async move {
                    tokio::time::sleep(4 * PIN_LEASE).await;
                    cursors.lock().remove(&key);
                });
                return Ok(page.into());
            }
            page.extend(frames.try_next().await?.unwrap_or_default());
        }
        page.push(END);
        Ok(page.into())
    }

    /// Both directions use the same pins, since compaction may give a version other files.
    async fn changes(&self, request: ChangesRequest) -> Result<Frames> {
        let ChangesRequest { partition, epoch, before, after, write, .. } = request;
        let after =
            self.pin(&ScanPartition { partition, epoch, version: after, write_id: write, staged: None }).await?;
        if before == 0 {
            return self.frames(&after, None, true);
        }
        let before = after.partition().pin(Some(before)).map_err(failed)?;
        Ok(self.frames(&before, Some(&after), false)?.chain(self.frames(&after, Some(&before), true)?).boxed())
    }

    fn frames(&self, pin: &PinnedVersion, other: Option<&PinnedVersion>, is_added: bool) -> Result<Frames> {
        let scan = ScanRequest { streams: 1, memory_pool: self.memory_pool(), ..ScanRequest::default() };
        let batches = stream::iter(rows_only_in(pin, other, &scan).map_err(failed)?).flatten();
        let frames = batches.map(move |rows| ChangedRows { is_added, rows: rows? }.frames());
        Ok(frames.map_ok(|frames| stream::iter(frames).map(Ok::<_, Error>)).try_flatten().boxed())
    }
}

fn failed(error: cayenne::Error) -> Error {
    from_storage("comparing two versions of a partition", error)
}
