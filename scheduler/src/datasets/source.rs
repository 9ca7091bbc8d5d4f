//! The source of a dataset, inspected once for both its columns and its rows.
mod columns;
mod files;

use std::sync::Arc;

use ancho_connectors::{
    file::{notes, with_last_modified},
    filters::Predicate,
    remote,
};
use ancho_control::state::{ClusterState, Table, TableName};
use ancho_core::{
    alter::check_visible_names,
    error::{Error, Result},
    spec::{DatasetSpec, LAST_MODIFIED},
};
use ancho_exec::plan::file_scan::FileScanExec;
use ancho_planner::{attempt::Attempt, catalog::loads::LoadProgress, options::PlanOptions};
use ancho_sources::table::SourceTableRef;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{catalog::TableProvider, datasource::ViewTable, execution::SessionState};

pub(super) use self::columns::{mismatch, reselects, selection};
use self::{
    columns::{check_mapping, selected},
    files::{directory_columns, open_files, row_count},
};
use super::{
    cdc,
    checkpoint::Checkpoint,
    column_types,
    origin::Origin,
    queries::{self, plan::Planned, state::Maintenance},
    retention,
};
use crate::context::StatementContext;

/// What one load reads. The load is listed in `system.loads` for as long as this exists.
pub(super) struct Source {
    /// The files or the remote table, with all their columns.
    pub(super) files: Arc<dyn TableProvider>,
    /// Rows of all files, if known; an estimate for a remote table.
    pub(super) rows: Option<u64>,
    pub(super) progress: LoadProgress,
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
    /// Of a query. It adds hidden columns to those.
    maintenance: Option<Maintenance>,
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
                    let planned = queries::plan::plan(reader, &state, &attempt, spec).await?;
                    let maintenance = Some(Maintenance::of(&attempt, spec, &planned)?);
                    queries::plan::refuse_collations(&state, spec, &planned)?;
                    Ok(Self { maintenance, ..Self::of_query(&attempt, spec, planned, progress)? })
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
                let selected = selected(spec, &files.schema(), &[])?;
                let source =
                    Self { rows, has_file_times, directory_columns, ..Self::new(files, selected, progress.clone()) };
                Ok(source.filtered(session, spec)?)
            })
            .await
    }

    /// The query of a dataset. Its rows can be read only in this attempt.
    pub(super) fn of_query(
        attempt: &Attempt,
        spec: &DatasetSpec,
        planned: Planned,
        progress: &LoadProgress,
    ) -> Result<Self> {
        let Planned { query, columns, .. } = planned;
        let source = Self::new(Arc::new(ViewTable::new(query, None)), selected(spec, &columns, &[])?, progress.clone());
        Self { query_columns: Some(columns), ..source }.filtered(attempt.session(), spec)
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
        let selected = selected(spec, &table.schema(), &table.unsupported_columns())?;
        let (rows, primary_key) = (table.estimated_rows(), table.primary_key());
        let progress = engine.loads().begin(TableName::of_dataset(&spec.name).to_string());
        let source = Self::new(remote::provider(from, Arc::clone(&table)), selected, progress);
        Ok(Self { rows, primary_key, remote: Some(table), ..source })
    }

    fn new(files: Arc<dyn TableProvider>, selected: Option<Vec<String>>, progress: LoadProgress) -> Self {
        Self {
            files,
            rows: None,
            progress,
            remote: None,
            primary_key: Vec::new(),
            filter: None,
            has_file_times: false,
            selected,
            directory_columns: Vec::new(),
            query_columns: None,
            maintenance: None,
        }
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
        let mut own = if spec.follows_changes() && self.remote.is_none() { cdc::columns(&all, former)? } else { all };
        if let Some(selected) = &self.selected {
            // The operation and position of a change log may be selected, and are not stored.
            let indices: Vec<usize> = selected.iter().filter_map(|name| own.index_of(name).ok()).collect();
            own = Arc::new(own.project(&indices)?);
        }
        check_visible_names(&own)?;
        if let Some(maintenance) = &self.maintenance {
            return Ok(maintenance.columns(spec, own, former.map(Arc::as_ref)));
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
