//! Turns a future that pushes batches into a stream: merges small batches, applies the fetch limit and yields in time.
use std::{
    future::poll_fn,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use ancho_core::compute::task::yield_now;
use arrow::{array::RecordBatch, compute::concat_batches, datatypes::SchemaRef};
use datafusion::{
    error::Result,
    execution::SendableRecordBatchStream,
    physical_plan::{metrics::Time, stream::RecordBatchStreamAdapter},
};
use futures::{future::BoxFuture, stream};
use parking_lot::Mutex;

/// Longest time between two returns to the runtime.
const TURN: Duration = Duration::from_millis(10);

/// A batch of so many rows is never copied to make a larger one.
const LARGE_ROWS: usize = 4096;

/// When the running work last returned to the runtime.
pub(super) struct Turn(Instant);

impl Turn {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    pub(super) async fn yield_if_due(&mut self) {
        if self.0.elapsed() < TURN {
            return;
        }
        yield_now().await;
        self.0 = Instant::now();
    }
}

/// A batch on its way out, and whether it is the last one.
type Slot = Arc<Mutex<Option<(RecordBatch, bool)>>>;

/// The future's end.
pub(super) struct Output {
    slot: Slot,
    schema: SchemaRef,
    batch_size: usize,
    /// Rows until the fetch limit.
    wanted: usize,
    held: Vec<RecordBatch>,
    held_rows: usize,
    turn: Turn,
    time: Time,
}

/// The stream's end.
pub(super) struct Outlet {
    slot: Slot,
    schema: SchemaRef,
}

impl Output {
    pub(super) fn new(schema: &SchemaRef, batch_size: usize, fetch: Option<usize>, time: Time) -> (Self, Outlet) {
        let outlet = Outlet { slot: Slot::default(), schema: Arc::clone(schema) };
        let output = Self {
            slot: Arc::clone(&outlet.slot),
            schema: Arc::clone(schema),
            batch_size,
            wanted: fetch.unwrap_or(usize::MAX),
            held: Vec::new(),
            held_rows: 0,
            turn: Turn::start(),
            time,
        };
        (output, outlet)
    }

    /// Call it after each step of work, with the rows that came of it.
    pub(super) async fn push(&mut self, batch: Option<RecordBatch>) -> Result<()> {
        if let Some(batch) = batch {
            let is_large = batch.num_rows() >= LARGE_ROWS.min(self.batch_size / 4);
            if is_large {
                self.flush().await?;
            }
            self.held_rows += batch.num_rows();
            self.held.push(batch);
            if is_large || self.held_rows >= self.wanted.min(self.batch_size / 2) {
                self.flush().await?;
            }
        }
        self.turn.yield_if_due().await;
        Ok(())
    }

    /// Hands on what is held. At the fetch limit it never returns: the stream drops the future.
    pub(super) async fn flush(&mut self) -> Result<()> {
        let mut batch = match std::mem::take(&mut self.held).as_slice() {
            [] => return Ok(()),
            [only] => only.clone(),
            several => {
                let _timer = self.time.timer();
                concat_batches(&self.schema, several)?
            }
        };
        if batch.num_rows() > self.wanted {
            batch = batch.slice(0, self.wanted);
        }
        self.held_rows = 0;
        self.wanted -= batch.num_rows();
        *self.slot.lock() = Some((batch, self.wanted == 0));
        // No waker is needed: the stream returns the batch, and is polled again for the next one.
        poll_fn(|_| if self.slot.lock().is_some() { Poll::Pending } else { Poll::Ready(()) }).await;
        Ok(())
    }
}

impl Outlet {
    /// The batches that `work` pushes. It must await the [`Output`] directly, not through a task or a set of futures.
    pub(super) fn stream(self, work: BoxFuture<'static, Result<()>>) -> SendableRecordBatchStream {
        let (slot, mut work) = (self.slot, Some(work));
        let batches = stream::poll_fn(move |context| {
            let Some(running) = &mut work else { return Poll::Ready(None) };
            if let Poll::Ready(outcome) = running.as_mut().poll(context) {
                work = None;
                return Poll::Ready(outcome.err().map(Err));
            }
            let Some((batch, is_last)) = slot.lock().take() else { return Poll::Pending };
            if is_last {
                work = None;
            }
            Poll::Ready(Some(Ok(batch)))
        });
        Box::pin(RecordBatchStreamAdapter::new(self.schema, batches))
    }
}
