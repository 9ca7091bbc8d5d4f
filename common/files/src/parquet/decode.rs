//! Decodes the row groups of a split and converts them to the task's types.
use std::{ops::Range, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    object_stores::SourceFile,
};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema},
};
use bytes::Bytes;
use futures::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use object_store::coalesce_ranges;
use parquet::{
    arrow::{
        ParquetRecordBatchStreamBuilder, ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions},
        async_reader::{AsyncFileReader, ParquetRecordBatchStream},
    },
    errors::{ParquetError, Result as ParquetResult},
    file::metadata::ParquetMetaData,
};

use super::{
    super::{
        binary::{Source, as_view},
        format::{ReadTask, Split},
    },
    footer::Footer,
    leaves::{FileColumn, lacks_int96_unit, without_dictionaries},
    logical::Logical,
};

/// Column chunks that lie closer than this are fetched with one request.
const COALESCE_BYTES: u64 = 256 << 10;
/// Batches of large rows are cut to about this size.
const BATCH_BYTES: u64 = 32 << 20;
/// Of the average row in a row group, uncompressed.
const MAX_ROW_BYTES: u64 = 512 << 20;
/// Rows of a batch that is read only for its types.
const OBSERVED_ROWS: usize = 8192;

/// Reads the footer and starts on the split.
pub(super) async fn open(source: Source, task: ReadTask) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let footer = Footer::read(&source, false).await?;
    start(source, task, footer)
}

/// Starts on the split.
pub(super) fn start(source: Source, task: ReadTask, footer: Footer) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let decoder = Decoder::new(source, task, footer)?;
    let batches = stream::try_unfold(decoder, |mut decoder| async move {
        let batch = decoder.next_batch().await?;
        Ok::<_, Error>(batch.map(|batch| (batch, decoder)))
    });
    Ok(batches.boxed())
}

/// The file's columns, with nanoseconds as the unit of the INT96 leaves whose values have any.
pub(super) async fn with_int96_units(source: Source, footer: Footer) -> Result<Vec<FileColumn>> {
    let mut all = footer.columns.clone();
    let columns: Vec<usize> = (0..all.len()).filter(|index| all[*index].has_coarse_int96()).collect();
    if columns.is_empty() || !lacks_int96_unit(footer.metadata.file_metadata()) {
        return Ok(all);
    }
    let fields: Vec<Field> = columns.iter().map(|index| all[*index].described()).collect();
    let split = Split { range: 0..footer.metadata.num_row_groups() as u64, first: 1, rows: None, bytes: 0 };
    let schema = Arc::new(Schema::new(fields));
    let task = ReadTask { split, layout: String::new(), schema, columns: columns.clone(), batch_size: OBSERVED_ROWS };
    let mut decoder = Decoder::new(source, task, footer)?;
    while columns.iter().any(|index| all[*index].has_coarse_int96()) {
        let Some(batch) = decoder.batches.next().await else { break };
        let batch = batch.map_err(|error| failure(&decoder.source, error))?;
        for (index, array) in columns.iter().zip(batch.columns()) {
            all[*index].observe(array);
        }
    }
    Ok(all)
}

struct Decoder {
    source: Source,
    task: ReadTask,
    batches: ParquetRecordBatchStream<Chunks>,
    /// For each field of the task, its position in the library's batches and its column.
    columns: Vec<(usize, FileColumn, Logical)>,
    rows_read: u64,
}

impl Decoder {
    fn new(source: Source, task: ReadTask, footer: Footer) -> Result<Self> {
        let Footer { metadata, columns, .. } = footer;
        let logical = Logical::of_columns(metadata.file_metadata(), &columns);
        let mut selected = task.columns.clone();
        selected.sort_unstable();
        selected.dedup();
        if selected.last() >= Some(&columns.len()) || task.split.range.end > metadata.num_row_groups() as u64 {
            return Err(source.unreadable("it changed while it was being read"));
        }
        let leaves_of = |column: &FileColumn| column.first_leaf..column.first_leaf + column.leaves.len();
        let leaves: Vec<usize> = selected.iter().flat_map(|index| leaves_of(&columns[*index])).collect();
        let groups = task.split.range.start as usize..task.split.range.end as usize;
        let groups: Vec<usize> = groups.filter(|group| metadata.row_group(*group).num_rows() > 0).collect();
        let row_bytes = groups.iter().map(|group| row_bytes(&metadata, *group, &leaves)).max().unwrap_or(0);
        if row_bytes > MAX_ROW_BYTES {
            return Err(source.unreadable(format_args!("it has rows larger than {} MiB", MAX_ROW_BYTES >> 20)));
        }
        let batch_size = task.batch_size.min((BATCH_BYTES / row_bytes.max(1)) as usize).max(1);

        let projection = ProjectionMask::leaves(metadata.file_metadata().schema_descr(), leaves);
        let metadata = Arc::new(metadata);
        let chunks = Chunks { file: source.file.clone(), metadata: Arc::clone(&metadata) };
        let typed = with_decoded_types(metadata, &task).map_err(|error| failure(&source, error))?;
        let batches = ParquetRecordBatchStreamBuilder::new_with_metadata(chunks, typed)
            .with_projection(projection)
            .with_row_groups(groups)
            .with_batch_size(batch_size)
            .build()
            .map_err(|error| failure(&source, error))?;
        let position = |index: usize| selected.partition_point(|other| *other < index);
        let columns =
            task.columns.iter().map(|index| (position(*index), columns[*index].clone(), logical[*index])).collect();
        Ok(Self { source, task, batches, columns, rows_read: 0 })
    }

    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let batch = self.batches.next().await.transpose().map_err(|error| failure(&self.source, error))?;
        let first = self.task.split.first + self.rows_read;
        self.rows_read += batch.as_ref().map_or(0, RecordBatch::num_rows) as u64;
        self.source.check_rows(&self.task.split, self.rows_read, batch.is_none())?;
        let Some(batch) = batch else { return Ok(None) };
        let mut arrays = Vec::with_capacity(self.columns.len());
        for ((position, column, logical), to) in self.columns.iter().zip(self.task.schema.fields()) {
            let finished = column.finish(batch.schema_ref().field(*position), batch.column(*position), to.data_type());
            let finished = finished.and_then(|finished| logical.finish(finished, to));
            arrays.push(finished.map_err(|bad| self.source.bad_value(to.name(), first, &bad))?);
        }
        self.source.batch(&self.task, first, &arrays).map(Some)
    }
}

/// The average uncompressed size of these leaves in a row of a group that has rows.
fn row_bytes(metadata: &ParquetMetaData, group: usize, leaves: &[usize]) -> u64 {
    let group = metadata.row_group(group);
    let sizes = leaves.iter().map(|leaf| group.column(*leaf).uncompressed_size().max(0) as u64);
    sizes.fold(0, u64::saturating_add) / group.num_rows() as u64
}

/// Has the library decode the task's columns straight to their target types, where it can.
fn with_decoded_types(metadata: Arc<ParquetMetaData>, task: &ReadTask) -> ParquetResult<ArrowReaderMetadata> {
    let default = ArrowReaderMetadata::try_new(Arc::clone(&metadata), ArrowReaderOptions::new())?;
    let mut fields: Vec<Field> = default.schema().fields().iter().map(|field| field.as_ref().clone()).collect();
    for (index, to) in task.columns.iter().zip(task.schema.fields()) {
        let data_type = decoded_type(default.schema().field(*index).data_type(), to.data_type());
        fields[*index].set_data_type(data_type);
    }
    let schema = Schema::new(fields);
    if schema.fields() == default.schema().fields() {
        return Ok(default);
    }
    ArrowReaderMetadata::try_new(metadata, ArrowReaderOptions::new().with_schema(Arc::new(schema)))
}

/// The file's own dictionary types are not used: their keys may be too small for a batch.
fn decoded_type(stored: &DataType, target: &DataType) -> DataType {
    let plain = without_dictionaries(stored);
    match target {
        DataType::Dictionary(keys, values) if **keys == DataType::Int32 && **values == plain => match plain {
            DataType::Utf8 | DataType::LargeUtf8 => target.clone(),
            _ => plain,
        },
        _ if as_view(target) == as_view(&plain) => target.clone(),
        _ => as_view(&plain),
    }
}

/// An error of the store keeps its kind; all others are the file's fault.
fn failure(source: &Source, error: ParquetError) -> Error {
    match error {
        ParquetError::External(cause) => match cause.downcast::<Error>() {
            Ok(error) => *error,
            Err(cause) => source.unreadable(cause),
        },
        ParquetError::General(cause) | ParquetError::ArrowError(cause) => source.unreadable(cause),
        other => source.unreadable(other),
    }
}

/// Fetches column chunks for the library.
struct Chunks {
    file: SourceFile,
    metadata: Arc<ParquetMetaData>,
}

fn external(error: Error) -> ParquetError {
    ParquetError::External(Box::new(error))
}

impl AsyncFileReader for Chunks {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, ParquetResult<Bytes>> {
        async move { self.file.range(range).await.map_err(external) }.boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, ParquetResult<Vec<Bytes>>> {
        let file = &self.file;
        async move { coalesce_ranges(&ranges, |range| file.range(range), COALESCE_BYTES).await.map_err(external) }
            .boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, ParquetResult<Arc<ParquetMetaData>>> {
        std::future::ready(Ok(Arc::clone(&self.metadata))).boxed()
    }
}
