//! Makes sessions and runs phases from the `table` of all rules.
pub(crate) mod logical;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ancho_semantics::workarounds::logical::fenced;
use datafusion::{
    config::ConfigOptions,
    error::Result,
    execution::{SessionState, SessionStateBuilder},
    logical_expr::LogicalPlan,
    optimizer::{AnalyzerRule, Optimizer, OptimizerRule},
    physical_optimizer::{PhysicalOptimizerRule, optimizer::PhysicalOptimizer},
    physical_plan::ExecutionPlan,
};

pub use self::table::PHASES;
use super::{hints::is_enabled, policy_barriers, reduce::exchanges::Exchanges};
use crate::{refusal::PlanResult, statistics::Estimator};

type Rule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;
type Plan = Arc<dyn ExecutionPlan>;
type PhysicalFunction = fn(Plan, &ConfigOptions) -> Result<Plan>;
/// It keeps the plan's output columns: names, qualifiers, types and order.
pub(super) type CostRule = fn(LogicalPlan, &Estimator, &Exchanges) -> Result<LogicalPlan>;

/// A row of the table.
#[derive(Debug)]
pub struct Entry {
    pub name: &'static str,
    /// One line for the manual.
    pub effect: &'static str,
    need: Need,
    step: Step,
}

impl Entry {
    /// Whether `disable_rules` takes its name.
    #[must_use]
    pub fn is_optional(&self) -> bool {
        self.need != Need::Required
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Need {
    /// Without it a plan cannot run, is wrong, or escapes the limits on statements.
    Required,
    Optional,
    /// Optional, and off when a statement is planned again because a join ran out of memory.
    CostBased,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// DataFusion's next logical or physical rule of this name, behind its fence if it has one.
    DataFusion,
    Analyze(fn() -> Vec<Arc<dyn AnalyzerRule + Send + Sync>>),
    Logical(fn() -> Arc<dyn OptimizerRule + Send + Sync>),
    Cost(CostRule),
    Finish(fn(LogicalPlan, &SessionState) -> Result<LogicalPlan>),
    /// A physical rule that is only a function.
    Rewrite(PhysicalFunction),
    /// The argument says whether shuffles may be dropped where buckets meet.
    Physical(fn(bool) -> Rule),
    /// A physical rule only for plans in which they may.
    Colocated(fn() -> Rule),
    Distributed(fn(Plan, &Origin<'_>) -> PlanResult<Plan>),
    /// A part of another step, which asks whether it is enabled.
    Part,
}

/// A function under the name of its row.
#[derive(Debug)]
struct Named(&'static str, PhysicalFunction);

impl PhysicalOptimizerRule for Named {
    fn name(&self) -> &'static str {
        self.0
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        (self.1)(plan, config)
    }
}

/// What a distributed plan was made from.
pub(crate) struct Origin<'a> {
    pub logical: &'a LogicalPlan,
    pub estimator: Estimator,
    pub session: &'a SessionState,
}

pub(super) fn all() -> impl Iterator<Item = &'static Entry> {
    PHASES.iter().flat_map(|(_, entries)| *entries)
}

/// The names of the rules that rely on estimates.
pub(crate) fn cost_based() -> impl Iterator<Item = &'static str> {
    all().filter(|entry| entry.need == Need::CostBased).map(|entry| entry.name)
}

fn runs(entry: &Entry, session: &SessionState) -> bool {
    !entry.is_optional() || is_enabled(session, entry.name)
}

/// A session with the rules that DataFusion runs.
pub(crate) fn session_builder(colocate: bool) -> SessionStateBuilder {
    let (mut analyzer, mut logical, mut library) = (Vec::new(), Vec::new(), Optimizer::new().rules);
    for entry in all() {
        match entry.step {
            Step::Analyze(make) => analyzer.extend(make()),
            Step::Logical(make) => logical.push(make()),
            Step::DataFusion => {
                let rule = library.extract_if(.., |rule| rule.name() == entry.name).next();
                logical.extend(rule.map(fenced).map(policy_barriers::guarded));
            }
            _ => {}
        }
    }
    let builder = SessionStateBuilder::new().with_analyzer_rules(analyzer).with_optimizer_rules(logical);
    builder.with_physical_optimizer_rules(rules(colocate))
}

/// The physical rules; `colocate` says whether shuffles may be dropped where buckets meet.
#[must_use]
pub fn rules(colocate: bool) -> Vec<Rule> {
    let mut library = PhysicalOptimizer::new().rules;
    let rules = all().filter_map(|entry| match entry.step {
        Step::DataFusion => library.extract_if(.., |rule| rule.name() == entry.name).next(),
        Step::Rewrite(rewrite) => Some(Arc::new(Named(entry.name, rewrite)) as Rule),
        Step::Physical(make) => Some(make(colocate)),
        Step::Colocated(make) => colocate.then(make),
        _ => None,
    });
    rules.collect()
}

/// Runs the SQL rewrites over a plan of the binder.
///
/// # Errors
/// It is beyond a limit, or has a form that is not supported.
pub fn rewrite(plan: LogicalPlan, session: &SessionState) -> ancho_core::error::Result<LogicalPlan> {
    crate::catalog::collations::check(&plan, session)?;
    let plan = ancho_sql::passes::run_enabled_on_plan(plan, &|name| is_enabled(session, name))?;
    Ok(crate::catalog::effects::place_calls(plan)?)
}

/// The enabled rules of the cost-based phase.
pub(super) fn cost(session: &SessionState) -> Vec<(&'static str, CostRule)> {
    let rules = all().filter_map(|entry| match entry.step {
        Step::Cost(rewrite) if runs(entry, session) => Some((entry.name, rewrite)),
        _ => None,
    });
    rules.collect()
}

/// Runs the last rules over a logical plan.
pub(crate) fn finish_logical(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    all().try_fold(plan, |plan, entry| match entry.step {
        Step::Finish(rewrite) if runs(entry, session) => rewrite(plan, session),
        _ => Ok(plan),
    })
}

/// Runs the rules over a distributed plan.
pub(crate) fn finish_distributed(plan: Plan, origin: &Origin<'_>) -> PlanResult<Plan> {
    all().try_fold(plan, |plan, entry| match entry.step {
        Step::Distributed(rewrite) if runs(entry, origin.session) => rewrite(plan, origin),
        _ => Ok(plan),
    })
}
