//! The rules of the physical optimizer: the engine's, in its order, with ours between, instead of, and after them.
use std::sync::Arc;

use ancho_common::exact::decimal_kernels::DecimalKernels;
use ancho_common::workarounds::options::DISABLED_RULE;
use ancho_common::workarounds::{barrier::InsertBarriers, operators::ReplaceFaultyOperators};
use datafusion::{
    physical_optimizer::{
        PhysicalOptimizerRule, combine_partial_final_agg::CombinePartialFinalAggregate, optimizer::PhysicalOptimizer,
    },
    physical_plan::filter_pushdown::FilterPushdownPhase,
};

use super::{
    colocate::ColocateBuckets,
    join_distribution::SpreadJoins,
    maintained::UseMaintainedAggregates,
    projections::PushProjections,
    pushdown::PushFilters,
    stages::{self, Switch},
};
use crate::distribute::slots::StampSlots;

type Rule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// All rules; `colocate` says whether shuffles may be dropped where buckets meet.
#[must_use]
pub fn rules(colocate: bool) -> Vec<Rule> {
    let mut rules: Vec<Rule> = vec![Arc::new(UseMaintainedAggregates), Arc::new(InsertBarriers)];
    for rule in PhysicalOptimizer::new().rules {
        match rule.name() {
            DISABLED_RULE => {}
            "join_selection" => {
                rules.push(rule);
                rules.push(Arc::new(SpreadJoins { colocate }));
            }
            "FilterPushdown" => rules.push(Arc::new(PushFilters(FilterPushdownPhase::Pre))),
            "FilterPushdown(Post)" => {
                rules.push(Arc::new(ReplaceFaultyOperators));
                rules.push(Arc::new(PushFilters(FilterPushdownPhase::Post)));
            }
            "ProjectionPushdown" => rules.push(Arc::new(PushProjections(rule))),
            _ => rules.push(rule),
        }
    }
    rules.push(Arc::new(StampSlots));
    rules.push(Arc::new(super::join_filters::JoinFilters));
    rules.push(Arc::new(Switch(super::join_filters::INDEX_JOINS)));
    rules.push(Arc::new(Switch(stages::CACHE_SMALL_TABLES)));
    rules.push(Arc::new(Switch(stages::PRUNE_TASKS)));
    // It never makes a plan be refused, and a hint that names it must stay valid when a statement is planned again.
    rules.push(Arc::new(Switch(stages::COLOCATE_BROADCASTS)));
    if colocate {
        rules.push(Arc::new(ColocateBuckets));
        // Where the exchange between the two steps of an aggregate is gone, one step does.
        rules.push(Arc::new(CombinePartialFinalAggregate::new()));
    }
    rules.push(Arc::new(super::top_n_per_group::TopNPerGroup));
    rules.push(Arc::new(DecimalKernels));
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rules that are replaced are found by their names, which another release may change.
    #[test]
    fn the_rules_that_ours_build_on_are_there_once() {
        let names = |colocate| rules(colocate).iter().map(|rule| rule.name().to_owned()).collect::<Vec<_>>();
        let engine = PhysicalOptimizer::new().rules.len();
        assert_eq!(names(true).len(), engine + 13);
        assert_eq!(names(false).len(), engine + 11);
        for ours in ["ancho_push_filters", "ancho_push_dynamic_filters", "ancho_spread_joins"] {
            assert_eq!(names(true).iter().filter(|name| *name == ours).count(), 1, "{ours}");
        }
        assert!(names(true).iter().any(|name| name == "ancho_push_projections"));
        assert!(!names(true).iter().any(|name| name.starts_with("FilterPushdown") || name == "ProjectionPushdown"));
    }
}
