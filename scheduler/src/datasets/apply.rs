//! Datasets: declared tables that mirror files. Applying a spec creates what is missing, loads what is new or changed,
//! and leaves the rest alone; applying it again changes nothing, but for datasets that append or follow changes, which get what is new in their source.
use std::sync::Arc;

use ancho_common::{
    durability::{self, DURABILITY, Durability},
    error::{Error, Result},
    ids::TableId,
    spec::{
        ClusterSpec, DatasetSpec,
        settings::{IN_MEMORY, keeps_repeats},
    },
};
use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, Dataset, NewTable, Table, TableName, alter::adjusted, fixed_difference},
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::definition::new_table;
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::TableProvider,
    datasource::provider_as_source,
    logical_expr::{LogicalPlan, LogicalPlanBuilder},
};
use serde_json::{Value, json};

use super::{
    append, cdc,
    mirror::policy_of,
    retention,
    source::{Source, mismatch},
};
use crate::{context::QueryEngine, datasets, write::WriteKind};

/// Applies specs through one engine.
#[derive(Debug)]
pub struct Applier<'a> {
    engine: &'a QueryEngine,
}

/// What becomes of one dataset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// It is new.
    Created,
    /// Its source or schedule changed, its columns and partitions did not: its rows are loaded anew.
    Refreshed,
    /// Only parameters changed that say how its rows are laid down and looked after: they are exchanged.
    Adjusted,
    /// Its columns or partitions changed: it is made anew.
    Replaced,
    /// It gets the rows that are new in its source.
    Appended,
    /// It gets the changes that are new in its source.
    Followed,
    /// The columns of its source changed, and it is to stay as it is then.
    Blocked,
    /// Nothing is to be done.
    Unchanged,
}

impl Change {
    fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Refreshed => "refreshed",
            Self::Adjusted => "adjusted",
            Self::Replaced => "replaced",
            Self::Unchanged => "unchanged",
            Self::Appended => "appended",
            Self::Followed => "followed",
            Self::Blocked => "blocked",
        }
    }
}

impl<'a> Applier<'a> {
    /// Through this engine.
    #[must_use]
    pub fn new(engine: &'a QueryEngine) -> Self {
        Self { engine }
    }

    pub(super) fn engine(&self) -> &'a QueryEngine {
        self.engine
    }

    /// Applies a YAML spec; the answer lists each dataset with what happened to it. One that cannot be loaded is listed
    /// as `failed`, with the error, and keeps no other from being applied.
    ///
    /// # Errors
    /// `Invalid` with every problem of the spec.
    pub async fn apply(&self, yaml: &str) -> Result<Value> {
        let spec = ClusterSpec::parse(yaml).map_err(|problems| {
            let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
            Error::invalid(format!("the spec cannot be applied: {}", lines.join("; ")))
        })?;
        let mut new_location = None;
        if let Some(location) = &spec.snapshots {
            let state = self.engine.node().linearizable().await?;
            if state.snapshots.location.as_ref() != Some(location) {
                propose(self.engine.node(), Command::SetSnapshotLocation { location: location.clone() }).await?;
                new_location = Some(location.to_string());
            }
        }
        for warning in &spec.warnings {
            tracing::warn!("{warning}");
        }
        let mut changes = Vec::new();
        for dataset in &spec.datasets {
            let applied = self.dataset(dataset, false).await;
            datasets::note(self.engine.node(), &dataset.name, applied.as_ref().err()).await;
            changes.push(applied.unwrap_or_else(|error| failed(dataset, &error)));
        }
        Ok(json!({ "changes": changes, "warnings": spec.warnings, "location": new_location }))
    }

    /// Brings a dataset in line with its declaration; with `refresh`, its rows are loaded also if that has not changed.
    pub(crate) async fn dataset(&self, spec: &DatasetSpec, refresh: bool) -> Result<Value> {
        if spec.source.is_published() {
            return self.mirror(spec, false).await;
        }
        let state = self.engine.node().linearizable().await?;
        let stated = &protected(&state, spec)?;
        let spec = &DatasetSpec { source: stated.source.stored_at(state.cluster_version()), ..stated.clone() };
        state.require(spec.source.since(), "a dataset with this file format, store or option")?;
        // One that appends or follows changes goes on to what its source has beyond the snapshot.
        if let Some(done) = Box::pin(self.bootstrap(spec)).await?.filter(|_| !spec.appends() && !spec.follows_changes())
        {
            return Ok(done);
        }
        let name = TableName::public(&spec.name);
        let source = &Box::pin(Source::open(self.engine, stated)).await?;
        let state = self.engine.node().linearizable().await?;
        let former = state.table(&name);
        let schema = source.columns(spec, former)?;
        retention::check(spec, &schema)?;
        let required = former.map_or_else(|| Arc::clone(&schema), |table| source.required(&schema, table));
        if spec.appends() {
            let kept = former.filter(|t| t.dataset.is_some() && t.load.is_none() && !spec.acceleration.recreate);
            Box::pin(append::check(spec, source, &schema, kept)).await?;
            if let Some(table) = kept.filter(|_| refresh || !spec.keeps_columns) {
                Box::pin(append::check_columns(spec, source, &required, table)).await?;
            }
        }
        let unserved = |table: &Arc<Table>| self.engine.writer().check_owners(&state, table).is_err();
        let change = match decide(former, spec, &required)? {
            Change::Unchanged if refresh && former.is_some_and(unserved) => Change::Replaced,
            Change::Unchanged if refresh => Change::Refreshed,
            change => change,
        };
        // A full load adds the directory columns that the table lacks, unless the spec keeps its columns.
        let adds_columns = required.fields().len() < schema.fields().len() && (refresh || !spec.keeps_columns);
        let change = if change == Change::Refreshed && adds_columns { Change::Replaced } else { change };
        if let Some(table) = former.filter(|table| change == Change::Replaced && !unserved(table)) {
            self.keep_last(table, spec).await?;
        }
        let rows = match (change, former) {
            (Change::Unchanged, Some(table)) => table.rows(),
            (Change::Blocked, Some(table)) => {
                let why = mismatch(&table.schema.0, &required).unwrap_or_default();
                if refresh {
                    return Err(Error::invalid(format!(
                        "the columns of the source of {name} have changed; apply the dataset again to take them ({why})"
                    )));
                }
                tracing::warn!(
                    dataset = spec.name,
                    why,
                    "the columns of the source changed; the stored rows are served on"
                );
                table.rows()
            }
            (Change::Appended | Change::Followed, Some(table)) => {
                self.adjust(table, spec, Some(spec.definition())).await?;
                self.load(spec, source, table.id, None).await?
            }
            (Change::Adjusted, Some(table)) => {
                self.adjust(table, spec, Some(spec.definition())).await?;
                table.rows()
            }
            (Change::Refreshed, Some(table)) => {
                self.adjust(table, spec, None).await?;
                self.load(spec, source, table.id, None).await?
            }
            _ => {
                let table = table_of(spec, name.clone(), schema, dataset_of(spec))?;
                self.create(table, former.map(|t| t.id), |id| self.load(spec, source, id, None)).await?
            }
        };
        Ok(done(spec, change.name(), rows))
    }

    /// A table that has its snapshots made unasked gets a last one before it is replaced.
    async fn keep_last(&self, table: &Table, spec: &DatasetSpec) -> Result<()> {
        if table.snapshot_policy()?.automatic.is_none() {
            return Ok(());
        }
        let why = "it may have rows that its source has not, and is replaced without a last snapshot by \
                   `mode: file_create` only";
        match Box::pin(self.engine.publisher().snapshot(&table.name)).await {
            Err(error) if table.is_reloadable() || spec.acceleration.recreate => {
                tracing::warn!(dataset = spec.name, %error, "a dataset is replaced without a last snapshot");
                Ok(())
            }
            made => made.map(drop).map_err(|e| e.context(why)),
        }
    }

    /// Makes a dataset anew that has lost a partition. All of it: the source may have changed, and a table shows one state of it.
    pub(super) async fn reload(&self, lost: &Table) -> Result<()> {
        let spec = &declared(lost)?.spec()?;
        if spec.source.is_published() {
            return self.mirror(spec, true).await.map(drop);
        }
        if Box::pin(self.bootstrap_again(spec, lost)).await? {
            return Ok(());
        }
        let source = &Box::pin(Source::open(self.engine, spec)).await?;
        let columns = source.columns(spec, self.engine.node().state().table(&lost.name))?;
        if let Some(why) = mismatch(&lost.schema.0, &source.required(&columns, lost)) {
            return Err(Error::invalid(format!(
                "the columns of the source have changed; apply the dataset again to take them ({why})"
            )));
        }
        let table = table_of(spec, lost.name.clone(), Arc::clone(&lost.schema.0), dataset_of(spec))?;
        self.create(table, Some(lost.id), |id| self.load(spec, source, id, Some(lost))).await.map(drop)
    }

    /// Exchanges the parameters of a table, and with them the definition that they are from.
    pub(super) async fn adjust(&self, table: &Table, spec: &DatasetSpec, definition: Option<String>) -> Result<()> {
        if let Some(command) = adjusted(table, spec.table_params(), definition)? {
            self.engine.define(command, &Caller::default()).await?;
        }
        Ok(())
    }

    /// Makes the table, beside the former one if there is one, whose place it takes when it is loaded.
    pub(super) async fn create<Fut>(
        &self,
        mut table: NewTable,
        former: Option<TableId>,
        load_rows: impl FnOnce(TableId) -> Fut,
    ) -> Result<u64>
    where
        Fut: Future<Output = Result<u64>>,
    {
        let name = table.name.clone();
        table.or_replace = former.is_some();
        let load = self.engine.begin_load(table).await?;
        let replaces = load.table(&self.engine.node().state())?.load.and_then(|l| l.replaces);
        if replaces.is_some_and(|id| Some(id) != former) {
            return Err(Error::conflict(format!(
                "table {name} was replaced by another statement meanwhile; nothing was changed, try again"
            )));
        }
        let id = load.id();
        load.run(load_rows(id)).await
    }

    /// Brings the table to the end of its log of changes, in one commit.
    async fn follow(&self, spec: &DatasetSpec, source: &Source, table: TableId, lost: Option<&Table>) -> Result<u64> {
        self.engine
            .write_attempts(|state, attempt| async move {
                let attempt = attempt.reporting_to(&source.progress);
                let table = loadable(&state, table)?;
                source.progress.loading(None);
                let applied = cdc::applied(&table, spec);
                let (plan, end) = Box::pin(cdc::news(&attempt, &table, Arc::clone(&source.files), applied)).await?;
                let dataset = Dataset { position: Some(end), ..dataset_of(spec) };
                let kind = match applied {
                    Some(applied) if applied == end => {
                        return Ok(self.engine.writer().check_owners(&state, &table).map(|()| 0)?);
                    }
                    Some(_) => WriteKind::Follow(&dataset),
                    None => lost.map_or(WriteKind::Refresh(&dataset), |lost| WriteKind::Reload(&dataset, lost)),
                };
                self.engine.writer().write(&attempt, &state, &table, plan, kind, &Caller::default()).await
            })
            .await
            .map_err(|e| e.context(&format!("loading {}", spec.source.from)))
    }

    /// Replaces the rows of the table by those of its source, or adds the new ones, in one commit.
    async fn load(&self, spec: &DatasetSpec, source: &Source, table: TableId, lost: Option<&Table>) -> Result<u64> {
        if let Some(rule) = keep_rule(spec) {
            tracing::info!(dataset = spec.name, "of the rows of one key {rule}");
        }
        if spec.follows_changes() {
            return self.follow(spec, source, table, lost).await;
        }
        let dataset = dataset_of(spec);
        let dataset = &dataset;
        self.engine
            .attempts(|state, attempt| async move {
                let attempt = attempt.reporting_to(&source.progress);
                let table = loadable(&state, table)?;
                let appends = spec.appends() && table.load.is_none();
                source.progress.loading(source.rows.filter(|_| !appends));
                let (mut plan, mut kind) = (matched(Arc::clone(&source.files), &table)?, WriteKind::Refresh(dataset));
                if appends {
                    plan = Box::pin(append::new_rows(&attempt, spec, &table, plan)).await?;
                    kind = WriteKind::Extend(dataset);
                }
                if let Some(lost) = lost {
                    kind = WriteKind::Reload(dataset, lost);
                }
                let place = &spec.source.from;
                let (writer, caller) = (self.engine.writer(), Caller::default());
                let loaded = writer.write(&attempt, &state, &table, plan, kind, &caller).await;
                loaded.map_err(|e| e.context(&format!("loading {place}")))
            })
            .await
    }
}

/// A dataset that cannot be had from its source again gets its durability from the object store, unless it says otherwise.
fn protected(state: &ClusterState, spec: &DatasetSpec) -> Result<DatasetSpec> {
    let (params, mut spec) = (spec.table_params(), spec.clone());
    let departs = spec.appends() || spec.follows_changes();
    let has_store = policy_of(&spec)?.creates && state.snapshots.location_for(&params).is_some();
    if departs && has_store && durability::replicas(&params) == 1 && !params.contains_key(IN_MEMORY) {
        spec.acceleration
            .params
            .entry(DURABILITY.to_owned())
            .or_insert_with(|| Durability::ObjectStore.as_str().to_owned());
    }
    Ok(spec)
}

/// Which row a load keeps where the source repeats a key; `None` without a key.
fn keep_rule(spec: &DatasetSpec) -> Option<String> {
    let key = &spec.acceleration.primary_key;
    let rule = match spec.time_column.as_ref().filter(|column| !key.contains(column)) {
        _ if keeps_repeats(&spec.acceleration.params) => "all are kept".to_owned(),
        _ if spec.follows_changes() => "the last in the order of the source is kept".to_owned(),
        Some(column) => format!("the newest by {column} is kept"),
        None => "the last to arrive is kept; files are read side by side, so only a time_column makes that the same \
                 row each time"
            .to_owned(),
    };
    (!key.is_empty()).then_some(rule)
}

/// What is told of a dataset.
pub(super) fn done(spec: &DatasetSpec, action: &str, rows: u64) -> Value {
    json!({
        "table": TableName::public(&spec.name).to_string(), "action": action, "detail": spec.source.from.to_string(),
        "rows": rows,
    })
}

/// The table of a dataset, to be made.
pub(super) fn table_of(spec: &DatasetSpec, name: TableName, schema: SchemaRef, dataset: Dataset) -> Result<NewTable> {
    let acceleration = &spec.acceleration;
    let (partition_by, key) = (acceleration.partition_by.clone(), acceleration.primary_key.clone());
    let table = new_table(name, schema, partition_by, key, spec.table_params())?;
    Ok(NewTable { dataset: Some(dataset), ..table })
}

fn failed(spec: &DatasetSpec, error: &Error) -> Value {
    json!({
        "table": TableName::public(&spec.name).to_string(), "action": "failed", "detail": error.message,
        "error": error.kind,
    })
}

pub(crate) fn loadable(state: &ClusterState, table: TableId) -> Result<Arc<Table>> {
    state.tables.get(&table).cloned().ok_or_else(|| {
        Error::not_found("the table was dropped or replaced by another statement while it was loaded; apply it again")
    })
}

pub(super) fn dataset_of(spec: &DatasetSpec) -> Dataset {
    Dataset {
        definition: spec.definition(),
        from: spec.source.from.to_string(),
        refresh_mode: spec.acceleration.refresh_mode.clone(),
        refreshed_at_ms: None,
        loaded_version: 0,
        served: None,
        position: None,
    }
}

/// The dataset that a table was made for.
pub(super) fn declared(table: &Table) -> Result<&Dataset> {
    table.dataset.as_ref().ok_or_else(|| {
        Error::already_exists(format!(
            "table {} was made by CREATE TABLE; drop it or name the dataset otherwise",
            table.name
        ))
    })
}

fn decide(former: Option<&Arc<Table>>, spec: &DatasetSpec, schema: &SchemaRef) -> Result<Change> {
    let Some(table) = former else { return Ok(Change::Created) };
    let dataset = declared(table)?;
    if table.load.is_some() {
        // Its load may be broken off, and is not ours to end: it is made anew beside it.
        return Ok(Change::Created);
    }
    if spec.acceleration.recreate {
        return Ok(Change::Replaced);
    }
    if spec.keeps_columns && mismatch(&table.schema.0, schema).is_some() {
        return Ok(Change::Blocked);
    }
    let alike = is_made_for(table, spec, schema);
    if alike && spec.follows_changes() {
        return Ok(if cdc::applied(table, spec).is_some() { Change::Followed } else { Change::Refreshed });
    }
    if spec.appends() {
        let refusal = || append::refusal(spec, "columns, key, partitions or fixed parameters changed");
        return alike.then_some(Change::Appended).ok_or_else(refusal);
    }
    Ok(match (dataset.definition == spec.definition(), alike) {
        // A source whose columns changed is loaded anew even if its declaration did not change.
        (true, true) if dataset.refreshed_at_ms.is_some() => Change::Unchanged,
        (false, true) if dataset.refreshed_at_ms.is_some() && only_params_differ(dataset, spec) => Change::Adjusted,
        (_, true) => Change::Refreshed,
        (_, false) => Change::Replaced,
    })
}

/// Whether a table is as it would be made for a dataset whose source has these columns.
pub(super) fn is_made_for(table: &Table, spec: &DatasetSpec, schema: &SchemaRef) -> bool {
    mismatch(&table.schema.0, schema).is_none()
        && table.partition_spec == spec.acceleration.partition_spec()
        && table.primary_key == spec.acceleration.primary_key
        && fixed_difference(&table.params, &spec.table_params()).is_none()
}

/// Whether a dataset was declared in the same way, its engine parameters aside.
fn only_params_differ(dataset: &Dataset, spec: &DatasetSpec) -> bool {
    DatasetSpec::from_definition(&dataset.definition).is_ok_and(|mut former| {
        former.acceleration.params.clone_from(&spec.acceleration.params);
        former.acceleration.snapshots.clone_from(&spec.acceleration.snapshots);
        if former.source.same_source(&spec.source) {
            former.source = spec.source.clone();
        }
        former.definition() == spec.definition()
    })
}

/// The source's columns in the table's order.
pub(super) fn matched(source: Arc<dyn TableProvider>, table: &Table) -> Result<LogicalPlan> {
    let columns: Vec<usize> = table
        .schema
        .0
        .fields()
        .iter()
        .map(|f| {
            source
                .schema()
                .index_of(f.name())
                .map_err(|_| Error::invalid(format!("the source of table {} has no column {}", table.name, f.name())))
        })
        .collect::<Result<_>>()?;
    Ok(LogicalPlanBuilder::scan("source", provider_as_source(source), Some(columns))?.build()?)
}
