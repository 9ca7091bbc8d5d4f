//! One spill file: an Arrow IPC stream in a temporary file of the task's disk manager.
use std::{
    fmt,
    io::{BufWriter, Write},
    sync::Arc,
};

use arrow::{array::RecordBatch, datatypes::SchemaRef, ipc::writer::StreamWriter};
use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, SpillFile, SpillWriter, TaskContext, runtime_env::RuntimeEnv},
    physical_plan::{EmptyRecordBatchStream, SpillManager, metrics::SpillMetrics},
};

use super::{compact, used_bytes};

/// Joins the many small writes of a batch's metadata and short columns.
const WRITE_BUFFER_BYTES: usize = 16 << 10;

/// Writes batches to a spill file, which is created with the first row.
pub(in crate::operators) struct Writer {
    runtime: Arc<RuntimeEnv>,
    metrics: SpillMetrics,
    stream: Option<StreamWriter<BufWriter<Box<dyn SpillWriter>>>>,
    written: Spilled,
}

impl Writer {
    pub(in crate::operators) fn new(context: &TaskContext, schema: SchemaRef, metrics: SpillMetrics) -> Result<Self> {
        let runtime = context.runtime_env();
        let manager = SpillManager::new(Arc::clone(&runtime), metrics.clone(), schema);
        let written = Spilled { manager, file: None, rows: 0, bytes: 0, largest_batch: 0 };
        Ok(Self { runtime, metrics, stream: None, written })
    }

    /// Appends the batch, which is read back as one batch. An empty one is dropped.
    pub(in crate::operators) fn push(&mut self, batch: &RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let batch = compact(batch)?;
        let stream = match &mut self.stream {
            Some(stream) => stream,
            unopened => {
                let file = self.runtime.disk_manager.create_tmp_file("spilling rows")?;
                let output = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file.open_writer()?);
                self.written.file = Some(file);
                self.metrics.spill_file_count.add(1);
                unopened.insert(StreamWriter::try_new(output, self.written.manager.schema())?)
            }
        };
        stream.write(&batch)?;
        let bytes = used_bytes(&batch);
        self.written.rows += batch.num_rows();
        self.written.bytes += bytes;
        self.written.largest_batch = self.written.largest_batch.max(bytes);
        self.metrics.spilled_rows.add(batch.num_rows());
        self.metrics.spilled_bytes.add(bytes);
        Ok(())
    }

    pub(in crate::operators) fn finish(self) -> Result<Spilled> {
        if let Some(mut stream) = self.stream {
            stream.finish()?;
            let output = stream.get_mut();
            output.flush()?;
            output.get_mut().finish()?;
        }
        Ok(self.written)
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Writer").field(&self.written).finish()
    }
}

/// Spilled rows. The file is deleted with the last clone and the last reader.
#[derive(Clone)]
pub(in crate::operators) struct Spilled {
    manager: SpillManager,
    /// `None` without rows.
    file: Option<Arc<dyn SpillFile>>,
    rows: usize,
    bytes: usize,
    largest_batch: usize,
}

impl Spilled {
    pub(in crate::operators) fn rows(&self) -> usize {
        self.rows
    }

    /// What the rows take in memory, by [`used_bytes`].
    pub(in crate::operators) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes of the largest batch, which is what a reader holds at a time.
    pub(in crate::operators) fn largest_batch(&self) -> usize {
        self.largest_batch
    }

    /// The batches in the order in which they were written. Measure them with [`used_bytes`]: their columns share a buffer.
    pub(in crate::operators) fn read(&self) -> Result<SendableRecordBatchStream> {
        match &self.file {
            Some(file) => self.manager.read_spill_as_stream_unbuffered(Arc::clone(file), None),
            None => Ok(Box::pin(EmptyRecordBatchStream::new(Arc::clone(self.manager.schema())))),
        }
    }
}

impl fmt::Debug for Spilled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spilled").field("rows", &self.rows).field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
