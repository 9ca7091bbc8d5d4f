//! The released check for plans that must run in one piece.
use datafusion::{execution::SessionState, logical_expr::LogicalPlan};

use crate::{distribute::gather::check_with, refusal::PlanResult};

/// Refuses to distribute a finished logical plan that would come out wrong.
///
/// # Errors
/// The plan has such a part and the session does not gather.
pub fn check(plan: &LogicalPlan, session: &SessionState) -> PlanResult<()> {
    check_with(plan, session, |_| false)
}
