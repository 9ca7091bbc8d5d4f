//! What a statement reads of a repeated subplan. Each copy is replaced by a scan, and the optimizer pushes columns,
//! filters and limits to those.
use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use ancho_core::tree::Tree;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::{
    common::{DFSchema, TableReference, tree_node::TreeNodeRecursion},
    error::Result,
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, TableScan,
        expr_rewriter::unnormalize_col,
        utils::{conjunction, disjunction},
    },
};

use super::{
    repeats,
    table::{self, SharedTable},
};
use crate::{
    optimizer::cost::infallible::is_infallible,
    scans::{for_each_scan, reads},
    subqueries,
};

/// The part of a subplan's result that serves all its uses.
pub(crate) struct Demand {
    /// At least 2.
    pub(crate) uses: usize,
    /// Ascending, and not empty.
    pub(crate) columns: Vec<usize>,
    /// Each use that would read all rows is joined to a filtered table, whose keys may make its copy cheaper.
    pub(crate) is_joined: bool,
    /// The filters that the rows of every use pass.
    filters: Vec<Expr>,
}

impl Demand {
    /// The query for that part.
    pub(crate) fn query(&self, subplan: &LogicalPlan) -> Result<LogicalPlan> {
        let columns = subplan.schema().columns().into_iter().enumerate();
        let numbered = columns.map(|(index, column)| Expr::Column(column).alias(table::column_name(index)));
        let mut query = LogicalPlanBuilder::from(subplan.clone()).project(numbered)?;
        if let Some(predicate) = conjunction(self.filters.clone()) {
            query = query.filter(predicate)?;
        }
        query.project(self.columns.iter().map(|index| table::column(*index)))?.build()
    }
}

/// `None` unless one use needs all those rows, or each needs a slice by the same column. Otherwise a filter or limit of
/// its own can make a copy much cheaper than the whole.
pub(crate) fn of(
    plan: &LogicalPlan,
    subplan: &LogicalPlan,
    schema: &SchemaRef,
    session: &SessionState,
) -> Result<Option<Demand>> {
    let mut names = Vec::new();
    let probe = repeats::replace(plan.clone(), subplan, &[], &mut || {
        let name = format!("__ancho_use_{}", names.len());
        let scan = table::scan(&name, Arc::new(SharedTable::unfilled(Arc::clone(schema), 0)), subplan);
        names.push(name);
        scan
    })?;
    let is_use = |scan: &TableScan| names.iter().any(|name| name == scan.table_name.table());
    // Each use, and whether it is joined to a filtered table.
    let (mut scans, mut joined) = (Vec::<TableScan>::new(), Vec::new());
    let mut queries = vec![probe];
    while let Some(query) = queries.pop() {
        // These run on their own, without the filters and the pruning that they get here as joins.
        queries.extend(subqueries::find(&query)?.into_iter().filter(|inner| scans_of(inner).iter().any(is_use)));
        let optimized = session.optimize(&query)?;
        if unites_with_a_table(&optimized, &is_use)? {
            return Ok(None);
        }
        let reduced = reduced_by_joins(&optimized)?;
        for scan in scans_of(&optimized).into_iter().filter(is_use) {
            joined.push(reduced.contains(&scan.table_name));
            scans.push(scan);
        }
    }
    // What a use would read is unknown if the optimizer removed it.
    if names.len() < 2 || !names.iter().all(|name| scans.iter().any(|scan| name == scan.table_name.table())) {
        return Ok(None);
    }

    let filters_of = |scan: &TableScan| scan.filters.iter().cloned().map(unnormalize_col).collect::<Vec<_>>();
    let all: Vec<Vec<Expr>> = scans.iter().map(filters_of).collect();
    let unqualified = DFSchema::try_from(Arc::clone(schema))?;
    let mut filters = all.first().cloned().unwrap_or_default();
    filters.retain(|filter| all.iter().all(|own| own.contains(filter)) && is_infallible(filter, &unqualified));
    let is_whole = |n: &usize| scans[*n].fetch.is_none() && all[*n].iter().all(|filter| filters.contains(filter));
    let whole: Vec<usize> = (0..scans.len()).filter(is_whole).collect();
    let is_joined = if whole.is_empty() {
        // One run for all slices builds its joins once.
        let joins = subplan.exists(|node| Ok(matches!(node, LogicalPlan::Join(_))))?;
        let pays = joins && scans.iter().all(|scan| scan.fetch.is_none());
        let Some(slices) = any_slice(&all, &filters, &unqualified).filter(|_| pays) else { return Ok(None) };
        filters.push(slices);
        joined.contains(&true)
    } else {
        whole.iter().all(|n| joined[*n])
    };

    let columns_of = |scan: &TableScan| scan.projection.clone().unwrap_or_else(|| (0..schema.fields().len()).collect());
    let mut columns: BTreeSet<usize> = scans.iter().flat_map(columns_of).collect();
    if columns.is_empty() {
        columns.insert(0);
    }
    let is_sent = |index: &usize| schema.fields().get(*index).is_some_and(|field| is_flat(field.data_type()));
    Ok(columns.iter().all(is_sent).then(|| Demand {
        uses: names.len(),
        columns: Vec::from_iter(columns),
        is_joined,
        filters,
    }))
}

/// The filter for the rows of any use, if the uses differ only in conditions on one column. It is pushed as far as those.
fn any_slice(uses: &[Vec<Expr>], common: &[Expr], schema: &DFSchema) -> Option<Expr> {
    let own = uses.iter().map(|filters| conjunction(filters.iter().filter(|filter| !common.contains(filter)).cloned()));
    let any = disjunction(own.collect::<Option<Vec<_>>>()?)?;
    (any.column_refs().len() == 1 && is_infallible(&any, schema)).then_some(any)
}

fn scans_of(plan: &LogicalPlan) -> Vec<TableScan> {
    let mut scans = Vec::new();
    // The visitor raises no error.
    let _ = for_each_scan(plan, |scan| scans.push(scan.clone()));
    scans
}

fn is_stored(scan: &TableScan) -> bool {
    !reads::<SharedTable>(scan)
}

/// The tables that are joined to a filtered one. Its keys can prune their scans.
fn reduced_by_joins(plan: &LogicalPlan) -> Result<HashSet<TableReference>> {
    let is_filtered = |scan: &TableScan| is_stored(scan) && (!scan.filters.is_empty() || scan.fetch.is_some());
    let mut reduced = HashSet::new();
    plan.apply(|node| {
        if let LogicalPlan::Join(join) = node
            && !join.on.is_empty()
        {
            let (left, right) = (scans_of(&join.left), scans_of(&join.right));
            for (own, other) in [(&left, &right), (&right, &left)] {
                if other.iter().any(is_filtered) {
                    reduced.extend(own.iter().map(|scan| scan.table_name.clone()));
                }
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(reduced)
}

/// Such a union runs in the one task that holds the shared result, so all rows of the table would be sent there.
fn unites_with_a_table(plan: &LogicalPlan, is_use: &dyn Fn(&TableScan) -> bool) -> Result<bool> {
    plan.exists(|node| {
        let LogicalPlan::Union(union) = node else { return Ok(false) };
        let (stored, shared): (Vec<_>, Vec<_>) =
            union.inputs.iter().map(|input| scans_of(input)).partition(|scans| scans.iter().any(is_stored));
        Ok(!stored.is_empty() && shared.iter().flatten().any(is_use))
    })
}

/// The types whose size in a plan is known from their rows.
fn is_flat(data_type: &DataType) -> bool {
    use DataType::{Binary, Boolean, LargeBinary, LargeUtf8, Utf8, Utf8View};
    data_type.is_primitive() || matches!(data_type, Boolean | Utf8 | LargeUtf8 | Utf8View | Binary | LargeBinary)
}
