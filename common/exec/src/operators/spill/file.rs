//! One spill file: an Arrow IPC stream in a temporary file of the task's disk manager.
use std::{
    fmt,
    io::{self, BufWriter, Write},
    sync::Arc,
};

use ancho_core::ipc::string_views::as_binary;
use arrow::{array::RecordBatch, datatypes::SchemaRef, ipc::writer::StreamWriter};
use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, SpillFile, SpillWriter, TaskContext, runtime_env::RuntimeEnv},
    physical_plan::{EmptyRecordBatchStream, metrics::SpillMetrics},
};

use super::{compact, reader::Stored, used_bytes};

/// Joins the many small writes of a batch's metadata and short columns.
const WRITE_BUFFER_BYTES: usize = 16 << 10;

/// Small batches are read together, up to this size.
const READ_BYTES: usize = 256 << 10;
/// The same where one file is read at a time.
const SCAN_BYTES: usize = 1 << 20;

/// Writes batches to a spill file, which is created with the first row.
pub(in crate::operators) struct Writer {
    runtime: Arc<RuntimeEnv>,
    metrics: SpillMetrics,
    open: Option<OpenFile>,
    written: Spilled,
}

struct OpenFile {
    file: Arc<dyn SpillFile>,
    stream: StreamWriter<Pieces>,
    is_binary: bool,
}

impl OpenFile {
    fn create(runtime: &RuntimeEnv, schema: &SchemaRef) -> Result<Self> {
        let file = runtime.disk_manager.create_tmp_file("spilling rows")?;
        let output = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file.open_writer()?);
        // Views of strings are written like those of binary values, so only the header differs.
        let binary = as_binary(schema);
        let header = binary.as_ref().unwrap_or(schema.as_ref());
        let stream = StreamWriter::try_new(Pieces { output, lengths: Vec::new(), current: 0 }, header)?;
        Ok(Self { file, stream, is_binary: binary.is_some() })
    }

    fn finish(mut self) -> Result<Stored> {
        self.stream.finish()?;
        let pieces = self.stream.get_mut();
        pieces.end_piece();
        pieces.flush()?;
        pieces.output.get_mut().finish()?;
        Ok(Stored { lengths: Arc::from(pieces.lengths.as_slice()), file: self.file, is_binary: self.is_binary })
    }
}

/// Notes where each batch ends.
struct Pieces {
    output: BufWriter<Box<dyn SpillWriter>>,
    lengths: Vec<usize>,
    current: usize,
}

impl Pieces {
    fn end_piece(&mut self) {
        self.lengths.push(std::mem::take(&mut self.current));
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.output.write(bytes)?;
        self.current += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

impl Writer {
    pub(in crate::operators) fn new(context: &TaskContext, schema: SchemaRef, metrics: SpillMetrics) -> Result<Self> {
        let written = Spilled { schema, stored: None, rows: 0, bytes: 0, largest_batch: 0 };
        Ok(Self { runtime: context.runtime_env(), metrics, open: None, written })
    }

    /// Appends the batch, which is read back as one batch. An empty one is dropped.
    pub(in crate::operators) fn push(&mut self, batch: &RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let batch = compact(batch)?;
        let open = match &mut self.open {
            Some(open) => open,
            unopened => {
                let open = OpenFile::create(&self.runtime, &self.written.schema)?;
                self.metrics.spill_file_count.add(1);
                unopened.insert(open)
            }
        };
        open.stream.write(&batch)?;
        open.stream.get_mut().end_piece();
        let bytes = used_bytes(&batch);
        self.written.rows += batch.num_rows();
        self.written.bytes += bytes;
        self.written.largest_batch = self.written.largest_batch.max(bytes);
        self.metrics.spilled_rows.add(batch.num_rows());
        self.metrics.spilled_bytes.add(bytes);
        Ok(())
    }

    pub(in crate::operators) fn finish(self) -> Result<Spilled> {
        let stored = self.open.map(OpenFile::finish).transpose()?;
        Ok(Spilled { stored, ..self.written })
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
    schema: SchemaRef,
    /// `None` without rows.
    stored: Option<Stored>,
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
        Ok(self.read_by(READ_BYTES))
    }

    /// The same in fewer reads, for an operator that reads one file at a time.
    pub(in crate::operators) fn scan(&self) -> SendableRecordBatchStream {
        self.read_by(SCAN_BYTES)
    }

    fn read_by(&self, bytes: usize) -> SendableRecordBatchStream {
        match &self.stored {
            Some(stored) => stored.read(&self.schema, bytes),
            None => Box::pin(EmptyRecordBatchStream::new(Arc::clone(&self.schema))),
        }
    }
}

impl fmt::Debug for Spilled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spilled").field("rows", &self.rows).field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::ipc::string_views::{allocated_bytes, buffers};
    use arrow::{
        array::{ArrayRef, Int64Array, NullArray, StringViewArray},
        compute::cast,
        datatypes::DataType,
    };
    use datafusion::physical_plan::{common::collect, metrics::ExecutionPlanMetricsSet};

    use super::*;

    fn spill(batches: &[RecordBatch]) -> Spilled {
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let mut writer = Writer::new(&TaskContext::default(), batches[0].schema(), metrics).unwrap();
        for batch in batches {
            writer.push(batch).unwrap();
        }
        writer.finish().unwrap()
    }

    fn texts(rows: usize, letter: &str) -> ArrayRef {
        let text = |row: usize| (row != 3).then(|| format!("{row}{}", letter.repeat(row % 400)));
        Arc::new((0..rows).map(text).collect::<StringViewArray>())
    }

    #[tokio::test]
    async fn batches_of_any_type_and_size_come_back_as_they_were() {
        use DataType::{BinaryView, Dictionary, Int32, LargeUtf8, Utf8};
        let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..2000));
        let converted = |to: DataType| cast(&texts(2000, "ä"), &to).unwrap();
        let dictionary = cast(&converted(Utf8), &Dictionary(Box::new(Int32), Box::new(Utf8))).unwrap();
        let cases: [Vec<ArrayRef>; 5] = [
            vec![Arc::clone(&numbers)],
            vec![texts(2000, "a"), numbers, texts(2000, "ä")],
            vec![converted(BinaryView), converted(LargeUtf8)],
            vec![dictionary, texts(2000, "a")],
            vec![Arc::new(NullArray::new(2000))],
        ];
        for columns in cases {
            let columns = columns.into_iter().map(|column| ("c", column, true));
            let all = RecordBatch::try_from_iter_with_nullable(columns).unwrap();
            let batches = vec![all.slice(0, 1), all.slice(1, 9), all.clone(), all.slice(1990, 10)];
            let spilled = spill(&batches);
            assert!(collect(spilled.read().unwrap()).await.unwrap() == batches, "{}", all.schema());
            assert!(collect(spilled.scan()).await.unwrap() == batches, "{}", all.schema());
        }
    }

    #[tokio::test]
    async fn a_batch_is_read_into_one_buffer_of_its_size() {
        let rows = RecordBatch::try_from_iter([("a", texts(1000, "a")), ("b", texts(1000, "b"))]).unwrap();
        let spilled = spill(&[rows.clone(), rows.slice(0, 500), rows]);
        let lengths = Arc::clone(&spilled.stored.as_ref().unwrap().lengths);
        let batches = collect(spilled.scan()).await.unwrap();
        assert_eq!(batches.len(), 3);
        for (batch, length) in batches.iter().zip(lengths.iter()) {
            let [a, b] = [0, 1].map(|column| buffers(batch.column(column).as_ref())[0].clone());
            assert_eq!((a.data_ptr(), a.capacity()), (b.data_ptr(), *length));
        }
        // A slice is written without the strings of the other rows.
        assert!(allocated_bytes(batches[1].column(0).as_ref()) < used_bytes(&batches[1]) + 4096);
    }

    #[tokio::test]
    async fn a_damaged_file_is_an_error() {
        let spilled = spill(&[RecordBatch::try_from_iter([("a", texts(100, "x"))]).unwrap()]);
        let path = spilled.stored.as_ref().unwrap().file.path().unwrap();
        let mut bytes = std::fs::read(path).unwrap();
        std::fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
        let error = collect(spilled.scan()).await.unwrap_err().to_string();
        assert!(error.contains("a spill file is shorter"), "{error}");

        let last = bytes.iter().rposition(|byte| *byte == b'x').unwrap();
        bytes[last] = 0x80;
        std::fs::write(path, &bytes).unwrap();
        let error = collect(spilled.scan()).await.unwrap_err().to_string();
        assert!(error.contains("UTF-8"), "{error}");
    }
}
