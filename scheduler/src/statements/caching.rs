//! Which queries use the plan cache.
use std::{sync::Arc, time::Instant};

use ancho_control::state::ClusterState;
use ancho_planner::{attempt::Attempt, reuse::ReusablePlan};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{logical_expr::LogicalPlan, sql::parser::Statement as DfStatement};

use crate::{
    context::QueryEngine,
    plan_cache::queries::{CachedQuery, QueryCache},
};

/// A query as the client sent it, and as it was parsed.
pub(super) struct Parsed<'a> {
    pub(super) sql: &'a str,
    pub(super) parameters: Option<&'a RecordBatch>,
    pub(super) statement: &'a DfStatement,
}

impl QueryEngine {
    /// A transaction has its own view of the tables, so it neither reads nor fills the cache.
    fn query_cache(&self) -> Option<&QueryCache> {
        self.transaction().is_none().then_some(self.queries.as_ref())
    }

    /// What an earlier call made of a query, on whatever state. It is authorized on the state that it is used with.
    pub(super) fn cached(&self, sql: &str, parameters: Option<&RecordBatch>) -> Option<Arc<CachedQuery>> {
        let query = self.query_cache()?.get(sql, parameters, &self.scope(), Instant::now())?;
        self.admit_cached(query.plan.named());
        self.request.notices.add_all(&query.notices);
        Some(query)
    }

    /// Caches the plan that `attempt` made on `state`, if it can be reused.
    pub(super) fn cache(
        &self,
        (attempt, state): (&Attempt, &ClusterState),
        Parsed { sql, parameters, statement }: Parsed<'_>,
        plan: &LogicalPlan,
        schema: &SchemaRef,
        wanted: Option<SchemaRef>,
    ) -> Option<Arc<CachedQuery>> {
        let cache = self.query_cache().filter(|_| QueryCache::admits(sql, parameters))?;
        let plan = ReusablePlan::of(attempt.session(), state, statement, plan)?;
        let notices = self.request.notices.all();
        let query = Arc::new(CachedQuery { plan, scope: self.scope(), schema: Arc::clone(schema), wanted, notices });
        cache.put((sql, parameters), Arc::clone(&query), state, Instant::now());
        Some(query)
    }
}
