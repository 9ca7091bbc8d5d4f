//! A recursive query in a correlated subquery. Its rows carry the outer values from one round to the next.
use std::sync::Arc;

use ancho_core::tree::Tree;
use arrow::datatypes::Schema;
use datafusion::{
    catalog::cte_worktable::CteWorkTable,
    common::{
        Column,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    datasource::{provider_as_source, source_as_provider},
    error::Result,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Operator, RecursiveQuery, TableScan, binary_expr},
};

use super::{
    domain::{Domain, Names},
    filtered,
    operators::{PerOuterRow, per_outer_row},
    select,
};

pub(super) fn of_recursion(query: &RecursiveQuery, domain: &Domain, names: &mut Names) -> Result<PerOuterRow> {
    let start = per_outer_row(&query.static_term, domain, names)?;
    let step = query.recursive_term.as_ref().clone().transform_down(|node| match &node {
        LogicalPlan::RecursiveQuery(inner) if inner.name == query.name => {
            Ok(Transformed::new(node, false, TreeNodeRecursion::Jump))
        }
        LogicalPlan::TableScan(scan) if is_work_table(scan, &query.name) => {
            Ok(Transformed::new(own_rows(scan, &query.name, &start, domain)?, true, TreeNodeRecursion::Jump))
        }
        _ => Ok(Transformed::no(node)),
    })?;
    let step = per_outer_row(&step.data, domain, names)?;
    let plan =
        LogicalPlanBuilder::from(start.plan).to_recursive_query(query.name.clone(), step.plan, query.is_distinct)?;
    Ok(PerOuterRow { plan: plan.build()?, keys: start.keys })
}

fn is_work_table(scan: &TableScan, name: &str) -> bool {
    source_as_provider(&scan.source)
        .is_ok_and(|provider| provider.downcast_ref::<CteWorkTable>().is_some_and(|table| table.name() == name))
}

/// The rows of the previous round that belong to the outer row.
fn own_rows(scan: &TableScan, name: &str, start: &PerOuterRow, domain: &Domain) -> Result<LogicalPlan> {
    let (former, all) = (scan.source.schema(), start.plan.schema().fields());
    let keys = &all[all.len() - start.keys.len()..];
    let fields =
        Vec::from_iter(former.fields().iter().chain(keys).map(|field| field.as_ref().clone().with_nullable(true)));
    let table = CteWorkTable::new(name, Arc::new(Schema::new_with_metadata(fields, former.metadata().clone())));
    let rows = LogicalPlanBuilder::scan(scan.table_name.clone(), provider_as_source(Arc::new(table)), None)?.build()?;
    let same = keys.iter().zip(domain.columns()).map(|(key, outer)| {
        let own = Expr::Column(Column::new(Some(scan.table_name.clone()), key.name()));
        binary_expr(own, Operator::IsNotDistinctFrom, Expr::OuterReferenceColumn(Arc::clone(key), outer.clone()))
    });
    select(filtered(Arc::new(rows), same), scan.projected_schema.columns())
}
