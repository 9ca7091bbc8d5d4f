//! The optional rule for [join filters](ancho_common::plan::join_filters).
//!
//! Filters stay within a stage, so they are planned after distribution, which follows all physical rules. The entry in
//! the list of rules is the switch for `disable_rules`.
use std::sync::Arc;

use ancho_common::plan::join_filters::insert;
use datafusion::{
    config::ConfigOptions, error::Result, execution::SessionState, physical_optimizer::PhysicalOptimizerRule,
    physical_plan::ExecutionPlan,
};

const NAME: &str = "ancho_join_filters";

/// See the module.
#[derive(Debug)]
pub struct JoinFilters;

impl JoinFilters {
    /// The distributed plan with join filters, if the session has this rule.
    ///
    /// # Errors
    /// Only what rewriting a plan can raise.
    pub fn after_distribution(plan: Arc<dyn ExecutionPlan>, session: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
        if session.physical_optimizers().iter().any(|rule| rule.name() == NAME) { insert(plan) } else { Ok(plan) }
    }
}

impl PhysicalOptimizerRule for JoinFilters {
    fn name(&self) -> &'static str {
        NAME
    }

    fn schema_check(&self) -> bool {
        false
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(plan)
    }
}
