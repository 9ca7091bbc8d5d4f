//! A stream of a scan without columns or conditions. Its row counts come from the files' metadata and deletion vectors.

use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{TryStreamExt, stream};
use tokio::task::coop::consume_budget;

use super::exec::{BlockScan, Piece};
use super::file::BlockFile;
use crate::cache::column_block::ZONE_ROWS;

/// The rows of these pieces that are not deleted, in batches of `batch_rows`.
pub(super) fn counted(scan: &Arc<BlockScan>, pieces: Vec<Piece>, batch_rows: usize) -> SendableRecordBatchStream {
    let own = Arc::clone(scan);
    let batches = stream::once(count(Arc::clone(scan), pieces))
        .map_ok(move |rows| {
            let schema = Arc::clone(&own.output);
            stream::try_unfold(rows, move |left| next_batch(Arc::clone(&schema), left, batch_rows))
        })
        .try_flatten();
    Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&scan.output), batches))
}

/// With the rows that are left after it.
async fn next_batch(schema: SchemaRef, left: usize, batch_rows: usize) -> Result<Option<(RecordBatch, usize)>> {
    if left == 0 {
        return Ok(None);
    }
    consume_budget().await;
    let rows = batch_rows.clamp(1, left);
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(Some((RecordBatch::try_new_with_options(schema, Vec::new(), &options)?, left - rows)))
}

async fn count(scan: Arc<BlockScan>, pieces: Vec<Piece>) -> Result<usize> {
    let mut rows = 0;
    for Piece { file, zones } in pieces {
        consume_budget().await;
        // As in any scan, a missing file is an error.
        let file = BlockFile::new(Arc::clone(&scan), scan.files[file].clone()).await?;
        let [start, end] = [zones.start, zones.end].map(|zone| (zone * ZONE_ROWS as u64).min(file.rows()));
        let deleted = file.pinned.entry.deleted.as_ref();
        let deleted = deleted.map_or(0, |vector| vector.positions().range_cardinality(start..end));
        scan.counts.zones_total.add((zones.end - zones.start) as usize);
        scan.counts.rows_scanned.add((end - start) as usize);
        rows += (end - start - deleted) as usize;
    }
    Ok(rows)
}
