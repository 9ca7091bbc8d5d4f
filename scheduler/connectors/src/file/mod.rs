//! Files as a source: they are listed, inspected, merged into one schema and scanned as a table.
pub mod csv_format;
mod hive;
mod http;
mod listed;
mod listing;
mod merge;
mod misfit;
mod provider;
mod splits;
#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use ancho_common::{
    error::{Error, Result, is_corrupt_parquet, is_file_changed, panic_text},
    files::{self, Inspect, Inspection},
    object_stores::{SourceFile, open_store},
    plan::file_scan::{ColumnMapping, FileOrigin, FileVersion, ScanFile},
    source::{Format, Location, ReadOptions, SourceSpec},
};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{
    catalog::TableProvider,
    common::{
        runtime::SpawnedTask,
        tree_node::{Transformed, TransformedResult},
    },
    datasource::{provider_as_source, source_as_provider},
    execution::SessionState,
    logical_expr::LogicalPlan,
};
use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use object_store::{ObjectMeta, ObjectStore};

use self::{
    hive::Directory,
    merge::{Merger, Placement, check_digits},
    provider::FileTable,
};
pub use self::{
    listed::{Listing, with_last_modified},
    misfit::{first_misfit, why_no_time},
    splits::{SplitReader, Splits},
};
use crate::connector::{Columns, Connector};

/// Files of which only the footer is read, inspected at the same time.
const FOOTERS_AT_ONCE: usize = 16;

/// The same for text files, which are read whole and need buffers.
const TEXTS_AT_ONCE: usize = 4;

/// Files in any format and store.
pub(crate) struct Files<'a>(pub &'a SourceSpec);

impl Connector for Files<'_> {
    fn open<'a>(&'a self, _: &'a SessionState, columns: Columns) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>> {
        Box::pin(async move { Listing::of(self.0).await?.open(columns).await })
    }
}

/// The files of a source as a table whose columns are those of all files together.
///
/// # Errors
/// `NotFound` if there is no such file, naming the source. Otherwise what keeps the files from being read.
pub async fn table(session: &SessionState, source: &SourceSpec) -> Result<Arc<dyn TableProvider>> {
    table_as(session, source, Ok).await
}

/// As [`table`], with the columns that `declared` makes of those that were found. They are matched by name, or by
/// position in files without a header.
///
/// # Errors
/// As [`table`], and those of `declared`.
pub async fn table_as(
    _session: &SessionState,
    source: &SourceSpec,
    declared: impl FnOnce(SchemaRef) -> Result<SchemaRef>,
) -> Result<Arc<dyn TableProvider>> {
    let found = open(source, Columns::Inferred { declared: Vec::new(), stored: None }).await?;
    let schema = declared(Arc::clone(&found.schema))?;
    let columns: Vec<Option<usize>> = if lacks_header(&found.origin.options) {
        (0..schema.fields().len()).map(Some).collect()
    } else {
        schema.fields().iter().map(|field| found.schema.index_of(field.name()).ok()).collect()
    };
    Ok(Arc::new(found.select(schema, &columns)))
}

/// The files that [`table`] would read from the source's store, sorted by path.
///
/// # Errors
/// `NotFound` if there is none. Otherwise what keeps them from being listed.
pub async fn list(store: &dyn ObjectStore, source: &SourceSpec) -> Result<Vec<ObjectMeta>> {
    let options = source.read_options().ok_or_else(|| Error::internal("a snapshot was to be listed as files"))?;
    listing::list(store, &source.from, &options).await
}

/// The table with the columns that `choose` makes of its own, in which converted ones such as maps and durations have
/// the files' types. They are matched by name.
///
/// # Errors
/// Those of `choose`.
pub fn with_unsupported_types(
    files: Arc<dyn TableProvider>,
    choose: impl FnOnce(&Schema) -> Result<SchemaRef>,
) -> Result<Arc<dyn TableProvider>> {
    let Some(table) = files.downcast_ref::<FileTable>().filter(|table| !table.unsupported.is_empty()) else {
        return Ok(files);
    };
    let own = table.schema.fields().iter().map(|field| {
        let data_type = table.unsupported.get(field.name()).unwrap_or(field.data_type());
        field.as_ref().clone().with_data_type(data_type.clone())
    });
    let schema = choose(&Schema::new(own.collect::<Vec<_>>()))?;
    let columns: Vec<Option<usize>> =
        schema.fields().iter().map(|field| table.schema.index_of(field.name()).ok()).collect();
    Ok(Arc::new(table.select(schema, &columns)))
}

/// The plan with each text file read from start to end by one stream. A write to a table with a primary key needs that
/// for the last row of a key to win.
///
/// # Errors
/// Never; the library's signature allows it.
pub fn in_file_order(plan: LogicalPlan) -> Result<LogicalPlan> {
    let ordered = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::TableScan(mut scan) = node else { return Ok(Transformed::no(node)) };
        let provider = source_as_provider(&scan.source).ok();
        let table = provider.as_ref().and_then(|provider| provider.downcast_ref::<FileTable>());
        let Some(mut table) = table.filter(|table| is_text(&table.origin.options)).cloned() else {
            return Ok(Transformed::no(LogicalPlan::TableScan(scan)));
        };
        for file in &mut table.files {
            file.in_order = true;
        }
        scan.source = provider_as_source(Arc::new(table));
        Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
    });
    Ok(ordered.data()?)
}

/// The label of a failed load in metrics, if a file is at fault. One that was overwritten is read by a retry, which lists
/// the files again.
#[must_use]
pub fn failure_reason(error: &Error) -> Option<&'static str> {
    if is_file_changed(error) {
        return Some("object_generation_changed");
    }
    is_corrupt_parquet(error).then_some("parquet_decode")
}

fn is_text(options: &ReadOptions) -> bool {
    matches!(options.format, Format::Csv | Format::Jsonl)
}

fn lacks_header(options: &ReadOptions) -> bool {
    options.format == Format::Csv && !options.csv.has_header
}

/// A listed file and what is to be found out about it.
struct Listed {
    file: SourceFile,
    directories: Vec<Directory>,
    wanted: Inspect,
}

async fn open(source: &SourceSpec, columns: Columns) -> Result<FileTable> {
    open_all(source, std::slice::from_ref(&source.from), columns).await
}

/// The files of several locations in the store of `source`, each once.
async fn open_all(source: &SourceSpec, locations: &[Location], columns: Columns) -> Result<FileTable> {
    let (options, store) = (read_options(source)?, open_store(source)?);
    let (mut found, mut seen) = (Vec::new(), HashSet::new());
    for location in locations {
        let files = listing::list(store.as_ref(), location, &options).await?;
        found.extend(files.into_iter().filter(|meta| seen.insert(meta.location.clone())));
    }
    inspect_files(source, store, found, locations.len() == 1, columns).await
}

fn read_options(source: &SourceSpec) -> Result<ReadOptions> {
    source.read_options().ok_or_else(|| Error::internal("a snapshot was to be read as files"))
}

/// The files that were `found` as one table.
async fn inspect_files(
    source: &SourceSpec,
    store: Arc<dyn ObjectStore>,
    found: Vec<ObjectMeta>,
    one_location: bool,
    columns: Columns,
) -> Result<FileTable> {
    let from = &source.from;
    let s3 = source.s3.clone().unwrap_or_default();
    let origin = FileOrigin { from: from.clone(), s3, options: read_options(source)? };
    let options = Arc::new(origin.options.clone());

    let inferred = matches!(columns, Columns::Inferred { .. });
    let must_share = inferred && options.format == Format::Csv;
    let mut merger = Merger::new(columns, lacks_header(&options));
    let mut listed = Vec::new();
    for meta in found {
        // A text file without a byte has no rows and no columns; in a binary format it is corrupt.
        if meta.size == 0 && is_text(&options) {
            continue;
        }
        let path = meta.location.to_string();
        let named_alone = one_location && path == from.path().trim_start_matches('/');
        let has_directories = options.hive_partitioning && !(named_alone && inferred);
        let directories = if has_directories { hive::directories(&path) } else { Vec::new() };
        // Without a header, a file that is named alone is first expected to have all columns.
        let wanted = merger.inspect(if named_alone { &[] } else { directories.as_slice() });
        let file = SourceFile::new(Arc::clone(&store), meta, origin.name_of(&path));
        listed.push(Listed { file, wanted, directories });
    }

    let at_once = if is_text(&options) { TEXTS_AT_ONCE } else { FOOTERS_AT_ONCE };
    let mut inspected = inspect_all(listed, Arc::clone(&options), at_once);
    let mut mappings: HashMap<ColumnMapping, usize> = HashMap::new();
    let (mut files, mut any_column) = (Vec::new(), false);
    while let Some((Listed { file, directories, .. }, inspection)) = inspected.try_next().await? {
        let columns = &inspection.columns;
        if columns.is_empty() && inspection.splits.is_empty() {
            continue;
        }
        if must_share && any_column && !columns.is_empty() && !merger.knows_any(columns) {
            return Err(Error::invalid(format!(
                "file {} shares no column with the files before it, so its first line may be a row; add a header, \
                 set csv_has_header to false if no file has one, or load the files separately",
                file.name()
            )));
        }
        any_column |= !columns.is_empty();
        let Placement { mapping, constants } = merger.add(file.name(), columns, &directories)?;
        for (index, field) in merger.exact_in(&mapping) {
            check_digits(&file, &options, &inspection, index, &field).await?;
        }
        let Inspection { splits, layout, .. } = inspection;
        let next = mappings.len();
        let mapping = *mappings.entry(mapping).or_insert(next);
        let file = FileVersion::from(file.meta());
        files.push(ScanFile { file, layout, mapping, constants, splits, in_order: false });
    }
    if !any_column {
        return Err(Error::invalid(format!("{from} holds empty files only, which do not tell the columns")));
    }

    let (schema, order) = merger.finish(&from.to_string())?;
    let mut mappings: Vec<(ColumnMapping, usize)> = mappings.into_iter().collect();
    mappings.sort_by_key(|(_, number)| *number);
    let mappings = mappings.into_iter().map(|(mapping, _)| mapping).collect();
    let unsupported = merger.unsupported(&schema, &order);
    let unordered = FileTable { origin, store, schema: Arc::new(Schema::empty()), mappings, files, unsupported };
    let table = unordered.select(schema, &order.into_iter().map(Some).collect::<Vec<_>>());
    table.check_constants()?;
    if let Err(inexact) = merger.check_exact() {
        // A value that does not convert at all has a better error, which names its line.
        Splits::of(table).check().await?;
        return Err(inexact);
    }
    Ok(table)
}

/// Inspects files in parallel, and returns them in order.
fn inspect_all(
    listed: Vec<Listed>,
    options: Arc<ReadOptions>,
    at_once: usize,
) -> stream::BoxStream<'static, Result<(Listed, Inspection)>> {
    stream::iter(listed).map(move |listed| inspect(listed, Arc::clone(&options))).buffered(at_once).boxed()
}

async fn inspect(listed: Listed, options: Arc<ReadOptions>) -> Result<(Listed, Inspection)> {
    let (file, wanted) = (listed.file.clone(), listed.wanted.clone());
    match SpawnedTask::spawn(async move { files::inspect(&file, &options, &wanted).await }).await {
        Ok(inspection) => Ok((listed, inspection?)),
        // A corrupt file may make a library panic.
        Err(stopped) => Err(match stopped.try_into_panic() {
            Ok(panic) => Error::invalid(format!("file {} cannot be read: {}", listed.file.name(), panic_text(&*panic))),
            Err(_) => Error::unavailable("the scheduler is stopping"),
        }),
    }
}
