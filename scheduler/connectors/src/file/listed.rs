//! Files that are listed but not read yet, so that a refresh can tell first whether any has changed.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    object_stores::open_store,
    source::SourceSpec,
    spec::LAST_MODIFIED,
};
use ancho_exec::plan::source_scan::source_error;
use ancho_files::{Columns, scan::ScanFile};
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use chrono::{DateTime, SecondsFormat, Utc};
use datafusion::catalog::TableProvider;
use object_store::{ObjectMeta, ObjectStore};

use super::{FileTable, inspect_files, list};

/// The files of a source at one moment.
#[derive(Debug, Clone)]
pub struct Listing {
    source: Arc<SourceSpec>,
    store: Arc<dyn ObjectStore>,
    files: Vec<ObjectMeta>,
}

impl Listing {
    /// Lists the files.
    ///
    /// # Errors
    /// As [`list`].
    pub async fn of(source: &SourceSpec) -> Result<Self> {
        if let Some(remote) = source.remote() {
            let (store, file) = ancho_sources::http::file::open(remote).await?;
            return Ok(Self { source: Arc::new(source.clone()), store, files: vec![file] });
        }
        let store = open_store(source)?;
        let files = list(store.as_ref(), source).await?;
        Ok(Self { source: Arc::new(source.clone()), store, files })
    }

    /// Sorted by path.
    #[must_use]
    pub fn files(&self) -> &[ObjectMeta] {
        &self.files
    }

    /// Without the files that were last modified before `time`.
    #[must_use]
    pub fn modified_since(&self, time: DateTime<Utc>) -> Self {
        let files = self.files.iter().filter(|file| file.last_modified >= time).cloned().collect();
        Self { source: Arc::clone(&self.source), store: Arc::clone(&self.store), files }
    }

    /// Inspects the files.
    ///
    /// # Errors
    /// As [`Connector::open`](crate::Connector::open).
    pub async fn open(&self, columns: Columns) -> Result<Arc<dyn TableProvider>> {
        self.open_with_key(columns, &[]).await
    }

    /// The same for a table with this primary key.
    pub async fn open_with_key(&self, columns: Columns, key: &[String]) -> Result<Arc<dyn TableProvider>> {
        let table =
            inspect_files(&self.source, Arc::clone(&self.store), self.files.clone(), true, (columns, key)).await;
        let table = table.map_err(|error| if self.source.remote().is_some() { source_error(error) } else { error })?;
        Ok(table.into_provider())
    }
}

/// The files with their modification times as a last column. Other tables, and files that have a column of that name, are
/// returned as they are. A filter on the column leaves out whole files.
///
/// # Errors
/// A file's path is not valid, which that of a listed file always is.
pub fn with_last_modified(files: Arc<dyn TableProvider>) -> Result<Arc<dyn TableProvider>> {
    let Some(table) = FileTable::of(files.as_ref()).filter(|table| table.schema.index_of(LAST_MODIFIED).is_err())
    else {
        return Ok(files);
    };
    let time = Field::new(LAST_MODIFIED, DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())), true);
    with_constant(table, time, |file| Ok(file.file.meta()?.last_modified.to_rfc3339_opts(SecondsFormat::Micros, true)))
}

/// Without the files that were last modified at `micros` since 1970, or before. Other tables are returned as they are.
#[must_use]
pub fn modified_after(files: &Arc<dyn TableProvider>, micros: i64) -> Arc<dyn TableProvider> {
    let Some(table) = FileTable::of(files.as_ref()) else { return Arc::clone(files) };
    let columns: Vec<Option<usize>> = (0..table.schema.fields().len()).map(Some).collect();
    let mut newer = table.select(Arc::clone(&table.schema), &columns);
    newer.files.retain(|file| !file.file.meta().is_ok_and(|meta| meta.last_modified.timestamp_micros() <= micros));
    newer.into_provider()
}

/// The files with their paths or URLs as a last column. A filter on the column leaves out whole files.
///
/// # Errors
/// `Invalid` if the files have a column of this name.
pub fn with_file_names(files: &dyn TableProvider, column: &str) -> Result<Arc<dyn TableProvider>> {
    let table = FileTable::of(files).ok_or_else(|| Error::internal("a table that has no files was to name them"))?;
    if table.schema.index_of(column).is_ok() {
        return Err(Error::invalid(format!(
            "the files have a column `{column}`; choose another name, as in filename => 'path'"
        )));
    }
    with_constant(table, Field::new(column, DataType::Utf8, true), |file| Ok(table.origin.name_of(&file.file.path)))
}

/// The table with a last column that has one value in each file.
fn with_constant(
    table: &FileTable,
    field: Field,
    value: impl Fn(&ScanFile) -> Result<String>,
) -> Result<Arc<dyn TableProvider>> {
    let own = table.schema.fields();
    let schema = Schema::new(own.iter().cloned().chain([Arc::new(field)]).collect::<Vec<_>>());
    let columns: Vec<Option<usize>> = (0..own.len()).map(Some).chain([None]).collect();
    let mut wider = table.select(Arc::new(schema), &columns);
    for file in &mut wider.files {
        let constant = value(file)?;
        file.constants.push((own.len(), constant));
    }
    Ok(wider.into_provider())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::file::failure_reason;

    #[tokio::test]
    async fn an_overwritten_file_is_told_from_a_corrupt_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.parquet");
        fs::write(&path, "PAR1 is how it starts, and it ends with PAR1").unwrap();
        let source = SourceSpec::of(&format!("file://{}", path.display()), []).unwrap();
        let listing = Listing::of(&source).await.unwrap();
        let reason = async || {
            let error = listing.open(Columns::Inferred { declared: Vec::new(), stored: None }).await.unwrap_err();
            failure_reason(&error.context("loading"))
        };
        assert_eq!(reason().await, Some("parquet_decode"));
        fs::write(&path, "PAR1 is how it starts, and after more bytes it ends with PAR1").unwrap();
        assert_eq!(reason().await, Some("object_generation_changed"));
    }
}
