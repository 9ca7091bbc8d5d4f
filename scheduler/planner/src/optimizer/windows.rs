//! Runs the rules that replace windows. They come last, so that all estimates and choices for joins see plain windows.
use ancho_core::tree::Tree;
use datafusion::{error::Result, execution::SessionState, logical_expr::LogicalPlan};

use super::{first_rows, hints::is_enabled, hot_windows};
use crate::statistics::Estimator;

/// The plan to run; `None` if it has no window. `plain` is the same plan without the choices for its joins.
pub(crate) fn rewrite(
    plan: &LogicalPlan,
    plain: &LogicalPlan,
    estimator: Option<&Estimator>,
    session: &SessionState,
) -> Result<Option<LogicalPlan>> {
    if !plain.exists(|node| Ok(matches!(node, LogicalPlan::Window(_))))? {
        return Ok(None);
    }
    let mut plan = plan.clone();
    if let Some(estimator) = estimator {
        plan = hot_windows::rewrite(plan, plain, estimator, session)?;
    }
    if is_enabled(session, first_rows::NAME) {
        plan = first_rows::rewrite(plan)?;
    }
    Ok(Some(plan))
}
