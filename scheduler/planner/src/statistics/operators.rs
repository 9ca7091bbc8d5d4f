//! The profile of a plan node's output, from those of its inputs.
use std::{collections::HashMap, ptr, sync::Arc};

use ancho_core::ids::TableId;
use ancho_types::json_paths::{Part, PathColumn};
use datafusion::{
    datasource::source_as_provider,
    logical_expr::{
        Aggregate, Distinct, Expr, FetchType, LogicalPlan, Projection, SkipType, TableScan,
        utils::grouping_set_to_exprlist,
    },
};

use super::common_exprs::inlined;
use super::{
    filtered_scans::FilteredScans,
    group_totals::GroupTotal,
    joins, paths, predicates,
    profile::{ColumnProfile, Profile, Relation, Scope, Source, bounded, combinations},
    sample_filters::SampleFilters,
    table::{TableStatistics, bounds, column_type, is_discrete, row_count, scanned_column},
};
use crate::{
    catalog::{
        changes::{ChangedRows, WEIGHT},
        table::scanned_table,
    },
    scans::reads,
};

/// The rows of a source that does not tell its size.
const UNKNOWN_ROWS: f64 = 1000.0;
/// Rows that unnesting or recursion makes of one.
const FAN_OUT: f64 = 10.0;
/// Rows of all grouping sets for each row of the finest.
const GROUPING_SETS: f64 = 2.0;
/// The values of the weight in a change. Nearly all are 1 or -1.
const WEIGHTS: f64 = 2.0;

/// What estimates are based on.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) tables: HashMap<TableId, Arc<TableStatistics>>,
    pub(super) samples: Arc<SampleFilters>,
    pub(super) filtered: FilteredScans,
}

impl Model {
    pub(super) fn new(tables: HashMap<TableId, Arc<TableStatistics>>, samples: Arc<SampleFilters>) -> Self {
        Self { tables, samples, filtered: FilteredScans::default() }
    }

    /// The profile of `node`, with one entry for each of its columns.
    pub(super) fn derive(&self, node: &LogicalPlan, inputs: Vec<Profile>) -> Profile {
        let mut profile = self.known_columns(node, inputs);
        profile.rows = bounded(profile.rows);
        let unknown = ColumnProfile::at_most(profile.rows, relation(node, profile.rows));
        profile.columns.resize(node.schema().fields().len(), unknown);
        let rows = profile.rows;
        let profile = profile.with_rows(rows);
        self.filtered.keep(node, &profile);
        profile
    }

    /// The rows, and the leading columns of which something is known.
    fn known_columns(&self, node: &LogicalPlan, mut inputs: Vec<Profile>) -> Profile {
        match (node, inputs.as_slice()) {
            (LogicalPlan::TableScan(scan), _) => limited(self.scan(node, scan), 0, scan.fetch),
            (LogicalPlan::Values(values), _) => only_rows(values.values.len() as f64),
            (LogicalPlan::Filter(filter), [input]) => {
                predicates::filter(&self.samples, filter.input.schema(), input, &inlined(filter))
            }
            (LogicalPlan::Projection(projection), [input]) => projected(projection, input),
            (LogicalPlan::Join(join), [left, right]) => joins::join(&self.samples, join, left, right),
            (LogicalPlan::Aggregate(aggregate), [input]) => grouped(node, aggregate, input),
            (LogicalPlan::Distinct(Distinct::All(_)), [input]) => {
                input.clone().with_rows(combinations(&input.columns, input.rows))
            }
            (LogicalPlan::Distinct(Distinct::On(on)), [input]) => {
                let scope = Scope::of(on.input.schema(), input);
                let keys: Vec<_> = on.on_expr.iter().map(|key| scope.expression(key)).collect();
                let columns = on.select_expr.iter().map(|expr| scope.expression(expr)).collect();
                Profile { rows: combinations(&keys, input.rows), columns }
            }
            (LogicalPlan::Union(_), _) => union(node, &inputs),
            (LogicalPlan::Sort(sort), [_]) => limited(inputs.swap_remove(0), 0, sort.fetch),
            (LogicalPlan::Limit(limit), [_]) => {
                let skip = if let Ok(SkipType::Literal(skip)) = limit.get_skip_type() { skip } else { 0 };
                let fetch = if let Ok(FetchType::Literal(fetch)) = limit.get_fetch_type() { fetch } else { None };
                limited(inputs.swap_remove(0), skip, fetch)
            }
            (LogicalPlan::SubqueryAlias(_) | LogicalPlan::Window(_) | LogicalPlan::Repartition(_), [_]) => {
                inputs.swap_remove(0)
            }
            (LogicalPlan::Unnest(_) | LogicalPlan::RecursiveQuery(_), [first, ..]) => only_rows(first.rows * FAN_OUT),
            _ => only_rows(inputs.iter().map(|input| input.rows).fold(1.0, f64::max)),
        }
    }

    /// Ignores the scan's filters: they are inexact, so a filter above it repeats them.
    fn scan(&self, node: &LogicalPlan, scan: &TableScan) -> Profile {
        let Some(table) = scanned_table(scan).cloned() else {
            let statistics = source_as_provider(&scan.source).ok().and_then(|provider| provider.statistics());
            let rows = statistics.and_then(|statistics| statistics.num_rows.get_value().copied());
            let rows = bounded(rows.map_or(UNKNOWN_ROWS, |rows| rows as f64));
            let is_change = reads::<ChangedRows>(scan);
            let columns = scan.projected_schema.fields().iter().map(|field| {
                let values = if is_change && field.name() == WEIGHT { WEIGHTS } else { rows };
                ColumnProfile::at_most(values, relation(node, rows))
            });
            return Profile { rows, columns: columns.collect() };
        };
        let rows = bounded(row_count(&table));
        let statistics = self.tables.get(&table.id).filter(|statistics| statistics.fits(&table));
        let sample = statistics.and_then(|statistics| statistics.sample.clone());
        let counts = statistics.map(|statistics| Arc::clone(&statistics.paths));
        let source =
            Arc::new(Source { table: Arc::clone(&table), sample, paths: counts, passed: None, table_rows: rows, rows });
        let column = |output: usize| {
            let position = scanned_column(scan, output);
            let measured = match PathColumn::of(scan.projected_schema.field(output).name()) {
                // Nearly all values are of the type that they are cast to.
                Some(PathColumn { part: Part::Rest(_), .. }) => {
                    return ColumnProfile { nulls: 1.0, ..ColumnProfile::at_most(1.0, relation(node, rows)) };
                }
                Some(path) => statistics
                    .and_then(|statistics| statistics.paths.distinct(&paths::position(&path, &table)?))
                    .map(|values| values.min(rows)),
                None => statistics.and_then(|statistics| statistics.distinct_values(position, rows)),
            };
            let distinct = measured.unwrap_or_else(|| {
                let range =
                    column_type(&table, position).filter(|t| is_discrete(t)).and_then(|_| bounds(&table, position));
                range.map_or(rows, |(min, max)| rows.min(max - min + 1.0))
            });
            let nulls = table.columns.get(position).and_then(|summary| summary.nulls).unwrap_or(0);
            ColumnProfile {
                measured: measured.is_some(),
                nulls: (nulls as f64 / rows).min(1.0),
                origin: Some((Arc::clone(&source), position)),
                ..ColumnProfile::at_most(bounded(distinct), relation(node, rows))
            }
        };
        Profile { rows, columns: (0..scan.projected_schema.fields().len()).map(column).collect() }
    }
}

fn relation(node: &LogicalPlan, rows: f64) -> Relation {
    Relation { id: ptr::from_ref(node).addr(), rows }
}

fn only_rows(rows: f64) -> Profile {
    Profile { rows: bounded(rows), columns: Vec::new() }
}

fn limited(input: Profile, skip: usize, fetch: Option<usize>) -> Profile {
    if skip == 0 && fetch.is_none() {
        return input;
    }
    let rows = (input.rows - skip as f64).min(fetch.map_or(f64::INFINITY, |fetch| fetch as f64));
    let fraction = rows / input.rows;
    input.thinned(fraction).with_rows(rows)
}

/// Columns mostly keep their order, so each search goes on where the last ended: wide plans would take quadratic time.
fn projected(projection: &Projection, input: &Profile) -> Profile {
    let schema = projection.input.schema();
    let scope = Scope::of(schema, input);
    let (mut columns, mut next) = (Vec::with_capacity(projection.expr.len()), 0_usize);
    for expr in &projection.expr {
        let position = expr.try_as_col().and_then(|column| {
            (next..input.columns.len()).chain(0..next).find(|position| {
                let (qualifier, field) = schema.qualified_field(*position);
                *field.name() == column.name && qualifier == column.relation.as_ref()
            })
        });
        next = position.map_or(next, |position| position + 1);
        columns.push(position.map_or_else(|| scope.expression(expr), |position| input.columns[position].clone()));
    }
    Profile { rows: input.rows, columns }
}

fn grouped(node: &LogicalPlan, aggregate: &Aggregate, input: &Profile) -> Profile {
    let scope = Scope::of(aggregate.input.schema(), input);
    let keys = grouping_set_to_exprlist(&aggregate.group_expr).unwrap_or_default();
    let mut columns: Vec<_> = keys.into_iter().map(|key| scope.expression(key)).collect();
    let rows = combinations(&columns, input.rows);
    if matches!(aggregate.group_expr.first(), Some(Expr::GroupingSet(_))) {
        return Profile { rows: rows * GROUPING_SETS, columns };
    }
    // Otherwise `rows` is only an upper bound, and groups would seem too small.
    if matches!(columns.as_slice(), [key] if key.measured) {
        columns.extend(aggregate.aggr_expr.iter().map(|call| ColumnProfile {
            total: GroupTotal::of(call, &scope, input.rows / rows),
            ..ColumnProfile::at_most(rows, relation(node, rows))
        }));
    }
    Profile { rows, columns }
}

/// The inputs are taken to draw from one domain, except where each has a constant of its own.
fn union(node: &LogicalPlan, inputs: &[Profile]) -> Profile {
    let rows = bounded(inputs.iter().map(|input| input.rows).sum());
    let column = |position: usize| {
        let parts: Vec<_> =
            inputs.iter().filter_map(|input| Some((input.columns.get(position)?, input.rows))).collect();
        let domain = parts.iter().map(|(part, _)| part.domain).fold(parts.len() as f64, f64::max);
        let relation_rows = bounded(parts.iter().map(|(part, _)| part.relation.rows).sum()).max(rows);
        ColumnProfile {
            distinct: domain.min(parts.iter().map(|(part, _)| part.distinct).sum()),
            candidates: domain.min(parts.iter().map(|(part, _)| part.candidates).sum()),
            measured: parts.iter().all(|(part, _)| part.measured),
            nulls: (parts.iter().map(|(part, rows)| part.nulls * rows).sum::<f64>() / rows).min(1.0),
            ..ColumnProfile::at_most(domain, relation(node, relation_rows))
        }
    };
    Profile { rows, columns: (0..node.schema().fields().len()).map(column).collect() }
}
