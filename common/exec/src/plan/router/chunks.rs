//! One chunk of a stream that several routers share. It is encoded at once, and sent in its turn.
use std::collections::VecDeque;

use ancho_core::{error::Result, ids::PartitionId, partition::route::Route};
use arrow::array::RecordBatch;

use super::{RowRouter, SentRows, UnsentRows};
use crate::plan::{fitting::Fitting, row_checks::RowChecks};

/// All chunks have one sender's name, since an owner keeps only the order of each sender's rows.
const SENDER: &str = "client";

/// Rows that are ready to go. No owner has heard of them yet.
pub struct EncodedChunk(RowRouter);

impl EncodedChunk {
    /// Converts, checks, splits and encodes rows, with a new router.
    pub async fn new(
        mut router: RowRouter,
        fitting: &Fitting,
        checks: &RowChecks,
        batches: Vec<RecordBatch>,
    ) -> Result<Self> {
        (router.sender_id, router.unsent) = (SENDER.to_owned(), Some(UnsentRows::new()));
        for batch in batches {
            let rows = checks.generated.complete(fitting.fit(&batch)?, &router.target)?;
            checks.verify(&rows)?;
            router.push_normalized(&rows).await?;
        }
        router.route_deferred().await?;
        router.flush_all().await?;
        Ok(Self(router))
    }

    /// Returns once every row is in the queue of its partition's writer, so that later chunks come after it.
    pub async fn send(self) -> Result<Vec<SentRows>> {
        let mut router = self.0;
        let mut owners: VecDeque<_> =
            router.unsent.take().unwrap_or_default().into_values().map(Vec::into_iter).collect();
        // In turn, so that all owners work at once.
        while let Some(mut batches) = owners.pop_front() {
            let Some(batch) = batches.next() else { continue };
            let route = router.sent[&PartitionId(batch.partition_id)].route.clone();
            router.send(&route, batch, 0).await?;
            owners.push_back(batches);
        }
        for sent in router.sent.values() {
            if let Some(connection) = router.connections.get_mut(&sent.route.executor) {
                connection.rows += sent.rows;
            }
        }
        router.finish().await
    }
}

impl RowRouter {
    /// Keeps a stream to an owner open until [`finish`](Self::finish), so that it does not take the write for abandoned
    /// between two chunks.
    pub async fn keep_open(&mut self, route: &Route) -> Result<()> {
        if !self.connections.contains_key(&route.executor) {
            let connection = self.open(route).await?;
            self.connections.insert(route.executor.clone(), connection);
        }
        Ok(())
    }
}
