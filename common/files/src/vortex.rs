//! Vortex files. A split is a range of rows.
use std::sync::{Arc, LazyLock, OnceLock};

use ancho_core::{
    error::{Error, Result},
    object_stores::SourceFile,
    source::{Format, ReadOptions},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, StructArray},
    datatypes::Field,
};
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use vortex::{
    VortexSessionDefault,
    array::{ArrayRef as VortexArray, VortexSessionExecute, buffer::BufferHandle},
    arrow::ArrowSessionExt,
    buffer::{Alignment, ByteBuffer},
    dtype::Nullability,
    error::{VortexError, VortexResult},
    expr::{get_item, pack, root},
    file::{OpenOptionsSessionExt, VortexFile},
    io::{CoalesceConfig, VortexReadAt, session::RuntimeSessionExt},
    session::VortexSession,
};

use super::{
    binary::{Source, join_parts, row_counts},
    format::{Inspection, ReadTask, Split},
};

/// Has all of the library's encodings, and works on the runtime of whoever reads.
static SESSION: LazyLock<VortexSession> =
    LazyLock::new(|| <VortexSession as VortexSessionDefault>::default().with_tokio());

/// Requests to the store at a time, for each split.
const CONCURRENT_READS: usize = 8;

/// The columns and splits of a file, from its footer.
///
/// # Errors
/// `Invalid` if the file is corrupt, holds no table or has two columns of one name; those of its store.
pub async fn inspect(file: &SourceFile) -> Result<Inspection> {
    let reader = Reader::new(file.clone());
    let inspection = async {
        let opened = reader.open().await?;
        let columns = reader.source.columns(&reader.fields(&opened)?)?;
        let total = u128::from(opened.row_count().max(1));
        let parts = opened.splits().map_err(|error| reader.failure(&error))?.into_iter().map(|range| {
            let rows = range.end - range.start;
            let bytes = (u128::from(file.size()) * u128::from(rows) / total) as u64;
            Split { first: range.start + 1, range, rows: Some(rows), bytes }
        });
        Ok(Inspection { columns, splits: join_parts(parts, file.size(), 0), layout: String::new() })
    };
    reader.source.catch_panics(inspection).await
}

/// The rows of a split, in the task's types.
pub fn read(file: SourceFile, _options: Arc<ReadOptions>, task: ReadTask) -> BoxStream<'static, Result<RecordBatch>> {
    if let (true, Some(rows)) = (task.columns.is_empty(), task.split.rows) {
        return row_counts(&task, rows);
    }
    let reader = Reader::new(file);
    let source = reader.source.clone();
    source.catch_stream_panics(stream::once(start(reader, task)).try_flatten())
}

async fn start(reader: Reader, task: ReadTask) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let opened = reader.open().await?;
    let fields = reader.fields(&opened)?;
    let names = task.columns.iter().map(|index| fields.get(*index).map(|field| field.name().as_str()));
    let Some(names) = names.collect::<Option<Vec<_>>>().filter(|_| task.split.range.end <= opened.row_count()) else {
        return Err(reader.source.unreadable("it changed while it was being read"));
    };
    let chunks = scan(&opened, &names, &task.split).map_err(|error| reader.failure(&error))?;
    let decoder = Decoder { reader, task, chunks, rest: StructArray::new_empty_fields(0, None), rows_read: 0 };
    let batches = stream::try_unfold(decoder, |mut decoder| async move {
        let batch = decoder.next_batch().await?;
        Ok::<_, Error>(batch.map(|batch| (batch, decoder)))
    });
    Ok(batches.boxed())
}

/// Structs of the named columns, in the file's order of rows.
fn scan(
    file: &VortexFile,
    names: &[&str],
    split: &Split,
) -> VortexResult<BoxStream<'static, VortexResult<VortexArray>>> {
    // Named by position, since a task may ask for a column twice.
    let columns = names.iter().enumerate().map(|(position, name)| (position.to_string(), get_item(*name, root())));
    let projection = pack(columns, Nullability::NonNullable).bind(file.dtype())?.optimize_recursive()?;
    let scan = file.scan()?.with_projection(projection).with_row_range(split.range.clone());
    Ok(scan.with_ordered(true).with_concurrency(1).into_stream()?.boxed())
}

fn to_arrow(chunk: VortexArray) -> VortexResult<StructArray> {
    let session: &VortexSession = &SESSION;
    let mut context = session.create_execution_ctx();
    let array = session.arrow().execute_arrow(chunk, None, &mut context)?;
    Ok(array.as_struct().clone())
}

struct Decoder {
    reader: Reader,
    task: ReadTask,
    chunks: BoxStream<'static, VortexResult<VortexArray>>,
    /// What is left of the current chunk.
    rest: StructArray,
    rows_read: u64,
}

impl Decoder {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        while self.rest.is_empty() {
            let Some(chunk) = self.chunks.next().await else {
                return self.reader.source.check_rows(&self.task.split, self.rows_read, true).map(|()| None);
            };
            self.rest = chunk.and_then(to_arrow).map_err(|error| self.reader.failure(&error))?;
        }
        let rows = self.rest.len().min(self.task.batch_size.max(1));
        let fields = self.rest.fields().iter().map(|field| field.as_ref().clone());
        let columns: Vec<(Field, ArrayRef)> =
            fields.zip(self.rest.columns().iter().map(|array| array.slice(0, rows))).collect();
        self.rest = self.rest.slice(rows, self.rest.len() - rows);
        let first = self.task.split.first + self.rows_read;
        self.rows_read += rows as u64;
        self.reader.source.check_rows(&self.task.split, self.rows_read, false)?;
        self.reader.source.batch(&self.task, first, &columns).map(Some)
    }
}

/// Fetches bytes for the library.
#[derive(Clone)]
struct Reader {
    source: Source,
    /// The store's first error, whose kind the library would lose.
    store_error: Arc<OnceLock<Error>>,
}

impl Reader {
    fn new(file: SourceFile) -> Self {
        Self { source: Source { file, format: Format::Vortex }, store_error: Arc::default() }
    }

    async fn open(&self) -> Result<VortexFile> {
        let options = SESSION.open_options().with_file_size(self.source.file.size());
        options.open(Arc::new(self.clone())).await.map_err(|error| self.failure(&error))
    }

    fn fields(&self, file: &VortexFile) -> Result<Vec<Field>> {
        let dtype = file.dtype();
        if !dtype.is_struct() {
            return Err(self.source.unreadable(format_args!("it holds values of type {dtype}, not columns")));
        }
        let session: &VortexSession = &SESSION;
        let schema = session.arrow().to_arrow_schema(dtype).map_err(|error| self.failure(&error))?;
        let fields = schema.fields().iter().map(|field| field.as_ref().clone());
        // A row that is NULL as a whole is NULL in every column.
        Ok(fields.map(|field| if dtype.is_nullable() { field.with_nullable(true) } else { field }).collect())
    }

    fn failure(&self, error: &VortexError) -> Error {
        // A backtrace may follow the first line.
        let unreadable = || self.source.unreadable(error.to_string().lines().next().unwrap_or_default());
        self.store_error.get().cloned().unwrap_or_else(unreadable)
    }
}

impl VortexReadAt for Reader {
    fn coalesce_config(&self) -> Option<CoalesceConfig> {
        Some(CoalesceConfig::file())
    }

    fn concurrency(&self) -> usize {
        CONCURRENT_READS
    }

    fn size(&self) -> BoxFuture<'static, VortexResult<u64>> {
        std::future::ready(Ok(self.source.file.size())).boxed()
    }

    fn read_at(
        &self,
        offset: u64,
        length: usize,
        alignment: Alignment,
    ) -> BoxFuture<'static, VortexResult<BufferHandle>> {
        let (file, store_error) = (self.source.file.clone(), Arc::clone(&self.store_error));
        async move {
            let end = offset.saturating_add(length as u64);
            if end > file.size() {
                return Err(VortexError::from(std::io::Error::other("its data lies outside the file")));
            }
            match file.range(offset..end).await {
                Ok(bytes) => Ok(BufferHandle::new_host(ByteBuffer::copy_from_aligned(bytes, alignment))),
                Err(error) => Err(VortexError::from(std::io::Error::other(store_error.get_or_init(|| error).clone()))),
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;
    use arrow::{
        array::{Int64Array, StringViewArray},
        datatypes::DataType,
    };
    use vortex::{array::stream::ArrayStreamAdapter, file::WriteOptionsSessionExt};

    use super::{
        super::binary::fixtures::{file, load},
        *,
    };

    async fn written() -> Vec<u8> {
        let ids: ArrayRef = Arc::new(Int64Array::from(vec![1, 2, 300]));
        let names: ArrayRef = Arc::new(StringViewArray::from(vec![Some("a"), None, Some("c")]));
        let rows = RecordBatch::try_from_iter([("id", ids), ("name", names)]).unwrap();
        let (schema, session): (_, &VortexSession) = (rows.schema(), &SESSION);
        let array = session.arrow().from_arrow_record_batch(rows, &schema).unwrap();
        let rows = ArrayStreamAdapter::new(array.dtype().clone(), stream::iter([Ok(array)]));
        let mut bytes = Vec::new();
        session.write_options().write(&mut bytes, rows).await.unwrap();
        bytes
    }

    #[tokio::test]
    async fn columns_are_selected_and_converted() {
        let file = file(written().await).await;
        let rows = load(&file, Format::Vortex, &[(1, DataType::Utf8View), (0, DataType::Int32)]).await.unwrap();
        assert_eq!(rows, ["a|1", "NULL|2", "c|300"]);
        let error = load(&file, Format::Vortex, &[(0, DataType::Int8)]).await.unwrap_err();
        assert!(error.message.contains("file data, row 3, column `id`"), "{error}");
    }

    #[tokio::test]
    async fn a_truncated_file_is_invalid() {
        let bytes = written().await;
        for length in [0, 3, bytes.len() - 1] {
            let error = load(&file(bytes[..length].to_vec()).await, Format::Vortex, &[]).await.unwrap_err();
            assert_eq!(error.kind, ErrorKind::Invalid, "{error}");
            assert!(error.message.contains("file data cannot be read as Vortex"), "{error}");
        }
    }
}
