//! Commits that are answered and not yet published. That of a group of inserts can wait for the next group, whose `Prepare`
//! publishes it without a call of its own.
use std::collections::HashMap;

use ancho_core::{
    compute::network,
    ids::{TableId, WriteId},
    trace::TraceContext,
};
use ancho_proto::v1::{CommittedVersion, PublishPartition};
use parking_lot::Mutex;
use tokio::{runtime::Handle, sync::OwnedSemaphorePermit};

use super::Writer;

/// What the owners are still to be told of one commit.
#[derive(Debug)]
pub(super) struct Publication {
    pub(super) write_id: WriteId,
    /// By URL.
    pub(super) by_owner: HashMap<String, Vec<PublishPartition>>,
    pub(super) trace: TraceContext,
    pub(super) permit: OwnedSemaphorePermit,
}

impl Publication {
    /// Leaves out what a `Prepare` tells the owner at `url`.
    pub(super) fn omit(&mut self, url: &str, told: &[CommittedVersion]) {
        let Some(parts) = self.by_owner.get_mut(url) else { return };
        parts.retain(|part| !told.iter().any(|t| t.partition_id == part.partition_id && t.version == part.version));
        if parts.is_empty() {
            self.by_owner.remove(url);
        }
    }
}

/// The publications that wait for the next write of their table.
#[derive(Debug, Default)]
pub(super) struct Deferred(Mutex<HashMap<TableId, Publication>>);

impl Deferred {
    pub(super) fn take(&self, table: TableId) -> Option<Publication> {
        self.0.lock().remove(&table)
    }
}

impl Writer {
    /// Keeps it for the table's next `Prepare`, or for [`publish_deferred`](Self::publish_deferred).
    pub(super) fn defer(&self, table: TableId, publication: Publication) {
        let former = self.deferred.0.lock().insert(table, publication);
        if let Some(former) = former {
            self.spawn_publication(former);
        }
    }

    /// Stops waiting for the table's next write. Returns at once.
    pub(crate) fn publish_deferred(&self, table: TableId) {
        if let Some(publication) = self.deferred.take(table) {
            self.spawn_publication(publication);
        }
    }

    pub(super) fn spawn_publication(&self, publication: Publication) {
        let Publication { write_id, by_owner, trace, permit } = publication;
        if by_owner.is_empty() {
            return;
        }
        let writer = self.clone();
        let publishing = async move {
            writer.send_publications(write_id, by_owner).await;
            drop(permit);
        };
        network().unwrap_or_else(Handle::current).spawn(trace.scope(Box::pin(publishing)));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use super::*;

    #[test]
    fn only_the_version_that_an_owner_is_told_is_left_out() {
        let part = |partition_id| PublishPartition { partition_id, epoch: 1, version: 7 };
        let told = |partition_id, version| CommittedVersion { partition_id, version, write_id: String::new() };
        let mut publication = Publication {
            write_id: WriteId::new(),
            by_owner: ["primary", "follower"].map(|url| (url.to_owned(), vec![part(1), part(2)])).into(),
            trace: TraceContext::default(),
            permit: Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
        };
        // An owner cannot reach a later version without this one.
        publication.omit("primary", &[told(1, 7), told(2, 8), told(3, 7)]);
        publication.omit("another", &[told(2, 7)]);
        assert_eq!(publication.by_owner["primary"], [part(2)]);
        publication.omit("primary", &[told(2, 7)]);
        assert_eq!(publication.by_owner, HashMap::from([("follower".to_owned(), vec![part(1), part(2)])]));
    }
}
