//! Estimates cardinalities of logical plans.
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use ancho_core::ids::TableId;
use datafusion::logical_expr::{Expr, LogicalPlan, execution_props::ExecutionProps};

use super::{
    operators::Model,
    predicates::Predicates,
    profile::{Profile, Scope, bounded},
    sample_filters::SampleFilters,
    table::TableStatistics,
};
use crate::catalog::table::scanned_table;

/// The estimator of one statement. The default has no collected statistics, only those of the cluster state.
///
/// No method fails, and each takes time linear in the plan. Clones share the results of filters on samples.
#[derive(Debug, Clone, Default)]
pub struct Estimator(Arc<Model>);

/// What an estimator has evaluated on samples. It does not keep statistics alive that their cache has evicted.
#[derive(Debug)]
pub(crate) struct WeakEstimator {
    tables: HashMap<TableId, Weak<TableStatistics>>,
    samples: Arc<SampleFilters>,
}

impl WeakEstimator {
    /// The estimator again, if `other` has the same collected statistics, and so gives the same estimates.
    pub(crate) fn with_statistics_of(&self, other: &Estimator) -> Option<Estimator> {
        let tables = &other.0.tables;
        let is_same = self.tables.len() == tables.len()
            && tables
                .iter()
                .all(|(id, statistics)| self.tables.get(id).is_some_and(|own| own.ptr_eq(&Arc::downgrade(statistics))));
        is_same.then(|| Estimator(Arc::new(Model::new(tables.clone(), Arc::clone(&self.samples)))))
    }
}

impl Estimator {
    pub(super) fn new(tables: HashMap<TableId, Arc<TableStatistics>>, properties: ExecutionProps) -> Self {
        Self(Arc::new(Model::new(tables, Arc::new(SampleFilters::new(properties)))))
    }

    pub(crate) fn downgrade(&self) -> WeakEstimator {
        let tables = self.0.tables.iter().map(|(id, statistics)| (*id, Arc::downgrade(statistics))).collect();
        WeakEstimator { tables, samples: Arc::clone(&self.0.samples) }
    }

    /// The rows of a plan: at least 1, and finite.
    #[must_use]
    pub fn rows(&self, plan: &LogicalPlan) -> f64 {
        self.profile(plan).rows
    }

    /// The distinct values of an expression over the plan's output: at least 1, at most its rows.
    #[must_use]
    pub fn distinct(&self, plan: &LogicalPlan, expr: &Expr) -> f64 {
        let profile = self.profile(plan);
        bounded(Scope::of(plan.schema(), &profile).expression(expr).distinct).min(profile.rows)
    }

    /// The distinct values of the expression before any filter or join reduced them.
    #[must_use]
    pub fn domain(&self, plan: &LogicalPlan, expr: &Expr) -> f64 {
        let profile = self.profile(plan);
        bounded(Scope::of(plan.schema(), &profile).expression(expr).domain)
    }

    /// The fraction of the cross product of `inputs` that a predicate keeps: above 0, at most 1.
    #[must_use]
    pub fn selectivity(&self, inputs: &[&LogicalPlan], predicate: &Expr) -> f64 {
        let profiles: Vec<Profile> = inputs.iter().map(|input| self.profile(input)).collect();
        let scope = Scope(inputs.iter().map(|input| input.schema().as_ref()).zip(&profiles).collect());
        Predicates { samples: &self.0.samples, scope: &scope }.selectivity(predicate)
    }

    /// Whether a plan only filters and projects one table, and `keys` include all columns of its primary key.
    pub(crate) fn has_unique_rows<'a>(&self, plan: &LogicalPlan, keys: impl Iterator<Item = &'a Expr>) -> bool {
        let mut node = plan;
        let table = loop {
            node = match node {
                LogicalPlan::Projection(projection) => &projection.input,
                LogicalPlan::Filter(filter) => &filter.input,
                LogicalPlan::SubqueryAlias(alias) => &alias.input,
                LogicalPlan::TableScan(scan) => break scanned_table(scan),
                _ => break None,
            };
        };
        let Some(table) = table.filter(|table| !table.primary_key.is_empty()) else { return false };
        let profile = self.profile(plan);
        let scope = Scope::of(plan.schema(), &profile);
        let positions: Vec<usize> = keys.filter_map(|key| scope.expression(key).origin).map(|(_, at)| at).collect();
        table.primary_key.iter().all(|name| table.schema.0.index_of(name).is_ok_and(|at| positions.contains(&at)))
    }

    /// Goes bottom-up without recursion, since plans can be deep.
    pub(super) fn profile(&self, plan: &LogicalPlan) -> Profile {
        let (mut stack, mut nodes) = (vec![plan], Vec::new());
        while let Some(node) = stack.pop() {
            let known = self.0.filtered.get(node);
            let inputs = if known.is_some() { Vec::new() } else { node.inputs() };
            nodes.push((node, inputs.len(), known));
            stack.extend(inputs);
        }
        // In reverse, each node follows its inputs, and these are in order.
        let mut done: Vec<Profile> = Vec::new();
        for (node, inputs, known) in nodes.into_iter().rev() {
            let inputs = done.split_off(done.len() - inputs);
            done.push(known.unwrap_or_else(|| self.0.derive(node, inputs)));
        }
        done.pop().unwrap_or(Profile { rows: 1.0, columns: Vec::new() })
    }
}
