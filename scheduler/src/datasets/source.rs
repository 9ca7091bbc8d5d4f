//! The source of a dataset, inspected once for both its columns and its rows.
use std::sync::Arc;

use ancho_common::{
    convert::type_name,
    error::{ErrorKind, Result},
    plan::file_scan::{FileScanExec, ScanFile},
    spec::{DatasetSpec, SourceSpec},
    table_options::UnsupportedTypeAction,
};
use ancho_connectors::{Columns, connector_for, file::with_unsupported_types};
use ancho_control::state::{Table, TableName};
use ancho_planner::catalog::{
    definition::{dataset_schema, with_storable_types},
    loads::LoadProgress,
};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{catalog::TableProvider, execution::SessionState};

use super::{cdc, column_types};
use crate::context::QueryEngine;

/// The files of one load. The load is listed in `system.loads` for as long as this exists.
pub(super) struct Source {
    pub(super) files: Arc<dyn TableProvider>,
    /// Rows of all files, if known.
    pub(super) rows: Option<u64>,
    pub(super) progress: LoadProgress,
    /// The columns that come from the names of Hive directories.
    directory_columns: Vec<String>,
}

impl Source {
    /// Lists and inspects the files.
    ///
    /// # Errors
    /// A declared type is wrong, or the files cannot be read.
    pub(super) async fn open(engine: &QueryEngine, spec: &DatasetSpec) -> Result<Self> {
        let name = TableName::public(&spec.name);
        let progress = engine.loads().begin(name.to_string());
        let (name, progress) = (&name, &progress);
        engine
            .attempts(|state, attempt| async move {
                let session = attempt.session();
                let files = open_files(session, spec, state.table(name)).await?;
                let scan = files.scan(session, None, &[], None).await?;
                let (rows, directory_columns) = match scan.downcast_ref::<FileScanExec>() {
                    Some(scan) => (row_count(scan), directory_columns(scan, &files.schema())),
                    None => (None, Vec::new()),
                };
                Ok(Self { files, rows, progress: progress.clone(), directory_columns })
            })
            .await
    }

    /// The columns that a new table gets.
    ///
    /// # Errors
    /// One cannot be stored, or the source is not the change log that the dataset expects.
    pub(super) fn columns(&self, spec: &DatasetSpec, former: Option<&Arc<Table>>) -> Result<SchemaRef> {
        let all = self.files.schema();
        let own = if spec.follows_changes() { cdc::columns(&all, former)? } else { all };
        dataset_schema(&own, &spec.acceleration.params)
    }

    /// Those of `columns` that an existing table must have. Release 0.1.0 stored no directory columns, and their absence
    /// does not mean that the source has changed.
    pub(super) fn required(&self, columns: &Schema, table: &Table) -> SchemaRef {
        let is_optional =
            |name: &String| self.directory_columns.contains(name) && table.schema.0.index_of(name).is_err();
        let required = columns.fields().iter().filter(|field| !is_optional(field.name()));
        Arc::new(Schema::new(required.cloned().collect::<Vec<_>>()))
    }
}

/// The files, with the columns that the dataset loads.
async fn open_files(
    session: &SessionState,
    spec: &DatasetSpec,
    table: Option<&Arc<Table>>,
) -> Result<Arc<dyn TableProvider>> {
    let declared = column_types::resolve(session, &spec.source).await?;
    let connector = connector_for(&spec.source);
    let columns = |stored: Option<SchemaRef>| Columns::Inferred {
        declared: declared.clone(),
        stored: if spec.follows_changes() { Some(cdc::with_position(stored.as_deref())) } else { stored },
    };
    let kept = table.filter(|table| keeps_types(table, spec)).map(|table| Arc::clone(&table.schema.0));
    let fallback = table.filter(|table| kept.is_none() && was_read_alike(table, spec));
    let opened = connector.open(session, columns(kept)).await;
    let files = match (opened, fallback) {
        // With `mode: file_create` the types are inferred anew; where they are ambiguous, the stored ones decide.
        (Err(error), Some(table)) if error.kind == ErrorKind::Invalid => {
            connector.open(session, columns(Some(Arc::clone(&table.schema.0)))).await?
        }
        (opened, _) => opened?,
    };
    match UnsupportedTypeAction::of(&spec.acceleration.params) {
        UnsupportedTypeAction::Error => Ok(files),
        action => with_unsupported_types(files, |schema| with_storable_types(schema, action)),
    }
}

/// Whether the stored columns keep their order, and their types where these hold the values. A full load infers them anew when
/// the options for reading have changed, which would otherwise have no effect on a column that is stored as a string.
fn keeps_types(table: &Table, spec: &DatasetSpec) -> bool {
    !spec.acceleration.recreate && (spec.appends() || spec.follows_changes() || was_read_alike(table, spec))
}

fn was_read_alike(table: &Table, spec: &DatasetSpec) -> bool {
    let former = table.dataset.as_ref().and_then(|dataset| dataset.spec().ok());
    former.is_some_and(|former| reads_alike(&former.source, &spec.source))
}

/// Whether the options that bear on types are equal. Release 0.1.0 did not record whether a comma was stated.
fn reads_alike(a: &SourceSpec, b: &SourceSpec) -> bool {
    let relevant = |source: &SourceSpec| {
        let mut options = source.read_options()?;
        options.csv.delimiter = options.csv.delimiter.or(Some(b','));
        Some((options.format, options.encoding, options.csv, options.text, options.column_types))
    };
    relevant(a) == relevant(b)
}

fn row_count(scan: &FileScanExec) -> Option<u64> {
    scan.files().try_fold(0_u64, |rows, file| Some(rows.saturating_add(file.rows()?)))
}

fn directory_columns(scan: &FileScanExec, schema: &Schema) -> Vec<String> {
    if !scan.origin().options.hive_partitioning {
        return Vec::new();
    }
    // A directory whose value is NULL gives no constant.
    let gives = |file: &ScanFile, index: usize, name: &str| {
        let mut directories = file.file.path.rsplit('/').skip(1);
        file.constants.iter().any(|(column, _)| *column == index)
            || directories.any(|directory| directory.split_once('=').is_some_and(|(key, _)| key == name))
    };
    let in_directories: Vec<&ScanFile> = scan.files().filter(|file| file.file.path.contains('=')).collect();
    let names = schema.fields().iter().map(|field| field.name()).enumerate();
    names
        .filter(|(index, name)| in_directories.iter().any(|file| gives(file, *index, name)))
        .map(|(_, name)| name.clone())
        .collect()
}

/// Why a table of these columns cannot take rows with those; `None` if it can.
pub(super) fn mismatch(table: &Schema, rows: &Schema) -> Option<String> {
    for (index, column) in table.fields().iter().enumerate() {
        let name = column.name();
        let Some((position, value)) = rows.fields().find(name) else {
            return Some(format!("column {name} is missing from the source"));
        };
        if column.as_ref().clone().with_nullable(value.is_nullable()) != **value {
            let (mut stored, mut needed) = (type_name(column.data_type()), type_name(value.data_type()));
            if stored == needed {
                // They differ in what SQL does not name, such as the zone.
                (stored, needed) = (column.data_type().to_string(), value.data_type().to_string());
            }
            return Some(format!("column {name} is stored as {stored}, and the source needs {needed}"));
        }
        if value.is_nullable() && !column.is_nullable() {
            return Some(format!("column {name} is NOT NULL, and the source allows NULL"));
        }
        if position != index {
            return Some(format!("column {name} has another position in the source"));
        }
    }
    rows.fields().get(table.fields().len()).map(|new| format!("column {} is new", new.name()))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field};

    use super::*;

    #[test]
    fn only_options_that_bear_on_types_count_as_a_change() {
        let source = |key: &str, value: &str| {
            let params = [("file_format", "csv"), (key, value)].map(|(k, v)| (k.to_owned(), v.to_owned()));
            SourceSpec::of("file:///data/", params).unwrap()
        };
        for (key, value, alike) in [
            ("csv_delimiter", ",", true),
            ("hive_partitioning_enabled", "false", true),
            ("csv_delimiter", ";", false),
            ("csv_date_format", "%d/%m/%Y", false),
        ] {
            assert_eq!(reads_alike(&source("csv_has_header", "true"), &source(key, value)), alike, "{key}");
        }
    }

    #[test]
    fn the_first_column_that_does_not_fit_is_named() {
        let number = |name: &str, nullable: bool| Field::new(name, DataType::Int64, nullable);
        let table = Schema::new(vec![number("a", false), number("b", true)]);
        for (rows, expected) in [
            (vec![number("a", false), number("b", false)], None),
            (vec![number("a", false)], Some("column b is missing from the source")),
            (vec![number("a", true), number("b", true)], Some("column a is NOT NULL, and the source allows NULL")),
            (vec![number("b", true), number("a", false)], Some("column a has another position in the source")),
            (vec![number("a", false), number("b", true), number("c", true)], Some("column c is new")),
            (
                vec![number("a", false), Field::new("b", DataType::Utf8, true)],
                Some("column b is stored as BIGINT, and the source needs VARCHAR"),
            ),
        ] {
            assert_eq!(mismatch(&table, &Schema::new(rows)).as_deref(), expected);
        }
    }
}
