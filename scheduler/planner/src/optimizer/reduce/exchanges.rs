//! Predicts where the rows of a logical plan will pass through an exchange. Only costs depend on the answer.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use datafusion::logical_expr::{Expr, Join, LogicalPlan};

use super::lineage::Place;
use crate::{
    distribute::partitioners::Partitioners,
    optimizer::cost::{
        buckets::{bucket_count, unwidened},
        join_plan::JoinPlan,
        size::Cluster,
    },
    statistics::Estimator,
};

/// What decides on exchanges, besides sizes.
#[derive(Debug, Clone)]
pub(crate) struct Exchanges {
    pub cluster: Cluster,
    pub partitioners: Partitioners,
    /// It has the indexes of views.
    pub state: Arc<ClusterState>,
}

impl Exchanges {
    /// Whether a node shuffles or broadcasts this input. `key` is the origin of one of its group or partition keys.
    pub(super) fn moves(&self, node: &LogicalPlan, input: usize, key: &Place<'_>, estimator: &Estimator) -> bool {
        match node {
            LogicalPlan::Join(join) if !self.is_colocated(join) => JoinPlan::of(join, estimator)
                .is_some_and(|plan| input == usize::from(plan.swap) || !plan.is_broadcast(&self.cluster)),
            LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => self.buckets(key.clone()).is_none(),
            _ => false,
        }
    }

    /// The rows that the joins of a plan shuffle.
    pub(super) fn shuffled_rows(&self, plan: &LogicalPlan, estimator: &Estimator) -> f64 {
        let shuffles = matches!(plan, LogicalPlan::Join(join) if !self.is_colocated(join)
            && JoinPlan::of(join, estimator).is_some_and(|join| !join.is_broadcast(&self.cluster)));
        let of_input = |input: &LogicalPlan| {
            self.shuffled_rows(input, estimator) + if shuffles { estimator.rows(input) } else { 0.0 }
        };
        plan.inputs().into_iter().map(of_input).sum()
    }

    /// Whether a pair of the join's keys comes from tables that are bucketed alike on it.
    fn is_colocated(&self, join: &Join) -> bool {
        let buckets = |input: &LogicalPlan, key: &Expr| {
            self.buckets(Place::new(
                input,
                vec![input.schema().maybe_index_of_column(unwidened(input, key).try_as_col()?)?],
            ))
        };
        join.on.iter().any(|(left, right)| {
            buckets(&join.left, left).zip(buckets(&join.right, right)).is_some_and(|(a, b)| self.cluster.aligns(a, b))
        })
    }

    fn buckets(&self, column: Place<'_>) -> Option<u32> {
        let origin = column.descent().last().filter(|_| self.cluster.colocate)?;
        bucket_count(origin.node, &Expr::Column(origin.names()?.pop()?), &self.partitioners)
    }
}
