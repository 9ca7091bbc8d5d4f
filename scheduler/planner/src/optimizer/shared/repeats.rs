//! Finds and replaces the equal subplans of a plan that is not optimized yet.
use std::collections::HashMap;

use ancho_core::tree::PlanTree;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    error::Result,
    logical_expr::{Distinct, LogicalPlan, TableScan},
};

use super::table::SharedTable;
use crate::{catalog::table::scanned_table, scans::reads};

/// Most nodes of a plan that is searched. Comparing subplans takes quadratic time, and recurses.
const MAX_NODES: usize = 500;

/// The outermost subplan that is repeated and can run alone. Those already `considered` are left out, as are their
/// parts unless these also occur elsewhere or give a single row, which no filter from outside makes cheaper.
pub(crate) fn next(plan: &LogicalPlan, considered: &[LogicalPlan]) -> Option<LogicalPlan> {
    if !is_searched(plan) {
        return None;
    }
    let all = candidates(plan);
    let mut counts: HashMap<&LogicalPlan, usize> = HashMap::new();
    for candidate in &all {
        *counts.entry(candidate).or_default() += 1;
    }
    for done in considered {
        let Some(uses) = counts.remove(done) else { continue };
        for part in candidates(done) {
            if counts.get(&part) == Some(&uses) && !is_total(&part) {
                counts.remove(&part);
            }
        }
    }
    all.iter().find(|candidate| counts.get(candidate).is_some_and(|uses| *uses > 1) && runs_alone(candidate)).cloned()
}

fn is_total(mut plan: &LogicalPlan) -> bool {
    while let LogicalPlan::Projection(projection) = plan {
        plan = &projection.input;
    }
    matches!(plan, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty())
}

/// Whether it is a query of moderate size that reads a table twice. Scans are compared by name, so each name must stand
/// for one version.
fn is_searched(plan: &LogicalPlan) -> bool {
    use LogicalPlan::{Copy, Ddl, Dml, Extension, RecursiveQuery, TableScan};
    let (mut versions, mut nodes, mut repeats) = (HashMap::new(), 0, false);
    let walk = plan.apply_plans(|node| {
        nodes += 1;
        let mut fits =
            nodes <= MAX_NODES && !matches!(node, Copy(_) | Ddl(_) | Dml(_) | Extension(_) | RecursiveQuery(_));
        if let TableScan(scan) = node {
            let version = version_of(scan);
            if let Some(earlier) = versions.insert(scan.table_name.clone(), version) {
                repeats = true;
                fits &= earlier == version;
            }
        }
        Ok(if fits { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    repeats && walk.is_ok_and(|end| end != TreeNodeRecursion::Stop)
}

/// The table's ID and version, if it scans a table of the cluster without row IDs.
fn version_of(scan: &TableScan) -> Option<(u64, u64)> {
    let table = scanned_table(scan)?;
    (scan.source.schema().fields().len() == table.schema.0.fields().len()).then_some((table.id.0, table.version))
}

/// The `WITH` queries, derived tables and inputs of aggregates that do more than scan, outermost first.
fn candidates(plan: &LogicalPlan) -> Vec<LogicalPlan> {
    let mut found = Vec::new();
    // The visitor raises no error.
    let _ = plan.apply_plans(|node| {
        let input = match node {
            LogicalPlan::SubqueryAlias(alias) => alias.input.as_ref(),
            LogicalPlan::Aggregate(aggregate) => aggregate.input.as_ref(),
            _ => return Ok(TreeNodeRecursion::Continue),
        };
        if !matches!(input, LogicalPlan::SubqueryAlias(_)) && is_expensive_and_unordered(input) {
            found.push(input.clone());
        }
        Ok(TreeNodeRecursion::Continue)
    });
    found
}

/// Gathering would lose the order of a sort.
fn is_expensive_and_unordered(mut plan: &LogicalPlan) -> bool {
    use LogicalPlan::{Aggregate, Filter, Join, Projection, SubqueryAlias, Union, Window};
    loop {
        plan = match plan {
            Projection(projection) => &projection.input,
            Filter(filter) => &filter.input,
            SubqueryAlias(alias) => &alias.input,
            Aggregate(_) | Join(_) | Window(_) | Union(_) | LogicalPlan::Distinct(Distinct::All(_)) => return true,
            _ => return false,
        };
    }
}

/// It is deterministic, has no outer references and reads only tables of the cluster or shared results.
fn runs_alone(plan: &LogicalPlan) -> bool {
    let walk = plan.apply_plans(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && version_of(scan).is_none()
            && !reads::<SharedTable>(scan)
        {
            return Ok(TreeNodeRecursion::Stop);
        }
        node.apply_expressions(|expr| {
            let depends = expr.is_volatile() || expr.contains_outer();
            Ok(if depends { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    walk.is_ok_and(|end| end != TreeNodeRecursion::Stop)
}

/// The plan with each copy of `subplan` replaced, except inside the listed subqueries.
pub(crate) fn replace(
    plan: LogicalPlan,
    subplan: &LogicalPlan,
    except: &[LogicalPlan],
    replacement: &mut dyn FnMut() -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    plan.transform_plans_down(|node| {
        if matches!(&node, LogicalPlan::Subquery(inner) if except.contains(inner.subquery.as_ref())) {
            Ok(Transformed::new(node, false, TreeNodeRecursion::Jump))
        } else if node == *subplan {
            Ok(Transformed::yes(replacement()?))
        } else {
            Ok(Transformed::no(node))
        }
    })
    .data()
}
