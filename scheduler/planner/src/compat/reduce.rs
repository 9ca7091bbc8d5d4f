//! Cost-based rules that reduce rows before they are joined or grouped.
use std::sync::Arc;

use crate::optimizer::{
    cost::Rule,
    reduce::{aggregate_keys, eager_aggregation, outer_joins, semi_joins},
};

/// The rules that shrink the inputs of joins, which the join order should know of.
#[must_use]
pub fn before_join_order() -> Vec<Arc<dyn Rule>> {
    vec![
        Arc::new(outer_joins::SimplifyOuterJoins),
        Arc::new(semi_joins::PushSemiJoins),
        Arc::new(aggregate_keys::PushKeysBelowAggregates),
    ]
}

/// The rules that depend on the join order.
#[must_use]
pub fn after_join_order() -> Vec<Arc<dyn Rule>> {
    vec![Arc::new(eager_aggregation::AggregateBelowJoins)]
}
