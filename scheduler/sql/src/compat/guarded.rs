//! The limits on plans, for a session that does not take its rules from the planner's table.
use std::sync::Arc;

use datafusion::{
    error::Result,
    execution::{SessionState, SessionStateBuilder},
    optimizer::OptimizerRule,
};

use crate::limits::passes::{
    CHECK_CONSTANTS, CHECK_SKETCHES, CHECK_UNNEST, CheckSize, FenceProjections, GROUP_CONJUNCTS, with_checkpoints,
};

/// The session with the checks around its rules.
///
/// # Errors
/// Never; the library's signature allows it.
pub fn guarded(session: SessionState) -> Result<SessionState> {
    let mut rules: Vec<Arc<dyn OptimizerRule + Send + Sync>> = Vec::new();
    for rule in session.optimizers() {
        rules.push(Arc::clone(rule));
        if rule.name() == "simplify_expressions" {
            rules.push(Arc::new(GROUP_CONJUNCTS));
        }
        if matches!(rule.name(), "simplify_expressions" | "push_down_filter") {
            rules.push(Arc::new(CheckSize));
        }
    }
    for check in [CHECK_CONSTANTS, CHECK_SKETCHES, CHECK_UNNEST] {
        rules.push(Arc::new(check));
    }
    let builder = SessionStateBuilder::new_from_existing(session).with_analyzer_rule(Arc::new(FenceProjections));
    with_checkpoints(builder.with_optimizer_rules(rules).build())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rules that others follow are found by their names, which another release may change.
    #[test]
    fn the_checks_find_their_places() {
        let session = guarded(SessionStateBuilder::new().with_default_features().build()).unwrap();
        let count = |name: &str| session.optimizers().iter().filter(|rule| rule.name() == name).count();
        assert_eq!((count("group_conjuncts"), count("check_size")), (1, 2));
    }
}
