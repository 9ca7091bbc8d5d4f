//! Logical plans that serve many runs of one query.
//!
//! Such a plan holds the metadata of its tables, and is valid while their names resolve to that very metadata. Physical
//! plans are never reused: they hold one run's state, and the owners that it reads from.
//!
//! * `inspect` – whether a plan can be reused, and its size
//! * `memo` – the optimized plans of a query and of its scalar subqueries
mod inspect;
pub(crate) mod memo;

use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, TableName, View};
use datafusion::{
    common::alias::AliasGenerator,
    execution::SessionState,
    logical_expr::{LogicalPlan, sqlparser::ast::Statement as Sql},
    sql::parser::Statement,
};

use self::memo::Memo;
use crate::catalog::{session_functions, table_name, views};

/// The plan of a query before optimization, and what its runs have made of it.
#[derive(Debug)]
pub struct ReusablePlan {
    plan: LogicalPlan,
    bytes: usize,
    reads_clock: bool,
    /// The tables and views that the statement itself names.
    named: Vec<TableName>,
    /// Every table that the statement or one of its views names, even where the plan does not read it.
    tables: Vec<(TableName, Arc<Table>)>,
    views: Vec<Arc<View>>,
    pub(crate) has_large_views: bool,
    pub(crate) memo: Memo,
    /// One for all runs, so that an alias made in one run differs from those in the plans of an earlier run.
    pub(crate) aliases: Arc<AliasGenerator>,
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
        let views = state.views_below(&named).ok()?;
        let mut tables = Vec::new();
        for name in named.iter().chain(views.iter().flat_map(|view| &view.reads)) {
            if state.view(name).is_none() {
                tables.push((name.clone(), Arc::clone(resolve(state, name)?)));
            }
        }
        let read: Vec<Arc<Table>> = tables.iter().map(|(_, table)| Arc::clone(table)).collect();
        let inspect::Findings { bytes, reads_clock } = inspect::inspect(plan, &read)?;
        // The optimizer folds `now()` into a constant.
        let memo = if reads_clock { Memo::default() } else { Memo::over(read) };
        let (plan, has_large_views) = (plan.clone(), views::are_large(session));
        Some(Self { plan, bytes, reads_clock, named, tables, views, has_large_views, memo, aliases: Arc::default() })
    }

    /// The tables and views that its statement names, without those that only its views read.
    #[must_use]
    pub fn named(&self) -> &[TableName] {
        &self.named
    }

    /// The plan before optimization.
    #[must_use]
    pub fn plan(&self) -> &LogicalPlan {
        &self.plan
    }

    /// Whether planning its statement on `state` would give the same plan.
    #[must_use]
    pub fn is_valid_on(&self, state: &ClusterState) -> bool {
        self.tables.iter().all(|(name, table)| resolve(state, name).is_some_and(|found| Arc::ptr_eq(found, table)))
            && self.views.iter().all(|view| state.view(&view.name).is_some_and(|found| Arc::ptr_eq(found, view)))
    }

    /// Whether one of its tables has changed or is gone. Cheaper than [`Self::is_valid_on`], which also checks names.
    #[must_use]
    pub fn is_outdated_by(&self, state: &ClusterState) -> bool {
        self.tables.iter().any(|(_, table)| state.tables.get(&table.id).is_none_or(|found| !Arc::ptr_eq(found, table)))
    }

    /// Whether it calls `now()` or the like. Then each run optimizes it anew.
    #[must_use]
    pub fn reads_clock(&self) -> bool {
        self.reads_clock
    }

    /// An estimate of its memory, which grows when it first runs.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes + self.memo.bytes()
    }
}

/// The table that a query reads under this name.
fn resolve<'a>(state: &'a ClusterState, name: &TableName) -> Option<&'a Arc<Table>> {
    state.table(name).map(|table| state.pinned_copy(table).unwrap_or(table))
}
