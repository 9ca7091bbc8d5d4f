//! The rows that a batch of messages adds to a table, or changes in it. No I/O.
use std::sync::Arc;

use ancho_connectors::{
    filters::{self, Position, Predicate, TimeColumn},
    remote,
};
use ancho_control::state::Table;
use ancho_core::{
    error::Result,
    source::remote::{
        kafka::{OFFSET, PARTITION, position::Range},
        mapping,
    },
    spec::DatasetSpec,
    table_options::TIME_COLUMN,
};
use ancho_planner::catalog::table::AnchoTable;
use ancho_semantics::workarounds::functions::row_number;
use ancho_sources::topic::{
    Scan,
    columns::{DELETED, SENT},
};
use arrow::datatypes::Schema;
use datafusion::{
    common::{Column, JoinType},
    datasource::provider_as_source,
    execution::SessionState,
    logical_expr::{Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, ident, lit, utils::conjunction},
};

use super::remote_of;
use crate::datasets::{retention, selection::with_filter};

const REMOVED: &str = "__ancho_removed";

/// The rows to add to a table without a key. Messages in the ranges `repeated` are left out if they are stored.
pub(super) fn new_rows(
    session: &SessionState,
    spec: &DatasetSpec,
    table: &Arc<Table>,
    scan: Scan,
    repeated: &[Range],
) -> Result<LogicalPlan> {
    let rows = with_filter(messages(spec, scan)?, wanted(session, spec, &table.schema.0)?)?;
    let bounds = repeated.iter().map(|range| range.from).min().zip(repeated.iter().map(|range| range.to).max());
    let Some((from, to)) = bounds else { return Ok(rows.build()?) };
    let stored = stored(table)?
        .filter(ident(OFFSET).gt_eq(lit(from)).and(ident(OFFSET).lt(lit(to))))?
        .project([ident(PARTITION), ident(OFFSET)])?;
    let of = |side: &str, column: &str| Expr::Column(Column::new(Some(side), column));
    let is_same = [PARTITION, OFFSET].map(|column| of("messages", column).eq(of("stored", column)));
    Ok(rows.join_on(stored.build()?, JoinType::LeftAnti, is_same)?.build()?)
}

/// The last message of each key: the table's columns, and then whether the key's row is deleted. A message that the dataset
/// filters out deletes it too.
pub(super) fn changes(
    session: &SessionState,
    spec: &DatasetSpec,
    table: &Table,
    scan: Scan,
) -> Result<LogicalPlanBuilder> {
    let key = || table.primary_key.iter().map(ident);
    let mut within = Vec::from_iter(key());
    within.extend((!table.primary_key.iter().any(|name| name == PARTITION)).then(|| ident(PARTITION)));
    let partitions = scan.ranges.len();
    let mut rows = last_of(messages(spec, scan)?, within, &[OFFSET])?;
    // A key moves when partitions are added, and offsets of different partitions have no order.
    if partitions > 1 {
        rows = last_of(rows, key().collect(), &[SENT, PARTITION])?;
    }
    let is_unwanted = wanted(session, spec, &table.schema.0)?.map(Expr::is_not_true);
    let is_deleted = is_unwanted.into_iter().fold(ident(DELETED), Expr::or);
    Ok(rows.project(columns(table).chain([is_deleted.alias(REMOVED)]))?)
}

/// All rows of a new table.
pub(super) fn first_rows(
    session: &SessionState,
    spec: &DatasetSpec,
    table: &Arc<Table>,
    scan: Scan,
) -> Result<LogicalPlan> {
    if table.primary_key.is_empty() {
        return new_rows(session, spec, table, scan, &[]);
    }
    let rows = changes(session, spec, table, scan)?.filter(!ident(REMOVED))?;
    Ok(rows.project(columns(table))?.build()?)
}

pub(super) fn stored(table: &Arc<Table>) -> Result<LogicalPlanBuilder> {
    Ok(LogicalPlanBuilder::scan("stored", provider_as_source(Arc::new(AnchoTable::new(Arc::clone(table)))), None)?)
}

/// The messages that pass `refresh_sql` and `refresh_data_window`, and that retention keeps.
pub(super) fn wanted(session: &SessionState, spec: &DatasetSpec, schema: &Schema) -> Result<Option<Expr>> {
    let (options, now, mut all) = (spec.refresh(), retention::now(), Vec::new());
    if let Some(sql) = options.sql.and_then(|sql| sql.filter) {
        all.push(Predicate::plan(session, &sql, schema, now).map_err(|error| error.context("refresh_sql"))?.expr);
    }
    if let Some(name) = &spec.time_column {
        let time = TimeColumn::of(schema, TIME_COLUMN, name, options.time_format)?;
        if let Some(window) = options.data_window {
            all.push(time.with_instants()?.at_or_after(Position::from(now).minus(window)));
        }
    }
    // Without checks, expired rows are hidden and stay stored.
    all.extend(filters::unexpired(spec, schema, now)?.filter(|_| options.retention_interval.is_some()));
    all.extend(filters::deleted(session, spec, schema, now)?.map(Expr::is_not_true));
    Ok(conjunction(all))
}

fn columns(table: &Table) -> impl Iterator<Item = Expr> {
    table.schema.0.fields().iter().map(|field| ident(field.name()))
}

fn messages(spec: &DatasetSpec, scan: Scan) -> Result<LogicalPlanBuilder> {
    // Without the declared types: the messages are decoded in the stored ones.
    let from = mapping::without_types(remote_of(spec)?);
    Ok(LogicalPlanBuilder::scan("messages", provider_as_source(remote::provider(&from, Arc::new(scan))), None)?)
}

/// The row of each group with the highest values in `order`.
fn last_of(rows: LogicalPlanBuilder, group: Vec<Expr>, order: &[&str]) -> Result<LogicalPlanBuilder> {
    let columns: Vec<Expr> = rows.schema().columns().into_iter().map(Expr::Column).collect();
    let order = order.iter().map(|column| ident(*column).sort(false, false)).collect();
    let rows = rows.window([row_number().partition_by(group).order_by(order).build()?])?;
    let rank = Expr::from(rows.schema().qualified_field(columns.len()));
    Ok(rows.filter(rank.eq(lit(1_i64)))?.project(columns)?)
}
