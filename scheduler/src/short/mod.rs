//! Short paths: look-ups and small inserts, run on the network threads from a template of their shape.
//!
//! A short path gives exactly what the ordinary one would, or declines. It words no error about a statement: the
//! ordinary path then runs it, and does.
//!
//! * `lookup` – rows by key, maintained aggregates, and constants
//! * `insert`, `group` – rows of `VALUES`, and their shared commits
//! * `shape`, `literal` – a statement's tokens apart from its values
//! * `templates`, `basis` – what is known of each shape, and how long that holds
mod basis;
mod group;
mod insert;
mod literal;
mod lookup;
mod shape;
mod templates;

use std::{sync::Arc, time::Duration};

use ancho_common::{compute::Compute, error::Result};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{PreparedStatement, QueryStream},
};
use ancho_planner::lookup::has_aggregates;
use ancho_sql::parse::after_word;
use arrow::array::RecordBatch;
use metrics::{counter, describe_counter};

use self::{
    insert::Inserts,
    lookup::Lookups,
    shape::{Shape, Verb},
};
use crate::{context::QueryEngine, planning};

const STATEMENTS: &str = "ancho_short_path_statements_total";

/// Describes the metric, and makes it appear before it first counts.
pub(crate) fn describe_metrics() {
    describe_counter!(STATEMENTS, "Statements that took a short path, by kind");
    for kind in ["aggregate", "constant", "insert", "lookup"] {
        counter!(STATEMENTS, "kind" => kind).increment(0);
    }
}

fn count(kind: &'static str) {
    counter!(STATEMENTS, "kind" => kind).increment(1);
}

/// What short paths run on.
#[derive(Debug, Clone)]
pub(crate) struct Runner {
    /// The engine of no request.
    pub(crate) engine: Arc<QueryEngine>,
    pub(crate) compute: Compute,
    planning_timeout: Duration,
}

impl Runner {
    /// Makes a template: runs `work` with the request's engine, where and as long as statements are planned.
    pub(crate) async fn plan<T, F, Fut>(&self, context: &RequestContext, sql: &str, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(QueryEngine) -> Fut,
        Fut: Future<Output = Result<T>> + Send + 'static,
    {
        let work = Box::pin(work(self.engine.for_request(context)));
        planning::run(&self.compute, planning::time_limit(context, self.planning_timeout), sql.into(), work).await
    }
}

/// The short paths of a scheduler, for statements outside of transactions. `None` always means that the ordinary path
/// is to run the statement.
pub(crate) struct ShortPaths {
    runner: Runner,
    lookups: Lookups,
    inserts: Inserts,
}

impl ShortPaths {
    pub(crate) fn new(engine: Arc<QueryEngine>, compute: Compute, planning_timeout: Duration) -> Self {
        let runner = Runner { engine, compute, planning_timeout };
        Self { runner, lookups: Lookups::default(), inserts: Inserts::default() }
    }

    fn shape<'a>(&self, context: &RequestContext, sql: &'a str) -> Option<Shape<'a>> {
        let shape = context.settings.short_paths().then(|| Shape::of(sql, &self.runner.engine.scope_of(context)))??;
        shape.aggregated.is_none_or(|name| self.may_have_aggregates(name)).then_some(shape)
    }

    /// Keeps aggregates over other tables from taking up templates.
    fn may_have_aggregates(&self, name: &str) -> bool {
        let state = self.runner.engine.node().state();
        state.tables.values().any(|table| table.name.table.eq_ignore_ascii_case(name) && has_aggregates(table))
    }

    pub(crate) async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Option<Result<PreparedStatement>> {
        let shape = self.shape(context, sql)?;
        match shape.verb {
            Verb::Select => self.lookups.prepare(&self.runner, context, &shape, parameters).await.transpose(),
            Verb::Insert => self.inserts.prepare(&self.runner, context, &shape, parameters).await,
        }
    }

    /// The results for all bound rows, in their order.
    pub(crate) async fn query(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<Option<QueryStream>> {
        let Some(shape) = self.shape(context, sql).filter(|shape| shape.verb == Verb::Select) else { return Ok(None) };
        context.before_deadline(self.lookups.query(&self.runner, context, &shape, parameters)).await
    }

    /// If `sql` explains a look-up, how that would run.
    pub(crate) async fn explain(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Option<String> {
        let explained = after_word(sql, "EXPLAIN")?;
        let explained = after_word(explained, "VERBOSE").unwrap_or(explained);
        let shape = self.shape(context, explained).filter(|shape| shape.verb == Verb::Select)?;
        context.before_deadline(self.lookups.describe(&self.runner, context, &shape, parameters)).await.ok()?
    }

    pub(crate) async fn update(
        &self,
        sql: &str,
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> Option<Result<i64>> {
        let shape = self.shape(caller.context(), sql).filter(|shape| shape.verb == Verb::Insert)?;
        let outcome = self.inserts.update(&self.runner, &shape, parameters, caller).await?;
        count("insert");
        Some(outcome)
    }
}
