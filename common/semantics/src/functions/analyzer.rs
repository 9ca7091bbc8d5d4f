//! The analyzer rules, in order. The planner's table of rules includes both lists. They are here since executors run
//! them too, to evaluate a [chain](super::chain).
use std::sync::Arc;

use ancho_core::{limits::bounded::CheckValueSizes, tree::PlanTree};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    config::ConfigOptions,
    datasource::TableProvider,
    error::Result,
    logical_expr::LogicalPlan,
    optimizer::{
        AnalyzerRule,
        analyzer::{resolve_grouping_function::ResolveGroupingFunction, type_coercion::TypeCoercion},
    },
};

use crate::{
    dialect::{self, text_forms::ReadTextForms},
    exact, workarounds,
};

/// The rules that decide on types.
#[must_use]
pub fn coercing() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![
        // The arguments of `grouping` must equal the keys, which they may not once a rule has rewritten both.
        Arc::new(ResolveGroupingFunction::new()),
        Arc::new(exact::not_in::NullsOfNotIn),
        Arc::new(exact::floats::FloatsPrevail),
        Arc::new(exact::narrow_decimals::WidenDecimals),
        Arc::new(EachNode("ancho_check_operators", super::operator_checks::analyze)),
        Arc::new(EachNode("standard_similar_to", dialect::similar_to::analyze)),
        Arc::new(EachNode("casts_of_differences", dialect::time::intervals::analyze)),
        Arc::new(EachNode("ancho_fence_calls", workarounds::functions::fence_calls)),
        Arc::new(EachNode("ancho_read_text_forms", |node| ReadTextForms::Explicit.analyze(node))),
        Arc::new(workarounds::group_by::NameSetMembers),
        Arc::new(TypeCoercion::new()),
    ]
}

/// The rules that rely on those types.
#[must_use]
pub fn typed() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    typed_for(|_, _| false)
}

/// The same, given which columns of a table may have infinite dates or timestamps.
#[must_use]
pub fn typed_for(
    may_be_infinite: fn(&Arc<dyn TableProvider>, usize) -> bool,
) -> Vec<Arc<dyn AnalyzerRule + Send + Sync>> {
    vec![
        Arc::new(EachNode("ancho_casts_of_json", super::json::casts::analyze)),
        Arc::new(EachNode("ancho_conversions", super::casts::analyze)),
        Arc::new(EachNode("ancho_normalize_strings", dialect::spellings::analyze)),
        Arc::new(EachNode("exact_timestamp_comparisons", dialect::time::comparisons::analyze)),
        Arc::new(EachNode("ancho_local_sums", dialect::time::local_sums::analyze)),
        Arc::new(EachNode("ancho_day_numbers", dialect::time::days::analyze)),
        Arc::new(dialect::time::infinite_operands::InfiniteOperands(may_be_infinite)),
        Arc::new(EachNode("choose_intervals_by_length", dialect::time::interval_choices::analyze)),
        Arc::new(EachNode("ancho_nested_order", super::nested_order::analyze)),
        Arc::new(EachNode("ancho_fence_arguments", workarounds::functions::fence_arguments)),
        Arc::new(EachNode("float_comparisons", dialect::floats::comparisons::analyze)),
        Arc::new(EachNode("decimal_to_double", dialect::decimal_to_double::analyze)),
        Arc::new(EachNode("ancho_read_coerced_text_forms", |node| ReadTextForms::Implicit.analyze(node))),
        Arc::new(exact::year_bounds::YearsWithinBounds),
        Arc::new(exact::rule::ExactArithmetic),
        Arc::new(exact::case::BranchesOfCase),
        Arc::new(CheckValueSizes),
        Arc::new(super::compile::CompileHeavyExpressions),
    ]
}

/// A named rewrite of single nodes, inputs and subqueries first.
#[derive(Debug)]
struct EachNode(&'static str, fn(LogicalPlan) -> Result<Transformed<LogicalPlan>>);

impl AnalyzerRule for EachNode {
    fn name(&self) -> &str {
        self.0
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_plans_up(self.1).data()
    }
}
