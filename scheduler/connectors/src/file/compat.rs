//! Released ways to open files as a table, which the product no longer uses.
use std::sync::Arc;

use ancho_common::{error::Result, source::SourceSpec};
use ancho_files::{Columns, lacks_header};
use arrow::datatypes::SchemaRef;
use datafusion::{catalog::TableProvider, execution::SessionState};

use super::{FileTable, open_all};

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
    Ok(found.select(schema, &columns).into_provider())
}

pub(super) async fn open(source: &SourceSpec, columns: Columns) -> Result<FileTable> {
    open_all(source, std::slice::from_ref(&source.from), columns, &[]).await
}
