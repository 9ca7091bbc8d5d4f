//! Cost-based rules that reduce rows before they are joined or grouped.
use std::sync::Arc;

use datafusion::{error::Result, logical_expr::LogicalPlan};

use crate::{
    optimizer::{
        cost::Rule,
        reduce::{aggregate_keys, eager_aggregation, outer_joins, semi_joins},
    },
    statistics::Estimator,
};

/// The rules that shrink the inputs of joins, which the join order should know of.
#[must_use]
pub fn before_join_order() -> Vec<Arc<dyn Rule>> {
    vec![
        Arc::new(Named("ancho_simplify_outer_joins", |plan, _| outer_joins::rewrite(plan))),
        Arc::new(Named("ancho_push_semi_joins", semi_joins::rewrite)),
        Arc::new(Named("ancho_push_keys_below_aggregates", aggregate_keys::rewrite)),
    ]
}

/// The rules that depend on the join order.
#[must_use]
pub fn after_join_order() -> Vec<Arc<dyn Rule>> {
    vec![Arc::new(Named("ancho_aggregate_below_joins", eager_aggregation::rewrite))]
}

#[derive(Debug)]
struct Named(&'static str, fn(LogicalPlan, &Estimator) -> Result<LogicalPlan>);

impl Rule for Named {
    fn name(&self) -> &'static str {
        self.0
    }

    fn rewrite(&self, plan: LogicalPlan, estimator: &Estimator) -> Result<LogicalPlan> {
        (self.1)(plan, estimator)
    }
}
