//! Which secondary indexes the inputs of an incremental view need, so that a refresh finds the partners of changed rows
//! without a scan.
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::state::{InputIndex, Table};
use ancho_core::tree::Tree;
use ancho_semantics::workarounds::logical::unaliased;
use datafusion::logical_expr::{Expr, LogicalPlan};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{cost::size::largest_input, join_filters::MIN_INDEXED_ROWS, shared::table::SharedTable};
use crate::{
    catalog::table::scanned_table,
    scans::reads,
    statistics::{QueryRunner, collect},
};

/// With fewer distinct keys, one of them matches so many rows that a scan is as fast.
const MIN_KEYS: f64 = 256.0;
/// Most scans that one key is traced to.
const MAX_ORIGINS: usize = 64;

/// How long a choice is kept, although a column may have gained distinct values.
const CHOICE_LIFETIME: Duration = Duration::from_secs(60);

/// What [`needed`] last gave for one plan.
#[derive(Debug, Default)]
pub(crate) struct LastChoice(Mutex<Option<Choice>>);

#[derive(Debug)]
struct Choice {
    indexes: Vec<InputIndex>,
    /// Which of the tables were large enough.
    large: Vec<bool>,
    at: Instant,
}

impl LastChoice {
    /// Whether a view over these tables `has` what it needs.
    pub(crate) fn holds(&self, tables: &[Arc<Table>], has: &[InputIndex]) -> bool {
        let last = self.0.lock();
        last.as_ref().is_some_and(|last| {
            last.indexes == has && last.large == are_large(tables) && last.at.elapsed() < CHOICE_LIFETIME
        })
    }

    pub(crate) fn set(&self, tables: &[Arc<Table>], indexes: &[InputIndex]) {
        *self.0.lock() = Some(Choice { indexes: indexes.to_vec(), large: are_large(tables), at: Instant::now() });
    }
}

fn are_large(tables: &[Arc<Table>]) -> Vec<bool> {
    tables.iter().map(|table| table.rows() >= MIN_INDEXED_ROWS).collect()
}

/// Columns of a scan by which a refresh may look rows up.
struct Candidate<'a> {
    scan: &'a LogicalPlan,
    table: &'a Arc<Table>,
    /// Positions in the scan's output.
    columns: Vec<usize>,
}

/// The indexes for the joins of a view's plan of look-ups. Those that it already `has` stay while the plan uses them, even if
/// their table has shrunk.
pub(crate) fn needed<'a>(
    attempt: &'a dyn QueryRunner,
    plan: &'a LogicalPlan,
    has: &'a [InputIndex],
) -> BoxFuture<'a, Vec<InputIndex>> {
    let (mut needed, mut doubtful) = (Vec::new(), Vec::new());
    for Candidate { scan, table, columns } in candidates(plan) {
        let mut names: Vec<String> = columns.iter().map(|at| scan.schema().field(*at).name().clone()).collect();
        names.sort_unstable();
        names.dedup();
        let serves = |own: &Vec<String>| !own.is_empty() && own.iter().all(|column| names.contains(column));
        if serves(&table.primary_key) || table.declared_indexes().iter().any(serves) || !table.can_index(&names) {
            continue;
        }
        let index = InputIndex { table: table.id, columns: names };
        if has.contains(&index) {
            needed.push(index);
        } else if table.rows() >= MIN_INDEXED_ROWS && !table.is_in_memory() {
            doubtful.push((index, scan, columns));
        }
    }
    Box::pin(async move {
        if !doubtful.is_empty() {
            let estimator = collect(attempt, plan).await;
            for (index, scan, columns) in doubtful {
                let column = |at: &usize| Expr::Column(scan.schema().qualified_field(*at).into());
                if columns.iter().map(|at| estimator.distinct(scan, &column(at))).product::<f64>() >= MIN_KEYS {
                    needed.push(index);
                }
            }
        }
        needed.sort_unstable();
        needed.dedup();
        needed
    })
}

fn candidates(plan: &LogicalPlan) -> Vec<Candidate<'_>> {
    let (mut found, mut open) = (Vec::new(), vec![plan]);
    while let Some(node) = open.pop() {
        open.extend(node.inputs());
        if let LogicalPlan::Join(join) = node {
            let (left, right): (Vec<&Expr>, Vec<&Expr>) = join.on.iter().map(|(left, right)| (left, right)).unzip();
            for (input, keys, other) in [(&join.left, left, &join.right), (&join.right, right, &join.left)] {
                if brings_keys(other) {
                    found.extend(by_scan(input, &keys));
                }
            }
        }
    }
    found
}

fn table_of(node: &LogicalPlan) -> Option<&Arc<Table>> {
    if let LogicalPlan::TableScan(scan) = node { scanned_table(scan) } else { None }
}

/// Whether an input of a join stands for the keys that a refresh has touched, or has enough keys and can change.
fn brings_keys(input: &LogicalPlan) -> bool {
    let can_change = || input.exists(|node| Ok(table_of(node).is_some())).unwrap_or(false);
    matches!(input, LogicalPlan::TableScan(scan) if reads::<SharedTable>(scan))
        || (largest_input(input).is_some_and(|rows| rows >= MIN_KEYS) && can_change())
}

/// The keys of one input of a join, grouped by the scans that they come from.
fn by_scan<'a>(input: &'a LogicalPlan, keys: &[&Expr]) -> Vec<Candidate<'a>> {
    let mut found: BTreeMap<usize, Candidate<'a>> = BTreeMap::new();
    let mut open: Vec<(&LogicalPlan, usize)> = keys.iter().filter_map(|key| column_of(input, key)).collect();
    while found.len() < MAX_ORIGINS
        && let Some((node, column)) = open.pop()
    {
        match table_of(node) {
            Some(table) => {
                let empty = Candidate { scan: node, table, columns: Vec::new() };
                found.entry(std::ptr::from_ref(node).addr()).or_insert(empty).columns.push(column);
            }
            None => open.extend(origins(node, column)),
        }
    }
    found.into_values().collect()
}

/// The column that a key is, under any cast.
fn column_of<'a>(input: &'a LogicalPlan, key: &Expr) -> Option<(&'a LogicalPlan, usize)> {
    let key = unaliased(key);
    let bare = if let Expr::Cast(cast) = key { cast.expr.as_ref() } else { key };
    Some((input, input.schema().maybe_index_of_column(bare.try_as_col()?)?))
}

/// The columns of a node's inputs from which one of its own takes its values.
fn origins(node: &LogicalPlan, column: usize) -> Vec<(&LogicalPlan, usize)> {
    let by_name = Expr::Column(node.schema().qualified_field(column).into());
    match node {
        LogicalPlan::Projection(own) => Vec::from_iter(own.expr.get(column).and_then(|key| column_of(&own.input, key))),
        LogicalPlan::Aggregate(own) => {
            Vec::from_iter(own.group_expr.get(column).and_then(|key| column_of(&own.input, key)))
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            node.inputs().into_iter().map(|input| (input, column)).collect()
        }
        _ => node.inputs().into_iter().filter_map(|input| column_of(input, &by_name)).collect(),
    }
}
