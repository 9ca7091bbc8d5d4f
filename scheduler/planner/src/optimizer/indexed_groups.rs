//! Decides between a roll-up and an index on its grouping columns. A roll-up reads all groups, however few it returns.
use std::collections::BTreeSet;

use ancho_core::{
    ids::TableId,
    table_options::aggregates::{MAINTAINED_AGGREGATES, parse_views},
};
use datafusion::{
    common::Column,
    execution::SessionState,
    logical_expr::{
        BinaryExpr, Expr, LogicalPlan, Operator,
        utils::{split_binary, split_conjunction},
    },
};

use super::join_filters::MIN_INDEXED_ROWS;
use crate::{catalog::table::scanned_table, distribute::topology::Topology, statistics::Estimator};

/// A filter below an aggregate that gives values for all columns of an index, by which a maintained aggregate groups too.
struct Lookup<'a> {
    table: TableId,
    filter: &'a LogicalPlan,
    scan: &'a LogicalPlan,
    columns: Vec<&'a Column>,
}

/// Whether the plan has such a choice, which needs statistics.
pub(super) fn has_choice(plan: &LogicalPlan, session: &SessionState) -> bool {
    !lookups(plan, session).is_empty()
}

/// The tables in which an index finds fewer rows than a roll-up has groups.
pub(crate) fn cheaper_by_index(plan: &LogicalPlan, estimator: &Estimator, session: &SessionState) -> BTreeSet<TableId> {
    let is_cheaper = |lookup: &Lookup<'_>| {
        // Columns may depend on each other, so only the values of a single one surely make as many groups.
        let values = lookup.columns.iter().map(|&column| estimator.domain(lookup.scan, &Expr::Column(column.clone())));
        estimator.rows(lookup.filter) < values.fold(1.0, f64::max)
    };
    lookups(plan, session).into_iter().filter(is_cheaper).map(|lookup| lookup.table).collect()
}

fn lookups<'a>(plan: &'a LogicalPlan, session: &SessionState) -> Vec<Lookup<'a>> {
    let (mut found, mut open) = (Vec::new(), vec![(plan, false)]);
    while let Some((node, is_grouped)) = open.pop() {
        if is_grouped {
            found.extend(lookup(node, session));
        }
        let is_grouped = is_grouped || matches!(node, LogicalPlan::Aggregate(_));
        open.extend(node.inputs().into_iter().map(|input| (input, is_grouped)));
    }
    found
}

fn lookup<'a>(node: &'a LogicalPlan, session: &SessionState) -> Option<Lookup<'a>> {
    let LogicalPlan::Filter(filter) = node else { return None };
    let LogicalPlan::TableScan(scan) = filter.input.as_ref() else { return None };
    let table = scanned_table(scan).filter(|table| table.rows() >= MIN_INDEXED_ROWS)?;
    let views = parse_views(table.params.get(MAINTAINED_AGGREGATES)?).ok()?;
    let given = Vec::from_iter(split_conjunction(&filter.predicate).into_iter().filter_map(given_column));
    let given_of = |index: &Vec<String>| -> Option<Vec<&'a Column>> {
        index.iter().map(|name| given.iter().copied().find(|column| column.name == *name)).collect()
    };
    let is_grouped =
        |index: &&Vec<String>| views.iter().any(|view| index.iter().all(|name| view.group_by.contains(name)));
    let indexes = session.config().get_extension::<Topology>()?.state.indexes_of(table);
    let columns = indexes.iter().filter(is_grouped).find_map(given_of)?;
    Some(Lookup { table: table.id, filter: node, scan: filter.input.as_ref(), columns })
}

/// The column for which a condition lists constants. A short `IN` list has become a chain of `OR`.
fn given_column(condition: &Expr) -> Option<&Column> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if !right.any_column_refs() => left.try_as_col(),
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
            let mut each = split_binary(condition, Operator::Or).into_iter().map(given_column);
            let first = each.next()??;
            each.all(|other| other == Some(first)).then_some(first)
        }
        Expr::InList(list) if !list.negated && !list.list.iter().any(Expr::any_column_refs) => list.expr.try_as_col(),
        _ => None,
    }
}
