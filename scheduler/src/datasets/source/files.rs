//! Opens the files of a dataset with the types that it declares or has stored.
use std::sync::Arc;

use ancho_connectors::file::{Listing, with_unsupported_types};
use ancho_control::state::Table;
use ancho_core::{
    error::{ErrorKind, Result},
    source::SourceSpec,
    spec::DatasetSpec,
    table_options::UnsupportedTypeAction,
};
use ancho_exec::plan::file_scan::FileScanExec;
use ancho_files::Columns;
use ancho_files::scan::ScanFile;
use ancho_planner::catalog::definition::with_storable_types;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{catalog::TableProvider, execution::SessionState};

use crate::datasets::{cdc, column_types};

/// The files, with the columns that the dataset loads.
pub(super) async fn open_files(
    session: &SessionState,
    spec: &DatasetSpec,
    listing: &Listing,
    table: Option<&Arc<Table>>,
) -> Result<Arc<dyn TableProvider>> {
    let declared = column_types::resolve(session, &spec.source).await?;
    let columns = |stored: Option<SchemaRef>| Columns::Inferred {
        declared: declared.clone(),
        stored: if spec.follows_changes() { Some(cdc::with_position(stored.as_deref())) } else { stored },
    };
    let kept = table.filter(|table| keeps_types(table, spec)).map(|table| Arc::clone(&table.schema.0));
    let fallback = table.filter(|table| kept.is_none() && was_read_alike(table, spec));
    let key = &spec.acceleration.primary_key;
    let opened = listing.open_with_key(columns(kept), key).await;
    let files = match (opened, fallback) {
        // With `mode: file_create` the types are inferred anew; where they are ambiguous, the stored ones decide.
        (Err(error), Some(table)) if error.kind == ErrorKind::Invalid => {
            listing.open_with_key(columns(Some(Arc::clone(&table.schema.0))), key).await?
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
        (options.compression, options.extension, options.hive_partitioning) = (None, None, true);
        Some(options)
    };
    relevant(a) == relevant(b)
}

pub(super) fn row_count(scan: &FileScanExec) -> Option<u64> {
    scan.files().try_fold(0_u64, |rows, file| Some(rows.saturating_add(file.rows()?)))
}

pub(super) fn directory_columns(scan: &FileScanExec, schema: &Schema) -> Vec<String> {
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

#[cfg(test)]
mod tests {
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
}
