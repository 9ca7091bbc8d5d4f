//! The source of a dataset, inspected once for both its columns and its rows.
use std::sync::Arc;

use ancho_common::{
    convert::type_name,
    error::{Error, ErrorKind, Result},
    plan::file_scan::{FileScanExec, ScanFile},
    source::remote::{Remote, mapping},
    spec::{DatasetSpec, LAST_MODIFIED, SourceSpec},
    table_options::UnsupportedTypeAction,
};
use ancho_connectors::{
    Columns,
    file::{Listing, notes, with_last_modified, with_unsupported_types},
    filters::Predicate,
    remote,
};
use ancho_control::state::{ClusterState, Table, TableName};
use ancho_planner::{
    attempt::Attempt,
    catalog::{definition::with_storable_types, loads::LoadProgress},
    options::PlanOptions,
};
use ancho_sources::table::{SourceTableRef, UnsupportedColumn};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{catalog::TableProvider, execution::SessionState};

use super::{cdc, checkpoint::Checkpoint, column_types, origin::Origin, queries, retention};
use crate::context::StatementContext;

/// What one load reads. The load is listed in `system.loads` for as long as this exists.
pub(super) struct Source {
    /// The files or the remote table, with all their columns.
    pub(super) files: Arc<dyn TableProvider>,
    /// Rows of all files, if known; an estimate for a remote table.
    pub(super) rows: Option<u64>,
    pub(super) progress: LoadProgress,
    pub(super) is_remote: bool,
    pub(super) remote: Option<SourceTableRef>,
    /// That of a remote table.
    pub(super) primary_key: Vec<String>,
    /// The filter of `refresh_sql`.
    pub(super) filter: Option<Predicate>,
    /// A time column of the dataset is the modification time of the files.
    pub(super) has_file_times: bool,
    /// The columns that `refresh_sql` selects, as the source spells them.
    selected: Option<Vec<String>>,
    /// The columns that come from the names of Hive directories.
    directory_columns: Vec<String>,
    /// The columns of a query, as a table stores them.
    pub(super) query_columns: Option<SchemaRef>,
}

impl Source {
    /// Inspects the files, or takes the remote table. `spec` has the `refresh_sql` that is in effect.
    ///
    /// # Errors
    /// A declared type or `refresh_sql` is wrong, or the source cannot be read.
    pub(super) async fn open(engine: &StatementContext, spec: &DatasetSpec, origin: &Origin) -> Result<Self> {
        let listing = match origin {
            Origin::Files(listing) => listing,
            Origin::Query => {
                queries::plan::check_inputs(&*engine.state().await?, spec)?;
                let (reader, progress) =
                    (&queries::plan::reader(engine, spec), &engine.loads().begin(spec.name.clone()));
                let opened = reader.attempts(|state, attempt| async move {
                    Ok(Self::of_query(reader, &state, &attempt, spec, progress).await?)
                });
                return Box::pin(opened).await;
            }
            Origin::Remote(_, table) => {
                let attempt = engine.attempt(&engine.node().state(), PlanOptions::default())?;
                return Self::of_table(engine, spec, Arc::clone(table))?.filtered(attempt.session(), spec);
            }
        };
        let name = TableName::of_dataset(&spec.name);
        let progress = engine.loads().begin(name.to_string());
        let (name, progress) = (&name, &progress);
        engine
            .attempts(|state, attempt| async move {
                // The order of a narrower selection is not to be kept.
                let widens =
                    |table: &Table| selection(spec).is_none() && Checkpoint::of(&state, table).selected.is_some();
                let table = state.table(name).filter(|table| !widens(table));
                let session = attempt.session();
                let files = open_files(session, spec, listing, table).await?;
                if table.is_none() {
                    engine.request.notices.add_all(notes(files.as_ref()));
                }
                let scan = files.scan(session, None, &[], None).await?;
                let (rows, directory_columns) = match scan.downcast_ref::<FileScanExec>() {
                    Some(scan) => (row_count(scan), directory_columns(scan, &files.schema())),
                    None => (None, Vec::new()),
                };
                let is_time = spec.time_column.as_deref() == Some(LAST_MODIFIED);
                let has_file_times = files.schema().index_of(LAST_MODIFIED).is_err()
                    && (is_time || spec.refresh().time_partition_column.as_deref() == Some(LAST_MODIFIED));
                let files = if is_time { with_last_modified(files)? } else { files };
                let source = Self {
                    selected: selected(spec, &files.schema(), &[])?,
                    files,
                    rows,
                    progress: progress.clone(),
                    is_remote: false,
                    remote: None,
                    primary_key: Vec::new(),
                    filter: None,
                    has_file_times,
                    directory_columns,
                    query_columns: None,
                };
                Ok(source.filtered(session, spec)?)
            })
            .await
    }

    /// The query of a dataset. Its rows can be read only in this attempt.
    pub(super) async fn of_query(
        reader: &StatementContext,
        state: &ClusterState,
        attempt: &Attempt,
        spec: &DatasetSpec,
        progress: &LoadProgress,
    ) -> Result<Self> {
        let queries::plan::Planned { rows, columns } = queries::plan::plan(reader, state, attempt, spec).await?;
        let source = Self {
            selected: selected(spec, &columns, &[])?,
            files: rows,
            rows: None,
            progress: progress.clone(),
            is_remote: false,
            remote: None,
            primary_key: Vec::new(),
            filter: None,
            has_file_times: false,
            directory_columns: Vec::new(),
            query_columns: Some(columns),
        };
        source.filtered(attempt.session(), spec)
    }

    /// A remote table with the columns that the dataset selects. The filter of `refresh_sql` is not planned.
    ///
    /// # Errors
    /// `refresh_sql` names an unknown column; a selected column has a type that is not supported.
    pub(super) fn of_remote(engine: &StatementContext, spec: &DatasetSpec, table: SourceTableRef) -> Result<Self> {
        Self::of_table(engine, &effective(&engine.node().state(), spec)?, table)
    }

    fn of_table(engine: &StatementContext, spec: &DatasetSpec, table: SourceTableRef) -> Result<Self> {
        let from = spec.source.remote().ok_or_else(|| Error::internal("files were to be read as a remote table"))?;
        check_mapping(spec, from, &table.schema())?;
        Ok(Self {
            selected: selected(spec, &table.schema(), &table.unsupported_columns())?,
            rows: table.estimated_rows(),
            primary_key: table.primary_key(),
            remote: Some(Arc::clone(&table)),
            files: remote::provider(from, table),
            progress: engine.loads().begin(TableName::of_dataset(&spec.name).to_string()),
            is_remote: true,
            filter: None,
            has_file_times: false,
            directory_columns: Vec::new(),
            query_columns: None,
        })
    }

    fn filtered(self, session: &SessionState, spec: &DatasetSpec) -> Result<Self> {
        let Some(sql) = spec.refresh().sql.and_then(|sql| sql.filter) else { return Ok(self) };
        let filter = Predicate::plan(session, &sql, &self.files.schema(), retention::now());
        Ok(Self { filter: Some(filter.map_err(|error| error.context("refresh_sql"))?), ..self })
    }

    /// The number of the source's latest commit, if it can tell which rows each one added.
    pub(super) fn sequence(&self) -> Option<i64> {
        self.remote.as_ref()?.sequence()
    }

    /// The columns that a new table gets.
    ///
    /// # Errors
    /// One cannot be stored, or the source is not the change log that the dataset expects.
    pub(super) fn columns(&self, spec: &DatasetSpec, former: Option<&Arc<Table>>) -> Result<SchemaRef> {
        let all = self.query_columns.clone().unwrap_or_else(|| self.files.schema());
        let mut own = if spec.follows_changes() && !self.is_remote { cdc::columns(&all, former)? } else { all };
        if let Some(selected) = &self.selected {
            // The operation and position of a change log may be selected, and are not stored.
            let indices: Vec<usize> = selected.iter().filter_map(|name| own.index_of(name).ok()).collect();
            own = Arc::new(own.project(&indices)?);
        }
        if self.query_columns.is_some() {
            return Ok(own);
        }
        column_types::stored(spec, &own)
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

/// Checks `columns` and `unsupported_value_action` against the columns that the connector reads.
fn check_mapping(spec: &DatasetSpec, remote: &Remote, own: &Schema) -> Result<()> {
    let writes = spec.writes().reach_source();
    if writes && mapping::sets_null(remote) {
        return Err(Error::invalid(
            "a dataset that writes to its source cannot have `unsupported_value_action: set_null`, since it would write \
             those NULLs back; declare such columns as VARCHAR in `columns`",
        ));
    }
    for (name, declared) in mapping::declared_types(remote) {
        let why = match own.field_with_name(&name) {
            Err(_) => "the source has no readable column of exactly that name",
            Ok(field) if writes && *field.data_type() != declared => {
                "a dataset that writes to its source can declare only VARCHAR, or DECIMAL for a numeric"
            }
            Ok(_) => continue,
        };
        return Err(Error::invalid(format!("column {name:?} of `columns`: {why}")));
    }
    Ok(())
}

/// The spec with the `refresh_sql` that was set at run time, if any.
///
/// # Errors
/// That statement does not fit the spec.
pub(super) fn effective(state: &ClusterState, spec: &DatasetSpec) -> Result<DatasetSpec> {
    let Some(sql) = state.refresh_sql_override(&spec.name) else { return Ok(spec.clone()) };
    spec.with_refresh_sql(sql).map_err(|error| error.context("the refresh_sql that was set by PATCH"))
}

/// A dataset that follows changes and declares no primary key has that of its source.
pub(super) fn with_source_key(spec: &DatasetSpec, source: &Source) -> DatasetSpec {
    let mut keyed = spec.clone();
    if spec.follows_changes() && spec.acceleration.primary_key.is_empty() {
        keyed.acceleration.primary_key.clone_from(&source.primary_key);
    }
    keyed
}

/// The columns of `refresh_sql` as it writes them; `None` for all.
pub(super) fn selection(spec: &DatasetSpec) -> Option<Vec<String>> {
    spec.refresh().sql?.columns
}

/// The same as the source spells them. `unsupported` are its columns that are not in `schema`.
fn selected(spec: &DatasetSpec, schema: &Schema, unsupported: &[UnsupportedColumn]) -> Result<Option<Vec<String>>> {
    let as_text = match UnsupportedTypeAction::of(&spec.acceleration.params) {
        UnsupportedTypeAction::String => "it cannot be read as text either, so",
        _ => "read it as text with `unsupported_type_action: string`,",
    };
    let refused = |column: &UnsupportedColumn| {
        Error::unsupported(format!(
            "column {:?} of {} has the type {}, which is not supported; {as_text} select other columns in \
             refresh_sql, or leave it out with `unsupported_type_action: warn`",
            column.name, spec.source.from, column.source_type
        ))
    };
    let Some(names) = selection(spec) else {
        for column in unsupported {
            match UnsupportedTypeAction::of(&spec.acceleration.params) {
                UnsupportedTypeAction::Error | UnsupportedTypeAction::String => return Err(refused(column)),
                UnsupportedTypeAction::Warn => tracing::warn!(
                    dataset = spec.name,
                    column = column.name,
                    source_type = column.source_type,
                    "a column is left out"
                ),
                UnsupportedTypeAction::Ignore => {}
            }
        }
        return Ok(None);
    };
    let known = schema.fields().iter().map(|field| field.name()).chain(unsupported.iter().map(|column| &column.name));
    let mut found: Vec<String> = Vec::new();
    for name in &names {
        let mut matches: Vec<&String> = known.clone().filter(|column| *column == name).collect();
        if matches.is_empty() {
            matches = known.clone().filter(|column| column.to_lowercase() == *name).collect();
        }
        let wrong = |why: &str| Err(Error::invalid(format!("refresh_sql: column {name:?} {why}")));
        match matches.as_slice() {
            [] => return wrong("is not in the source"),
            [column] if found.contains(column) => return wrong("is selected twice"),
            [column] => match unsupported.iter().find(|other| other.name == **column) {
                Some(column) => return Err(refused(column)),
                None => found.push((*column).clone()),
            },
            _ => return wrong("is ambiguous; write it in double quotes, as the source spells it"),
        }
    }
    Ok(Some(found))
}

/// The files, with the columns that the dataset loads.
async fn open_files(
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
    let opened = listing.open(columns(kept)).await;
    let files = match (opened, fallback) {
        // With `mode: file_create` the types are inferred anew; where they are ambiguous, the stored ones decide.
        (Err(error), Some(table)) if error.kind == ErrorKind::Invalid => {
            listing.open(columns(Some(Arc::clone(&table.schema.0)))).await?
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
    fn an_unsupported_column_is_refused_unless_it_is_left_out() {
        let schema = Schema::new(vec![Field::new("Id", DataType::Int64, true)]);
        let unsupported = [UnsupportedColumn { name: "shape".into(), source_type: "polygon".into() }];
        for (acceleration, expected) in [
            ("refresh_sql: 'SELECT id FROM d'", Ok(Some(vec!["Id".to_owned()]))),
            ("params: {unsupported_type_action: ignore}", Ok(None)),
            ("enabled: true", Err("polygon")),
            ("refresh_sql: 'SELECT id, shape FROM d'", Err("polygon")),
            ("refresh_sql: 'SELECT name FROM d'", Err("is not in the source")),
        ] {
            let yaml = format!("datasets: [{{name: d, from: 'file:///d.csv', acceleration: {{{acceleration}}}}}]");
            let spec = ancho_common::spec::ClusterSpec::parse(&yaml).unwrap().datasets.remove(0);
            let found = selected(&spec, &schema, &unsupported);
            match expected {
                Ok(columns) => assert_eq!(found.unwrap(), columns),
                Err(words) => assert!(found.unwrap_err().message.contains(words), "{acceleration}"),
            }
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
