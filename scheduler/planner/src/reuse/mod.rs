//! Plans that serve many runs of one query.
//!
//! Each run binds its own versions of the tables, and runs scalar subqueries and shared subplans again. A physical plan
//! holds the pruned partitions and their owners, so it lasts while commits only change the rows of those.
//!
//! * `basis` – on which states a plan is valid
//! * `bind` – the tables and parameter values of a run
//! * `commits` – which commits a distributed plan outlives
//! * `constants` – the parameters that a run computes, such as `current_date - 7`
//! * `derived` – the plans that the refreshes of a view derive from its query
//! * `generic` – whether one optimized plan serves all values of the parameters
//! * `inspect` – whether a plan can be reused, and its size
//! * `memo` – the optimized plans of a query and of its scalar subqueries
//! * `pages` – a `LIMIT` and `OFFSET` that are parameters
//! * `physical` – when their distributed plans are valid
//! * `subquery_values` – the values of scalar subqueries that become parameters
//! * `variants` – the cost-based and distributed plans of a generic one, by its estimates
pub mod basis;
pub(crate) mod bind;
mod commits;
mod constants;
pub(crate) mod derived;
mod generic;
mod inspect;
pub(crate) mod memo;
mod pages;
mod physical;
mod subquery_values;
pub(crate) mod variants;

use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, TableName};
use ancho_sql::{
    ast::{duplicate_columns, row_locks},
    logical::client_types,
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{ScalarValue, alias::AliasGenerator},
    error::Result,
    execution::SessionState,
    logical_expr::{LogicalPlan, sqlparser::ast::Statement as Sql},
    sql::parser::Statement,
};

use self::{
    basis::Basis,
    generic::Generic,
    memo::{Memo, Prepared},
};
use crate::{
    catalog::{guard::Guard, scope::Scope, session_functions, table_name, views},
    lookup::parameters::are_only_compared,
    optimizer::rules::logical::{analyze, fold},
    reads::ReadSet,
};

/// The plan of a query before optimization, and what its runs have made of it.
#[derive(Debug, Clone)]
pub struct ReusablePlan {
    plan: LogicalPlan,
    bytes: usize,
    reads_clock: bool,
    /// The tables and views that the statement itself names.
    named: Vec<TableName>,
    locked: Vec<TableName>,
    basis: Arc<Basis>,
    /// Set if one optimized plan serves all values of its parameters.
    generic: Option<Arc<Generic>>,
    has_large_views: bool,
    memo: Memo,
    /// One for all runs, so that an alias made in one run differs from those in the plans of an earlier run.
    aliases: Arc<AliasGenerator>,
}

impl ReusablePlan {
    /// `plan` is what `session` made of `statement` on `state`. `None` if it is too large, or reads anything but the
    /// current version of tables: files, system tables, table functions, former versions.
    #[must_use]
    pub fn of(session: &SessionState, state: &ClusterState, statement: &Statement, plan: &LogicalPlan) -> Option<Self> {
        if !matches!(statement, Statement::Statement(sql) if matches!(sql.as_ref(), Sql::Query(_))) {
            return None;
        }
        if session_functions::are_called(plan) {
            return None;
        }
        let references = session.resolve_table_references(statement).ok()?;
        let named: Vec<TableName> = references.iter().map(|name| table_name(name).ok()).collect::<Option<_>>()?;
        let scope = session.config().get_extension::<Scope>().unwrap_or_default();
        let mut basis = Basis::of(state, Scope::clone(&scope), named.clone())?;
        basis.statistics = basis.tables(state).into_iter().cloned().collect();
        let is_current = |read: &Arc<Table>| basis.statistics.iter().any(|table| Arc::ptr_eq(table, read));
        let inspect::Findings { bytes, reads_clock } = inspect::inspect(plan, &is_current)?;
        let (plan, basis, has_large_views) = (plan.clone(), Arc::new(basis), views::are_large(session));
        let (memo, aliases) = (Memo::unless(reads_clock), Arc::default());
        let locked = row_locks::tables(statement).iter().map(|name| table_name(name).ok()).collect::<Option<_>>()?;
        Some(Self { plan, bytes, reads_clock, named, locked, basis, generic: None, has_large_views, memo, aliases })
    }

    pub fn basis(&self) -> &Arc<Basis> {
        &self.basis
    }

    /// The columns of its rows. Its first run goes on from the analysis that this takes.
    pub fn announced(&self, session: &SessionState) -> Result<SchemaRef> {
        let analyzed = analyze(self.plan.clone(), session)?;
        self.memo.keep_prepared(Prepared::Analyzed(analyzed.clone()));
        let columns = duplicate_columns::shown(fold(analyzed, session)?.schema().as_arrow());
        Ok(client_types::of_result(columns, &self.plan, session))
    }

    /// The same plan, which has unbound parameters of these types.
    pub fn with_parameters(self, types: &SchemaRef, session: &SessionState) -> Self {
        self.generalized(types, session, are_only_compared(&self.plan, types)).unwrap_or(self)
    }

    /// The same for parameters that stand for literals. `None` unless one optimized plan serves all their values.
    pub fn for_literals(&self, types: &SchemaRef, session: &SessionState) -> Option<Self> {
        self.generalized(types, session, false)
    }

    fn generalized(&self, types: &SchemaRef, session: &SessionState, may_fail: bool) -> Option<Self> {
        let (generic, optimized) = Generic::of(&self.plan, types, session, may_fail)?;
        // A generic plan has parameters in place of the clock.
        let memo = Memo::unless(false);
        if let Some(optimized) = optimized {
            memo.keep_prepared(Prepared::Optimized(optimized));
        }
        // Its runs must not repeat the aliases of that plan.
        let aliases = Arc::clone(&session.execution_props().alias_generator);
        Some(Self { generic: Some(Arc::new(generic)), memo, aliases, ..self.clone() })
    }

    /// The types of its parameters, if one optimized plan serves all their values.
    pub fn parameter_types(&self) -> Option<&SchemaRef> {
        self.generic.as_ref().map(|generic| &generic.types)
    }

    /// Such a plan for runs without parameters. The values have its types, and none is NULL.
    pub fn with_values(&self, values: Vec<ScalarValue>) -> Self {
        Self { memo: self.memo.with_parameters(values), ..self.clone() }
    }

    /// Whether it runs with these parameters without being optimized for them.
    pub fn takes(&self, row: &RecordBatch) -> bool {
        self.generic.as_ref().is_some_and(|generic| generic.takes_types(row) && generic.takes_patterns(row))
    }

    /// The plan for just these parameters.
    pub async fn bound(&self, row: &RecordBatch) -> ancho_core::error::Result<Self> {
        self.reserve_stack().await;
        let plan = ancho_sql::logical::parameters::bind(self.plan.clone(), Some(row))?;
        let bytes = inspect::size(&plan).unwrap_or(u32::MAX as usize);
        Ok(Self { plan, bytes, generic: None, memo: Memo::unless(self.reads_clock), ..self.clone() })
    }

    /// The plan and memo for a run in `session`. Only a generic plan uses the parameters.
    pub(crate) async fn begin(
        &self,
        session: &mut SessionState,
        parameters: Option<&RecordBatch>,
    ) -> Result<(LogicalPlan, Memo)> {
        session.execution_props_mut().alias_generator = Arc::clone(&self.aliases);
        self.enter(session).await;
        let Some(generic) = &self.generic else {
            return Ok((bind::tables(self.plan.clone(), session)?, self.memo.clone()));
        };
        let given = self.given(parameters)?;
        let (plan, memo) = match generic.values(&given, session).zip(generic.page(&given)) {
            Some((values, page)) => {
                (page.limit(generic.plan.clone())?, self.memo.with_parameters(values).for_page(page))
            }
            None => (bind::values(self.plan.clone(), &given)?, Memo::default()),
        };
        Ok((bind::tables(plan, session)?, memo))
    }

    /// The plan before optimization as the binder would make it in `session`, on whose state it must be valid.
    pub async fn rebound(&self, session: &SessionState) -> Result<LogicalPlan> {
        self.enter(session).await;
        bind::tables(self.plan.clone(), session)
    }

    /// Does to a session what binding the plan would.
    async fn enter(&self, session: &SessionState) {
        self.reserve_stack().await;
        // Scans record their own reads, but views are inlined already.
        if let Some(reads) = session.config().get_extension::<ReadSet>() {
            self.basis.views.iter().for_each(|view| reads.record_view(view));
        }
        // The binder made this plan, under rules that its basis vouches for.
        Guard::mark(session, self.basis.protected.iter().cloned());
    }

    /// The values that a run with these parameters gives to a generic plan.
    fn given(&self, parameters: Option<&RecordBatch>) -> Result<Vec<ScalarValue>> {
        match parameters.filter(|_| self.parameter_types().is_some_and(|types| !types.fields().is_empty())) {
            Some(row) => row.columns().iter().map(|column| ScalarValue::try_from_array(column, 0)).collect(),
            None => Ok(self.memo.parameters().to_vec()),
        }
    }

    /// The plan before optimization. If it ends in a `LIMIT`, that has the values of a run with these parameters.
    pub fn limited_by(&self, parameters: Option<&RecordBatch>) -> Result<LogicalPlan> {
        match &self.plan {
            LogicalPlan::Limit(_) => bind::top_values(self.plan.clone(), &self.given(parameters)?),
            other => Ok(other.clone()),
        }
    }

    async fn reserve_stack(&self) {
        if self.has_large_views {
            views::reserve_stack().await;
        }
    }

    /// The tables and views that its statement names, without those that only its views read.
    #[must_use]
    pub fn named(&self) -> &[TableName] {
        &self.named
    }

    /// Those of them that it reads with `FOR UPDATE` or `FOR SHARE`.
    #[must_use]
    pub fn locked(&self) -> &[TableName] {
        &self.locked
    }

    /// The plan before optimization.
    #[must_use]
    pub fn plan(&self) -> &LogicalPlan {
        &self.plan
    }

    /// Whether it calls `now()` or the like.
    #[must_use]
    pub fn reads_clock(&self) -> bool {
        self.reads_clock
    }

    /// Whether each run optimizes it anew for that reason.
    pub fn folds_clock(&self) -> bool {
        self.reads_clock && self.generic.is_none()
    }

    /// An estimate of its memory, which grows when it first runs.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes + self.memo.bytes()
    }
}
