//! Released lists of rules. Sessions take theirs from the planner's table.
use std::sync::Arc;

use datafusion::optimizer::{AnalyzerRule, Optimizer, OptimizerRule};

use crate::{
    functions::analyzer_rules,
    workarounds::logical::{ComputeSortKeys, LimitBelowProjections, RestoreJoinKeys, fenced},
};

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// DataFusion's optimizer rules with their workarounds.
#[must_use]
pub fn rules() -> Vec<Rule> {
    let mut rules: Vec<Rule> = Vec::new();
    for rule in Optimizer::new().rules {
        rules.push(fenced(Arc::clone(&rule)));
        match rule.name() {
            "replace_distinct_aggregate" => rules.push(Arc::new(ComputeSortKeys)),
            "eliminate_outer_join" => rules.push(Arc::new(LimitBelowProjections)),
            "push_down_filter" => rules.push(Arc::new(RestoreJoinKeys)),
            _ => {}
        }
    }
    rules
}

fn named(names: &[&str]) -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    analyzer_rules().into_iter().filter(|rule| names.contains(&rule.name())).collect()
}

/// Analyzer rules that run before type coercion.
#[must_use]
pub fn before_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    named(&["standard_similar_to", "casts_of_differences", "ancho_fence_calls", "ancho_read_text_forms"])
}

/// Analyzer rules that run after type coercion.
#[must_use]
pub fn after_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    named(&[
        "ancho_normalize_strings",
        "exact_timestamp_comparisons",
        "ancho_day_numbers",
        "choose_intervals_by_length",
        "ancho_fence_arguments",
        "float_comparisons",
        "decimal_to_double",
        "ancho_read_coerced_text_forms",
    ])
}

pub mod time {
    use super::{AnalyzerRule, Arc, named};

    /// Analyzer rules that run before type coercion.
    #[must_use]
    pub fn before_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
        named(&["standard_similar_to", "casts_of_differences"])
    }

    /// Analyzer rules that run after type coercion.
    #[must_use]
    pub fn after_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
        named(&["exact_timestamp_comparisons", "ancho_day_numbers", "choose_intervals_by_length"])
    }
}

pub mod functions {
    use super::{AnalyzerRule, Arc, named};

    /// Analyzer rules that run before type coercion.
    #[must_use]
    pub fn before_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
        named(&["ancho_fence_calls"])
    }

    /// Analyzer rules that run after type coercion.
    #[must_use]
    pub fn after_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
        named(&["ancho_fence_arguments"])
    }
}

pub mod floats {
    use super::{AnalyzerRule, Arc, named};

    /// Analyzer rules that run before type coercion.
    #[must_use]
    pub fn before_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
        named(&[])
    }

    /// Analyzer rules that run after type coercion.
    #[must_use]
    pub fn after_coercion() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
        named(&["float_comparisons"])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_finds_its_rule() {
        assert_eq!((before_coercion().len(), after_coercion().len()), (4, 8));
        assert_eq!(rules().len(), Optimizer::new().rules.len() + 3);
    }
}
