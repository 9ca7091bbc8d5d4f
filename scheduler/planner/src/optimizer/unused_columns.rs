//! Takes the columns that a statement never names out of its scans, before any other rule runs.
//!
//! Most rules take time in proportion to the width of each node, and `optimize_projections` runs after them.
use std::{collections::HashSet, sync::Arc};

use ancho_core::tree::{PlanTree, Tree};
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    config::ConfigOptions,
    error::Result,
    logical_expr::{Expr, LogicalPlan, TableScan},
    optimizer::AnalyzerRule,
};

use crate::catalog::table::scanned_table;

#[derive(Debug)]
pub(super) struct DropUnusedColumns;

impl AnalyzerRule for DropUnusedColumns {
    fn name(&self) -> &'static str {
        "ancho_drop_unused_columns"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let names = column_names(&plan)?;
        plan.transform_plans_down(|node| match node {
            // These read their input by name only, and their own schema does not depend on its width.
            LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => node.map_children(|input| narrow(input, &names)),
            _ => Ok(Transformed::no(node)),
        })
        .data()
    }
}

/// Without qualifiers, which aliases change.
fn column_names(plan: &LogicalPlan) -> Result<HashSet<String>> {
    let mut names = HashSet::new();
    plan.apply_plans(|node| {
        node.apply_expressions(|root| {
            root.apply(|expr| {
                if let Expr::Column(column) | Expr::OuterReferenceColumn(_, column) = expr {
                    names.insert(column.name.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(names)
}

/// Narrows the scans whose columns reach the top of `plan` unchanged.
fn narrow(plan: LogicalPlan, names: &HashSet<String>) -> Result<Transformed<LogicalPlan>> {
    let descend = |node: LogicalPlan| {
        let passes = matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::SubqueryAlias(_));
        Ok(Transformed::new(node, false, if passes { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Jump }))
    };
    let mut changed = false;
    plan.transform_down_up(descend, |mut node| match &mut node {
        LogicalPlan::TableScan(scan) => {
            changed |= narrow_scan(scan, names)?;
            Ok(Transformed::new_transformed(node, changed))
        }
        LogicalPlan::Join(_) | LogicalPlan::SubqueryAlias(_) if changed => {
            node.recompute_schema().map(Transformed::yes)
        }
        _ => Ok(Transformed::no(node)),
    })
}

/// Returns whether it has changed the scan.
fn narrow_scan(scan: &mut TableScan, names: &HashSet<String>) -> Result<bool> {
    if scan.projection.is_some() || scanned_table(scan).is_none() {
        return Ok(false);
    }
    let schema = scan.projected_schema.as_arrow();
    let width = schema.fields().len();
    let mut kept: Vec<usize> = (0..width).filter(|index| names.contains(schema.field(*index).name())).collect();
    // Not every rule expects a relation without columns.
    if kept.is_empty() {
        kept.push(0);
    }
    if kept.len() >= width {
        return Ok(false);
    }
    let narrowed = DFSchema::try_from_qualified_schema(scan.table_name.clone(), &schema.project(&kept)?)?;
    (scan.projected_schema, scan.projection) = (Arc::new(narrowed), Some(kept));
    Ok(true)
}
