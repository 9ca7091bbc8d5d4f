//! Short paths: look-ups, small inserts and changes by key, run on the network threads from a template of their shape.
//!
//! A short path gives exactly what the ordinary one would, or declines. It words no error about a statement: the
//! ordinary path then runs it, and does.
//!
//! * `lookup` – rows by key, maintained aggregates, and constants
//! * `insert`, `group` – rows of `VALUES`, and their shared commits
//! * `change` – `UPDATE` and `DELETE` by primary key
//! * `template`, `values` – what the templates of look-ups and changes share, and what a statement puts into them
mod change;
mod group;
mod insert;
mod lookup;
mod template;
mod values;

use std::{sync::Arc, time::Duration};

use ancho_control::state::{ClusterState, locks::LockMode};
use ancho_core::{
    compute::Compute,
    error::Result,
    recorder::Handles,
    sql_text::{Shape, Text, Verb, after_word},
};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{PreparedStatement, QueryStream},
};
use ancho_planner::{lookup::has_aggregates, reuse::basis::Basis};
use arrow::array::RecordBatch;
use metrics::{Counter, counter, describe_counter};
use tracing::Instrument;

use self::{insert::Inserts, lookup::Lookups};
use crate::{
    context::{Engine, StatementContext},
    plan_cache::{Entry, Key, MAX_IDLE},
    planning,
    queries::span,
    write::draws::Draws,
};

const STATEMENTS: &str = "ancho_short_path_statements_total";
/// A template's size for each byte of its text.
const TEMPLATE_BYTES: usize = 64;

/// What planning a shape found out. There is no template if it does not qualify.
type Examined<T> = (Basis, Option<T>);

/// Describes the metric, and makes it appear before it first counts.
pub(crate) fn describe_metrics() {
    describe_counter!(STATEMENTS, "Statements that took a short path, by kind");
    for kind in ["aggregate", "constant", "delete", "insert", "lookup", "update"] {
        counter!(STATEMENTS, "kind" => kind).increment(0);
    }
}

fn count(kind: &'static str) {
    static COUNTERS: Handles<&str, Counter> = Handles::empty();
    COUNTERS.get(kind, || counter!(STATEMENTS, "kind" => kind)).increment(1);
}

/// Whether `LOCK TABLE` excludes a statement from one of its tables. Only the ordinary path waits for that.
fn is_locked(basis: &Basis, state: &ClusterState, shape: &Shape) -> bool {
    let mode = if shape.verb == Verb::Select { LockMode::AccessShare } else { LockMode::RowExclusive };
    state.locks().on_tables(mode).any(|(locked, _)| basis.own_tables(state).iter().any(|table| table.id == locked))
}

/// What short paths run on.
#[derive(Debug, Clone)]
pub(crate) struct Runner {
    pub(crate) engine: Arc<Engine>,
    pub(crate) compute: Compute,
    planning_timeout: Duration,
}

impl Runner {
    fn key(&self, context: &RequestContext, text: &str) -> Option<Key> {
        self.engine.key_for(context, text, None)
    }

    fn cached<T: Send + Sync + 'static>(
        &self,
        context: &RequestContext,
        shape: &Shape,
    ) -> Option<Arc<Entry<Option<Arc<T>>>>> {
        let get = |text: &str| self.engine.templates.get::<Option<Arc<T>>>(self.key(context, text)?);
        get(&shape.key).or_else(|| get(shape.key_of_all_pages.as_deref()?))
    }

    /// The template of a shape, with the newest state, on which it holds. On a miss, `examine` plans the parameterized
    /// text; it gives `None` if it found out nothing lasting.
    async fn template<T, Fut>(
        &self,
        context: &RequestContext,
        shape: &Shape,
        examine: impl FnOnce(StatementContext, String, Arc<ClusterState>) -> Fut,
    ) -> Result<Option<(Arc<T>, Arc<ClusterState>)>>
    where
        T: Send + Sync + 'static,
        Fut: Future<Output = Result<Option<Examined<T>>>> + Send + 'static,
    {
        let (node, cached) = (self.engine.node(), self.cached::<T>(context, shape));
        // Declining is always right, so any state will do for it.
        if cached.as_ref().is_some_and(|entry| entry.plan.is_none() && entry.basis.holds_on(&node.state())) {
            return Ok(None);
        }
        let state = node.linearizable().await?;
        if let Some(entry) = cached.filter(|entry| entry.basis.holds_on(&state)) {
            if is_locked(&entry.basis, &state, shape) {
                return Ok(None);
            }
            context.notices.add_all(&entry.notices);
            return Ok(entry.plan.clone().zip(Some(state)));
        }
        let work = |engine| examine(engine, shape.parameterized(), Arc::clone(&state));
        let Ok(Some((basis, template))) = Box::pin(self.plan(context, &shape.sql, work)).await else { return Ok(None) };
        if is_locked(&basis, &state, shape) {
            return Ok(None);
        }
        let template = template.map(Arc::new);
        // A template has its `OFFSET`, but a shape is declined for all pages at once.
        let of_all_pages = shape.key_of_all_pages.as_deref().filter(|_| template.is_none());
        // An outdated entry for this page would be found first.
        if let Some(own) = of_all_pages.and_then(|_| self.key(context, &shape.key)) {
            self.engine.templates.take::<Option<Arc<T>>>(own);
        }
        if let Some(key) = self.key(context, of_all_pages.unwrap_or(shape.key.as_ref())) {
            let entry = Entry { basis: Arc::new(basis), notices: context.notices.all(), plan: template.clone() };
            // A shape may have been declined for a transient reason, such as a timeout.
            let lifetime = template.is_none().then_some(MAX_IDLE);
            self.engine.templates.put(key, Arc::new(entry), TEMPLATE_BYTES * shape.key.len(), lifetime);
        }
        Ok(template.zip(Some(state)))
    }

    /// Makes a template: runs `work` with the request's engine, where and as long as statements are planned.
    pub(crate) async fn plan<T, F, Fut>(&self, context: &RequestContext, sql: &str, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(StatementContext) -> Fut,
        Fut: Future<Output = Result<T>> + Send + 'static,
    {
        let work = Box::pin(work(self.engine.for_request(context)).instrument(span::for_log(context)));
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
    pub(crate) fn new(engine: Arc<Engine>, compute: Compute, planning_timeout: Duration) -> Self {
        let runner = Runner { engine, compute, planning_timeout };
        Self { runner, lookups: Lookups::default(), inserts: Inserts::default() }
    }

    fn shape<'a>(&self, context: &RequestContext, sql: &'a Text) -> Option<&'a Shape> {
        let shape = sql.shape().filter(|_| context.settings.short_paths())?;
        shape.aggregated.as_deref().is_none_or(|name| self.may_have_aggregates(name)).then_some(shape)
    }

    /// Keeps aggregates over other tables from taking up templates.
    fn may_have_aggregates(&self, name: &str) -> bool {
        let state = self.runner.engine.node().state();
        state.tables.values().any(|table| table.name.table.eq_ignore_ascii_case(name) && has_aggregates(table))
    }

    pub(crate) async fn prepare(
        &self,
        context: &RequestContext,
        sql: &Text,
        parameters: Option<&RecordBatch>,
    ) -> Option<Result<PreparedStatement>> {
        let shape = self.shape(context, sql)?;
        match shape.verb {
            Verb::Select => self.lookups.prepare(&self.runner, context, shape, parameters).await.transpose(),
            Verb::Update | Verb::Delete => change::prepare(&self.runner, context, shape).await.transpose(),
            _ => self.inserts.prepare(&self.runner, context, shape).await,
        }
    }

    /// The results for all bound rows, in their order.
    pub(crate) async fn query(
        &self,
        context: &RequestContext,
        sql: &Text,
        parameters: Option<&RecordBatch>,
    ) -> Result<Option<QueryStream>> {
        let Some(shape) = self.shape(context, sql).filter(|shape| shape.verb == Verb::Select) else { return Ok(None) };
        context.before_deadline(self.lookups.query(&self.runner, context, shape, parameters)).await
    }

    /// If `sql` explains a look-up, how that would run.
    pub(crate) async fn explain(
        &self,
        context: &RequestContext,
        sql: &Text,
        parameters: Option<&RecordBatch>,
    ) -> Option<String> {
        let explained = after_word(sql, "EXPLAIN")?;
        let explained = Text::new(after_word(explained, "VERBOSE").unwrap_or(explained));
        let shape = self.shape(context, &explained).filter(|shape| shape.verb == Verb::Select)?;
        context.before_deadline(self.lookups.describe(&self.runner, context, shape, parameters)).await.ok()?
    }

    pub(crate) async fn update(
        &self,
        sql: &Text,
        parameters: Option<&RecordBatch>,
        draws: &mut Option<Arc<Draws>>,
        caller: &Caller,
    ) -> Option<Result<i64>> {
        let shape = self.shape(caller.context(), sql)?;
        let change = || Box::pin(change::run(&self.runner, &self.lookups, sql, parameters, caller));
        let (kind, outcome) = match shape.verb {
            Verb::Insert => ("insert", self.inserts.update(&self.runner, shape, parameters, draws, caller).await?),
            Verb::Update => ("update", change().await?),
            Verb::Delete => ("delete", change().await?),
            _ => return None,
        };
        count(kind);
        Some(outcome)
    }
}
