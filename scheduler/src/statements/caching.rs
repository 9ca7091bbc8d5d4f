//! Plans a query, or finds it in the plan cache.
//!
//! A query is cached without its parameters. Where their values matter to types or to the optimizer, each set of values
//! gets a further entry, which is made from the first. A text that is not cached may still have the plan of its shape.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use ancho_core::{error::Result, sql_text::Text};
use ancho_planner::{
    attempt::Attempt,
    catalog::{guard::reads_protected, postgres::with_origins, reads_outside_state, views},
    optimizer::hints::{DisabledRules, GENERIC_PLANS},
    reuse::{ReusablePlan, basis::Basis},
};
use ancho_sql::{
    logical::parameters::{bind, without_aliased},
    passes::has_parameter_in_values,
};
use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use datafusion::{logical_expr::LogicalPlan, sql::parser::Statement as DfStatement};
use metrics::counter;

use super::{
    inspect::resolved,
    prepare::{parameter_schema, with_unused},
};
use crate::{
    context::StatementContext,
    plan_cache::{ANNOUNCED_BYTES, BETWEEN_CALLS, Entry, Key},
    results_cache::Lookup,
};

/// A query as the client sent it.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) sql: &'a Text,
    pub(super) parameters: Option<&'a RecordBatch>,
}

pub(super) type Query = Arc<Entry<QueryPlan>>;

pub(super) struct QueryPlan {
    pub(super) logical: Logical,
    /// Its columns.
    pub(super) schema: SchemaRef,
    /// The types of its parameters.
    pub(super) wanted: SchemaRef,
    /// Whether values can still be bound to it.
    is_open: bool,
    key: Option<Key>,
}

pub(super) enum Logical {
    Reusable(Box<ReusablePlan>),
    /// Such as a plan over system tables or former versions.
    Once(Box<LogicalPlan>),
}

/// A plan for one run, between the call that asks for its columns and the one that asks for its rows.
struct Announced(Query);

impl QueryPlan {
    /// A query without parameters that is not cached itself.
    pub(super) fn for_one_call(plan: ReusablePlan, schema: SchemaRef) -> Self {
        let (logical, wanted) = (Logical::Reusable(Box::new(plan)), Arc::new(Schema::empty()));
        Self { logical, schema, wanted, is_open: false, key: None }
    }

    /// The plan and the values, if it must be planned further for them.
    pub(super) fn to_bind<'a>(&'a self, call: Call<'a>) -> Option<(&'a ReusablePlan, &'a RecordBatch)> {
        match (&self.logical, call.parameters) {
            (Logical::Reusable(plan), Some(row)) if self.is_open && !plan.takes(row) => Some((plan.as_ref(), row)),
            _ => None,
        }
    }
}

impl StatementContext {
    /// What an earlier call made of a query, on whatever state. Use it through [`Self::usable`].
    pub(super) fn cached(&self, call: Call<'_>) -> Option<Query> {
        if self.sees_own_definitions() || self.sought.is_some() {
            return None;
        }
        let get = |values: Option<&RecordBatch>| {
            self.plans.get::<QueryPlan>(self.key_for(&self.request, call.sql, values)?)
        };
        let query = get(call.parameters)
            .or_else(|| call.parameters.and_then(|_| get(None)).filter(|query| query.plan.is_open))
            // Only these know what to authorize.
            .filter(|query| matches!(query.plan.logical, Logical::Reusable(_)))
            .or_else(|| self.cached_by_shape(call))?;
        self.request.notices.add_all(&query.notices);
        Some(query)
    }

    /// The query of an earlier call, authorized on `state`. `None` if it is outdated: its names may mean other tables
    /// now, so its privileges say nothing either.
    pub(super) fn usable(&self, known: Option<&Query>, state: &ClusterState) -> Result<Option<Query>> {
        let Some(query) = known.filter(|query| query.basis.holds_on(state)) else { return Ok(None) };
        if let Logical::Reusable(plan) = &query.plan.logical {
            self.authorize_cached(plan, state)?;
        }
        Ok(Some(Arc::clone(query)))
    }

    /// Plans a query from its syntax tree, and caches what can be reused.
    pub(super) async fn plan_query(
        &self,
        (attempt, state): (&Attempt, &Arc<ClusterState>),
        call: Call<'_>,
        statement: &DfStatement,
    ) -> Result<Query> {
        counter!("ancho_scheduler_plan_cache_misses_total").increment(u64::from(self.sought.is_none()));
        let mut plan = attempt.logical_for(resolved(attempt, state, statement).await?, None, true).await?;
        if let Some(sought) = &self.sought {
            return Err(sought.error.clone());
        }
        let wanted = with_unused(parameter_schema(&plan)?, call.sql.placeholders());
        let reusable = |plan: &LogicalPlan, values: Option<&RecordBatch>| {
            self.key_for(&self.request, call.sql, values)
                .and_then(|_| ReusablePlan::of(attempt.session(), state, statement, plan))
        };
        let binds_late = !wanted.fields().is_empty() && !is_planned_for_values(statement, call.sql);
        let open = if binds_late { reusable(&plan, None) } else { None };
        let (is_open, values) = (open.is_some(), call.parameters.filter(|_| open.is_none()));
        if binds_late {
            plan = bind(plan, values)?;
        } else if values.is_some() {
            plan = attempt.logical_for(resolved(attempt, state, statement).await?, values, true).await?;
        }
        let closed = if is_open { None } else { reusable(&plan, values) };
        let schema = match (values.is_none() && !wanted.fields().is_empty(), &closed) {
            (true, _) => attempt.announced(&without_aliased(plan.clone())?)?,
            (false, Some(closed)) => closed.announced(attempt.session())?,
            (false, None) => attempt.announced(&plan)?,
        };
        let schema = with_origins(schema, &plan, attempt.session(), None);
        // The session of a prepare has no hint applied.
        let may_be_generic = DisabledRules::of(call.sql).is_ok_and(|disabled| !disabled.contains(GENERIC_PLANS));
        let open = open.map(|own| if may_be_generic { own.with_parameters(&wanted, attempt.session()) } else { own });
        let closed = closed.map(|own| {
            let only_time_varies = may_be_generic && own.reads_clock() && wanted.fields().is_empty();
            if only_time_varies { own.with_parameters(&wanted, attempt.session()) } else { own }
        });
        let (basis, logical) = match open.or(closed) {
            Some(plan) => (Arc::clone(plan.basis()), Logical::Reusable(Box::new(plan))),
            None => (Arc::new(Basis::of_state(state)), Logical::Once(Box::new(plan))),
        };
        let plan = QueryPlan { logical, schema, wanted, is_open, key: self.key_for(&self.request, call.sql, values) };
        let query = Arc::new(Entry { basis, notices: self.request.notices.all(), plan });
        // An outdated entry for these values would be found first, and nothing replaces it if the new plan is generic.
        if let Some(key) = call.parameters.and_then(|row| self.key_for(&self.request, call.sql, Some(row))) {
            self.plans.take::<QueryPlan>(key);
        }
        self.cache(&query);
        self.learn_shape(attempt, state, call, &query).await;
        self.for_values(attempt, call, &query).await
    }

    /// The query as it runs with the call's parameters.
    pub(super) async fn for_values(&self, attempt: &Attempt, call: Call<'_>, query: &Query) -> Result<Query> {
        let Some((open, row)) = query.plan.to_bind(call) else { return Ok(Arc::clone(query)) };
        let bound = Box::new(open.bound(row).await?);
        let (schema, wanted) = (bound.announced(attempt.session())?, Arc::clone(&query.plan.wanted));
        let key = self.key_for(&self.request, call.sql, Some(row));
        let plan = QueryPlan { logical: Logical::Reusable(bound), schema, wanted, is_open: false, key };
        let query = Arc::new(Entry { basis: Arc::clone(&query.basis), notices: query.notices.clone(), plan });
        self.cache(&query);
        Ok(query)
    }

    /// Asks the results cache for a query that is authorized on `state`.
    pub(super) fn cached_result(&self, call: Call<'_>, query: &Query, state: &ClusterState) -> Lookup {
        // A transaction's state may have former settings.
        let Some(store) = self.results.with(self.node().state().results_cache()) else { return Lookup::Run(None) };
        let cacheable = match &query.plan.logical {
            // A transaction sees its own writes, and its scans record what it has read.
            Logical::Reusable(plan) if self.transaction().is_none() && !self.bypasses_policies => {
                self.key_for(&self.request, call.sql, call.parameters).map(|key| (key, &**plan))
            }
            _ => None,
        };
        store.look_up(&self.request, state, cacheable, &query.plan.schema)
    }

    /// Caches a reusable query with the size that it has now.
    pub(super) fn cache(&self, query: &Query) {
        if let (Logical::Reusable(plan), Some(key)) = (&query.plan.logical, &query.plan.key)
            && !self.sees_own_definitions()
        {
            // Column types can depend on folded constants, and so on the time.
            self.plans.put(key.clone(), Arc::clone(query), plan.bytes(), plan.folds_clock().then_some(BETWEEN_CALLS));
        }
    }

    /// Keeps any other query for the call that runs it, unless it reads what may change while the state does not.
    pub(super) fn keep_announced(&self, attempt: &Attempt, query: &Query) {
        if let (Logical::Once(plan), Some(key), None) = (&query.plan.logical, &query.plan.key, self.transaction())
            && !reads_outside_state(plan)
            // Only the attempt that bound it has its mark.
            && !reads_protected(attempt.session())
            && !views::are_large(attempt.session())
        {
            let entry =
                Entry { basis: Arc::clone(&query.basis), notices: Vec::new(), plan: Announced(Arc::clone(query)) };
            self.plans.put(key.clone(), Arc::new(entry), ANNOUNCED_BYTES, Some(BETWEEN_CALLS));
        }
    }

    /// That query, once. The caller has authorized its text.
    pub(super) fn take_announced(&self, call: Call<'_>) -> Option<Query> {
        let key = self.key_for(&self.request, call.sql, call.parameters).filter(|_| self.transaction().is_none())?;
        Some(Arc::clone(&self.plans.take::<Announced>(key)?.plan.0))
    }
}

/// Whether it has a parameter in a list of `VALUES`, or leaves out the number of one.
fn is_planned_for_values(statement: &DfStatement, sql: &Text) -> bool {
    sql.placeholders().last() != Some(&sql.placeholders().len()) || has_parameter_in_values(statement)
}
