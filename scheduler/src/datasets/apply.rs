//! Applying a spec creates what is missing, loads what is new or changed, and leaves the rest alone; applying it again
//! changes nothing, but for datasets that append or follow changes, which get what is new in their source.
//!
//! This module carries out what `decision` decides; `load` moves the rows.
mod document;

use std::sync::Arc;

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, Dataset, NewTable, ObjectChange, Table, TableName, adjusted},
};
use ancho_core::{
    alter::visible,
    clock::now_ms,
    durability::{self, DURABILITY, Durability},
    error::{Error, Result},
    ids::TableId,
    spec::DatasetSpec,
    storable::check_width,
    table_options::IN_MEMORY,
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

pub(super) use super::decision::{declared, is_made_for};
use super::{
    append,
    checkpoint::{Appended, Checkpoint},
    decision::{Change, Request, is_disabled, loads_alike, stores_rows},
    indexes,
    load::Load,
    local_writes::{check_expendable, may_have_writes_to_keep},
    mirror::policy_of,
    origin::Origin,
    pool,
    queries::{self, refresh::Outcome},
    retention,
    selection::Times,
    source::{Source, effective, mismatch, reselects, selection},
};
use crate::{context::StatementContext, datasets};

/// Applies specs through one engine.
#[derive(Debug)]
pub struct Applier<'a> {
    engine: &'a StatementContext,
}

impl<'a> Applier<'a> {
    /// Through this engine.
    #[must_use]
    pub fn new(engine: &'a StatementContext) -> Self {
        Self { engine }
    }

    pub(super) fn engine(&self) -> &'a StatementContext {
        self.engine
    }

    /// Brings a dataset in line with its declaration; with `refresh`, its rows are loaded also if that has not changed.
    pub(crate) async fn dataset(&self, spec: &DatasetSpec, refresh: bool) -> Result<Value> {
        let (engine, own) = (self.engine.clone(), spec.clone());
        pool::run(
            spec,
            queries::plan::watched(
                spec.query(),
                Box::pin(async move { Applier::new(&engine).reconcile_widening(&own, refresh).await }),
            ),
        )
        .await
    }

    async fn reconcile_widening(&self, spec: &DatasetSpec, refresh: bool) -> Result<Value> {
        let wider = super::widening::before(&self.engine.node().state(), spec).await;
        let spec = wider.as_ref().unwrap_or(spec);
        let applied = Box::pin(self.reconcile(spec, refresh)).await;
        // The copy of a stream does this itself.
        if !spec.is_streamed()
            && let Some(wider) = super::widening::after(&self.engine.node().state(), spec, &applied).await
        {
            return Box::pin(self.reconcile(&wider, refresh)).await;
        }
        applied
    }

    async fn reconcile(&self, spec: &DatasetSpec, refresh: bool) -> Result<Value> {
        queries::applying::check_not_materialized(&self.engine.node().state(), spec)?;
        check_kind(&*self.engine.node().linearizable().await?, spec)?;
        Box::pin(self.create_schema(spec)).await?;
        if spec.source.is_published() {
            return self.mirror(spec, false).await;
        }
        let state = self.engine.node().linearizable().await?;
        let spec = &protected(&state, spec)?;
        if spec.is_pushed() || spec.is_sink() {
            return Box::pin(datasets::streams::pushed::apply(self.engine, spec, refresh)).await;
        }
        if spec.is_query() && !stores_rows(spec) {
            return Box::pin(queries::applying::plain_view(self.engine, spec)).await;
        }
        let refresh = refresh || queries::graph::unseen_versions(&state, spec).is_some();
        if spec.is_streamed() && stores_rows(spec) {
            return Box::pin(datasets::streams::apply(self.engine, spec, refresh)).await;
        }
        if refresh && is_disabled(spec) && state.table(&TableName::of_dataset(&spec.name)).is_some() {
            let why = if stores_rows(spec) {
                "has `refresh_mode: disabled`"
            } else {
                "is not accelerated: queries read its source, so there is nothing to refresh"
            };
            return Err(Error::invalid(format!("dataset {} {why}", spec.name)));
        }
        if stores_rows(spec)
            && let Some(done) = Box::pin(self.bootstrap(spec)).await?
            // One that appends or follows changes goes on to what its source has beyond the snapshot.
            && !spec.appends()
            && !spec.follows_changes()
        {
            return Ok(done);
        }
        if spec.is_topic() {
            return Box::pin(datasets::topics::apply(self.engine, spec)).await;
        }
        // An apply ends the `refresh_sql` that was set at run time.
        let effective = &if refresh { effective(&state, spec)? } else { spec.clone() };
        let mut cause = None;
        if refresh && spec.is_query() {
            match queries::refresh::incrementally(self.engine, effective).await? {
                Outcome::Refreshed(rows) => return Ok(done(spec, Change::Refreshed.name(), rows)),
                Outcome::Declined(reason) => cause = Some(reason),
            }
        }
        let origin = match Box::pin(Origin::of(self.engine, effective)).await {
            Ok(origin) => origin,
            Err(error) => {
                Box::pin(self.adjust_without_source(spec)).await?;
                return Err(error);
            }
        };
        let fingerprint = if spec.appends() && stores_rows(spec) { origin.fingerprint().await? } else { None };
        let former = state.table(&TableName::of_dataset(&spec.name)).filter(|_| spec.appends());
        let read_until = former.and_then(|table| origin.read_until(&Checkpoint::of(&state, table)));
        let are_files_known = read_until.is_some() || !matches!(origin, Origin::Files(_));
        let last = self.last_append(spec, effective).await?.filter(|_| are_files_known);
        if last.as_ref().is_some_and(|(_, last)| Some(&last.fingerprint) == fingerprint.as_ref()) {
            return Ok(done(spec, Change::Appended.name(), 0));
        }
        let source = &match Box::pin(self.open_newer_files(effective, &origin, last)).await {
            Some(newer) => newer,
            None => Box::pin(Source::open(self.engine, effective, &origin)).await?,
        };
        Box::pin(super::widening::in_place(self, effective, source)).await?;
        // 0.3.0 took writes unasked, read nothing before the watermark, and stored no sequence. Once an append has stored
        // one, the table has had all rows of its source.
        let may_undo_writes = former.is_some_and(|table| {
            Checkpoint::of(&state, table).sequence.is_none() && may_have_writes_to_keep(table, spec)
        });
        let load = Load::new(self.engine, effective, dataset_of(spec), source, None)
            .refusing_late_rows(may_undo_writes)
            .because(cause.as_deref())
            .after_files(read_until);
        let (change, rows) = Box::pin(self.change(spec, effective, source, &load, refresh)).await?;
        Box::pin(load.finish(fingerprint.map(|fingerprint| (&origin, fingerprint)))).await;
        Ok(done(spec, change.name(), rows))
    }

    async fn create_schema(&self, spec: &DatasetSpec) -> Result<()> {
        let (state, name) = (self.engine.node().state(), TableName::of_dataset(&spec.name));
        if name.schema == "public" || name.is_pinned_copy() {
            return Ok(());
        }
        if !state.has_schema(&name.schema) {
            let change = ObjectChange::CreateSchema { name: name.schema, if_not_exists: true };
            propose(self.engine.node(), Command::ChangeObjects(Box::new(change))).await?;
        }
        Ok(())
    }

    /// The table and its last append, if the next one can go on from that.
    async fn last_append(&self, spec: &DatasetSpec, effective: &DatasetSpec) -> Result<Option<(Arc<Table>, Appended)>> {
        if !spec.appends() {
            return Ok(None);
        }
        let state = self.engine.node().linearizable().await?;
        let table = state.table(&TableName::of_dataset(&spec.name)).filter(|table| {
            table.dataset.as_ref().is_some_and(|dataset| dataset.definition == spec.definition())
                && self.engine.writer().check_owners(&state, table).is_ok()
        });
        let Some(table) = table else { return Ok(None) };
        Ok(Checkpoint::of(&state, table).last_append(effective, table).map(|last| (Arc::clone(table), last.clone())))
    }

    /// For `last_modified`: only the files that are not older than the last append's. `None` unless they show all the
    /// table's columns; all files are inspected then, which also reports any error.
    async fn open_newer_files(
        &self,
        spec: &DatasetSpec,
        origin: &Origin,
        last: Option<(Arc<Table>, Appended)>,
    ) -> Option<Source> {
        let (Origin::Files(listing), Some((table, last))) = (origin, last) else { return None };
        let newer = Origin::Files(listing.modified_since(last.files_since(spec)?));
        let source = Source::open(self.engine, spec, &newer).await.ok()?;
        let columns = source.required(source.columns(spec, Some(&table)).ok()?.as_ref(), &table);
        mismatch(&table.schema.0, &columns).is_none().then_some(source)
    }

    /// A new schedule, for instance, takes effect although the source is away.
    async fn adjust_without_source(&self, spec: &DatasetSpec) -> Result<()> {
        let state = self.engine.node().state();
        let Some(table) = state.table(&TableName::of_dataset(&spec.name)) else { return Ok(()) };
        let differs = |dataset: &Dataset| dataset.definition != spec.definition() && loads_alike(dataset, spec);
        if table.load.is_none()
            && table.dataset.as_ref().is_some_and(differs)
            && is_made_for(table, spec, &table.schema.0)
        {
            self.adjust(table, spec, Some(spec.definition())).await?;
        }
        Ok(())
    }

    /// Decides what becomes of the table, and does it. Answers that and the number of rows.
    async fn change(
        &self,
        spec: &DatasetSpec,
        effective: &DatasetSpec,
        source: &Source,
        load: &Load<'_>,
        refresh: bool,
    ) -> Result<(Change, u64)> {
        let (state, name) = (self.engine.node().linearizable().await?, TableName::of_dataset(&spec.name));
        let former = state.table(&name);
        let schema = source.columns(effective, former)?;
        let required = former.map_or_else(|| Arc::clone(&schema), |table| source.required(&schema, table));
        let request = Request {
            spec,
            refresh,
            former: former.map(Arc::as_ref),
            columns: &required,
            has_more_columns: required.fields().len() < schema.fields().len(),
            reselects: former.is_some_and(|table| reselects(&state, table, effective, Some(&required))),
            unserved: former.is_some_and(|table| self.engine.writer().check_owners(&state, table).is_err()),
        };
        let decided = request.decide();
        if stores_rows(spec) {
            self.check(effective, source, &schema, former).await?;
        }
        let is_refused = decided.is_err() || (refresh && decided == Ok(Change::Blocked));
        if let Some(table) = former.filter(|table| spec.appends() && is_refused && table.dataset.is_some()) {
            Box::pin(append::check_columns(spec, source, &required, table)).await?;
        }
        let change = decided?;
        if let Some(table) =
            former.filter(|_| !matches!(change, Change::Unchanged | Change::Adjusted | Change::Blocked))
        {
            check_expendable(table, spec)?;
        }
        if let Some(table) = former.filter(|_| change == Change::Replaced && stores_rows(spec)) {
            tracing::info!(dataset = spec.name, reason = request.rebuild_reason(table), "rebuilding the dataset");
        }
        if let Some(table) = former.filter(|_| change == Change::Replaced && !request.unserved) {
            self.keep_last(table, spec).await?;
        }
        let rows = match (change, former) {
            (Change::Unchanged, Some(table)) => table.rows(),
            (Change::Blocked, Some(table)) => blocked(table, &required, refresh)?,
            (Change::Adjusted, Some(table)) => {
                self.adjust(table, spec, Some(spec.definition())).await?;
                table.rows()
            }
            (Change::Appended | Change::Followed | Change::Refreshed, Some(table)) => {
                // A full load stores the definition with its rows. The others may have nothing to commit.
                let definition = Some(spec.definition()).filter(|new| {
                    change != Change::Refreshed && table.dataset.as_ref().is_some_and(|old| old.definition != *new)
                });
                self.adjust(table, spec, definition).await?;
                load.run(table.id).await?
            }
            _ if request.loads() => {
                let mut table = table_of(spec, name, schema, dataset_of(spec))?;
                Box::pin(indexes::infer(&mut table, spec, source.remote.as_ref())).await;
                self.create(table, former.map(|t| t.id), |id| load.run(id)).await?
            }
            _ => self.create_empty(spec, schema, former.is_some(), Some(source)).await?,
        };
        Ok((change, rows))
    }

    /// Whether the time columns and the retention policy fit the source, whose selected columns are `schema`.
    pub(super) async fn check(
        &self,
        spec: &DatasetSpec,
        source: &Source,
        schema: &SchemaRef,
        former: Option<&Arc<Table>>,
    ) -> Result<()> {
        super::aggregates::check(self.engine, spec, schema)?;
        retention::check(self.engine, spec, schema)?;
        if spec.refresh().use_source_on_zero_results {
            retention::check(self.engine, spec, &source.files.schema())?;
        }
        if spec.appends() {
            let kept = former.filter(|t| t.dataset.is_some() && t.load.is_none() && !spec.acceleration.recreate);
            Box::pin(append::check(spec, source, schema, kept)).await?;
        }
        Times::of(spec, source).map(drop)
    }

    /// Makes a table without rows. Unless it counts as loaded, queries read the source.
    async fn create_empty(
        &self,
        spec: &DatasetSpec,
        schema: SchemaRef,
        or_replace: bool,
        source: Option<&Source>,
    ) -> Result<u64> {
        let dataset = Dataset { refreshed_at_ms: is_disabled(spec).then(now_ms), ..dataset_of(spec) };
        let mut table = NewTable { or_replace, ..table_of(spec, TableName::of_dataset(&spec.name), schema, dataset)? };
        Box::pin(indexes::infer(&mut table, spec, source.and_then(|source| source.remote.as_ref()))).await;
        self.engine.define(Command::CreateTable(Box::new(table)), &Caller::default()).await
    }

    /// A table that has its snapshots made unasked gets a last one before it is replaced.
    pub(super) async fn keep_last(&self, table: &Table, spec: &DatasetSpec) -> Result<()> {
        if table.snapshot_policy()?.automatic.is_none() {
            return Ok(());
        }
        let why = "it may have rows that its source has not, and is replaced without a last snapshot by \
                   `mode: file_create` only";
        // Only rows that no source has are worth passing over `snapshots_max_shrink`.
        let made = if table.is_reloadable() {
            Box::pin(self.engine.publisher().automatic(&table.name)).await
        } else {
            Box::pin(self.engine.publisher().snapshot(&table.name)).await
        };
        match made {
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
        if !stores_rows(spec) || is_disabled(spec) {
            return self.create_empty(spec, Arc::clone(&lost.schema.0), true, None).await.map(drop);
        }
        if spec.is_streamed() {
            return Box::pin(datasets::streams::apply(self.engine, spec, true)).await.map(drop);
        }
        if spec.is_topic() {
            return Box::pin(datasets::topics::reload(self.engine, spec, lost)).await;
        }
        if Box::pin(self.bootstrap_again(spec, lost)).await? {
            return Ok(());
        }
        let state = self.engine.node().state();
        let effective = &effective(&state, spec)?;
        let origin = Box::pin(Origin::of(self.engine, effective)).await?;
        let source = &Box::pin(Source::open(self.engine, effective, &origin)).await?;
        let columns = source.columns(effective, state.table(&lost.name))?;
        let schema = match mismatch(&lost.schema.0, &source.required(&columns, lost)) {
            None => Arc::clone(&lost.schema.0),
            Some(_) if Checkpoint::of(&state, lost).selected != selection(effective) => columns,
            Some(_) if visible(&lost.schema.0) == visible(&columns) => columns,
            Some(why) => {
                return Err(Error::invalid(format!(
                    "the columns of the source have changed; apply the dataset again to take them ({why})"
                )));
            }
        };
        let mut table = table_of(spec, lost.name.clone(), schema, dataset_of(spec))?;
        Box::pin(indexes::infer(&mut table, spec, source.remote.as_ref())).await;
        let load = Load::new(self.engine, effective, dataset_of(spec), source, Some(lost));
        self.create(table, Some(lost.id), |id| load.run(id)).await?;
        Box::pin(load.finish(None)).await;
        Ok(())
    }

    /// Exchanges the parameters of a table, and with them the definition that they are from.
    pub(super) async fn adjust(&self, table: &Table, spec: &DatasetSpec, definition: Option<String>) -> Result<()> {
        super::aggregates::check(self.engine, spec, &table.schema.0)?;
        let mut params = spec.table_params_for(&table.schema.0);
        indexes::keep(&mut params, table, spec);
        params.extend(first_position(table));
        // Replicas that the former spec did not ask for are the cluster's default.
        if let Some(replicas) = table.params.get(durability::REPLICAS)
            && !declared(table)?.spec()?.table_params().contains_key(durability::REPLICAS)
        {
            params.entry(durability::REPLICAS.to_owned()).or_insert_with(|| replicas.clone());
        }
        if let Some(command) = adjusted(table, params, definition)? {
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
        if replaces != former {
            return Err(Error::conflict(format!(
                "table {name} was dropped or replaced by another statement meanwhile; nothing was changed, try again"
            )));
        }
        let id = load.id();
        load.run(load_rows(id)).await
    }
}

/// Refuses to make a dataset one of another kind, if that would discard rows that no source has.
fn check_kind(state: &ClusterState, spec: &DatasetSpec) -> Result<()> {
    datasets::streams::pushed::check_source(state, spec)?;
    let is_other = spec.is_streamed() || spec.is_topic() || spec.source.is_published() || !stores_rows(spec);
    let former = state.table(&TableName::of_dataset(&spec.name)).filter(|_| is_other);
    former.map_or(Ok(()), |table| check_expendable(table, spec))
}

/// The rows of a table that keeps its columns although its source has others.
fn blocked(table: &Table, source: &SchemaRef, refresh: bool) -> Result<u64> {
    let (name, why) = (&table.name, mismatch(&visible(&table.schema.0), &visible(source)).unwrap_or_default());
    if refresh {
        return Err(Error::invalid(format!(
            "the columns of the source of {name} have changed; apply the dataset again to take them, without \
             `on_schema_change: block` ({why})"
        )));
    }
    tracing::warn!(dataset = name.table, why, "the columns of the source changed; the stored rows are served on");
    Ok(table.rows())
}

/// A dataset that cannot be had from its source again gets its durability from the object store, unless it says otherwise.
pub(super) fn protected(state: &ClusterState, spec: &DatasetSpec) -> Result<DatasetSpec> {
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

/// What is told of a dataset.
pub(super) fn done(spec: &DatasetSpec, action: &str, rows: u64) -> Value {
    json!({
        "table": TableName::of_dataset(&spec.name).to_string(), "action": action, "detail": spec.source.from.to_string(),
        "rows": rows,
    })
}

/// The parameter that says where the table of a topic began, which no spec states.
pub(super) fn first_position(table: &Table) -> Option<(String, String)> {
    let (name, token) = table.params.get_key_value(ancho_control::state::FIRST_POSITION)?;
    Some((name.clone(), token.clone()))
}

/// The table of a dataset, to be made.
pub(super) fn table_of(spec: &DatasetSpec, name: TableName, schema: SchemaRef, dataset: Dataset) -> Result<NewTable> {
    if stores_rows(spec) {
        check_width(schema.fields().len())?;
    }
    let acceleration = &spec.acceleration;
    let (partition_by, key) = (acceleration.partition_by.clone(), acceleration.primary_key.clone());
    let params = spec.table_params_for(&schema);
    let table = new_table(name, schema, partition_by, key, params)?;
    Ok(NewTable { dataset: Some(dataset), ..table })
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
