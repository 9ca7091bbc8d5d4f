//! Reads splits in parallel, and returns their rows in the order of the files.
use std::sync::Arc;

use ancho_connectors::file::SplitReader;
use ancho_core::error::{Error, Result};
use arrow::array::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use futures::{StreamExt, TryStreamExt, future, stream, stream::BoxStream};
use tokio::sync::mpsc;

use super::send::pieces;
use crate::progress::Progress;

/// Most splits read at the same time.
const MAX_READERS: usize = 8;

/// Messages that each split may be ahead.
const READ_AHEAD: usize = 8;

/// A batch; the first one of a split comes with the split's size.
type Counted = Result<(RecordBatch, u64)>;

/// All rows, in batches that fit a message. Progress is counted in rows if all splits know theirs, else in bytes.
/// A NULL in a `required` column is an error.
pub(super) fn in_order(
    splits: Vec<SplitReader>,
    required: Arc<[String]>,
    table: &str,
    progress: Progress,
) -> BoxStream<'static, Result<RecordBatch>> {
    let total_rows: Option<u64> = splits.iter().map(SplitReader::rows).sum();
    let total_bytes: u64 = splits.iter().map(SplitReader::bytes).sum();
    // A compressed file is one split, of which nothing is known until its end.
    progress.phase("loading", table, total_rows.or((splits.len() > 1).then_some(total_bytes)));
    let readers = std::thread::available_parallelism().map_or(1, usize::from).clamp(2, MAX_READERS);
    let started =
        stream::iter(splits).map(move |split| future::ready(start(split, Arc::clone(&required)))).buffered(readers);
    let (mut rows, mut bytes) = (0_u64, 0_u64);
    let counted = started.flatten().map_ok(move |(batch, completed)| {
        rows += batch.num_rows() as u64;
        bytes += completed;
        progress.advance(if total_rows.is_some() { rows } else { bytes }, rows);
        batch
    });
    counted.boxed()
}

/// Reads a split in a task, which ends when the stream is dropped.
fn start(split: SplitReader, required: Arc<[String]>) -> BoxStream<'static, Counted> {
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    let task = SpawnedTask::spawn(produce(split, required, sender));
    let batches = stream::try_unfold((receiver, task), |(mut receiver, task)| async move {
        match receiver.recv().await {
            Some(batch) => Ok(Some((batch, (receiver, task)))),
            // The channel also closes when the reader fails or panics.
            None => match task.await {
                Ok(ended) => ended.map(|()| None),
                Err(stopped) => Err(Error::internal(format!("reading a file stopped: {stopped}"))),
            },
        }
    });
    batches.boxed()
}

async fn produce(split: SplitReader, required: Arc<[String]>, sender: mpsc::Sender<(RecordBatch, u64)>) -> Result<()> {
    let mut bytes = split.bytes();
    let mut batches = split.read_without_nulls(&required)?;
    while let Some(batch) = batches.try_next().await? {
        for piece in pieces(&batch)? {
            if sender.send((piece, std::mem::take(&mut bytes))).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}
