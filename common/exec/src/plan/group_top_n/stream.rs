//! Decides when a stream's candidates are compacted and emitted, and when filtering is given up. It never spills.
use std::{collections::VecDeque, sync::Arc};

use arrow::array::RecordBatch;
use datafusion::{
    error::Result,
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_plan::{metrics::BaselineMetrics, stream::RecordBatchStreamAdapter},
};
use futures::{TryStreamExt, stream::try_unfold};

use super::{GroupTopN, candidates::Candidates};

/// Candidates are compacted when they have grown by this factor, so that a row is copied a constant number of times.
const GROWTH: usize = 3;
/// Rows or bytes that they may grow by besides.
const SLACK_ROWS: usize = 1 << 15;
const SLACK_BYTES: usize = 32 << 20;
/// With this many rows left after a compaction, filtering ends unless it has removed a quarter of the input.
const TRIAL_ROWS: usize = 1 << 19;
/// This many are emitted in any case, which bounds the time that one compaction holds its thread.
const MAX_KEPT_ROWS: usize = 1 << 21;

pub(super) fn filtered(
    input: SendableRecordBatchStream,
    top: &GroupTopN,
    context: &TaskContext,
    metrics: BaselineMetrics,
) -> Result<SendableRecordBatchStream> {
    let (schema, batch_rows) = (input.schema(), context.session_config().batch_size());
    let memory = MemoryConsumer::new("GroupTopNExec").with_can_spill(true).register(context.memory_pool());
    let filter = Filter {
        round: Some(Round::new(Candidates::try_new(top, Arc::clone(&schema), batch_rows)?)),
        input: Some(input),
        top: top.clone(),
        batch_rows,
        output: VecDeque::new(),
        memory: Some(memory),
        metrics,
    };
    let rows = try_unfold(filter, |mut filter| async move {
        let batch = filter.next_batch().await;
        batch.map(|batch| batch.map(|batch| (batch, filter)))
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, rows)))
}

/// The input since candidates were last emitted.
struct Round {
    candidates: Candidates,
    input_rows: usize,
    /// After the last compaction.
    kept_rows: usize,
    kept_bytes: usize,
}

impl Round {
    fn new(candidates: Candidates) -> Self {
        Self { candidates, input_rows: 0, kept_rows: 0, kept_bytes: 0 }
    }

    fn has_grown(&self) -> bool {
        self.candidates.rows() >= GROWTH * self.kept_rows + SLACK_ROWS
            || self.candidates.bytes() >= GROWTH * self.kept_bytes + SLACK_BYTES
    }

    fn compact(&mut self) -> Result<()> {
        self.candidates.compact()?;
        (self.kept_rows, self.kept_bytes) = (self.candidates.rows(), self.candidates.bytes());
        Ok(())
    }

    fn reduces(&self) -> bool {
        self.kept_rows * 4 <= self.input_rows * 3
    }
}

struct Filter {
    /// `None` after its end.
    input: Option<SendableRecordBatchStream>,
    top: GroupTopN,
    batch_rows: usize,
    /// `None` once rows are only passed on.
    round: Option<Round>,
    output: VecDeque<RecordBatch>,
    /// Dropped as early as possible: while it is registered, it takes a fair share from the sort.
    memory: Option<MemoryReservation>,
    metrics: BaselineMetrics,
}

impl Filter {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            let batch = self.output.pop_front();
            if self.output.is_empty() && self.round.is_none() {
                self.memory = None;
            }
            if let Some(batch) = batch {
                self.metrics.record_output(batch.num_rows());
                return Ok(Some(batch));
            }
            let Some(input) = &mut self.input else { return Ok(None) };
            let batch = input.try_next().await?;
            let time = self.metrics.elapsed_compute().clone();
            let _timer = time.timer();
            match batch {
                Some(batch) => self.push(batch)?,
                None => self.finish()?,
            }
        }
    }

    fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let (Some(round), Some(memory)) = (&mut self.round, &self.memory) else {
            self.output.push_back(batch);
            return Ok(());
        };
        round.input_rows += batch.num_rows();
        round.candidates.push(&batch)?;
        let fits = memory.try_resize(round.candidates.bytes()).is_ok();
        if fits && !round.has_grown() {
            return Ok(());
        }
        round.compact()?;
        let reduces = round.reduces();
        let most_rows = if reduces { MAX_KEPT_ROWS } else { TRIAL_ROWS };
        if memory.try_resize(round.kept_bytes).is_ok() && fits && round.kept_rows < most_rows {
            return Ok(());
        }
        self.emit();
        if reduces {
            self.round = Some(Round::new(Candidates::try_new(&self.top, batch.schema(), self.batch_rows)?));
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<()> {
        self.input = None;
        if let Some(round) = &mut self.round {
            round.compact()?;
        }
        self.emit();
        Ok(())
    }

    fn emit(&mut self) {
        if let Some(round) = self.round.take() {
            self.output.extend(round.candidates.into_batches());
        }
    }
}
