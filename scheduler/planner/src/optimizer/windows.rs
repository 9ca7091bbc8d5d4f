//! Runs the rules that replace windows. They come last, so that all estimates and choices for joins see plain windows.
use ancho_common::tree::Tree;
use datafusion::{error::Result, execution::SessionState, logical_expr::LogicalPlan};

use super::{hot_windows};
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
    Ok(Some(plan))
}
