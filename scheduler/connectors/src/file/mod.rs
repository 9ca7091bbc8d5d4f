//! Files as a source: they are listed, inspected, merged into one schema and scanned as a table.
mod http;
mod listed;
mod misfit;
mod provider;
mod splits;
#[cfg(test)]
mod tests;

use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    error::{Error, FileFault, Result},
    object_stores::{SourceFile, open_store},
    source::{Location, ReadOptions, SourceSpec},
    tree::PlanTree,
};
use ancho_files::{Columns, Survey, is_text, listing, scan::FileOrigin, survey};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{
    catalog::TableProvider,
    common::tree_node::{Transformed, TransformedResult},
    datasource::{provider_as_source, source_as_provider},
    execution::SessionState,
    logical_expr::LogicalPlan,
};
use futures::future::BoxFuture;
use object_store::{ObjectMeta, ObjectStore};

use self::provider::FileTable;
pub use self::{
    listed::{Listing, modified_after, with_file_names, with_last_modified},
    misfit::{first_misfit, why_no_time},
    splits::{SplitReader, Splits, first_null},
};
use crate::connector::Connector;

/// Files in any format and store.
pub(crate) struct Files<'a>(pub &'a SourceSpec);

impl Connector for Files<'_> {
    fn open<'a>(&'a self, _: &'a SessionState, columns: Columns) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>> {
        Box::pin(async move { Listing::of(self.0).await?.open(columns).await })
    }
}

/// The files of a source in its store, sorted by path.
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
    let Some(table) = FileTable::of(files.as_ref()).filter(|table| !table.unsupported.is_empty()) else {
        return Ok(files);
    };
    let own = table.schema.fields().iter().map(|field| {
        let data_type = table.unsupported.get(field.name()).unwrap_or(field.data_type());
        field.as_ref().clone().with_data_type(data_type.clone())
    });
    let schema = choose(&Schema::new(own.collect::<Vec<_>>()))?;
    let columns: Vec<Option<usize>> =
        schema.fields().iter().map(|field| table.schema.index_of(field.name()).ok()).collect();
    Ok(table.select(schema, &columns).into_provider())
}

/// The plan with each text file read from start to end by one stream. A write to a table with a primary key needs that
/// for the last row of a key to win.
///
/// # Errors
/// Never; the library's signature allows it.
pub fn in_file_order(plan: LogicalPlan) -> Result<LogicalPlan> {
    let ordered = plan.transform_plans_up(|node| {
        let LogicalPlan::TableScan(mut scan) = node else { return Ok(Transformed::no(node)) };
        let provider = source_as_provider(&scan.source).ok();
        let table = provider.as_deref().and_then(FileTable::of);
        let Some(mut table) = table.filter(|table| is_text(&table.origin.options)).cloned() else {
            return Ok(Transformed::no(LogicalPlan::TableScan(scan)));
        };
        for file in &mut table.files {
            file.in_order = true;
        }
        scan.source = provider_as_source(table.into_provider());
        Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
    });
    Ok(ordered.data()?)
}

/// What was decided about a table of files without being stated.
#[must_use]
pub fn notes(table: &dyn TableProvider) -> &[String] {
    FileTable::of(table).map(|table| table.notes.as_slice()).unwrap_or_default()
}

/// The rows and stored bytes of a table of files. Rows that were not counted are guessed.
#[must_use]
pub fn rows_and_bytes(table: &dyn TableProvider) -> Option<(u64, u64)> {
    const BYTES_PER_ROW: u64 = 100;
    let files = &FileTable::of(table)?.files;
    let rows = files.iter().map(|file| file.rows().unwrap_or_else(|| file.bytes() / BYTES_PER_ROW));
    Some((rows.fold(0, u64::saturating_add), files.iter().map(|file| file.bytes()).fold(0, u64::saturating_add)))
}

/// The label of a failed load in metrics, if a file is at fault. One that was overwritten is read by a retry, which lists
/// the files again.
#[must_use]
pub fn failure_reason(error: &Error) -> Option<&'static str> {
    error.file_fault().map(|fault| match fault {
        FileFault::Changed => "object_generation_changed",
        FileFault::CorruptParquet => "parquet_decode",
    })
}

async fn open_all(source: &SourceSpec, locations: &[Location], columns: Columns, key: &[String]) -> Result<FileTable> {
    let (store, found) = list_all(source, locations).await?;
    inspect_files(source, store, found, locations.len() == 1, (columns, key)).await
}

/// The text files at `locations`, and how they are read.
pub async fn text_files(source: &SourceSpec, locations: &[Location]) -> Result<(ReadOptions, Vec<SourceFile>)> {
    let origin = FileOrigin { from: source.from.clone(), s3: Default::default(), options: read_options(source)? };
    if !is_text(&origin.options) {
        return Err(Error::unsupported("it needs CSV or JSON"));
    }
    let (store, found) = list_all(source, locations).await?;
    let named = found.into_iter().map(|meta| (origin.name_of(meta.location.as_ref()), meta));
    let files = named.map(|(name, meta)| SourceFile::new(Arc::clone(&store), meta, name)).collect();
    Ok((origin.options, files))
}

/// The files of several locations in the store of `source`, each once.
async fn list_all(source: &SourceSpec, locations: &[Location]) -> Result<(Arc<dyn ObjectStore>, Vec<ObjectMeta>)> {
    let (options, store) = (read_options(source)?, open_store(source)?);
    let (mut found, mut seen) = (Vec::new(), HashSet::new());
    for location in locations {
        let files = listing::list(store.as_ref(), location, &options).await?;
        found.extend(files.into_iter().filter(|meta| seen.insert(meta.location.clone())));
    }
    Ok((store, found))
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
    (columns, key): (Columns, &[String]),
) -> Result<FileTable> {
    let s3 = source.s3.clone().unwrap_or_default();
    let origin = FileOrigin { from: source.from.clone(), s3, options: read_options(source)? };
    let Survey { schema, order, mappings, files, unsupported, exact, notes } =
        survey(&origin, &store, found, one_location, (columns, key)).await?;
    let unordered =
        FileTable { origin, store, schema: Arc::new(Schema::empty()), mappings, files, unsupported, notes: Vec::new() };
    let table = unordered.select(schema, &order.into_iter().map(Some).collect::<Vec<_>>());
    table.check_constants()?;
    if let Err(inexact) = exact {
        // A value that does not convert at all has a better error, which names its line.
        Splits::of(table).check().await?;
        return Err(inexact);
    }
    Ok(FileTable { notes, ..table })
}
