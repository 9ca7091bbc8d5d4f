//! What the Parquet and Vortex readers share: column names and types, splits, conversion and errors.
use std::{any::Any, collections::HashSet, fmt::Display, panic::AssertUnwindSafe, sync::Arc};

use ancho_core::{
    convert::{BadValue, convert, storable_type},
    error::{Condition, Error, FileFault, Result, panic_text},
    limits::types::nested_fields,
    object_stores::SourceFile,
    parameters::TypeFlag,
    schema::with_small_lists,
    source::Format,
    storable,
};
use arrow::{
    array::{Array, ArrayRef, RecordBatch, RecordBatchOptions},
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Field},
    util::display::{DurationFormat, FormatOptions},
};
use futures::{
    FutureExt, Stream, StreamExt,
    stream::{self, BoxStream},
};

use super::{
    format::{Column, ReadTask, Split, Values},
    marked,
    write::json_texts,
};

const EXTENSION_NAME: &str = "ARROW:extension:name";
const UUID: &str = "arrow.uuid";

/// A file is cut into about this many splits, within the bounds below.
const SPLITS_PER_FILE: u64 = 16;
const MIN_SPLIT_BYTES: u64 = 1 << 20;
const MAX_SPLIT_BYTES: u64 = 32 << 20;
/// Rows that compress well are still work.
const MAX_SPLIT_ROWS: u64 = 1 << 20;

/// A file and the format in which it is read.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub file: SourceFile,
    pub format: Format,
}

impl Source {
    /// The file's content is at fault.
    pub fn unreadable(&self, cause: impl Display) -> Error {
        let error = Error::invalid(format!("file {} cannot be read as {}: {cause}", self.file.name(), self.format));
        if self.format == Format::Parquet { error.with_file_fault(FileFault::CorruptParquet) } else { error }
    }

    /// `first` is the number of the array's first row in the file.
    pub fn bad_value(&self, column: &str, first: u64, bad: &BadValue) -> Error {
        let (name, row) = (self.file.name(), first + bad.row as u64);
        Error::invalid(format!("file {name}, row {row}, column `{column}`: {}", bad.message))
    }

    fn panicked(&self, panic: &(dyn Any + Send)) -> Error {
        self.unreadable(panic_text(panic))
    }

    /// The libraries panic on some corrupt files.
    pub async fn catch_panics<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|panic| Err(self.panicked(&*panic)))
    }

    /// As [`Self::catch_panics`], for a stream.
    pub fn catch_stream_panics(
        self,
        batches: impl Stream<Item = Result<RecordBatch>> + Send + 'static,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        let caught = AssertUnwindSafe(batches).catch_unwind();
        caught.map(move |batch| batch.unwrap_or_else(|panic| Err(self.panicked(&*panic)))).boxed()
    }

    /// The columns of a file that has these fields.
    pub fn columns(&self, fields: &[Field]) -> Result<Vec<Column>> {
        let mut names = HashSet::new();
        if let Some(twice) = fields.iter().find(|field| !field.name().is_empty() && !names.insert(field.name().clone()))
        {
            return Err(Error::invalid(format!(
                "file {} has two columns named `{}`; give each column a name of its own",
                self.file.name(),
                twice.name()
            )));
        }
        let columns = fields.iter().enumerate().map(|(index, field)| {
            let mut name = field.name().clone();
            if name.is_empty() {
                name = format!("column_{}", index + 1);
                while !names.insert(name.clone()) {
                    name.push('_');
                }
            }
            let viewed = without_extension(field).with_data_type(as_view(field.data_type()));
            let data_type = with_small_lists(&storable_type(&viewed));
            let unsupported = unsupported_type(field.data_type()).filter(|_| self.format == Format::Parquet);
            let nullable = field.is_nullable();
            Column { name, values: Values::Typed { data_type, nullable, unsupported } }
        });
        Ok(columns.collect())
    }

    /// Converts one array for each field of the task. `first` is the number of their first row in the file.
    pub fn batch(&self, task: &ReadTask, first: u64, columns: &[(Field, ArrayRef)]) -> Result<RecordBatch> {
        let mut arrays = Vec::with_capacity(columns.len());
        for ((from, array), to) in columns.iter().zip(task.schema.fields()) {
            let failed = |bad: BadValue| self.bad_value(to.name(), first, &bad);
            let array = if marked::is_json(to) && !is_json_text(from.data_type()) {
                as_json(from, array, to).map_err(failed)?
            } else if let Some(strings) = durations_as_strings(array, to.data_type()) {
                strings
            } else {
                convert(array, &without_extension(from), to.data_type()).map_err(failed)?
            };
            let array = marked::checked(to, array).map_err(|bad| {
                let message = format!("{}; a column of the type TEXT{TypeFlag} takes it", bad.message);
                failed(BadValue { message, ..bad }).with(Condition::BadCast)
            })?;
            if !to.is_nullable()
                && array.null_count() > 0
                && let Some(row) = (0..array.len()).find(|row| array.is_null(*row))
            {
                return Err(failed(BadValue { row, message: "NULL is not allowed".to_owned() }));
            }
            arrays.push(array);
        }
        RecordBatch::try_new(Arc::clone(&task.schema), arrays).map_err(|error| self.unreadable(error))
    }

    /// Fails unless the rows read so far agree with the split's count.
    pub fn check_rows(&self, split: &Split, read: u64, finished: bool) -> Result<()> {
        match split.rows {
            Some(rows) if read > rows || (finished && read < rows) => Err(self.unreadable(format_args!(
                "it is corrupt: its metadata counts {rows} rows from row {}, but {read} were read",
                split.first
            ))),
            _ => Ok(()),
        }
    }
}

/// The type, if `CREATE TABLE` could not store it either.
fn unsupported_type(data_type: &DataType) -> Option<DataType> {
    let data_type = match data_type {
        DataType::Null | DataType::FixedSizeBinary(_) => return None,
        DataType::Dictionary(_, values) => DataType::Dictionary(Box::new(DataType::Int32), values.clone()),
        other => with_small_lists(other),
    };
    storable::check_column(&Field::new("c", data_type.clone(), true)).is_err().then_some(data_type)
}

/// Whether values of this type are taken to be the text of JSON already.
fn is_json_text(data_type: &DataType) -> bool {
    let plain = storable::value_type(data_type);
    plain.is_string() || matches!(plain, DataType::Binary | DataType::LargeBinary | DataType::BinaryView)
}

fn has_fixed_bytes(data_type: &DataType) -> bool {
    matches!(data_type, DataType::FixedSizeBinary(_))
        || nested_fields(data_type).iter().any(|field| has_fixed_bytes(field.data_type()))
}

/// Other values for a `JSON` column: structs and maps are objects, and lists are arrays.
fn as_json(from: &Field, array: &ArrayRef, to: &Field) -> Result<ArrayRef, BadValue> {
    let from = without_extension(from);
    let texts = match json_texts(array) {
        Ok(texts) if !has_fixed_bytes(from.data_type()) => Ok(texts),
        // UUIDs, and maps whose keys are no strings.
        _ => json_texts(&convert(array, &from, &storable_type(&from))?),
    };
    let texts = texts.map_err(|error| BadValue { row: 0, message: format!("the values have no JSON: {error}") })?;
    convert(&texts, &Field::new("", texts.data_type().clone(), true), to.data_type())
}

/// Durations, and lists of them, as a cast in SQL writes them. `None` for other conversions and for values that fail.
fn durations_as_strings(array: &ArrayRef, to: &DataType) -> Option<ArrayRef> {
    let mut leaf = array.data_type();
    while let DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) = leaf {
        leaf = item.data_type();
    }
    if !to.is_string() || !matches!(leaf, DataType::Duration(_)) {
        return None;
    }
    let format_options = FormatOptions::new().with_duration_format(DurationFormat::Pretty).with_display_error(false);
    cast_with_options(array, to, &CastOptions { safe: false, format_options }).ok()
}

/// Marks 16 bytes as a UUID.
pub(super) fn as_uuid(field: Field) -> Field {
    let mut metadata = field.metadata().clone();
    metadata.insert(EXTENSION_NAME.to_owned(), UUID.to_owned());
    field.with_metadata(metadata)
}

/// Columns of extension types other than UUID load as the type that stores them.
fn without_extension(field: &Field) -> Field {
    let plain = Field::new(field.name(), field.data_type().clone(), field.is_nullable());
    if field.metadata().get(EXTENSION_NAME).is_some_and(|name| name == UUID) { as_uuid(plain) } else { plain }
}

/// The view type for strings and binaries; other types are unchanged.
pub(super) fn as_view(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Utf8 | DataType::LargeUtf8 => DataType::Utf8View,
        DataType::Binary | DataType::LargeBinary => DataType::BinaryView,
        other => other.clone(),
    }
}

/// The batches of a task without columns, which need no data.
pub(super) fn row_counts(task: &ReadTask, rows: u64) -> BoxStream<'static, Result<RecordBatch>> {
    let (schema, size) = (Arc::clone(&task.schema), task.batch_size.max(1));
    let batches = (0..rows).step_by(size).map(move |start| {
        let options = RecordBatchOptions::new().with_row_count(Some((rows - start).min(size as u64) as usize));
        RecordBatch::try_new_with_options(Arc::clone(&schema), Vec::new(), &options)
            .map_err(|error| Error::internal(error.to_string()))
    });
    stream::iter(batches).boxed()
}

/// Joins consecutive parts of a file into splits. Every split reads the footer again, so it is several times as large.
pub(super) fn join_parts(parts: impl IntoIterator<Item = Split>, file_bytes: u64, footer_bytes: u64) -> Vec<Split> {
    let least = footer_bytes.saturating_mul(8);
    let target = (file_bytes / SPLITS_PER_FILE).clamp(MIN_SPLIT_BYTES, MAX_SPLIT_BYTES);
    let has_room = |split: &Split, part: &Split| {
        split.bytes < least || (split.bytes + part.bytes <= target && split.rows < Some(MAX_SPLIT_ROWS))
    };
    let mut splits: Vec<Split> = Vec::new();
    for part in parts.into_iter().filter(|part| part.rows != Some(0)) {
        match splits.last_mut() {
            Some(split) if has_room(split, &part) => {
                split.range.end = part.range.end;
                split.rows = split.rows.zip(part.rows).map(|(a, b)| a + b);
                split.bytes += part.bytes;
            }
            _ => splits.push(part),
        }
    }
    splits
}

#[cfg(test)]
pub(super) mod fixtures {
    use ancho_core::source::ReadOptions;
    use arrow::{
        datatypes::Schema,
        util::display::{ArrayFormatter, FormatOptions},
    };
    use futures::TryStreamExt;
    use object_store::{ObjectStoreExt, memory::InMemory, path::Path};

    use super::{
        super::{Inspect, inspect, read},
        *,
    };

    /// A file named `data`.
    pub async fn file(bytes: Vec<u8>) -> SourceFile {
        let (store, path) = (InMemory::new(), Path::from("data"));
        store.put(&path, bytes.into()).await.unwrap();
        let meta = store.head(&path).await.unwrap();
        SourceFile::new(Arc::new(store), meta, "data".to_owned())
    }

    /// These columns in these types, read two rows at a time. Each row is its values joined by `|`.
    pub async fn load(file: &SourceFile, format: Format, wanted: &[(usize, DataType)]) -> Result<Vec<String>> {
        let options = Arc::new(ReadOptions::new(format));
        let found = inspect(file, &options, &Inspect::default()).await?;
        let fields = wanted.iter().map(|(index, to)| Field::new(&found.columns[*index].name, to.clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let (mut rows, style) = (Vec::new(), FormatOptions::new().with_null("NULL"));
        for split in found.splits {
            let columns = wanted.iter().map(|(index, _)| *index).collect();
            let task = ReadTask { split, layout: String::new(), schema: Arc::clone(&schema), columns, batch_size: 2 };
            let batches: Vec<RecordBatch> = read(file.clone(), Arc::clone(&options), task).try_collect().await?;
            for batch in batches {
                for row in 0..batch.num_rows() {
                    let show =
                        |array: &ArrayRef| ArrayFormatter::try_new(array, &style).unwrap().value(row).to_string();
                    rows.push(batch.columns().iter().map(show).collect::<Vec<_>>().join("|"));
                }
            }
        }
        Ok(rows)
    }
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{AsArray, DurationSecondArray},
        datatypes::TimeUnit,
    };

    use super::*;

    #[test]
    fn unsupported_types_are_marked() {
        let duration = DataType::Duration(TimeUnit::Second);
        for (data_type, marked) in [
            (duration.clone(), true),
            (DataType::new_list(duration, true), true),
            (DataType::new_list(DataType::FixedSizeBinary(16), true), true),
            (DataType::FixedSizeBinary(16), false),
            (DataType::Null, false),
            (DataType::Dictionary(Box::new(DataType::Int8), Box::new(DataType::Utf8)), false),
        ] {
            assert_eq!(unsupported_type(&data_type).is_some(), marked, "{data_type}");
        }
    }

    #[test]
    fn durations_become_the_strings_of_a_cast() {
        let durations: ArrayRef = Arc::new(DurationSecondArray::from(vec![61]));
        let strings = durations_as_strings(&durations, &DataType::Utf8).unwrap();
        assert_eq!(strings.as_string::<i32>().value(0), "0 days 0 hours 1 mins 1 secs");
        assert!(durations_as_strings(&durations, &DataType::Int64).is_none());
    }

    #[test]
    fn splits_cover_all_rows_and_grow_with_file_and_footer() {
        const MIB: u64 = 1 << 20;
        // Parts, bytes of each, bytes of the footer, splits.
        for (count, bytes, footer, expected) in
            [(100, 100, 0, 1), (8, 4 * MIB, 0, 8), (64, MIB, 0, 16), (1024, MIB, 0, 32), (1024, MIB, 16 * MIB, 8)]
        {
            let parts = (0..count).map(|n| Split { range: n..n + 1, first: n * 10 + 1, rows: Some(10), bytes });
            let splits = join_parts(parts, count * bytes, footer);
            assert_eq!(splits.len(), expected, "{count} parts of {bytes} bytes");
            assert_eq!(splits.iter().filter_map(|split| split.rows).sum::<u64>(), count * 10);
            assert!(splits.iter().all(|split| split.first == split.range.start * 10 + 1));
            assert!(splits.windows(2).all(|pair| pair[0].range.end == pair[1].range.start));
        }
    }
}
