//! A dataset's query in the plan cache: its bound plan, its incremental form, and the plans that refreshes derive from that.
use std::sync::{Arc, OnceLock};

use ancho_control::state::ClusterState;
use ancho_core::spec::DatasetSpec;
use ancho_planner::{attempt::Attempt, incremental::Incremental, reuse::ReusablePlan};
use arrow::datatypes::SchemaRef;
use datafusion::{logical_expr::LogicalPlan, sql::parser::Statement};

use crate::{
    context::StatementContext,
    plan_cache::{Entry, Key, PlanCache},
};

/// The bound plan, and the three forms of it that an incremental query has.
const COPIES: usize = 4;

pub(super) struct QueryPlans {
    pub(super) bound: ReusablePlan,
    pub(super) columns: SchemaRef,
    /// The first column that has a collation, and its name.
    pub(super) collated: Option<(String, String)>,
    /// Or why the query has none.
    pub(super) incremental: OnceLock<Result<Incremental, String>>,
}

/// An entry of the cache.
pub(crate) struct Cached {
    cache: PlanCache,
    key: Key,
    entry: Arc<Entry<QueryPlans>>,
}

impl Cached {
    /// The one that is valid on `state`.
    pub(super) fn find(reader: &StatementContext, state: &ClusterState, spec: &DatasetSpec) -> Option<Self> {
        let key = key_of(reader, spec)?;
        let entry = reader.plans.get::<QueryPlans>(key.clone()).filter(|entry| entry.basis.holds_on(state))?;
        Some(Self { cache: reader.plans.clone(), key, entry })
    }

    /// Caches what `attempt` has made of a statement, if it can be reused.
    pub(super) fn add(
        (reader, spec): (&StatementContext, &DatasetSpec),
        (state, attempt): (&ClusterState, &Attempt),
        (statement, plan): (&Statement, &LogicalPlan),
        columns: &SchemaRef,
        collated: Option<(String, String)>,
    ) -> Option<Self> {
        let key = key_of(reader, spec)?;
        // The types of its columns can depend on the time.
        let bound = ReusablePlan::of(attempt.session(), state, statement, plan).filter(|own| !own.reads_clock())?;
        let basis = Arc::clone(bound.basis());
        let plan = QueryPlans { bound, columns: Arc::clone(columns), collated, incremental: OnceLock::new() };
        let cached =
            Self { cache: reader.plans.clone(), key, entry: Arc::new(Entry { basis, notices: Vec::new(), plan }) };
        cached.store();
        Some(cached)
    }

    pub(super) fn plans(&self) -> &QueryPlans {
        &self.entry.plan
    }

    /// Caches it with the size that it has now.
    pub(super) fn store(&self) {
        let incremental = self.plans().incremental.get().and_then(|found| found.as_ref().ok());
        let bytes = COPIES * self.plans().bound.bytes() + incremental.map_or(0, Incremental::derived_bytes);
        self.cache.put(self.key.clone(), Arc::clone(&self.entry), bytes, None);
    }
}

fn key_of(reader: &StatementContext, spec: &DatasetSpec) -> Option<Key> {
    reader.key_for(&reader.request, &spec.definition(), None).filter(|_| !reader.sees_own_definitions())
}
