//! The released interface to the plans of announced queries.
use std::sync::Arc;

use ancho_common::dialect::SqlDialect;
use ancho_control::state::ClusterState;
use ancho_planner::catalog::{reads_outside_state, scope::Scope};
use arrow::{datatypes::SchemaRef, record_batch::RecordBatch};
use datafusion::logical_expr::LogicalPlan;

use crate::plan_cache::{ANNOUNCED_BYTES, BETWEEN_CALLS, Entry, Key, PlanCache};

/// A query's logical plan, its parameters bound.
#[derive(Debug, Clone)]
pub struct Planned {
    /// What it was planned on.
    pub state: Arc<ClusterState>,
    /// Whom it was planned for.
    pub scope: Scope,
    /// The plan, before it is optimized.
    pub plan: LogicalPlan,
    /// Its columns, as announced.
    pub schema: SchemaRef,
}

impl Planned {
    /// Whether planning on `state` would give the same.
    #[must_use]
    pub fn holds_on(&self, state: &Arc<ClusterState>) -> bool {
        Arc::ptr_eq(&self.state, state)
    }
}

/// Shared by all connections of a scheduler.
#[derive(Debug, Clone, Default)]
pub struct RecentPlans {
    cache: PlanCache,
}

impl RecentPlans {
    /// Keeps the plan of an announced query for the call that runs it, unless it reads files, which may change meanwhile.
    pub fn put(&self, sql: &str, parameters: Option<&RecordBatch>, planned: Planned) {
        if let Some(key) = Key::of(planned.scope.clone(), SqlDialect::Ancho, sql, parameters)
            .filter(|_| !reads_outside_state(&planned.plan))
        {
            let entry = Entry { basis: Arc::default(), notices: Vec::new(), plan: planned };
            self.cache.put(key, Arc::new(entry), ANNOUNCED_BYTES, Some(BETWEEN_CALLS));
        }
    }

    /// The plan of a query that was announced, once.
    pub fn take(&self, sql: &str, parameters: Option<&RecordBatch>, scope: &Scope) -> Option<Planned> {
        Some(self.cache.take::<Planned>(Key::of(scope.clone(), SqlDialect::Ancho, sql, parameters)?)?.plan.clone())
    }
}

#[cfg(test)]
mod tests {
    use arrow::{array::Int64Array, datatypes::Schema};
    use datafusion::logical_expr::LogicalPlanBuilder;

    use super::*;

    fn planned(state: &Arc<ClusterState>) -> Planned {
        let plan = LogicalPlanBuilder::empty(true).build().unwrap();
        Planned { state: Arc::clone(state), scope: Scope::default(), plan, schema: Arc::new(Schema::empty()) }
    }

    fn row(value: i64) -> RecordBatch {
        RecordBatch::try_from_iter([("1", Arc::new(Int64Array::from(vec![value])) as _)]).unwrap()
    }

    #[test]
    fn a_plan_is_taken_once_by_its_own_statement_and_parameters() {
        let state = Arc::new(ClusterState::default());
        let recent = RecentPlans::default();
        recent.put("select $1", Some(&row(1)), planned(&state));
        recent.put("select 1", None, planned(&state));
        let other = Scope { user: "ann".into(), ..Scope::default() };
        assert!(recent.take("select 1", None, &other).is_none());
        assert!(recent.take("select $1", None, &Scope::default()).is_none());
        assert!(recent.take("select $1", Some(&row(2)), &Scope::default()).is_none());
        assert!(recent.take("select $1", Some(&row(1)), &Scope::default()).is_some());
        assert!(recent.take("select $1", Some(&row(1)), &Scope::default()).is_none());
        let kept = recent.take("select 1", None, &Scope::default()).unwrap();
        assert!(kept.holds_on(&state));
        assert!(!kept.holds_on(&Arc::new(ClusterState::default())));
    }
}
