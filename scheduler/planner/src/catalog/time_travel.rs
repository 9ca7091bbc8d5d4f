//! Tables as they were: the table functions behind `FOR VERSION`, `FOR TIMESTAMP` and `FOR SNAPSHOT AS OF`.
use std::{ops::ControlFlow, sync::Arc, time::Duration};

use ancho_control::state::{ClusterState, Table, TableName, undo::Point};
use ancho_core::{
    alter::visible,
    clock::now_ms,
    dialect::folded,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    spec::DISABLED_MODE,
    walk::Walk,
};
use ancho_exec::plan::{host::VERSION_RETENTION, snapshot_scan::SnapshotSource};
use ancho_sql::{
    parse::as_of::{AT_SNAPSHOT, AT_TIME, AT_VERSION, FUNCTIONS},
    passes,
};
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    catalog::{Session, TableFunctionArgs, TableFunctionImpl},
    common::{ScalarValue, TableReference},
    datasource::{TableProvider, ViewTable, provider_as_source},
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder,
        sqlparser::ast::{ObjectNamePart, TableFactor, Visitor},
    },
    sql::parser::Statement,
};

use super::{
    federation::check_stores_rows,
    guard::Guard,
    past::{Lookup, Past, PastTables, precedes_primary},
    published::PublishedTable,
    scope::Scope,
    table::AnchoTable,
    table_name, time_zone,
};
use crate::distribute::topology::Topology;

/// Owners may count the time since a version was superseded a little faster.
const MARGIN: Duration = Duration::from_secs(30);

/// One of the functions.
#[derive(Debug, Clone, Copy)]
pub enum TimeTravel {
    /// To a version.
    Version,
    /// To a time.
    Time,
}

impl TimeTravel {
    /// Its name in SQL.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Version => AT_VERSION,
            Self::Time => AT_TIME,
        }
    }

    /// The moment that a constant argument means in a session.
    ///
    /// # Errors
    /// `Invalid` if it is no version, or no time.
    pub fn moment(self, session: &dyn Session, argument: &Expr) -> Result<Moment> {
        Ok(Moment::Point(match self {
            Self::Version => Point::Version(whole_number(argument)?),
            Self::Time => Point::Time(millis(argument, scope_of(session).time_zone.clone())?),
        }))
    }
}

impl TableFunctionImpl for TimeTravel {
    fn call_with_args(&self, args: TableFunctionArgs<'_, '_>) -> DfResult<Arc<dyn TableProvider>> {
        Ok(call(self.name(), &args, &|argument| self.moment(args.session(), argument))?)
    }
}

/// The function that reads a snapshot.
#[derive(Debug)]
pub(crate) struct AtSnapshot;

impl TableFunctionImpl for AtSnapshot {
    fn call_with_args(&self, args: TableFunctionArgs<'_, '_>) -> DfResult<Arc<dyn TableProvider>> {
        Ok(call(AT_SNAPSHOT, &args, &|id| Ok(Moment::Snapshot(literal(id, "the ID of a snapshot")?.to_string())))?)
    }
}

/// What to go back to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Moment {
    /// A version or a time.
    Point(Point),
    /// A snapshot, by its ID.
    Snapshot(String),
}

/// As [`passes::plan_for`], looking up in the object store what these functions need.
pub(super) async fn plan(session: &SessionState, statement: Statement, is_for_client: bool) -> Result<LogicalPlan> {
    if !matches!(&statement, Statement::Statement(sql) if sql.walk(&mut FindCall).is_break()) {
        return passes::plan_for(session, statement, is_for_client).await;
    }
    loop {
        let planned = Box::pin(passes::plan_for(session, statement.clone(), is_for_client)).await;
        if !PastTables::fetch(session).await {
            return planned;
        }
    }
}

/// A table at a moment, if the session's user may read it.
///
/// # Errors
/// `NotFound` if it is not kept; `PermissionDenied`; those of the store.
pub async fn open(session: &SessionState, name: &TableName, moment: &Moment) -> Result<Past> {
    Guard::check_whole(session, name)?;
    loop {
        let found = find(session, name, moment);
        if !PastTables::fetch(session).await {
            return found;
        }
    }
}

struct FindCall;

impl Visitor for FindCall {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } = factor
            && let [ObjectNamePart::Identifier(function)] = name.0.as_slice()
            && FUNCTIONS.contains(&folded(function).as_str())
        {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}

fn scope_of(session: &dyn Session) -> Arc<Scope> {
    session.config().get_extension::<Scope>().unwrap_or_default()
}

fn call(
    function: &str,
    args: &TableFunctionArgs<'_, '_>,
    moment: &dyn Fn(&Expr) -> Result<Moment>,
) -> Result<Arc<dyn TableProvider>> {
    let [Expr::Literal(name, _), wanted] = args.exprs() else {
        return Err(Error::invalid(format!("{function} takes the name of a table and what to go back to")));
    };
    let name = match name.try_as_str().flatten() {
        Some(name) => table_name(&TableReference::from(name))?,
        None => return Err(Error::invalid(format!("{function} takes the name of a table as a text"))),
    };
    let moment = moment(wanted)?;
    let past = find(args.session(), &name, &moment)?;
    let protected = |rows| Guard::protected_past(args.session(), &name, rows);
    let label = match moment {
        Moment::Snapshot(id) => id,
        Moment::Point(_) => format!("{}.{}", past.table.map_or(0, |table| table.id.0), past.version),
    };
    let label = TableReference::bare(format!("{name}@{label}"));
    let rows = without_hidden_columns(past.rows, &label)?;
    let Some(zone) = scope_of(args.session()).time_zone.clone() else { return protected(rows) };
    protected(time_zone::localized(rows, label, &zone)?)
}

/// Snapshots and journals have all stored columns. `name` is that of their scan.
fn without_hidden_columns(rows: Arc<dyn TableProvider>, name: &TableReference) -> Result<Arc<dyn TableProvider>> {
    let shown = visible(&rows.schema()).fields().len();
    if shown == rows.schema().fields().len() {
        return Ok(rows);
    }
    let scan = LogicalPlanBuilder::scan(name.clone(), provider_as_source(rows), None)?;
    Ok(Arc::new(ViewTable::new(scan.select(0..shown)?.build()?, None)))
}

fn find(session: &dyn Session, name: &TableName, moment: &Moment) -> Result<Past> {
    Guard::check_function(session, name)?;
    let topology = session.config().get_extension::<Topology>();
    let topology = topology.ok_or_else(|| Error::internal("AS OF is planned outside a query"))?;
    if !scope_of(session).sees(&name.schema) {
        return Err(missing(name));
    }
    let state: &ClusterState = &topology.state;
    if state.view(name).is_some() {
        return Err(Error::unsupported(format!("{name} is a view, and views have no versions; query its tables")));
    }
    let live = state.table(name);
    let past = match moment {
        Moment::Snapshot(id) => PastTables::get(session, Lookup::Snapshot(name.clone(), id.clone()))?,
        Moment::Point(Point::Time(at_ms)) => at_time(session, &topology, name, *at_ms)?,
        // Each table counts its own versions, so a version names no other.
        Moment::Point(point) => at_point(session, &topology, live.ok_or_else(|| missing(name))?, *point)?,
    };
    if past.snapshot.is_none() && past.table.as_ref().is_some_and(|table| state.is_purged(table, past.version)) {
        return Err(Error::not_found(format!("version {} of table {name} was purged; read a later one", past.version)));
    }
    if past.snapshot.is_none() && past.version == 0 && past.table.as_deref().is_some_and(begins_with_a_load) {
        return Err(Error::not_found(format!(
            "{name} has no version before its first load, and those of its source cannot be chosen; read a later one"
        )));
    }
    if live.zip(past.table.as_ref()).is_none_or(|(live, read)| live.id != read.id) {
        Guard::check_predecessor(session, name, past.table_id(state))?;
    }
    Ok(past)
}

/// Until that load, queries fail or read the source: they never see the empty table.
fn begins_with_a_load(table: &Table) -> bool {
    let is_loaded = table.dataset.as_ref().is_some_and(|dataset| dataset.refresh_mode != DISABLED_MODE);
    is_loaded && !table.is_pushed() && !table.is_topic()
}

fn missing(name: &TableName) -> Error {
    Error::unknown_table(&name)
}

/// The table that had the name at a time. If none is known to, the one that got it later.
fn at_time(session: &dyn Session, topology: &Topology, name: &TableName, at_ms: u64) -> Result<Past> {
    let state: &ClusterState = &topology.state;
    let read = |id: TableId| -> Result<Past> {
        let table = state.live_or_dropped(id).ok_or_else(|| not_kept(state, name))?;
        at_point(session, topology, table, Point::Time(at_ms))
    };
    if let Some(id) = state.named_at(name, at_ms) {
        return read(id);
    }
    let todays = state.table(name).map(|live| live.id);
    let found = todays.ok_or_else(|| missing(name)).and_then(read);
    // Today's table may have had the name if it existed, so no other stands in for its expired history. IDs only grow.
    let had_version =
        |id: TableId| state.live_or_dropped(id).is_some_and(|table| state.table_version_at(table, at_ms).is_ok());
    let is_later = |dropped: TableId| todays.is_none_or(|id| id.0 > dropped.0 && !had_version(id));
    match (found, predecessor(state, name, at_ms)) {
        (Err(error), Some(table)) if error.kind == ErrorKind::NotFound && is_later(table.id) => read(table.id),
        (found, _) => found,
    }
}

fn not_kept(state: &ClusterState, name: &TableName) -> Error {
    let why = if state.snapshots.location.is_none() {
        "the cluster has no object store; set runtime.state.location or undo_retention to keep such tables"
    } else {
        "it was purged, was a dataset, or its undo_retention is over"
    };
    Error::not_found(format!("table {name} was dropped or replaced since that time, and is not kept: {why}"))
}

/// The first table that was dropped under the name after a time.
fn predecessor<'a>(state: &'a ClusterState, name: &TableName, at_ms: u64) -> Option<&'a Arc<Table>> {
    let dropped = state.dropped_as(name).into_iter().find(|dropped| dropped.dropped_ms() > at_ms)?;
    state.live_or_dropped(dropped.table.id)
}

fn at_point(session: &dyn Session, topology: &Topology, table: &Arc<Table>, point: Point) -> Result<Past> {
    if check_stores_rows(table).is_err() {
        return Err(Error::unsupported(format!(
            "dataset {} stores no rows, so it has no versions, and those of its source cannot be chosen; accelerate it to \
             keep versions from then on",
            table.name
        )));
    }
    let table = &topology.state.as_stored(table);
    if table.partitions.keys().any(|partition| topology.staged.contains_key(partition)) {
        return Err(Error::unsupported(format!(
            "this transaction has changed table {}, so its former versions can only be read in another one",
            table.name
        )));
    }
    if let Point::Time(at_ms) = point
        && let Some(version) = topology.state.unwritten_version_at(table, at_ms)
    {
        return without_rows(table, version);
    }
    if let Some(former) = topology.state.layout_at(table, point)? {
        let past = in_former_layout(session, &topology.state, table, former, point)?;
        return Ok(Past { table: Some(Arc::clone(table)), ..past });
    }
    if topology.state.tables.contains_key(&table.id) {
        let held = on_executors(&topology.state, table, point);
        let is_ahead = matches!(point, Point::Version(version) if version > table.version);
        if is_ahead || !topology.state.keeps_history(table) {
            return held;
        }
        let refusal = PastTables::refusal(session);
        if let Ok(held) = held {
            let Some(refusal) = refusal.filter(|_| held.version != table.version) else { return Ok(held) };
            let same = Lookup::History(table.id, Point::Version(held.version));
            let stored = PastTables::get(session, same);
            return if refusal.is_final { stored } else { Ok(stored.unwrap_or(held)) };
        }
        // An asynchronous journal skips versions, which an owner that got its partitions back may still have.
        if let Ok(former) = former_table(&topology.state, table, point) {
            match PastTables::get(session, Lookup::History(table.id, Point::Version(former.version))) {
                Ok(stored) => return Ok(stored),
                Err(_) if refusal.is_none() => return Ok(held_as(table, former)),
                Err(_) => {}
            }
        }
    }
    PastTables::get(session, Lookup::History(table.id, point))
}

/// A version from before the first write, which needs neither executors nor a store to keep it.
fn without_rows(table: &Arc<Table>, version: u64) -> Result<Past> {
    let source = SnapshotSource {
        table: table.name.to_string(),
        location: String::new(),
        folder: String::new(),
        schema: visible(&table.schema_at(version)?),
        parts: Vec::new(),
    };
    Ok(Past { rows: Arc::new(PublishedTable::new(source)), version, table: Some(Arc::clone(table)), snapshot: None })
}

fn in_former_layout(
    session: &dyn Session,
    state: &ClusterState,
    table: &Table,
    (former, until_ms): (&Arc<Table>, u64),
    point: Point,
) -> Result<Past> {
    let is_recent = Duration::from_millis(now_ms().saturating_sub(until_ms)) + MARGIN < VERSION_RETENTION;
    let held = if is_recent && state.tables.contains_key(&former.id) {
        // As it was before the swap: the commit log knows it by the table's ID.
        let (name, schema_version) = (table.name.clone(), former.schema_version - 1);
        on_executors(state, &Arc::new(Table { id: table.id, name, schema_version, ..Table::clone(former) }), point)
    } else {
        Err(Error::not_found(format!("that version of table {} has expired", table.name)))
    };
    if !state.keeps_history(table) || (held.is_ok() && PastTables::refusal(session).is_none()) {
        return held;
    }
    PastTables::get(session, Lookup::History(former.id, point)).or_else(|error| held.map_err(|_| error))
}

fn on_executors(state: &ClusterState, table: &Arc<Table>, point: Point) -> Result<Past> {
    let former = former_table(state, table, point)?;
    if let Some(moved) = former.partitions.values().find(|p| precedes_primary(p, p.version)) {
        return Err(Error::not_found(format!(
            "version {} of table {} is not kept: partition {} has changed hands since; read a later one",
            former.version, table.name, moved.id
        )));
    }
    Ok(held_as(table, former))
}

/// A table at a point that is recent enough for executors to keep.
fn former_table(state: &ClusterState, table: &Arc<Table>, point: Point) -> Result<Table> {
    let version = match point {
        Point::Version(version) => version,
        Point::Time(at_ms) => state.table_version_at(table, at_ms)?,
    };
    state.table_as_of(table, version, now_ms(), VERSION_RETENTION.saturating_sub(MARGIN))
}

fn held_as(table: &Arc<Table>, former: Table) -> Past {
    let version = former.version;
    let rows = Arc::new(AnchoTable::for_clients(Arc::new(former)));
    Past { rows, version, table: Some(Arc::clone(table)), snapshot: None }
}

fn literal(expr: &Expr, what: &str) -> Result<ScalarValue> {
    match expr {
        Expr::Literal(value, _) if !value.is_null() => Ok(value.clone()),
        _ => Err(Error::invalid(format!("{what} must be known before the query runs; {expr} is not"))),
    }
}

fn whole_number(expr: &Expr) -> Result<u64> {
    let value = literal(expr, "a version")?;
    let number = if value.data_type().is_integer() { value.cast_to(&DataType::UInt64).ok() } else { None };
    match number {
        Some(ScalarValue::UInt64(Some(version))) => Ok(version),
        _ => Err(Error::invalid(format!("{value} is not a version; versions are whole numbers"))),
    }
}

/// Texts and timestamps without a zone are in the session's.
fn millis(expr: &Expr, zone: Option<Arc<str>>) -> Result<u64> {
    let value = literal(expr, "a time")?;
    let to = DataType::Timestamp(TimeUnit::Millisecond, zone.or_else(|| Some("UTC".into())));
    let fits = value.data_type().is_string() || matches!(value.data_type(), DataType::Timestamp(..) | DataType::Date32);
    let cast = if fits { value.cast_to(&to).ok() } else { None };
    match cast {
        Some(ScalarValue::TimestampMillisecond(Some(at), _)) => Ok(u64::try_from(at).unwrap_or(0)),
        _ => Err(Error::invalid(format!("{value} is not a time; write TIMESTAMP '2026-01-31 12:00:00'"))),
    }
}
