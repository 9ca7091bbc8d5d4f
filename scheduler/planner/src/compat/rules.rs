//! Released lists of rules, and the empty rules that were their switches.
use std::sync::Arc;

use datafusion::{
    config::ConfigOptions, error::Result, execution::SessionState, physical_optimizer::PhysicalOptimizerRule,
    physical_plan::ExecutionPlan,
};

use crate::optimizer::{
    hints::is_enabled,
    join_filters::{self, NAME},
    rules,
};

type Plan = Arc<dyn ExecutionPlan>;

/// The names of all rules that rely on estimates, for `disable_rules`.
#[must_use]
pub fn rule_names() -> Vec<&'static str> {
    rules::cost_based().collect()
}

/// A physical rule that has a name and does nothing.
#[derive(Debug)]
pub struct Switch(pub &'static str);

impl PhysicalOptimizerRule for Switch {
    fn name(&self) -> &'static str {
        self.0
    }

    fn schema_check(&self) -> bool {
        false
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        Ok(plan)
    }
}

/// Plans join filters. As a physical rule it does nothing.
#[derive(Debug)]
pub struct JoinFilters;

impl JoinFilters {
    /// The distributed plan with join filters, unless the session has disabled them.
    ///
    /// # Errors
    /// Only what rewriting a plan can raise.
    pub fn after_distribution(plan: Arc<dyn ExecutionPlan>, session: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
        if is_enabled(session, NAME) { join_filters::add(plan, session) } else { Ok(plan) }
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
