//! Finds out whether a logical plan may outlive its statement, and estimates its size.
use std::sync::Arc;

use ancho_control::state::Table;
use ancho_core::tree::{PlanTree, Tree};
use datafusion::{
    catalog::cte_worktable::CteWorkTable,
    common::tree_node::TreeNodeRecursion,
    datasource::source_as_provider,
    logical_expr::{Expr, LogicalPlan, TableScan, Volatility},
};

use crate::{
    catalog::{changes::ChangedRows, table::AnchoTable},
    optimizer::shared::is_placeholder,
};

/// Larger plans are not kept.
const MAX_BYTES: usize = 4 << 20;
/// A column in a node's schema. Its field is mostly shared with other nodes.
const COLUMN_BYTES: usize = 64;
/// An expression with its names.
const EXPRESSION_BYTES: usize = size_of::<Expr>() + 32;

#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) bytes: usize,
    pub(super) reads_clock: bool,
}

/// The size of a plan that was derived from a reusable one, if it may be kept too.
pub(super) fn size(plan: &LogicalPlan) -> Option<usize> {
    inspect(plan, &|_| true).map(|findings| findings.bytes)
}

/// `None` if the plan is too large, or reads anything but the tables that pass the test.
pub(super) fn inspect(plan: &LogicalPlan, tables: &dyn Fn(&Arc<Table>) -> bool) -> Option<Findings> {
    let mut findings = Findings::default();
    let walk = plan.apply_plans(|node| {
        let is_foreign = match node {
            LogicalPlan::TableScan(scan) => !reads_one_of(scan, tables),
            // It may hold anything.
            LogicalPlan::Extension(_) => true,
            _ => false,
        };
        findings.bytes += size_of::<LogicalPlan>() + COLUMN_BYTES * node.schema().fields().len();
        node.apply_expressions(|root| {
            root.apply(|expr| {
                findings.add(expr);
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        Ok(if is_foreign || findings.bytes > MAX_BYTES { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(walk, Ok(TreeNodeRecursion::Continue)).then_some(findings)
}

impl Findings {
    fn add(&mut self, expr: &Expr) {
        self.bytes += EXPRESSION_BYTES;
        match expr {
            Expr::Literal(value, _) => self.bytes += value.size(),
            Expr::Alias(alias) => self.bytes += alias.name.len(),
            // Volatile functions, such as `random()`, are never folded.
            Expr::ScalarFunction(call) => self.reads_clock |= call.func.signature().volatility == Volatility::Stable,
            _ => {}
        }
    }
}

fn reads_one_of(scan: &TableScan, tables: &dyn Fn(&Arc<Table>) -> bool) -> bool {
    let Ok(provider) = source_as_provider(&scan.source) else { return false };
    match provider.downcast_ref::<AnchoTable>() {
        Some(read) => tables(read.table()),
        // Only names: each run makes its own work table, finds its own changes, and gathers its own shared results.
        None => provider.is::<CteWorkTable>() || provider.is::<ChangedRows>() || is_placeholder(provider.as_ref()),
    }
}

#[cfg(test)]
mod tests {
    use datafusion::{
        logical_expr::{LogicalPlanBuilder, lit},
        prelude::SessionContext,
    };

    use super::*;

    #[tokio::test]
    async fn the_clock_and_foreign_sources_are_found_in_subqueries_too() {
        let session = SessionContext::new().state();
        for (sql, reads_clock) in [
            ("SELECT 1, random()", Some(false)),
            (
                "WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM r WHERE n < 3) SELECT n FROM r",
                Some(false),
            ),
            ("SELECT current_date", Some(true)),
            ("VALUES (now())", Some(true)),
            ("SELECT 1 WHERE EXISTS (SELECT current_time)", Some(true)),
            ("SELECT (SELECT max(value) FROM range(3))", None),
        ] {
            let plan = session.create_logical_plan(sql).await.unwrap();
            assert_eq!(inspect(&plan, &|_| false).map(|findings| findings.reads_clock), reads_clock, "{sql}");
        }
    }

    #[test]
    fn constants_count_towards_the_size() {
        let bytes = |length: usize| {
            let plan = LogicalPlanBuilder::empty(true).project([lit("x".repeat(length)).alias("x")]).unwrap();
            inspect(plan.plan(), &|_| false).map(|findings| findings.bytes)
        };
        assert!(bytes(100_000).is_some_and(|bytes| (100_000..110_000).contains(&bytes)));
        assert_eq!(bytes(MAX_BYTES), None);
    }
}
