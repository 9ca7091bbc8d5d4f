//! What a statement reads of a repeated subplan. Each copy is replaced by a scan, and the optimizer pushes columns,
//! filters and limits to those.
use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::{DataType, SchemaRef};
use datafusion::{
    common::{DFSchema, tree_node::TreeNodeRecursion},
    error::Result,
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, TableScan, expr_rewriter::unnormalize_col, utils::conjunction,
    },
};

use super::{
    repeats,
    table::{self, SharedTable},
};
use crate::cost::infallible::is_infallible;

/// The part of a subplan's result that serves all its uses.
pub(super) struct Demand {
    /// At least 2.
    pub(super) uses: usize,
    /// Ascending, and not empty.
    pub(super) columns: Vec<usize>,
    /// The filters that every use has.
    filters: Vec<Expr>,
}

impl Demand {
    /// The query for that part.
    pub(super) fn query(&self, subplan: &LogicalPlan) -> Result<LogicalPlan> {
        let columns = subplan.schema().columns().into_iter().enumerate();
        let numbered = columns.map(|(index, column)| Expr::Column(column).alias(table::column_name(index)));
        let mut query = LogicalPlanBuilder::from(subplan.clone()).project(numbered)?;
        if let Some(predicate) = conjunction(self.filters.clone()) {
            query = query.filter(predicate)?;
        }
        query.project(self.columns.iter().map(|index| table::column(*index)))?.build()
    }
}

/// `None` unless one use needs all those rows. Otherwise each has a filter or limit of its own, which can make its copy
/// much cheaper than the whole.
pub(super) fn of(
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
    let mut scans: Vec<TableScan> = Vec::new();
    session.optimize(&probe)?.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && names.iter().any(|name| name == scan.table_name.table())
        {
            scans.push(scan.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    // A use that the optimizer removed may still run, as a scalar subquery.
    if names.len() < 2 || !names.iter().all(|name| scans.iter().any(|scan| name == scan.table_name.table())) {
        return Ok(None);
    }

    let filters_of = |scan: &TableScan| scan.filters.iter().cloned().map(unnormalize_col).collect::<Vec<_>>();
    let all: Vec<Vec<Expr>> = scans.iter().map(filters_of).collect();
    let unqualified = DFSchema::try_from(Arc::clone(schema))?;
    let mut filters = all.first().cloned().unwrap_or_default();
    filters.retain(|filter| all.iter().all(|own| own.contains(filter)) && is_infallible(filter, &unqualified));
    let mut uses = scans.iter().zip(&all);
    if !uses.any(|(scan, own)| scan.fetch.is_none() && own.iter().all(|filter| filters.contains(filter))) {
        return Ok(None);
    }

    let columns_of = |scan: &TableScan| scan.projection.clone().unwrap_or_else(|| (0..schema.fields().len()).collect());
    let mut columns: BTreeSet<usize> = scans.iter().flat_map(columns_of).collect();
    if columns.is_empty() {
        columns.insert(0);
    }
    let is_sent = |index: &usize| schema.fields().get(*index).is_some_and(|field| is_flat(field.data_type()));
    Ok(columns.iter().all(is_sent).then(|| Demand { uses: names.len(), columns: Vec::from_iter(columns), filters }))
}

/// The types whose size in a plan is known from their rows.
fn is_flat(data_type: &DataType) -> bool {
    use DataType::{Binary, Boolean, LargeBinary, LargeUtf8, Utf8, Utf8View};
    data_type.is_primitive() || matches!(data_type, Boolean | Utf8 | LargeUtf8 | Utf8View | Binary | LargeBinary)
}
