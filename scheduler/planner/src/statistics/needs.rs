//! Finds the table columns that a plan joins, groups or filters on, and the keys of its large windows.
use std::{
    collections::{BTreeMap, BTreeSet},
    ptr,
    sync::Arc,
};

use ancho_control::state::Table;
use ancho_core::ids::TableId;
use ancho_semantics::workarounds::logical::unaliased;
use ancho_types::json_paths::is_json;
use arrow::datatypes::DataType;
use datafusion::{
    common::Column,
    logical_expr::{BinaryExpr, Distinct, Expr, LogicalPlan, Operator, Window},
};

use super::{
    paths::{self, Path},
    sample::{MAX_COLUMNS, can_sample},
    table::{TableStatistics, column_type, scanned_column},
    windows::large_windows,
};
use crate::catalog::table::scanned_table;

/// Most distinct counts that one query computes.
const MAX_KEYS: usize = 256;

/// Column positions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Needs {
    /// These need a distinct count.
    pub(super) keys: BTreeSet<usize>,
    /// These need a sample.
    pub(super) filtered: BTreeSet<usize>,
    /// These need a distinct count too.
    pub(super) paths: BTreeSet<Path>,
}

impl Needs {
    pub(super) fn of_columns(keys: BTreeSet<usize>, filtered: BTreeSet<usize>) -> Self {
        Self { keys, filtered, paths: BTreeSet::new() }
    }

    /// The part that can be collected for `table`.
    pub(super) fn collectable(self, table: &Table) -> Self {
        let keep = |columns: BTreeSet<usize>, test: fn(&DataType) -> bool, most: usize| -> BTreeSet<usize> {
            columns.into_iter().filter(|column| column_type(table, *column).is_some_and(test)).take(most).collect()
        };
        Self {
            keys: keep(self.keys, can_count, MAX_KEYS),
            filtered: keep(self.filtered, can_sample, MAX_COLUMNS),
            paths: self.paths.into_iter().take(MAX_KEYS).collect(),
        }
    }

    /// The part that `statistics` lack. A predicate needs its columns in one sample, so it is all of them or none.
    pub(super) fn missing_from(&self, statistics: &TableStatistics) -> Self {
        let sampled: BTreeSet<usize> = statistics.sampled_columns().collect();
        Self {
            keys: self.keys.iter().copied().filter(|key| !statistics.distinct.contains_key(key)).collect(),
            filtered: if self.filtered.is_subset(&sampled) { BTreeSet::new() } else { self.filtered.clone() },
            paths: self.paths.iter().filter(|path| !statistics.paths.0.contains_key(*path)).cloned().collect(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.filtered.is_empty() && self.paths.is_empty()
    }
}

/// `approx_distinct` takes no floats.
fn can_count(data_type: &DataType) -> bool {
    can_sample(data_type) && !data_type.is_floating()
}

/// The tables of a plan with what it needs of each; nothing for a plan without a join, a grouping or a large window.
pub(super) fn of_plan(plan: &LogicalPlan) -> Vec<(Arc<Table>, Needs)> {
    let windows = large_windows(plan);
    if windows.is_empty() && !joins_or_groups(plan) {
        return Vec::new();
    }
    let mut tables: BTreeMap<(TableId, u64), (Arc<Table>, Needs)> = BTreeMap::new();
    let mut stack = vec![(plan, Needs::default())];
    let mut joins = false;
    while let Some((node, needs)) = stack.pop() {
        joins |= matches!(node, LogicalPlan::Join(_));
        if let LogicalPlan::TableScan(scan) = node
            && let Some(table) = scanned_table(scan)
        {
            let (_, all) = tables.entry((table.id, table.version)).or_insert((Arc::clone(table), Needs::default()));
            all.keys.extend(needs.keys.iter().map(|output| scanned_column(scan, *output)));
            all.filtered.extend(needs.filtered.iter().map(|output| scanned_column(scan, *output)));
        }
        stack.extend(of_inputs(node, needs, &windows));
    }
    let has_documents = |table: &Table| table.schema.0.fields().iter().any(|field| is_json(field));
    if tables.values().any(|(table, _)| has_documents(table)) {
        let read = paths::of_plan(plan);
        for (table, needs) in tables.values_mut() {
            needs.paths = paths::in_table(&read, table);
            // Without a join, statistics are collected for the finished plan, which may no longer read the documents.
            // The plan that it was made of must need no more, or it could not be reused.
            let stays = |column: &usize| joins || !table.schema.0.fields().get(*column).is_some_and(|own| is_json(own));
            needs.keys.retain(stays);
            needs.filtered.retain(stays);
        }
    }
    tables.into_values().map(|(table, needs)| (Arc::clone(&table), needs.collectable(&table))).collect()
}

fn joins_or_groups(plan: &LogicalPlan) -> bool {
    let mut stack = vec![plan];
    while let Some(node) = stack.pop() {
        if matches!(node, LogicalPlan::Join(_) | LogicalPlan::Aggregate(_)) {
            return true;
        }
        stack.extend(node.inputs());
    }
    false
}

/// What a node needs of its inputs, for itself and for the `needs` of its own output.
fn of_inputs<'a>(node: &'a LogicalPlan, mut needs: Needs, windows: &[&Window]) -> Vec<(&'a LogicalPlan, Needs)> {
    let mut used = Used::default();
    match node {
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::Distinct(Distinct::All(_)) => {
            if matches!(node, LogicalPlan::Distinct(_)) {
                needs.keys.extend(0..node.schema().fields().len());
            }
            return node.inputs().into_iter().map(|input| (input, needs.clone())).collect();
        }
        LogicalPlan::Projection(projection) => {
            used.keys.extend(needs.keys.iter().filter_map(|output| projection.expr.get(*output)).flat_map(columns));
            let filtered = needs.filtered.iter().filter_map(|output| projection.expr.get(*output));
            used.filtered.extend(filtered.filter_map(plain_column).cloned());
        }
        LogicalPlan::Aggregate(aggregate) => used.keys.extend(aggregate.group_expr.iter().flat_map(columns)),
        _ => {
            let column = |output: &usize| Column::from(node.schema().qualified_field(*output));
            let exists = |output: &&usize| **output < node.schema().fields().len();
            used.keys.extend(needs.keys.iter().filter(exists).map(column));
            used.filtered.extend(needs.filtered.iter().filter(exists).map(column));
        }
    }
    match node {
        LogicalPlan::Filter(filter) => used.add_predicate(&filter.predicate, false),
        LogicalPlan::Join(join) => {
            used.keys.extend(join.on.iter().flat_map(|(left, right)| [left, right]).flat_map(columns));
            if let Some(filter) = &join.filter {
                used.add_predicate(filter, true);
            }
        }
        LogicalPlan::Window(window) if windows.iter().any(|large| ptr::eq(*large, window)) => {
            if let Some(Expr::WindowFunction(call)) = window.window_expr.first().map(unaliased) {
                let (keys, order) = (&call.params.partition_by, &call.params.order_by);
                used.keys.extend(keys.iter().flat_map(columns));
                used.filtered.extend(keys.iter().chain(order.iter().map(|key| &key.expr)).flat_map(columns));
            }
        }
        _ => {}
    }
    let positions = |input: &LogicalPlan, columns: &[Column]| -> BTreeSet<usize> {
        columns.iter().filter_map(|column| input.schema().maybe_index_of_column(column)).collect()
    };
    let needs_of =
        |input: &LogicalPlan| Needs::of_columns(positions(input, &used.keys), positions(input, &used.filtered));
    node.inputs().into_iter().map(|input| (input, needs_of(input))).collect()
}

/// [`Needs`] by column name.
#[derive(Default)]
struct Used {
    keys: Vec<Column>,
    filtered: Vec<Column>,
}

impl Used {
    fn add_predicate(&mut self, predicate: &Expr, in_join: bool) {
        let mut stack = vec![predicate];
        while let Some(expr) = stack.pop() {
            match expr {
                Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, right }) => {
                    stack.extend([left.as_ref(), right.as_ref()]);
                }
                // The cluster state has the NULL counts.
                Expr::IsNotNull(_) => {}
                // No sample has the columns of both sides.
                Expr::BinaryExpr(BinaryExpr { left, op, right })
                    if in_join && left.any_column_refs() && right.any_column_refs() =>
                {
                    if matches!(op, Operator::Eq | Operator::NotEq | Operator::IsNotDistinctFrom) {
                        self.keys.extend(columns(expr));
                    }
                }
                _ if expr.is_volatile() => {}
                _ => self.filtered.extend(columns(expr)),
            }
        }
    }
}

fn columns(expr: &Expr) -> Vec<Column> {
    expr.column_refs().into_iter().cloned().collect()
}

fn plain_column(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Alias(alias) => plain_column(&alias.expr),
        Expr::Column(column) => Some(column),
        _ => None,
    }
}
