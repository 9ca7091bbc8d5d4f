//! Tables inside the recursive term of a recursive query.
//!
//! The term runs once per round, but rows that cross between processes can be read only once. So every table that a
//! recursive query reads is gathered first, with the filters and columns that the optimizer pushed to it, and the
//! rounds read the gathered rows in the scheduler.
use std::{collections::HashMap, sync::Arc};

use ancho_core::tree::PlanTree;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    datasource::{MemTable, provider_as_source},
    error::Result,
    logical_expr::{LogicalPlan, LogicalPlanBuilder, TableScan},
};

use crate::{
    catalog::{federation::is_source_scan, files::is_file_scan, published, table::scanned_table},
    scans::for_each_scan,
};

/// The scans of Ancho tables, files and sources inside recursive queries, each once. `plan` must be optimized.
///
/// # Errors
/// Only what walking a plan can raise.
pub fn find(plan: &LogicalPlan) -> Result<Vec<TableScan>> {
    let mut found: Vec<TableScan> = Vec::new();
    plan.apply_plans(|node| {
        if let LogicalPlan::RecursiveQuery(_) = node {
            for_each_scan(node, |scan| {
                let is_outside = is_file_scan(scan) || is_source_scan(scan) || published::is_scan(scan);
                if (is_outside || scanned_table(scan).is_some()) && !found.contains(scan) {
                    found.push(scan.clone());
                }
            })?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// The plan with those scans inside recursive queries reading the gathered rows instead.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn replace(plan: LogicalPlan, gathered: &HashMap<TableScan, Vec<RecordBatch>>) -> Result<LogicalPlan> {
    if gathered.is_empty() {
        return Ok(plan);
    }
    plan.transform_plans_down(|node| {
        if !matches!(node, LogicalPlan::RecursiveQuery(_)) {
            return Ok(Transformed::no(node));
        }
        let inside = node.transform_plans_up(|inner| match &inner {
            LogicalPlan::TableScan(scan) => match gathered.get(scan) {
                Some(batches) => Ok(Transformed::yes(in_memory(scan, batches)?)),
                None => Ok(Transformed::no(inner)),
            },
            _ => Ok(Transformed::no(inner)),
        })?;
        Ok(Transformed::new(inside.data, inside.transformed, TreeNodeRecursion::Jump))
    })
    .data()
}

fn in_memory(scan: &TableScan, batches: &[RecordBatch]) -> Result<LogicalPlan> {
    let schema = Arc::new(scan.projected_schema.as_arrow().clone());
    let batches = batches
        .iter()
        .map(|b| {
            // Of a table that is counted only, rows without columns are left.
            let rows = RecordBatchOptions::new().with_row_count(Some(b.num_rows()));
            RecordBatch::try_new_with_options(Arc::clone(&schema), b.columns().to_vec(), &rows).map_err(Into::into)
        })
        .collect::<Result<Vec<_>>>()?;
    let table = MemTable::try_new(schema, vec![batches])?;
    // The gathered rows already passed the scan's filters and limit.
    LogicalPlanBuilder::scan(scan.table_name.clone(), provider_as_source(Arc::new(table)), None)?.build()
}
