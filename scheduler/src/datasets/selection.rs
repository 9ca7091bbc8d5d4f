//! The rows of a source that a load takes: those that pass `refresh_sql` and the time bounds, and that retention keeps.
use std::sync::Arc;

use ancho_connectors::filters::{self, Position, TimeColumn};
use ancho_control::state::Table;
use ancho_core::{
    error::Result,
    spec::{DatasetSpec, LAST_MODIFIED, RefreshOptions, settings::keeps_repeats},
    table_options::TIME_COLUMN,
};
use ancho_semantics::workarounds::functions::row_number;
use arrow::datatypes::Schema;
use chrono::{DateTime, Utc};
use datafusion::{
    common::Column,
    datasource::provider_as_source,
    execution::SessionState,
    logical_expr::{Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, cast, ident, lit, utils::conjunction},
};

use super::{apply::matched, retention, source::Source};

/// The time columns of a source that loads use.
pub(super) struct Times {
    time: Option<TimeColumn>,
    partition: Option<TimeColumn>,
}

impl Times {
    /// # Errors
    /// `Invalid`, naming a column that is missing or does not have its format.
    pub(super) fn of(spec: &DatasetSpec, source: &Source) -> Result<Self> {
        let (options, schema) = (spec.refresh(), source.files.schema());
        // The modification time is used on the listing.
        let partition = options.time_partition_column.filter(|name| name != LAST_MODIFIED || !source.has_file_times);
        let partition = partition.map(|name| {
            TimeColumn::of(&schema, "time_partition_column", &name, options.time_partition_format)?.with_instants()
        });
        let needs_instants = options.data_window.is_some() || (spec.appends() && partition.is_some());
        let is_used = needs_instants || spec.appends() || options.time_format.is_some();
        let time = spec.time_column.as_ref().filter(|_| is_used).map(|name| {
            let time = TimeColumn::of(&schema, TIME_COLUMN, name, options.time_format)?;
            if needs_instants { time.with_instants() } else { Ok(time) }
        });
        Ok(Self { time: time.transpose()?, partition: partition.transpose()? })
    }

    /// The filters for rows from `from` on, and for those without a time if `or_null`.
    fn since(&self, from: Position, or_null: bool, source: &Source) -> Vec<Expr> {
        let Some(time) = &self.time else { return Vec::new() };
        // Files are read here anyway, so all their strings are checked.
        let bounds =
            time.text_bound(from).filter(|_| source.remote.is_some()).into_iter().chain([time.at_or_after(from)]);
        let bounds = bounds.map(|bound| if or_null { bound.or(time.column().is_null()) } else { bound });
        bounds.chain(self.partition.as_ref().and_then(|partition| partition.partitions_from(from))).collect()
    }
}

/// The plans of one load.
pub(super) struct Selection<'a> {
    source: &'a Source,
    table: &'a Table,
    options: RefreshOptions,
    times: Times,
    now: DateTime<Utc>,
    /// The time column as it is stored.
    stored_time: Option<TimeColumn>,
    unexpired: Option<Expr>,
    /// The rows that `retention_sql` keeps.
    pub(super) undeleted: Option<Expr>,
}

impl<'a> Selection<'a> {
    /// # Errors
    /// A time column or the retention policy does not fit the columns.
    pub(super) fn new(
        session: &SessionState,
        spec: &DatasetSpec,
        source: &'a Source,
        table: &'a Table,
    ) -> Result<Self> {
        let (options, now) = (spec.refresh(), retention::now());
        let schema: &Schema = &table.schema.0;
        let stored_time = spec.time_column.as_ref();
        let stored_time =
            stored_time.and_then(|name| TimeColumn::of(schema, TIME_COLUMN, name, options.time_format).ok());
        // Without checks, expired rows are hidden and stay stored.
        let unexpired = filters::unexpired(spec, schema, now)?.filter(|_| options.retention_interval.is_some());
        let undeleted = filters::deleted(session, spec, schema, now)?.map(Expr::is_not_true);
        Ok(Self { source, table, options, times: Times::of(spec, source)?, now, stored_time, unexpired, undeleted })
    }

    /// All rows of a table that is filled from nothing.
    pub(super) fn all(&self) -> Result<LogicalPlan> {
        if !self.is_filtered() {
            return matched(Arc::clone(&self.source.files), self.table);
        }
        let mut rows = self.rows(None)?;
        if self.must_choose_newest() {
            rows = self.newest_of_each_key(rows)?;
        }
        Ok(with_filter(rows, self.undeleted.clone())?.build()?)
    }

    /// Whether a first load has any filter.
    pub(super) fn is_filtered(&self) -> bool {
        !self.source_filters(None).is_empty() || self.unexpired.is_some() || self.undeleted.is_some()
    }

    /// The rows from `since` on and those without a time, in the table's columns. `retention_sql` is not applied yet.
    pub(super) fn rows(&self, since: Option<Position>) -> Result<LogicalPlanBuilder> {
        let scan = LogicalPlanBuilder::scan("source", provider_as_source(Arc::clone(&self.source.files)), None)?;
        let fields = self.table.schema.0.fields().iter();
        let columns = fields.map(|f| cast(ident(f.name()), f.data_type().clone()).alias(f.name()));
        let rows = with_filter(scan, conjunction(self.source_filters(since)))?.project(columns)?;
        with_filter(rows, self.unexpired.clone())
    }

    fn source_filters(&self, since: Option<Position>) -> Vec<Expr> {
        let Self { source, times, .. } = self;
        let mut all: Vec<Expr> = source.filter.iter().map(|filter| filter.expr.clone()).collect();
        all.extend(times.time.iter().chain(&times.partition).filter_map(TimeColumn::check));
        if let Some(window) = self.options.data_window {
            all.extend(times.since(Position::from(self.now).minus(window), false, source));
        }
        if let Some(since) = since {
            all.extend(times.since(since, true, source));
        }
        all
    }

    /// Whether a row replaces the stored row of its key.
    pub(super) fn is_keyed(&self) -> bool {
        !self.table.primary_key.is_empty() && !keeps_repeats(&self.table.params)
    }

    /// Whether choosing among the rows of a key cannot be left to Cayenne: it does not know times in strings, and would keep
    /// an older row if `retention_sql` had removed the newest one.
    pub(super) fn must_choose_newest(&self) -> bool {
        let own = &self.source.primary_key;
        let is_unique = !own.is_empty() && own.iter().all(|column| self.table.primary_key.contains(column));
        let is_text = self.stored_time.as_ref().is_some_and(TimeColumn::is_text);
        self.is_keyed() && !is_unique && (is_text || self.undeleted.is_some())
    }

    /// The newest row of each key; of equally new ones, the last to arrive.
    pub(super) fn newest_of_each_key(&self, rows: LogicalPlanBuilder) -> Result<LogicalPlanBuilder> {
        let columns: Vec<Expr> = rows.schema().columns().into_iter().map(Expr::Column).collect();
        let result_of = |window: &Expr| Expr::Column(Column::from_name(window.schema_name().to_string()));
        let key: Vec<Expr> = self.table.primary_key.iter().map(ident).collect();
        let position = row_number();
        let time = self.stored_time.as_ref().filter(|time| !key.contains(&time.column())).map(TimeColumn::value);
        let order = time.into_iter().chain([result_of(&position)]).map(|by| by.sort(false, false)).collect();
        let rank = row_number().partition_by(key).order_by(order).build()?;
        let is_newest = result_of(&rank).eq(lit(1_i64));
        Ok(rows.window([position])?.window([rank])?.filter(is_newest)?.project(columns)?)
    }
}

/// The rows that pass the filter, if there is one.
pub(super) fn with_filter(rows: LogicalPlanBuilder, filter: Option<Expr>) -> Result<LogicalPlanBuilder> {
    match filter {
        Some(filter) => Ok(rows.filter(filter)?),
        None => Ok(rows),
    }
}
