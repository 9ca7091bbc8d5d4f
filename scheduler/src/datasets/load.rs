//! One load of a dataset: a single commit that replaces its rows or adds the new ones, and what follows that commit.
use std::sync::Arc;

use ancho_connectors::file::failure_reason;
use ancho_control::state::{ClusterState, Dataset, Table};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    spec::{DatasetSpec, settings::keeps_repeats},
    table_options::TableOptions,
};
use ancho_exec::plan::changes::KeyRule;
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use parking_lot::Mutex;

use super::{
    append,
    apply::loadable,
    cdc,
    checkpoint::{Appended, Checkpoint},
    origin::Origin,
    queries::{
        self,
        plan::Planned,
        state::{Maintenance, Stored},
    },
    selection::Selection,
    source::Source,
};
use crate::{
    context::StatementContext,
    write::{WriteKind, key_rule, optimize::optimize},
};

/// The sequence of files that have no number, as in Iceberg's format version 1.
const BEFORE_ALL_COMMITS: i64 = -1;

/// See the module.
pub(super) struct Load<'a> {
    engine: &'a StatementContext,
    /// With the `refresh_sql` that is in effect.
    spec: &'a DatasetSpec,
    /// What the commit stores.
    dataset: Dataset,
    source: &'a Source,
    /// The table that this one takes the place of, having lost a partition.
    lost: Option<&'a Table>,
    /// The client of a statement that this load is.
    caller: Option<&'a Caller>,
    /// Why a view is not refreshed incrementally.
    cause: &'a str,
    /// An earlier append has read the files that were last modified up to this time.
    read_until: Option<i64>,
    /// Rows from before the watermark fail the load.
    refuses_late_rows: bool,
    written: Mutex<Option<Written>>,
}

/// What a load has left.
#[derive(Debug, Clone, Copy)]
struct Written {
    table: TableId,
    /// The table's version, unless another write came between.
    version: u64,
    /// All its rows are from this load.
    whole: bool,
}

impl<'a> Load<'a> {
    pub(super) fn new(
        engine: &'a StatementContext,
        spec: &'a DatasetSpec,
        dataset: Dataset,
        source: &'a Source,
        lost: Option<&'a Table>,
    ) -> Self {
        let cause =
            if lost.is_some() { "a partition of the view was lost" } else { "the view was created or replaced" };
        Self {
            engine,
            spec,
            dataset,
            source,
            lost,
            caller: None,
            cause,
            read_until: None,
            refuses_late_rows: false,
            written: Mutex::new(None),
        }
    }

    pub(super) fn because(self, cause: Option<&'a str>) -> Self {
        Self { cause: cause.unwrap_or(self.cause), ..self }
    }

    pub(super) fn after_files(self, read_until: Option<i64>) -> Self {
        Self { read_until, ..self }
    }

    pub(super) fn refusing_late_rows(self, refuses_late_rows: bool) -> Self {
        Self { refuses_late_rows, ..self }
    }

    pub(super) fn asked_by(self, caller: &'a Caller) -> Self {
        Self { caller: Some(caller), ..self }
    }

    /// Commits the rows, and says how many they were.
    pub(super) async fn run(&self, table: TableId) -> Result<u64> {
        if let Some(rule) = keep_rule(self.spec) {
            tracing::info!(dataset = self.spec.name, "of the rows of one key {rule}");
        }
        let loaded = if self.spec.follows_changes() {
            let followed = self.engine.write_attempts(|state, attempt| async move {
                match self.follow(&state, attempt.reporting_to(&self.source.progress), table).await {
                    // Another attempt would ask for the same version of the file.
                    Err(failure) if failure_reason(&failure.error).is_some() => Ok(Err(failure.error)),
                    outcome => outcome.map(Ok),
                }
            });
            followed.await.and_then(|outcome| outcome)
        } else {
            let reader = &queries::plan::reader(self.engine, self.spec);
            let copied = reader.attempts(|state, attempt| async move {
                self.copy(reader, &state, attempt.reporting_to(&self.source.progress), table).await
            });
            copied.await
        };
        loaded.map_err(|e| e.context(&format!("loading {}", self.spec.source.from)))
    }

    /// Replaces the rows of the table by those of its source, or adds the new ones.
    async fn copy(
        &self,
        reader: &StatementContext,
        state: &ClusterState,
        attempt: Attempt,
        table: TableId,
    ) -> PlanResult<u64> {
        let table = loadable(state, table)?;
        let (mut query, mut positions) = (None, Vec::new());
        if self.spec.is_query() {
            let planned = queries::plan::plan(reader, state, &attempt, self.spec).await?;
            if Some(&planned.columns) != self.source.query_columns.as_ref() {
                return Err(Error::conflict("the columns of its query changed meanwhile; try again").into());
            }
            let maintenance = Maintenance::of(&attempt, self.spec, &planned)?;
            let incremental = maintenance.of_table(&table).ok();
            queries::input_indexes::ensure(reader, (state, &attempt), table.id, incremental).await;
            let Stored { rows, basis, report } =
                maintenance.stored((reader, &attempt), (state, table.as_ref()), &planned.query, self.cause)?;
            let now = Source::of_query(&attempt, self.spec, Planned { query: rows, ..planned }, &self.source.progress)?;
            let (selected, inputs) =
                (super::source::selection(self.spec), Some(queries::graph::versions(state, self.spec)));
            let checkpoint = Checkpoint { selected, inputs, basis, report: Some(report), ..Checkpoint::default() };
            (query, positions) = (Some(now), vec![checkpoint.update(state, &table)?]);
        }
        let selection = Selection::new(attempt.session(), self.spec, query.as_ref().unwrap_or(self.source), &table)?;
        let extends = self.spec.appends() && table.load.is_none();
        let whole = !extends || table.version == 0;
        self.source.progress.loading(self.source.rows.filter(|_| whole && !selection.is_filtered()));
        let (plan, received) = match whole {
            true => (selection.all()?, None),
            false => {
                let read = match self.source.remote {
                    Some(_) => Checkpoint::of(state, &table).sequence,
                    None => self.read_until,
                };
                let watermark = Box::pin(append::watermark(&attempt, self.spec, &table)).await?;
                let since = Box::pin(append::start(&attempt, self.spec, &table, self.source, watermark, read)).await?;
                let (new, received) =
                    Box::pin(append::new_rows(&attempt, self.spec, &table, &selection, since)).await?;
                if let Some(watermark) = watermark.filter(|_| self.refuses_late_rows && since != watermark) {
                    Box::pin(append::check_none_is_late(&attempt, self.spec, &table, new.clone(), watermark)).await?;
                }
                (new, received)
            }
        };
        let kind = if extends { WriteKind::Extend(&self.dataset) } else { self.replacing(&self.dataset) };
        let rule = refuses_repeated_keys(self.spec).then_some(KeyRule::Unique);
        let writer = self.engine.writer().with_positions(positions).with_key_rule(rule);
        let caller = self.caller.cloned().unwrap_or_default();
        let rows = writer.write(&attempt, state, &table, plan, kind, &caller).await.map_err(|mut failure| {
            failure.error = key_rule::with_remedy(failure.error, state, &table, kind);
            failure
        })?;
        if let Some(received) = received {
            received.count_superseded(&table.name.to_string(), rows);
        }
        let version = table.version + u64::from(rows > 0 || !extends);
        *self.written.lock() = Some(Written { table: table.id, version, whole });
        Ok(rows)
    }

    /// Brings the table to the end of its log of changes.
    async fn follow(&self, state: &ClusterState, attempt: Attempt, table: TableId) -> PlanResult<u64> {
        let (table, writer) = (loadable(state, table)?, self.engine.writer());
        self.source.progress.loading(None);
        let applied = cdc::applied(&table, self.spec);
        let (plan, end) = Box::pin(cdc::news(&attempt, &table, Arc::clone(&self.source.files), applied)).await?;
        let dataset = Dataset { position: Some(end), ..self.dataset.clone() };
        let kind = match applied {
            Some(applied) if applied == end => return Ok(writer.check_owners(state, &table).map(|()| 0)?),
            Some(_) => WriteKind::Follow(&dataset),
            None => self.replacing(&dataset),
        };
        let rows = writer.write(&attempt, state, &table, plan, kind, &Caller::default()).await?;
        *self.written.lock() = Some(Written { table: table.id, version: table.version + 1, whole: applied.is_none() });
        Ok(rows)
    }

    fn replacing<'d>(&'d self, dataset: &'d Dataset) -> WriteKind<'d> {
        self.lost.map_or(WriteKind::Refresh(dataset), |lost| WriteKind::Reload(dataset, lost))
    }

    /// Stores the checkpoint and sorts the rows. The load is committed, so a failure is only logged.
    ///
    /// `seen` is the source's state, and its fingerprint.
    pub(super) async fn finish(&self, seen: Option<(&Origin, String)>) {
        let written = *self.written.lock();
        let Some(written) = written else { return };
        let Ok(state) = self.engine.node().linearizable().await else { return };
        let Some(table) = state.tables.get(&written.table) else { return };
        // A filter that depends on the time may accept other rows of the same files later.
        let is_repeatable = self.source.filter.as_ref().is_none_or(|filter| filter.is_immutable);
        let of_files = seen.as_ref().and_then(|(origin, _)| origin.sequence());
        let unnumbered = append::has_files(self.spec).then_some(BEFORE_ALL_COMMITS);
        let sequence = self.source.sequence().or(of_files).or(unnumbered).filter(|_| self.spec.appends());
        let appended = seen.map(|(origin, fingerprint)| {
            let newest = origin.newest_file().filter(|_| self.source.has_file_times);
            let appended = Appended::new(self.spec, table, fingerprint, newest);
            if is_repeatable && table.version == written.version { appended } else { appended.unrepeatable() }
        });
        let checkpoint = Checkpoint {
            selected: self.spec.refresh().sql.and_then(|sql| sql.columns),
            appended,
            sequence,
            ..Checkpoint::default()
        };
        if !self.spec.is_query()
            && let Err(error) = checkpoint.store(self.engine.node(), &state, table).await
        {
            tracing::debug!(dataset = self.spec.name, %error, "the checkpoint of a load was not stored");
        }
        if written.whole {
            sort(self.engine, &state, table).await;
        }
    }
}

/// Puts the rows in the order that `sort_columns` or `cayenne_cluster_by` asks for. Queries go on meanwhile.
pub(super) async fn sort(engine: &StatementContext, state: &ClusterState, table: &Table) {
    let options = TableOptions::parse(&table.params);
    if (options.sort_columns.is_empty() || options.sort_is_inferred) && options.cluster_by.is_empty() {
        return;
    }
    if let Err(error) = optimize(engine.writer(), state, table).await {
        tracing::warn!(dataset = %table.name, %error, "the loaded rows could not be sorted; run OPTIMIZE TABLE");
    }
}

/// As for a table made by SQL, a key is a constraint unless a version column asks for upserts. An append needs them.
fn refuses_repeated_keys(spec: &DatasetSpec) -> bool {
    let key = &spec.acceleration.primary_key;
    spec.is_materialized_view()
        && !spec.appends()
        && !key.is_empty()
        && !keeps_repeats(&spec.acceleration.params)
        && spec.time_column.as_ref().is_none_or(|column| key.contains(column))
}

/// Which row a load keeps where the source repeats a key; `None` without a key, or if that is an error.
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
    (!key.is_empty() && !refuses_repeated_keys(spec)).then_some(rule)
}
