//! Runs the logical rules that need estimates: once, between the logical optimizer and physical planning.
use datafusion::{error::Result, execution::SessionState, logical_expr::LogicalPlan, optimizer::Optimizer};
use datafusion_distributed::DistributedConfig;

use super::{
    cost::size::Cluster, hints::is_enabled, join_selection, policy_barriers, reduce::exchanges::Exchanges, rules,
};
use crate::{distribute::topology::Topology, statistics::Estimator};

/// Most joins of a plan that is costed. Estimating all of them takes quadratic time.
const MAX_JOINS: usize = 128;
/// Most levels of a plan that is costed. Reading a region of joins and comparing plans recurse without a stack guard.
const MAX_DEPTH: usize = 400;

/// The phase as a session runs it.
#[derive(Debug)]
pub struct CostPhase {
    rules: Vec<(&'static str, rules::CostRule)>,
    exchanges: Exchanges,
    selects_joins: bool,
}

impl CostPhase {
    /// `None` if there is nothing to do: the plan has no join, is too large, or all rules are disabled.
    ///
    /// # Errors
    /// The session does not distribute plans.
    pub fn of(session: &SessionState, plan: &LogicalPlan) -> Result<Option<Self>> {
        if !is_costed(plan) {
            return Ok(None);
        }
        let options = session.config_options();
        let cluster = Cluster {
            tasks: DistributedConfig::from_config_options(options)?.max_tasks_per_stage.max(1),
            broadcast_bytes: options.optimizer.hash_join_single_partition_threshold,
            colocate: super::colocate::is_on(session),
        };
        let topology = session.config().get_extension::<Topology>();
        let (partitioners, state) =
            topology.map(|topology| (topology.partitioners.clone(), topology.state.clone())).unwrap_or_default();
        let (rules, exchanges) = (rules::cost(session), Exchanges { cluster, partitioners, state });
        let selects_joins = is_enabled(session, join_selection::NAME);
        Ok((selects_joins || !rules.is_empty()).then_some(Self { rules, exchanges, selects_joins }))
    }

    /// The plan after all logical rules. The plan was valid before, so a step that fails is only left out.
    #[must_use]
    pub fn rewrite(&self, plan: LogicalPlan, estimator: &Estimator, session: &SessionState) -> LogicalPlan {
        let plan = policy_barriers::lift_above_scans(plan.clone()).unwrap_or(plan);
        let mut rewritten = plan.clone();
        for &(name, rewrite) in &self.rules {
            match rewrite(rewritten.clone(), estimator, &self.exchanges) {
                Ok(next) => rewritten = next,
                Err(error) => tracing::warn!(rule = name, %error, "an optimizer rule failed and is skipped"),
            }
        }
        if rewritten == plan {
            return plan;
        }
        let pruning = session.optimizers().iter().filter(|rule| rule.name() == "optimize_projections");
        let pruned = Optimizer::with_rules(pruning.cloned().collect()).optimize(rewritten, session, |_, _| {});
        pruned.unwrap_or_else(|error| {
            tracing::warn!(%error, "a cost-based plan could not be finished and is not used");
            plan
        })
    }

    /// The plan with the build side and exchange of each join decided, and the session that must plan it. `None` if
    /// these are left to DataFusion.
    ///
    /// # Errors
    /// Only what rewriting a plan can raise.
    pub fn select_joins(
        &self,
        plan: &LogicalPlan,
        estimator: &Estimator,
        session: &SessionState,
    ) -> Result<Option<(LogicalPlan, SessionState)>> {
        if !self.selects_joins {
            return Ok(None);
        }
        let Some(plan) = join_selection::annotate(plan, estimator, &self.exchanges.cluster, session)? else {
            return Ok(None);
        };
        let mut session = session.clone();
        // Keeps `join_selection` and `SpreadJoins` from deciding again by DataFusion's statistics.
        session.config_mut().options_mut().optimizer.join_reordering = false;
        Ok(Some((plan, session)))
    }
}

/// Whether the plan has a join, and is within the limits.
fn is_costed(plan: &LogicalPlan) -> bool {
    let (mut joins, mut stack) = (0, vec![(plan, 1)]);
    while let Some((node, depth)) = stack.pop() {
        joins += usize::from(matches!(node, LogicalPlan::Join(_)));
        if joins > MAX_JOINS || depth > MAX_DEPTH {
            return false;
        }
        stack.extend(node.inputs().into_iter().map(|input| (input, depth + 1)));
    }
    joins > 0
}
