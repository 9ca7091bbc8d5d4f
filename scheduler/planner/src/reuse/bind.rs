//! Puts the table versions and parameter values of one run into a cached plan.
use std::sync::Arc;

use ancho_core::tree::{PlanTree, Tree};
use ancho_exec::plan::parameters::{folded, parameter, position};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    datasource::provider_as_source,
    error::Result,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan},
};

use crate::{
    catalog::table::{AnchoTable, scanned_table},
    distribute::topology::Topology,
};

/// The plan with the session's version of each table.
pub(crate) fn tables(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    let Some(topology) = session.config().get_extension::<Topology>() else { return Ok(plan) };
    let replacement = |node: &LogicalPlan| {
        let LogicalPlan::TableScan(scan) = node else { return None };
        let planned = scanned_table(scan)?;
        topology.state.tables.get(&planned.id).filter(|table| !Arc::ptr_eq(table, planned)).cloned()
    };
    // Rewriting copies every node, even if nothing changes.
    if !any_node(&plan, |node| replacement(node).is_some()) {
        return Ok(plan);
    }
    plan.transform_plans_down(|node| match (replacement(&node), node) {
        (Some(table), LogicalPlan::TableScan(mut scan)) => {
            scan.source = provider_as_source(Arc::new(AnchoTable::for_clients(table)));
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        }
        (_, node) => Ok(Transformed::no(node)),
    })
    .data()
}

/// The optimized form of a [generic](super::generic) plan with these literals for `$1`, `$2`, ….
pub(crate) fn values(plan: LogicalPlan, values: &[ScalarValue]) -> Result<LogicalPlan> {
    replace_all(plan, values, literal)
}

/// The same with parameters, whose values only estimates and pruning see.
pub(crate) fn parameters(plan: LogicalPlan, values: &[ScalarValue]) -> Result<LogicalPlan> {
    replace_all(plan, values, parameter)
}

/// The same plan with literals only in its top node.
pub(super) fn top_values(plan: LogicalPlan, values: &[ScalarValue]) -> Result<LogicalPlan> {
    plan.map_exprs(|root| replace(root, values, literal)).data()
}

/// A filter of such a plan with these literals.
pub(super) fn filter(filter: &Expr, values: &[ScalarValue]) -> Result<Expr> {
    replace(filter.clone(), values, literal).data()
}

fn literal(_: usize, value: ScalarValue) -> Expr {
    Expr::Literal(value, None)
}

fn replace_all(plan: LogicalPlan, values: &[ScalarValue], make: fn(usize, ScalarValue) -> Expr) -> Result<LogicalPlan> {
    if values.is_empty() {
        return Ok(plan);
    }
    plan.transform_plans_up(|node| node.map_exprs(|root| replace(root, values, make))).data()
}

fn replace(root: Expr, values: &[ScalarValue], make: fn(usize, ScalarValue) -> Expr) -> Result<Transformed<Expr>> {
    let bound = |expr: &Expr| {
        let at = match expr {
            Expr::Placeholder(placeholder) => {
                placeholder.id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?
            }
            other => position(other)?,
        };
        Some(make(at, values.get(at)?.clone()))
    };
    root.transform_up(|expr| Ok(bound(&expr).map_or_else(|| folded(expr), Transformed::yes)))
}

pub(super) fn any_node(plan: &LogicalPlan, test: impl Fn(&LogicalPlan) -> bool) -> bool {
    use TreeNodeRecursion::{Continue, Stop};
    !matches!(plan.apply_plans(|node| Ok(if test(node) { Stop } else { Continue })), Ok(Continue))
}
