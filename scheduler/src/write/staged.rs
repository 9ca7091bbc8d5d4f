//! A write that ends before its commit leaves nothing behind.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{ClusterState, Executor};
use ancho_core::ids::{TableId, WriteId};
use ancho_exec::plan::write::WriteTarget;
use futures::future::join_all;

use super::Writer;

/// Discards what was staged if the write ends before its commit, also when the caller is gone.
pub(super) struct Staged {
    writer: Writer,
    write_id: WriteId,
    table: TableId,
    /// The executors that have parts of it; `None` until the senders have said so.
    urls: Option<BTreeSet<String>>,
    settled: bool,
    /// A write that commits with this one, or not at all.
    attached: Option<Box<Staged>>,
}

impl Staged {
    /// The write counts as in progress for as long as `target` lives, which in a transaction is longer than this.
    pub(super) fn new(writer: &Writer, target: &Arc<WriteTarget>) -> Self {
        writer.in_progress.add(target);
        writer.note_target(target.table_id);
        Self {
            writer: writer.clone(),
            write_id: target.write_id,
            table: target.table_id,
            urls: None,
            settled: false,
            attached: None,
        }
    }

    /// Notes executors that have parts. The first call names all that rows were sent to.
    pub(super) fn touch(&mut self, urls: impl Iterator<Item = String>) {
        self.urls.get_or_insert_default().extend(urls);
    }

    pub(super) fn attach(&mut self, other: Self) {
        self.attached = Some(Box::new(other));
    }

    pub(super) fn settle(&mut self) {
        self.settled = true;
    }

    pub(super) fn reopen(&mut self) {
        self.settled = false;
    }
}

/// The executors that rows of a table may have been sent to.
fn possible_receivers(state: &ClusterState, table: TableId) -> BTreeSet<String> {
    let url = |executor: &Executor| executor.url.clone();
    // A dropped replica is no owner any more.
    match state.tables.get(&table).filter(|table| table.replicas() < 2) {
        Some(table) => table.partitions.owners().filter_map(|(id, _)| state.executors.get(id)).map(url).collect(),
        None => state.live_executors().map(url).collect(),
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if self.settled {
            if let Some(attached) = &mut self.attached {
                attached.settle();
            }
            return;
        }
        let (writer, write_id) = (self.writer.clone(), self.write_id);
        let urls = self.urls.take().unwrap_or_else(|| possible_receivers(&writer.node.state(), self.table));
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let calls: Vec<_> = urls.iter().map(|url| writer.discard(write_id, url)).collect();
                join_all(calls).await;
            });
        }
    }
}
